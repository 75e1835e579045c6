"""Planted bugs in delivery limits and fairness. Each names the check that must find it."""

from collections.abc import Callable
from typing import Any

import pytest

from cluster.cluster_time import Clock
from node.broker.queues.moves import rows as moved_rows
from node.broker.queues.ordering import fair_order, selection
from node.broker.queues.ordering.fair_order import FairOrder
from node.broker.queues.ordering.key_order import KeyOrder
from node.broker.queues.ordering.kind import KeyedKind
from node.broker.queues.ordering.limits import Limits
from tests.sim.backups import RestoredCluster
from tests.sim.world import START_MS

Patch = pytest.MonkeyPatch


def found_as(violation: str, *needs: str) -> Callable[[Any], Any]:
    def mark(mutant: Any) -> Any:
        mutant.found_as, mutant.needs = violation, set(needs)
        return mutant

    return mark


def _after(patch: Patch, owner: Any, name: str, spoil: Callable[..., object]) -> None:
    original = getattr(owner, name)

    def spoiled(*values: Any, **options: Any) -> Any:
        result = original(*values, **options)
        spoil(values[0])
        return result

    patch.setattr(owner, name, spoiled)


@found_as("rate exceeded")
def messages_that_go_together_take_one_token(patch: Patch) -> None:
    original = Limits.charge
    patch.setattr(Limits, "charge", lambda limits, _count: original(limits, 1))


@found_as("rate exceeded", "queue moves")
def a_move_fills_the_bucket(patch: Patch) -> None:
    original = moved_rows.machine_rows.restore

    def restore(*values: Any, **options: Any) -> Any:
        restored = yield from original(*values, **options)
        for queue in restored[0].values() if "decoder" in options else ():
            if isinstance(queue.kind, KeyedKind):
                queue.kind.limits.state = 0
        return restored

    patch.setattr(moved_rows.machine_rows, "restore", restore)


@found_as("key rate exceeded")
def buckets_of_keys_go_before_they_are_full(patch: Patch) -> None:
    _after(patch, Limits, "advance", lambda limits: limits.buckets.evict(limits.now_ns + 200_000_000, 1))


@found_as("too many unacked")
def a_queue_has_one_unacked_too_many(patch: Patch) -> None:
    original = Limits.allowance
    patch.setattr(Limits, "allowance", lambda limits, unacked, at_ns=0: original(limits, unacked - 1, at_ns))


@found_as("too many of a key")
def a_key_has_one_unacked_too_many(patch: Patch) -> None:
    _after(patch, Limits, "__init__", lambda each: setattr(each, "key_unacked_max", each.key_unacked_max + 1))


@found_as("key out of order")
def returned_messages_get_no_turn(patch: Patch) -> None:
    patch.setattr(FairOrder, "returned", KeyOrder.returned)


@found_as("unfair")
def a_flood_hides_the_keys_behind_it(patch: Patch) -> None:
    patch.setattr(fair_order, "PARKED_KEYS_MAX", 1)


@found_as("key is passed over")
def equal_keys_take_no_turns(patch: Patch) -> None:
    patch.setattr(fair_order, "CURSORS_MAX", 0)


@found_as("consumer idles")
def one_throttled_key_holds_back_all(patch: Patch) -> None:
    original = FairOrder.has_deliverable_key
    patch.setattr(
        FairOrder,
        "has_deliverable_key",
        lambda order, queue: not order.next_refill_ns(queue) and original(order, queue),
    )


@found_as("consumer idles")
def a_backfill_stops_the_deliveries(patch: Patch) -> None:
    original = selection.deliverable_count
    patch.setattr(
        selection,
        "deliverable_count",
        lambda queue, kind, at_ns=0: 0 if kind.is_rekeying else original(queue, kind, at_ns),
    )


def _set_pace(patch: Patch, percent: int) -> None:
    """Of each log, which stays behind the clocks for a minute, where no other check minds it."""

    def distort(clock: Clock) -> None:
        clock.ts = START_MS - 60_000 + (clock.ts - START_MS) * percent // 100

    _after(patch, Clock, "__init__", distort)
    _after(patch, Clock, "advance", distort)


@found_as("too fast in true time")
def logs_run_a_tenth_too_fast(patch: Patch) -> None:
    _set_pace(patch, 110)


@found_as("rate not reached")
def logs_run_a_tenth_too_slowly(patch: Patch) -> None:
    _set_pace(patch, 90)


@found_as("limits after a restore", "backups")
def a_restored_backup_has_no_rates(patch: Patch) -> None:
    def forget(cluster: RestoredCluster) -> None:
        for queue in [
            each for shard in cluster.cores[1].shards.values() for each in shard.stored_queues().values()
        ]:
            if isinstance(queue.kind, KeyedKind):
                queue.kind.limits.rate = None

    _after(patch, RestoredCluster, "__init__", forget)


MUTANTS = [
    (messages_that_go_together_take_one_token, 1),
    (a_move_fills_the_bucket, 35),
    (buckets_of_keys_go_before_they_are_full, 34),
    (a_queue_has_one_unacked_too_many, 4),
    (a_key_has_one_unacked_too_many, 62),
    (returned_messages_get_no_turn, 62),
    (a_flood_hides_the_keys_behind_it, 74),
    (equal_keys_take_no_turns, 15),
    (one_throttled_key_holds_back_all, 35),
    (a_backfill_stops_the_deliveries, 271),
    (logs_run_a_tenth_too_fast, 15),
    (logs_run_a_tenth_too_slowly, 15),
    (a_restored_backup_has_no_rates, 388),
]
"""Each with a seed of the workload `limits` that notices it."""
