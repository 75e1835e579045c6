"""Nodes with little memory, greedy clients, and an operator.

Invariants: no node's counted memory exceeds its limit (gauges.py), and the alarm ends when the operator follows its
advice (operator.py).
"""

import random
from collections.abc import Sequence
from typing import TYPE_CHECKING

from cluster.raft import log
from cluster.repair import snapshot
from cluster.replication import compactor, origin
from node.broker.queues import machine, observer
from node.broker.queues.checkpoint import layout
from node.broker.queues.ordering import fair_order
from node.broker.queues.state import consumer, delayed, refcounts, returned, sorted_records
from node.control import audit_archiver, jobs
from node.protocols.mqtt.connection import inbound
from node.relay import record_cache
from node.runtime.resource_alarms import POLL_MS
from node.session.clients import client
from node.session.delivery import block_indexes, locator
from node.session.flow_control import backpressure, memory_guard, output_budget
from node.session.forwarding import dead_letter_routing, dead_letter_windows, dead_lettering
from node.session.publishing import fanout_window, route_cache, topic_routes
from node.session.tracing import tracer
from node.system import memory_alarm
from tests.sim.clients.actors import Actor, QueueCreator
from tests.sim.memory.gauges import Gauges
from tests.sim.memory.greeds import GREEDS, PREFIX, Client
from tests.sim.memory.operator import Operator
from tests.sim.part import Part
from tests.sim.world import SimNode

if TYPE_CHECKING:
    from tests.sim.run import Run

LIMIT_BYTES = 2 << 20
SCALE = (512 << 20) // LIMIT_BYTES
"""The smallest node that the manual advises is so many times as large."""
SCALED = (
    (memory_alarm, "RESERVE_BYTES_MIN"),
    (log, "TAIL_BYTES_MAX"),
    (compactor, "CHECKPOINT_BYTES"),
    (compactor, "CHECKPOINT_ENTRIES"),
    (compactor, "IDLE_CHECKPOINT_BYTES_MIN"),
    (origin, "UNAPPLIED_BYTES_MAX"),
    (machine, "UNSAVED_RUNS_MAX"),
    (machine, "UNSAVED_CONSUMERS_MAX"),
    (refcounts, "PACK_ENTRIES_MIN"),
    (sorted_records, "DICT_ITEMS_MAX"),
    (fair_order, "RANKED_KEYS_MAX"),
    (jobs, "READ_BYTES_MAX"),
    (record_cache, "BYTES_MAX"),
    (block_indexes, "BYTES_MAX"),
    (block_indexes, "DATA_BYTES_MAX"),
    (dead_lettering, "IN_FLIGHT_BYTES_MAX"),
    (dead_letter_routing, "CACHED_TEMPLATES_MAX"),
    (dead_letter_windows, "WINDOW_BYTES"),
    (fanout_window, "PIECE_BYTES_MAX"),
    (route_cache, "PLANS_MAX"),
    (topic_routes, "CACHED_MATCHES_MAX"),
    (topic_routes, "WATCHED_PLANS_MAX"),
    (inbound, "CACHED_HEADERS_MAX"),
    (locator, "CACHED_RUNS_MAX"),
    (output_budget, "UNREAD_BYTES_MAX"),
    (client, "UNREAD_BYTES_MAX"),
    (backpressure, "NEWCOMER_BYTES_MAX"),
    (observer, "TRACED_MAX"),
    (tracer, "LOSSES_BYTES_MAX"),
    (tracer, "TIMELINES_BYTES_MAX"),
    (tracer, "DELETED_QUEUES_MAX"),
    (audit_archiver, "PAGE_BYTES"),
)
"""The product's bounds on what nobody admits. They are small beside a real limit, and so they must be here."""
UNSCALED = (
    (origin, "BATCH_BYTES_MAX"),
    (snapshot, "PART_BYTES_MAX"),
    (snapshot, "READ_ROWS_MAX"),
    (layout, "CHUNK_SHIFT"),
    (consumer, "HELD_SHIFT"),
    (returned, "BLOCK_RUNS"),
    (sorted_records, "PAGE_RECORDS"),
)
"""A seed's tiny values would unpack a backlog, or take minutes to copy it."""
ADAPTED = (
    (route_cache, "COSTLY_RUN_BYTES_MIN", 256),
    (memory_guard, "CONNECTION_SHARE_DIVISOR", 1),
    (delayed, "BLOCK_RUNS", 32),
)
"""A few dozen queues are a costly fanout, a consumer fits into a reserve, and delayed messages are packed."""
PROGRAM_SHARE = 0.68
PRESS_MS = 3_000
SHRUNK_PROGRAM_SHARE, SHRUNK_GROWTH_SHARE = 0.6, 0.22
GROWTH_BYTES_MIN = 160 << 10
"""With less, the caches of an idle node would decide whether the alarm ends."""
SHARED_LIMIT_BYTES, SHARED_PROGRAM_SHARE = 4 << 20, 0.75
"""Beside the clients of other parts."""


class SmallMemory(Part):
    """Beside other parts, it has the cluster to itself first, and presses again during the faults. The alarm of that
    second round may be about the queues of the others, so the operator ends it with more memory.

    Args:
        is_alone: there is only the round with faults, and the operator follows the advice.
        greeds: names in `GREEDS`. Without them, it draws a few.
    """

    def __init__(
        self, run: Run, rng: random.Random, *, is_alone: bool = False, greeds: Sequence[str] = ()
    ) -> None:
        super().__init__(run)
        self._is_alone = is_alone
        self._greeds = list(greeds) or rng.sample(list(GREEDS), rng.choice((1, 2, 2, 3)))
        self._clients: list[Client] = []
        self._gauges = Gauges(run)
        self._operator = Operator(run, self._gauges, self._close_connections)
        limits, run.may_lack_memory = run.limits, True
        limits.constants += [(module, name, vars(module)[name] // SCALE) for module, name in SCALED]
        limits.constants += [(module, name, vars(module)[name]) for module, name in UNSCALED]
        limits.constants += ADAPTED
        limits.raft, limits.run_bytes_max = {}, 256 << 10
        limits.connection_bytes_max = limits.output_bytes_max = (8 << 20) // SCALE

    def watch(self) -> None:
        self.run.prefetch_checks.has_steady_windows = False  # they follow the room

    def prepare(self) -> None:
        self._declare()
        if not self._is_alone:
            self._press(LIMIT_BYTES, PROGRAM_SHARE)
            self.run.wait(PRESS_MS)
            self._follow_advice()
            self._declare()

    def _declare(self) -> None:
        run = self.run
        creators = [
            QueueCreator(run, f"{PREFIX}{name}{number}", dict(arguments), exchange=PREFIX + name)
            for name in self._greeds
            for number, arguments in enumerate(GREEDS[name].queues)
        ]
        run.until(lambda: all(each.is_done for each in creators), "the greedy queues are declared")
        run.until(self._operator.are_queues_in_their_shards, "the shards have their queues")

    def cast(self) -> list[Actor]:
        if self._is_alone:
            self._press(LIMIT_BYTES, PROGRAM_SHARE)
        else:
            self._press(SHARED_LIMIT_BYTES, SHARED_PROGRAM_SHARE)
        return []

    def check_node(self, sim: SimNode) -> None:
        self._gauges.notice(sim)

    def calm_down(self) -> None:
        if not self._is_alone:
            self._close_connections()
            self._gauges.lift_limit()

    def settle(self) -> None:
        if self._is_alone:
            self._follow_advice()
        self.run.until(lambda: not self._gauges.alarms(), "more memory ends the alarm", 2 * POLL_MS)
        self._operator.clean_up()
        self.run.changes[f"memory peaks of {self._gauges.peak_percent // 5 * 5} %"] += 1

    def _press(self, limit_bytes: int, program_share: float) -> None:
        self._gauges.tare()
        self._gauges.set_limit(limit_bytes, program_share)
        self._clients = [
            make(self.run, PREFIX + name) for name in self._greeds for make in GREEDS[name].clients
        ]

    def _follow_advice(self) -> None:
        """The clients stay, but ask for nothing more. If they have not caused the alarm, a lower limit does."""
        gauges = self._gauges
        for each in self._clients:
            each.rest()
        self.run.wait(2 * POLL_MS)
        if not gauges.alarms() and gauges.growth_bytes >= GROWTH_BYTES_MIN:
            gauges.set_limit(int(gauges.growth_bytes / SHRUNK_GROWTH_SHARE), SHRUNK_PROGRAM_SHARE)
            self.run.wait(POLL_MS)
        self._operator.end_alarms()
        with self.run.step_of_its_own():
            self._close_connections()
        self._operator.clean_up()
        gauges.lift_limit()
        self.run.wait(POLL_MS)

    def _close_connections(self) -> None:
        for each in self._clients:
            each.stop()
