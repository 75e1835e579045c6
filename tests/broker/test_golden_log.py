"""Logs of all versions are applied as they were when they were made."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from node.broker.queues.commands.framing import decode_exact
from node.broker.queues.fifo.kind import FifoKind
from node.broker.queues.handlers.admin import _has_messages
from node.broker.version import NEWEST, Behaviour
from tests.broker.golden_log import FOLDER, GROUPS, read, replay


def test_each_version_has_its_logs() -> None:
    """`make golden-log` makes those of a new version."""
    expected_names = {f"{version}-{name}.txt" for version in Behaviour for name in GROUPS}
    assert {file.name for file in FOLDER.iterdir()} == expected_names


@pytest.mark.parametrize("file", sorted(FOLDER.iterdir()), ids=lambda file: file.stem)
def test_a_log_leads_to_the_state_that_it_has_always_led_to(file: Path) -> None:
    """Else a node that applies old entries when it starts, or has not been upgraded yet, differs from the others."""
    log, expected = read(file)
    actual = replay(GROUPS[file.stem.partition("-")[2]], log)
    different = [index for index in expected if actual.get(index) != expected[index]]
    assert not different, f"the state is another one from entry {different[0]} on: {log[different[0] - 1]}"
    assert actual == expected


@pytest.mark.rotates("target", 1)
@pytest.mark.parametrize(
    ("name", "target", "as_before"),
    [
        ("shard", "node.broker.queues.handlers.publishing._resolve_conditions", lambda _engine, uids: uids),
        ("shard", "node.broker.queues.state.lane.Lane.adjacent_count", lambda lane, *_: lane.next_run()[3]),
        ("topology", "node.broker.metadata.state.accounts.is_filter_list", lambda _pattern: False),
        ("shard", "node.broker.queues.handlers.consuming.try_reserve", lambda *_: False),
        ("shard", "node.broker.queues.handlers.numbered.is_linked", lambda *_: False),
    ],
    ids=["IF_CONSUMED", "stretches", "long lists of filters", "reservations", "the order of links"],
)
def test_a_log_notices_if_a_change_of_its_version_is_undone(
    name: str, target: str, as_before: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    """These are rare forms of a common command, so a log that has every command may still lack them."""
    log, expected = read(FOLDER / f"{Behaviour.RELEASE_0_5}-{name}.txt")
    monkeypatch.setattr(target, as_before)
    assert replay(GROUPS[name], log) != expected


@pytest.mark.rotates("as_before", 1)
@pytest.mark.parametrize(
    ("target", "as_before"),
    [
        ("move_target.takes_every_move", lambda _settings: True),
        ("message_ops.Behaviour", SimpleNamespace(RELEASE_1_3=NEWEST + 1, RELEASE_1_4=NEWEST + 1)),
        ("outbox_exits.OutboxExits._insert", lambda _exits, _runs: None),
        ("numbered.decode_exact", lambda *values: (*decode_exact(*values)[:2], 0)),
        (
            "admin._has_messages",
            lambda queue, _version, counts_all: _has_messages(queue, NEWEST, counts_all=False),
        ),
        (
            "admin._has_messages",
            lambda queue, _version, counts_all: _has_messages(
                queue, NEWEST if counts_all else Behaviour.RELEASE_1_2, counts_all=counts_all
            ),
        ),
    ],
    ids=[
        "room for a move",
        "delayed move",
        "taking back",
        "SKIP_NUMBERS",
        "if-empty, unacked",
        "if-empty, delayed",
    ],
)
def test_the_log_of_1_3_notices_if_a_rule_for_moves_or_deletions_is_undone(
    target: str, as_before: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    log, expected = read(FOLDER / f"{Behaviour.RELEASE_1_3}-shard.txt")
    monkeypatch.setattr(f"node.broker.queues.handlers.{target}", as_before)
    assert replay(GROUPS["shard"], log) != expected


def test_a_run_that_is_handed_over_leads_to_the_same_state_as_one_that_is_put_and_assigned(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    log, expected = read(FOLDER / f"{NEWEST}-shard.txt")
    offered: list[object] = []
    monkeypatch.setattr(
        FifoKind, "try_deliver_directly", lambda _kind, _queue, _engine, run: offered.append(run)
    )
    assert replay(GROUPS["shard"], log) == expected
    assert offered


def test_a_follow_up_that_an_ack_skips_would_change_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    """The newest log is drawn anew until its release, and need not have such an ack. That of 1.1 has one."""
    settle, answers = FifoKind.settle, list[bool]()
    monkeypatch.setattr(FifoKind, "settle", lambda *values: answers.append(settle(*values)) or True)
    for version in (Behaviour.RELEASE_1_1, NEWEST):
        log, expected = read(FOLDER / f"{version}-shard.txt")
        assert replay(GROUPS["shard"], log) == expected
    assert False in answers
