"""The present program answers as the newest release does, but for additions and the listed corrections."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.differential.release.changes import ABSENT, Change, column_changes, json_changes
from integration.differential.release.compare import GENERATORS, compare
from integration.differential.release.corrections import CORRECTIONS, reason_for
from integration.differential.release.programs import Pair, running
from integration.differential.release.size import Size
from integration.harness import PROGRAM
from tests.compatibility.releases import NEWEST, RELEASES, check_out_or_skip, program

SHORT, LONG = Size(range(1, 3), every=29), Size(range(1, 301))
PLANTED = {
    "sequences": (
        "node/protocols/amqp091/session/declare.py",
        "state.ready, state.consumers",
        "state.ready, 7",
    ),
    "grid": ("node/broker/metadata/declare_checks.py", "inequivalent arg", "unequal argument"),
    "frames": ("node/errors.py", 'reply_name="FRAME_ERROR"', 'reply_name="BAD_FRAME"'),
    "requests": ("node/management/api/resources/topology/queues.py", '"internal": False', '"internal": 0'),
    "crossings": ("node/management/api/resources/messages/browse.py", '"payload_bytes"', '"size"'),
    "queries": ("node/management/api/responses/csv_export.py", "list(keys), drain", "sorted(keys), drain"),
    "commands": ("node/cli/commands/queues.py", '"READY":', '"NEW": "name", "READY":'),
    "mqtt": ("node/limits.py", "MQTT_RECEIVE_MAX: Final = 1024", "MQTT_RECEIVE_MAX: Final = 1000"),
}
"""For each generator, a file of release 0.4.0, a text in it, and what takes its place."""


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    directory = tmp_path_factory.mktemp("programs")
    with running(directory, program(check_out_or_skip(NEWEST, directory / "sources")), PROGRAM) as started:
        yield started


@pytest.mark.parametrize("generator", GENERATORS)
@pytest.mark.parametrize(
    "size",
    [
        pytest.param(SHORT, id="short", marks=pytest.mark.timeout(600)),
        pytest.param(LONG, id="long", marks=[pytest.mark.long, pytest.mark.timeout(3600)]),
    ],
)
def test_no_answer_has_changed(pair: Pair, generator: str, size: Size) -> None:
    result = compare(generator, pair, size, NEWEST)
    assert result.cases
    assert not result.broken, "\n".join(map(str, result.broken))


@pytest.mark.long
@pytest.mark.timeout(900)
def test_each_generator_finds_a_planted_change(tmp_path: Path) -> None:
    release, changed = (check_out_or_skip("0.4.0", tmp_path / name) for name in ("sources", "changed"))
    for name, old, new in PLANTED.values():
        text = (changed / name).read_text()
        assert old in text, name
        (changed / name).write_text(text.replace(old, new))
    with running(tmp_path, program(release), program(changed)) as planted:
        found = {name: compare(name, planted, SHORT, "").broken for name in GENERATORS}
    print(*(f"{name}: {changes[0]}" for name, changes in found.items() if changes), sep="\n")
    assert [name for name, changes in found.items() if not changes] == []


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
    assert set(CORRECTIONS) <= set(RELEASES)
