"""The questions that management asks of its own node."""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from cluster.interfaces import ReadPending
from cluster.types import Entry
from node.broker.metadata.records import MovePlan
from node.broker.queues.commands.forgetting import RememberedState
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state.books import Exit
from node.core import NodeCore
from node.management.awaiting import run_script
from node.management.view.cluster import ClusterView
from node.management.view.health import ClusterHealth
from node.management.view.live import ClientState, MqttClients, TraceRecords, TransferState
from node.management.view.metrics import CoreMetrics
from node.protocols.mqtt.session.service import MqttService
from node.session.context import SessionOptions
from node.session.delivery.consumer import ClientConsumer
from node.session.pending_requests import Task


class NodeView:
    """No question changes what the node does. Where a part of the core answers one already, its method is bound here.

    The state machines, sessions and consumers keep their own types, so a rule in tests/house/ guards them.
    """

    def __init__(self, core: NodeCore, refusals: Callable[[], Mapping[int, str]] = dict) -> None:
        self._core, self._context = core, core.frontend.context
        self.cluster: Final = ClusterView(core.host)
        self.health: Final = ClusterHealth(core.host, refusals)
        self.clients: Final[ClientState] = core.frontend
        self.metrics: Final = CoreMetrics(core)
        self.traces: Final[TraceRecords] = self._context.tracer
        self.node_id: Final = core.node_id
        self.names: Final = core.names
        self.metadata: Final = core.metadata
        self.shards: Final[Mapping[int, QueueMachine]] = core.shards
        self.queues: Final[Mapping[int, QueueMachine]] = core.queues
        self.exit_counts: Final[Mapping[tuple[Exit, bool, bool], int]] = core.exit_counts.counts
        self.evicted_names: Final[Mapping[RememberedState, int]] = core.loops.name_eviction.evicted
        self.evicted_backlogs: Final = core.loops.eviction.losses
        self.given_up_moves: Final[Sequence[tuple[int, MovePlan, str]]] = core.loops.moves.transfers.given_up
        self.paused_jobs: Final = core.loops.leader_tasks.paused_jobs
        self.exclusive_backlogs: Final = core.loops.exclusive_backlogs
        self.now_ms: Final = core.now_ms
        self.cluster_ms: Final = core.cluster_ms
        self.log_time: Final = core.host.directory.log_time
        self.entry: Final = core.host.directory.entry
        self.arrival_ms: Final = core.arrival_times.of
        self.leads: Final = core.leads
        self.has_version: Final = core.has_version
        self.placement_of: Final = core.placement_of
        self.random_bytes: Final = core.random_bytes
        self.receivers: Final = self._context.router.receivers
        self.is_in_cutover: Final = self._context.moves.is_moving
        self.best_move_target: Final = core.loops.moves.policy.choose_target
        self.why_no_moves: Final = core.loops.moves.policy.explain
        self.standbys: Final = core.standby_reports.standbys
        self.standby_instants: Final = core.standby_reports.instants

    @property
    def node_name(self) -> str:
        return self._core.node_name

    @property
    def options(self) -> SessionOptions:
        return self._context.options

    @property
    def mqtt(self) -> MqttClients:
        return self._core.service(MqttService)

    def wall_ms(self) -> int:
        """The wall clock, corrected by those of the other nodes. Unlike `cluster_ms`, it may step back."""
        return self._core.clock.ts

    def led_machines(self) -> dict[int, QueueMachine]:
        """Each queue of the cluster is reported by the one node that leads its group."""
        return {gid: machine for gid, machine in self.queues.items() if self.leads(gid)}

    def reservations(self) -> dict[int, int]:
        """By uid, the memory that is kept free for the delayed messages of a queue."""
        return {
            uid: size_bytes
            for machine in self.queues.values()
            for uid, size_bytes in machine.reservations().items()
        }

    def spare_bytes(self) -> int:
        """The memory that is kept free for the parts that queues build only when they need them."""
        return sum([machine.spare_bytes for machine in self.queues.values()])

    async def read_entry(self, shard: int, index: int) -> Entry:
        """Like `entry`, but it awaits the disk. It also raises KeyError if the replica leaves meanwhile."""
        while shard in self.shards:
            try:
                return self.entry(shard, index)
            except ReadPending:
                await self.await_disk_read()
        raise KeyError(index)

    async def await_disk_read(self) -> None:
        """Wait until a read that has raised `ReadPending` may succeed."""
        await run_script(self._context.requests, Task.wait, self._context.requests.readable)

    def has_cutovers(self) -> bool:
        return self._context.moves.has_work

    def transfers(self) -> Mapping[int, TransferState]:
        """The copies of moving queues that this node sends, by uid."""
        return self._core.loops.moves.transfers.running

    def consumers(self) -> Mapping[int, ClientConsumer]:
        return self._context.consumers.by_id

    def stopwatch_ms(self) -> int:
        """The time by which deliveries are measured. Unlike `now_ms`, it advances within a turn."""
        return self._context.stopwatch.now_ms()

    def free_memory_bytes(self) -> int:
        return self._context.memory.own_room.free_bytes

    def largest_sender(self) -> tuple[str, str]:
        """The vhost and the user that hold the most bytes of partially received messages. Empty: nobody holds any."""
        budget = self._context.input_budget.budget
        return budget.holders[budget.largest()][:2] if budget.holders else ("", "")

    def last_fault(self) -> tuple[int, str, int]:
        """The time and the place of the last internal error, and the number of all since the start."""
        faults = self._context.faults
        return (*faults.last, sum(faults.counts.values())) if faults.last else (0, "", 0)

    def is_idle(self, *, deeply: bool = False) -> bool:
        return self._core.host.idle_mode.is_deep if deeply else self._core.host.idle_mode.is_on

    def has_retired_clients(self) -> bool:
        return self._core.loops.retiring.is_quiet
