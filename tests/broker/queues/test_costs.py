"""Wide publishes enter the log a few at a time, and only what does not depend on them goes ahead."""

import pytest

from cluster.replication.origin import BATCH_HEADER, COST_IN_FLIGHT_MAX, COSTLY_IN_FLIGHT_MIN, CommandPipeline
from node.broker.queues import commands
from node.broker.queues.commands import Parts
from node.broker.queues.commands.costs import ShardCosts
from node.broker.queues.commands.special_ids import IF_HAS_CONSUMER_BIT, NO_REFUSAL_EXPECTED_BIT
from tests.broker.queues.driver import enqueue, enqueue_with

MANY = range(1 << 16, (COST_IN_FLIGHT_MAX + 1) << 16, 1 << 16)
OTHER = 0x5555_5555
WIDE, NARROW = enqueue(MANY, 1), enqueue([OTHER], 1)


@pytest.mark.parametrize(
    ("previous", "between", "last", "is_ahead"),
    [
        (WIDE, (), NARROW, True),
        (WIDE, commands.settle_many([1, 1, 1]), NARROW, True),
        (WIDE, (), enqueue([MANY[7]], 1), False),
        (WIDE, (), enqueue([MANY[7] | IF_HAS_CONSUMER_BIT], 1), False),
        (WIDE, enqueue([MANY[7], OTHER], 1), NARROW, False),
        (WIDE, commands.purge(1, OTHER), NARROW, False),
        (WIDE, enqueue(MANY, 1, request_id=NO_REFUSAL_EXPECTED_BIT), NARROW, False),
        (enqueue(MANY, 1, request_id=0), (), NARROW, False),
        (WIDE, (), commands.settle_many([1, 1, 1]), False),
    ],
)
def test_what_may_overtake(previous: Parts, between: Parts, last: Parts, is_ahead: bool) -> None:
    pipeline = CommandPipeline(1, 1, 1, costs=ShardCosts())
    first, held = [*[WIDE] * (COSTLY_IN_FLIGHT_MIN - 1), previous], [WIDE, between]
    for parts in (*first, *held, last):
        pipeline.submit(parts)
    (first if is_ahead else held).append(last)
    for expected, applied in ((first, COSTLY_IN_FLIGHT_MIN), (held, pipeline.submitted)):
        (batch,) = pipeline.form(1)
        assert batch.data[BATCH_HEADER.size :] == b"".join(sum(expected, ()))
        assert not pipeline.form(2)
        pipeline.accept_applied(batch.seq)
        assert pipeline.applied == applied
    assert not pipeline.has_unbatched


def test_messages_with_ids_or_times_of_their_own_count_for_each_queue() -> None:
    uids, cost = range(1, 41), ShardCosts().cost
    assert cost(enqueue(uids, 2)) == cost(enqueue_with(uids, 2, ttl_ms=5)) == 40
    assert cost(enqueue_with(uids, 2, dedup_ids=(b"a", b"b"))) == 80
    assert cost(enqueue_with(uids, 2, columns=commands.TimeColumns((5, 6)))) == 80
