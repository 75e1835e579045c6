"""Planted bugs in what a node counts of its memory, and in how it keeps to its limit; see `tests.sim.mutants.general`.

The first three count a table as if it were empty, so only what clients put into it is forgotten.
"""

import math
from types import SimpleNamespace
from typing import Any

import pytest

from node.broker.queues.fanout import enqueue
from node.broker.queues.ordering import fair_order
from node.broker.queues.state import returned, sorted_records
from node.broker.queues.state.dedup import DedupWindow
from node.broker.queues.state.history import History
from node.broker.queues.streams.kind import StreamKind
from node.broker.queues.streams.stream import Stream
from node.control.jobs import Job
from node.management.memory_holders import LABELS_AND_ADVICE
from node.session.flow_control import backpressure
from node.session.flow_control.memory_guard import MemoryGuard
from node.session.publishing.fanout_window import FanoutWindow
from node.session.publishing.route_cache import RoutePlan
from node.sizes import Holder
from tests.sim.mutants.queues import needs

Patch = pytest.MonkeyPatch


def _count_as_empty(patch: Patch, empty: object, name: str) -> None:
    patch.setattr(type(empty), name, getattr(empty, name))


@needs({"deduplication"})
def deduplication_ids_are_not_counted(patch: Patch) -> None:
    _count_as_empty(patch, DedupWindow(), "size_bytes")


def stored_offsets_are_not_counted(patch: Patch) -> None:
    _count_as_empty(patch, Stream(History()), "offsets_bytes")


def names_of_publishers_are_not_counted(patch: Patch) -> None:
    _count_as_empty(patch, Stream(History()), "publishing_ids_bytes")


def a_stream_has_a_table_that_nobody_counts(patch: Patch) -> None:
    """No check knows this table, as none knows that of a future feature."""
    original = StreamKind.admit

    def admit(kind: StreamKind, *arguments: Any, **flags: Any) -> Any:
        vars(kind).setdefault("notes", []).append(bytes(200))
        return original(kind, *arguments, **flags)

    patch.setattr(StreamKind, "admit", admit)


def fanouts_are_not_admitted(patch: Patch) -> None:
    patch.setattr(FanoutWindow, "try_admit", lambda *_: True)


def each_queue_keeps_the_ids_of_a_fanout(patch: Patch) -> None:
    """They are charged as if they were shared. The true charge has so much margin that it would cover the copies."""
    cost_bytes = RoutePlan.cost_bytes
    patch.setattr(RoutePlan, "cost_bytes", lambda plan, count, **_: cost_bytes(plan, count))
    patch.setattr(enqueue, "Behaviour", SimpleNamespace(RELEASE_1_2=math.inf))


def returns_of_fair_queues_stay_unpacked(patch: Patch) -> None:
    patch.setattr(returned, "BLOCK_RUNS", 1)
    patch.setattr(sorted_records, "DICT_ITEMS_MAX", 1 << 30)
    patch.setattr(fair_order, "RANKED_KEYS_MAX", 1 << 30)


def backfills_are_not_admitted(patch: Patch) -> None:
    patch.setattr(Job, "has_room", lambda *_: True)


def new_connections_are_charged_only_their_bytes(patch: Patch) -> None:
    patch.setattr(backpressure, "MESSAGE_COST_BYTES", 0)


def the_charge_of_a_will_ends_with_its_connection(patch: Patch) -> None:
    patch.setattr(MemoryGuard, "keep_reserved", lambda *_: None)


def the_remedy_for_key_rates_is_a_purge(patch: Patch) -> None:
    patch.setitem(LABELS_AND_ADVICE, Holder.KEY_RATES, LABELS_AND_ADVICE[Holder.MESSAGE_INDEX])


deduplication_ids_are_not_counted.found_as = "uncounted memory: dedup_ids"
stored_offsets_are_not_counted.found_as = "uncounted memory: stored_offsets"
names_of_publishers_are_not_counted.found_as = "uncounted memory: publisher_names"
a_stream_has_a_table_that_nobody_counts.found_as = "uncounted memory: queue"
fanouts_are_not_admitted.found_as = "out of memory"
each_queue_keeps_the_ids_of_a_fanout.found_as = "out of memory"
returns_of_fair_queues_stay_unpacked.found_as = "out of memory"
backfills_are_not_admitted.found_as = "out of memory"
new_connections_are_charged_only_their_bytes.found_as = "out of memory"
the_charge_of_a_will_ends_with_its_connection.found_as = "out of memory"
the_remedy_for_key_rates_is_a_purge.found_as = "alarm outlasts its remedy"

SWARM_MUTANTS: list[tuple[Any, int]] = [(deduplication_ids_are_not_counted, 2)]
STREAM_MUTANTS: list[tuple[Any, int]] = [
    (stored_offsets_are_not_counted, 1),
    (names_of_publishers_are_not_counted, 1),
    (a_stream_has_a_table_that_nobody_counts, 1),
]
LIMIT_MUTANTS: dict[str, list[tuple[Any, int]]] = {
    "fanout-keys": [(fanouts_are_not_admitted, 4)],
    "fanout-ids": [(each_queue_keeps_the_ids_of_a_fanout, 4)],
    "nacks": [(returns_of_fair_queues_stay_unpacked, 4)],
    "unique-policy": [(backfills_are_not_admitted, 4)],
    "mqtt-retained": [(new_connections_are_charged_only_their_bytes, 1)],
    "mqtt-wills": [(the_charge_of_a_will_ends_with_its_connection, 2)],
    "key-rates": [(the_remedy_for_key_rates_is_a_purge, 4)],
}
"""By the greed that shows them."""
