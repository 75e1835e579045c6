"""A stream notes where each incarnation of its group begins, and a pinned reader gets nothing of one that it lacks."""

import pytest

from cluster.replication import incarnations
from cluster.replication.state_machine import ApplyContext
from node.broker.effects import Cancelled, Reply
from node.broker.queues import commands
from node.broker.queues.commands import MessageOptions, QueueConfig
from node.broker.queues.machine import QueueMachine
from node.broker.queues.queue_part import LOST_STREAMS_RETURN_MS
from node.broker.version import NEWEST, Behaviour
from node.message.field_types import encode_table
from tests.broker.queues.driver import Driver, config

UID = 1 << 16
RECORDS = [(1).to_bytes(8) + b"x"]
PUBLISH = commands.enqueue(0, commands.pack_targets([UID]), 1, RECORDS)


class Shard:
    """It is loaded from its checkpoint before each entry, which comes a second after the last."""

    def __init__(self, version: int = NEWEST) -> None:
        self.machine, self.index = QueueMachine(1), 0
        self.machine.version = version
        config = QueueConfig(arguments=encode_table({"x-queue-type": "stream"}))
        self.apply(commands.create_queue(0, UID, config.encode()), 0)

    def apply(self, command: commands.Parts, incarnation: int) -> list:
        rows, self.index = self.machine.checkpoint(full=True), self.index + 1
        self.machine.restore(sorted(rows))
        return self.machine.apply(
            ApplyContext(self.index, self.index * 1000, 1, incarnation), b"".join(command), 0
        )

    def attach(self, reader: int, incarnation: int, *, is_pinned: bool = True) -> object:
        fields = {"prefetch": 9, "no_ack": False, "exclusive": False, "priority": 0, "is_pinned": is_pinned}
        (reply,) = self.apply(commands.attach(1, 1, reader, UID, **fields), incarnation)
        assert isinstance(reply, Reply)
        return reply.value


def test_pinned_reader_learns_the_incarnations_that_have_messages() -> None:
    shard = Shard()
    for incarnation in (0, 7, 7, 9):
        shard.apply(PUBLISH, incarnation)
    assert incarnations.unpack(shard.attach(1, 10)) == ((1, 7 ^ UID), (3, 9 ^ UID))
    assert shard.attach(2, 10, is_pinned=False) is None


@pytest.mark.parametrize("is_delayed", [False, True])
def test_pinned_reader_is_cancelled_instead_of_getting_a_message_of_a_new_incarnation(
    is_delayed: bool,
) -> None:
    shard = Shard()
    shard.apply(PUBLISH, 7)
    shard.attach(1, 7)
    command = PUBLISH
    if is_delayed:
        options, command = MessageOptions(delay_ms=500), commands.sync_point(0)
        assert (
            shard.apply(commands.enqueue_with(0, commands.pack_targets([UID]), 1, RECORDS, options), 7) == []
        )
    assert shard.apply(command, 8) == [Cancelled(1)]
    assert incarnations.unpack(shard.attach(2, 8)) == ((0, 7 ^ UID), (1, 8 ^ UID))


def test_reader_is_not_pinned_before_the_upgrade() -> None:
    assert Shard(Behaviour.RELEASE_0_5).attach(1, 0) is None


@pytest.mark.parametrize(
    ("after_ms", "skips"), [(LOST_STREAMS_RETURN_MS - 9, True), (LOST_STREAMS_RETURN_MS, False)]
)
def test_new_stream_skips_offsets_for_a_week_after_a_recovery_also_after_a_restart(
    after_ms: int, *, skips: bool
) -> None:
    driver = Driver()
    driver.queue(7, config(x_queue_type="stream"))
    driver.checkpoint()
    driver.run(commands.drop_all_sources())
    driver.checkpoint()
    driver.machines[1] = driver.restored()
    driver.wait(after_ms)
    for uid in (7, 8):
        driver.queue(uid, config(x_queue_type="stream"))
    for machine in driver.machines.values():
        assert [machine.stream(uid).next_offset > 0 for uid in (7, 8)] == [False, skips]
