"""The inbox and the announcements of a transient group."""

import pytest

from cluster.replication.state_machine import ApplyContext
from node.broker.effects import Inbound, PeerAnnouncement, QueueEffect, Reply
from node.broker.metadata.records import DIRECT_REPLY_UID_BIT
from node.broker.queues import commands
from node.broker.queues.commands import INBOX_TARGET_BIT, NUMBERED_SOURCE_BIT, Parts
from node.broker.queues.commands.internal import announce
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state import inbox
from node.broker.queues.transient import TransientQueueMachine
from tests.broker.queues.driver import CONFIG, REQUEST_ID, enqueue, enqueue_with, packed


def apply(machine: QueueMachine, command: Parts, origin: int = 1) -> list[QueueEffect]:
    return machine.apply(ApplyContext(1, 1000, origin), b"".join(command), 0)


def numbered(machine: QueueMachine, source: int, first: int, count: int) -> list[tuple[int, int]]:
    """Send messages whose sizes are their numbers. Returns (first number, count) of what arrives."""
    records = b"".join([packed(1, number) for number in range(first, first + count)])
    command = enqueue_with(
        [INBOX_TARGET_BIT | 5], count, records, source_uid=NUMBERED_SOURCE_BIT | source, source_seq=first
    )
    effects = apply(machine, command, origin=2)
    return [(each.data[each.offset + 7], each.count) for each in effects if isinstance(each, Inbound)]


def test_messages_pass_through_beside_those_for_queues() -> None:
    machine, records = TransientQueueMachine(1), packed(2, 3)
    apply(machine, commands.create_queue(0, 7, CONFIG))
    command = enqueue([7, INBOX_TARGET_BIT | 5, 8], 2, records)
    data = b"".join(command)
    assert apply(machine, command) == [Inbound(5, data, len(data) - len(records), 2), Reply(REQUEST_ID, 1)]
    assert sum(machine.live().values()) == 2


def test_shard_has_no_inbox() -> None:
    assert apply(QueueMachine(1), enqueue([INBOX_TARGET_BIT | 5], 1)) == [Reply(REQUEST_ID, 1)]


def test_address_of_a_direct_reply_never_names_the_inbox() -> None:
    command = enqueue([DIRECT_REPLY_UID_BIT | INBOX_TARGET_BIT | 5], 1)
    assert apply(TransientQueueMachine(1), command) == [Reply(REQUEST_ID, 1)]


def test_numbered_messages_arrive_once_until_a_recovery() -> None:
    machine = TransientQueueMachine(1)
    assert numbered(machine, 1, 3, 2) == [(3, 2)]
    assert numbered(machine, 1, 1, 6) == [(1, 2), (5, 2)]
    assert numbered(machine, 1, 1, 6) == []
    assert numbered(machine, 2, 3, 1) == [(3, 1)]
    apply(machine, commands.drop_all_sources())
    assert numbered(machine, 1, 1, 1) == [(1, 1)]


def test_source_that_was_silent_longest_is_dropped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(inbox, "SOURCES_MAX", 2)
    machine = TransientQueueMachine(1)
    arrived = [bool(numbered(machine, source, 1, 1)) for source in (1, 2, 1, 3, 1, 2)]
    assert arrived == [True, True, False, True, False, True]


@pytest.mark.parametrize(
    ("source_uid", "is_dead_letter"), [(0, False), (4, True), (NUMBERED_SOURCE_BIT | 4, False)]
)
def test_numbered_message_is_no_dead_letter(source_uid: int, *, is_dead_letter: bool) -> None:
    data = b"".join(enqueue_with([7], 1, source_uid=source_uid))
    assert commands.is_dead_letter(data, 0) is is_dead_letter


def test_announcement_names_its_origin() -> None:
    machine = TransientQueueMachine(1)
    assert apply(machine, announce(4, b"news"), origin=2) == [PeerAnnouncement(2, b"news")]
    assert apply(machine, announce(4, b"")) == [PeerAnnouncement(1, b""), Reply(4, None)]
