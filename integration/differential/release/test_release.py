"""The present program answers as the newest release does, but for additions and the listed corrections."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.differential.release.changes import ABSENT, Change, column_changes, json_changes
from integration.differential.release.compare import GENERATORS, compare
from integration.differential.release.corrections import CORRECTIONS, reason_for
from integration.differential.release.programs import Pair, running
from integration.differential.release.size import Size
from integration.harness import PROGRAM
from tests.compatibility.releases import NEWEST, RELEASES, check_out_or_skip, program, program_or_skip

SHORT, LONG = Size(range(1, 3), every=29), Size(range(1, 41))
"""With so many seeds, each generator finds its planted change. The command runs more."""
PLANTED = {
    "sequences": ("protocols/amqp091/session/declare.py", "message_count=value)", "message_count=77)", "=77"),
    "grid": ("broker/metadata/declare_checks.py", "inequivalent arg", "unequal arg", "unequal"),
    "frames": ("errors.py", 'reply_name="FRAME_ERROR"', 'reply_name="BAD_FRAME"', "BAD_FRAME"),
    "requests": ("management/api/resources/topology/queues.py", '"internal": False', '"internal": 0', ".internal"),
    "crossings": ("management/api/resources/messages/browse.py", '"payload_bytes"', '"size"', ".payload_bytes"),
    "queries": ("management/api/responses/csv_export.py", "list(keys), drain", "sorted(keys), drain", " columns"),
    "commands": ("cli/commands/queues.py", '"READY":', '"NEW": "name", "READY":', "NEW READY"),
    "mqtt": ("limits.py", "MQTT_RECEIVE_MAX: Final = 1024", "MQTT_RECEIVE_MAX: Final = 1000", "1000"),
}  # fmt: skip
"""For each generator: a file in `node/` of release 0.4.0, a text in it, what takes its place, and how that shows."""


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with running(tmp_path_factory.mktemp("programs"), program_or_skip(NEWEST), PROGRAM) as started:
        yield started


@pytest.mark.parametrize("generator", GENERATORS)
@pytest.mark.parametrize(
    "size",
    [
        pytest.param(SHORT, id="short"),
        pytest.param(LONG, id="long", marks=[pytest.mark.long, pytest.mark.timeout(3600)]),
    ],
)
def test_no_answer_has_changed(pair: Pair, generator: str, size: Size) -> None:
    result = compare(generator, pair, size, NEWEST)
    assert result.cases
    assert not result.broken, "\n".join(map(str, result.broken))


@pytest.mark.long
def test_each_generator_finds_a_planted_change(tmp_path: Path) -> None:
    changed = check_out_or_skip("0.4.0", tmp_path / "changed")
    for name, old, new, _ in PLANTED.values():
        file = changed / "node" / name
        assert old in file.read_text(), name
        file.write_text(file.read_text().replace(old, new))
    with running(tmp_path, program_or_skip("0.4.0"), program(changed)) as planted:
        for name, generator in GENERATORS.items():
            with contextlib.closing(generator(planted, Size(range(1, 41), every=7))) as cases:
                changes = (f"{change}" for changes in cases for change in changes)
                found = next((change for change in changes if PLANTED[name][-1] in change), None)
            assert found, name
            print(f"{name}: {found[:200]}")


def test_an_added_field_or_last_column_is_no_change() -> None:
    assert list(json_changes("", [{"a": 1}], [{"b": 2, "a": 1}])) == []
    assert list(column_changes("", ["a", "b"], ["a", "b", "c"])) == []
    assert list(column_changes("", ["a", "b"], ["a", "c", "b"])) == [Change("", "a b", "a c b")]


def test_a_lost_field_or_another_value_or_type_is_a_change() -> None:
    release = {"lost": {}, "type": 1, "list": [1], "since_ms": 1, "until_ms": 1}
    present = {"type": True, "list": [1, 2], "since_ms": 2.5, "until_ms": "1"}
    assert list(json_changes("", release, present)) == [
        (".lost", "{}", ABSENT),
        (".type", "1", "True"),
        (".list", "[1]", "[1, 2]"),
        (".until_ms", "1", "'1'"),
    ]


def test_a_correction_excuses_only_its_own_change() -> None:
    change = Change("GET /api/queues?lengths_age=3600&lengths_incr=5 status", "400 Invalid range", "200 []")
    assert reason_for(change, "0.4.0")
    assert reason_for(change._replace(present="500"), "0.4.0") is None
    assert reason_for(change, "0.3.0")
    assert reason_for(change, "0.5.0") is None
    assert set(CORRECTIONS) <= set(RELEASES)
