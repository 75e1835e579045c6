"""What a queue keeps for links. Each entry is also applied by a machine that was just restored from its rows."""

import pytest

from cluster.replication.state_machine import ApplyContext
from node.broker.argument_tables import encode_table
from node.broker.effects import Cancelled, Deliver, Overflowed
from node.broker.queues import commands, engine
from node.broker.queues.commands import links
from node.broker.queues.handlers import link_consumers, numbered
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state import sequence_window

UID, LINK = 1, 7
RECORD = bytes(8)


class Shard:
    def __init__(self, arguments=None, **flags):
        self.machine, self.rows, self.index, self.now = QueueMachine(1), {}, 0, 1_000
        self.apply(
            commands.create_queue(
                0, UID, commands.QueueConfig(arguments=encode_table(arguments or {}), **flags).encode()
            )
        )

    def apply(self, parts):
        restored = QueueMachine(1)
        restored.restore([(key, value) for key, value in self.rows.items() if value is not None])
        self.index, self.now = self.index + 1, self.now + 1
        entry = (ApplyContext(index=self.index, ts=self.now, origin=1), b"".join(parts), 0)
        effects = self.machine.apply(*entry)
        assert restored.apply(*entry) == effects
        self.rows |= dict(self.machine.checkpoint(full=False))
        assert dict(restored.checkpoint(full=True)) == {
            key: row for key, row in self.rows.items() if row is not None
        }
        return effects

    def attach(self, number):
        """The id, the sequence and the record of each delivery."""
        effects = self.apply(
            links.attach_link(1, number, number, UID, prefetch=3, priority=0, link=LINK, sequence=number)
        )
        reply, deliver = [each for each in effects if not isinstance(each, Cancelled)]
        assert isinstance(deliver, Deliver)
        sequences = links.unpack_sequences(reply.value)
        return [
            (
                piece.first_id + at,
                max(each for each in sequences if each[0] <= piece.first_id)[1] - links.LINKED,
                piece.first_record + at,
            )
            for piece in deliver.slices
            for at in range(piece.count)
        ]

    def offer(self, first, count=1, *, low=1, sequence=1):
        """Whether the queue has them all."""
        options = commands.MessageOptions(
            source_uid=links.sequence_of(sequence), source_low=low, source_seq=first
        )
        (reply,) = self.apply(
            commands.enqueue_with(1, commands.pack_targets([UID]), count, [RECORD * count], options)
        )
        return not isinstance(reply.value, Overflowed)


@pytest.mark.parametrize("has_ended", [False, True])
def test_successor_inherits_the_names_and_cannot_give_them_up(has_ended):
    shard = Shard()
    shard.apply(commands.enqueue(0, commands.pack_targets([UID]), 9, [RECORD * 9]))
    assert shard.attach(10) == [(1, 10, 0), (2, 10, 1), (3, 10, 2)]
    shard.apply(
        commands.resize_window(10, 0)
        + commands.settle(10, [(2, 2)])
        + commands.close_session(0, 10 * has_ended)
    )
    assert shard.attach(11) == [(1, 10, 0), (3, 10, 2), (4, 11, 3)]
    shard.apply(commands.settle(10, [(1, 9)]) + commands.detach(0, 11) + commands.rewind(11, 1))
    assert shard.attach(12) == [(1, 10, 0), (3, 10, 2), (5, 12, 3)]
    shard.apply(commands.close_session(0, 12 * has_ended))
    shard.apply(links.release_link(UID, LINK))
    assert shard.machine.counts(UID) == (8, 0, 0)


@pytest.mark.parametrize("settled", [0, 3])
@pytest.mark.parametrize("has_cancelled", [False, True])
def test_an_auto_delete_queue_waits_for_its_link_until_that_is_deleted(has_cancelled, settled):
    shard = Shard(auto_delete=True)
    shard.apply(commands.enqueue(0, commands.pack_targets([UID]), 9, [RECORD * 9]))
    shard.apply(links.release_link(UID, LINK))  # it has never consumed
    shard.attach(10)
    shard.apply(commands.resize_window(10, 0) + commands.detach(0, 10 * has_cancelled))
    shard.apply(commands.settle(10, [(0, settled)]) + commands.close_session(0, 10))
    shard.now += link_consumers.RESERVATION_TIMEOUT_MS
    shard.apply(commands.sync_point(0))
    assert shard.machine.counts(UID) == (9 - settled, 0, 0)
    assert shard.attach(11)[0] == (4, 11, settled)
    shard.apply(commands.close_session(0, 11) + links.release_link(UID, LINK))
    assert UID not in shard.machine._engine.queues


def test_an_auto_delete_queue_waits_for_a_bounded_number_of_links(monkeypatch):
    monkeypatch.setattr(engine, "DETACHED_CONSUMERS_MAX", 3)
    shard = Shard(auto_delete=True)
    for number in range(1, 9):
        shard.apply(
            links.attach_link(1, number, number, UID, prefetch=3, priority=0, link=number, sequence=number)
        )
        shard.apply(commands.detach(0, number) + commands.close_session(0, number))
    assert len(shard.machine._engine.queues[UID].consumers.by_key) == 3


def test_late_message_of_an_old_connection_overtakes_no_refused_one():
    shard = Shard({"x-max-length": 4, "x-overflow": "reject-publish"})
    assert not shard.offer(1, 7)
    shard.apply(commands.purge(0, UID))
    assert [shard.offer(5), shard.offer(8), shard.offer(1, 8)] == [True, False, True]
    assert shard.machine.counts(UID)[0] == 4


def test_gaps_are_bounded_and_the_lowest_number_always_passes(monkeypatch):
    monkeypatch.setattr(sequence_window, "RANGES_MAX", 3)
    shard = Shard()
    assert [shard.offer(number) for number in range(1, 40, 2)] == [True] * 3 + [False] * 17
    assert max(len(row or b"") for row in shard.rows.values()) < 300
    assert all(shard.offer(number, low=number) for number in range(7, 40, 2))
    assert shard.machine.counts(UID)[0] == 20


def test_sequences_are_forgotten_by_number_and_by_age(monkeypatch):
    monkeypatch.setattr(numbered, "SEQUENCES_MAX", 3)
    shard = Shard()
    for sequence in (1, 2, 3, 1, 4):
        shard.offer(1, sequence=sequence)
    assert sorted(shard.machine.source_uids()) == list(map(links.sequence_of, (1, 3, 4)))
    shard.now += numbered.SEQUENCE_RETENTION_MS
    shard.offer(1, sequence=5)
    assert shard.machine.source_uids() == [links.sequence_of(5)]
