"""The leader cuts a backfill into commands that each give the replicas a bounded amount of work."""

import random

import pytest

from cluster.cluster_time import TICK_MS
from cluster.types import Entry, EntryKind
from node.broker.queues import commands
from node.broker.queues.commands import ALL_IDS, Parts, QueueConfig
from node.broker.queues.commands.admin import decode_backfill
from node.broker.queues.commands.framing import HEAD
from node.broker.queues.handlers import reconfigure
from node.control import backfill
from node.message.properties import BasicProperties
from node.message.records import pack_record
from tests.broker.queues.driver import Driver, config, enqueue, enqueue_with, packed
from tests.broker.queues.whole_state import state_bytes
from tests.control.lone_leader import LoneLeader

RUNS_MAX = 300
_ARGUMENTS: dict[str, dict[str, object]] = {
    "ready": {},
    "parked": {"x_order_by": "routing-key"},
    "retained": {"x_retain_acked": "1h"},
    "waiting for a retry": {"x_delayed_retry_type": "all", "x_delayed_retry_min": 60_000},
}


@pytest.fixture(autouse=True)
def _small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reconfigure, "BACKFILL_RUNS_MAX", RUNS_MAX)


class Leader(Driver):
    def __init__(self) -> None:
        super().__init__()
        self._leader = LoneLeader(backfill.BACKFILL_JOB_KIND, self._read)

    def _read(self, index: int) -> Entry:
        meta, data = self.log[index - 1]
        return Entry(index, 1, EntryKind.BATCH, meta.ts, data or b"")

    def change(self, uid: int, **arguments: object) -> None:
        self.run(commands.change_queue(0, uid, 1, QueueConfig.decode(config(**arguments)).arguments))

    def step(self) -> list[Parts]:
        return self._leader.step(self.machine)

    def finish(self) -> list[int]:
        """Returns the number of enqueue commands that each tick has covered."""
        counts = []
        while self.machine.backfill_pending:
            batch = self.step()
            counts.append(sum(len(decode_backfill(one, HEAD.size, len(one))[3]) for (one,) in batch))
            self.run(*batch)
        return counts


def test_ordered_backlog_is_backfilled_in_pieces() -> None:
    leader = Leader()
    leader.queue(7, config(x_order_by="routing-key"))
    for _ in range(20):
        leader.run(enqueue([7], 100, b"".join([_record(b"%d" % key) for key in range(100)])))
    leader.checkpoint()
    leader.change(7, x_order_by="routing-key", x_message_ttl=10_000)
    assert max(leader.finish()) <= 6  # two blocks
    leader.wait(10_000)
    assert leader.machine.counts(7) == (0, 0, 0)


@pytest.mark.parametrize(("sizes", "counts"), [((1, 2), [4, 4, 2]), ((2, 2), [10])])
def test_sizes_count_as_far_as_they_cut_runs(sizes: tuple[int, int], counts: list[int]) -> None:
    leader = Leader()
    leader.queue()
    for _ in range(10):
        leader.run(enqueue([7], 100, (packed(1, sizes[0]) + packed(1, sizes[1])) * 50))
    leader.change(7, x_max_length_bytes=1 << 30)
    assert leader.finish() == counts
    assert leader.machine.stored_bytes(7) == 500 * sum(sizes)


def test_queues_share_the_work_of_a_tick_and_take_turns() -> None:
    leader = Leader()
    uids = range(1, 31)
    for uid in uids:
        leader.queue(uid)
    leader.publish(1, *uids)
    for uid in uids:
        leader.change(uid, x_message_ttl=10_000)
    assert leader.finish() == [10, 10, 10]


def test_nothing_is_added_to_commands_that_wait_until_they_seem_lost() -> None:
    leader = Leader()
    for uid in (7, 8):
        leader.queue(uid)
        leader.run(*[enqueue([uid], 1)] * RUNS_MAX)
        leader.change(uid, x_message_ttl=10_000)
    assert len(leader.step()) == 1
    assert not any(leader.step() for _ in range(backfill.RESUBMIT_MS // TICK_MS - 1))
    assert leader.finish() == [RUNS_MAX, RUNS_MAX]


def _record(key: bytes) -> bytes:
    return pack_record("", key.decode(), BasicProperties(), b"")


@pytest.mark.each_choice
@pytest.mark.parametrize("place", ["ready", "parked", "retained", "waiting for a retry"])
@pytest.mark.parametrize("run_count", [1, 2])
def test_backlog_that_became_ready_in_random_order_is_backfilled_in_pieces(
    place: str, run_count: int
) -> None:
    arguments = _ARGUMENTS[place]
    leader, draw, count = Leader(), random.Random(1), 700 // run_count
    leader.queue(7, config(**arguments))
    bodies = b"".join([packed(1, size) for size in (1, 2)[:run_count]])
    for _ in range(count):
        leader.run(enqueue_with([7], run_count, bodies, delay_ms=draw.randrange(10_000, 20_000)))
    leader.wait(30_000)
    if place != "ready":
        leader.attach(1, prefetch=0)
    if place == "retained":
        leader.run(commands.settle(1, [(1, ALL_IDS)]))
    if place == "waiting for a retry":
        leader.run(commands.requeue(1, [(1, ALL_IDS)], failed=True))
    leader.checkpoint()
    leader.change(7, **arguments, x_max_length_bytes=1 << 30)
    counts = leader.finish()
    assert max(counts) <= RUNS_MAX and sum(counts) == count
    assert leader.machine.stored_bytes(7) == count * sum((1, 2)[:run_count])
    leader.checkpoint()
    assert state_bytes(leader.restored()) == state_bytes(leader.machine) == state_bytes(leader.machines[2])
    assert leader.restored().message_bytes(7) == leader.machine.message_bytes(7)
