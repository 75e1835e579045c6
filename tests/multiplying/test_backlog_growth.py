"""No command or timer makes a backlog take more memory than packed runs do, unless its row says what limits that.

Each kind of command has a row (test_work.py). So a new one that needs admission fails here until it states it.
"""

from contextlib import nullcontext

from node.broker.queues import engine
from node.control.memory_survey import Survey
from node.message.properties import BasicProperties
from node.message.records import pack_record
from tests.broker.queues.driver import enqueue_with
from tests.multiplying.work import LATER_TURNS_MAX, play
from tests.multiplying.work_scenes import BATCH, HOUR_MS, SHARD_SCENES, Q, Replica, new_shard
from tests.multiplying.work_table import SHARD_ROWS
from tests.sweeps import sweep

COUNT = 16 * BATCH
PACKED_BYTES_MAX = 48
"""For each message. The blocks of the last checkpoint may still be there."""
LOOSE_BYTES_MAX = 160 << 10
"""For the few blocks that a queue has unpacked."""
BACKLOGS = [each for each in SHARD_SCENES if each.unit == "backlog"]


def delayed_keys() -> Replica:
    shard = new_shard({"x_fair_by": "routing-key"})
    for first in range(0, COUNT, BATCH):
        records = [pack_record("", str(key), BasicProperties(), b"") for key in range(first, first + BATCH)]
        shard.run(enqueue_with([Q], BATCH, b"".join(records), request_id=0, delay_ms=HOUR_MS))
    shard.rows = shard.machine.checkpoint(full=True)
    return shard


def size_of(replica: Replica) -> int:
    return Survey(replica.machine).finish().by_holder.total()


def test_rows_that_grow_say_what_limits_it() -> None:
    scenes = sweep(BACKLOGS, sample=[each for each in BACKLOGS if each.name == "limited"])
    growing = set()
    for built in (delayed_keys(), *[scene.build(COUNT) for scene in scenes]):
        bytes_max = size_of(built.copy()) + COUNT * PACKED_BYTES_MAX + LOOSE_BYTES_MAX
        for row in SHARD_ROWS:
            if size_of(play(row, built.copy(), nullcontext, LATER_TURNS_MAX)) > bytes_max:
                growing.add(row.name)
    assert growing, "the measurement finds nothing"
    assert growing - {row.name for row in SHARD_ROWS if row.memory} == set()


def test_delayed_messages_take_no_more_than_was_kept_free_for_them() -> None:
    built = delayed_keys()
    reserved_bytes = sum(built.copy().machine.reservations().values())
    played = [play(row, built.copy(), nullcontext, LATER_TURNS_MAX) for row in SHARD_ROWS if row.memory]
    due = max(played, key=size_of)
    assert reserved_bytes / 2 < size_of(due) - size_of(built.copy()) < reserved_bytes + LOOSE_BYTES_MAX
    assert not any(due.machine.reservations().values())


def test_the_memory_stays_free_until_the_due_messages_are_parked(monkeypatch) -> None:
    monkeypatch.setattr(engine, "ASSIGN_SLICES_MAX", 32)
    [row] = [row for row in SHARD_ROWS if row.variant == "when all is due"]
    built = delayed_keys()
    midway = play(row, built.copy(), nullcontext, 0).machine
    assert midway.waiting(Q) == (0, 0)
    assert midway.reservations()[Q] > 0.9 * built.machine.reservations()[Q]
