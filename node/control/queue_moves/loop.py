"""The control loop behind which the controllers of queue moves work together."""

from collections.abc import Callable, Mapping

from cluster.multiraft.host import Host
from node.broker.queues.machine import QueueMachine
from node.control.copy_pacing import CopyPacing
from node.control.memory_reports import MemoryReports
from node.control.queue_moves.coordinator import MoveCoordinator
from node.control.queue_moves.gathering import Colocator
from node.control.queue_moves.policy import MovePolicy
from node.control.queue_moves.transfers import Transfers
from node.session.control_loop import ControlLoop
from node.session.frontend import Frontend


class QueueMoves(ControlLoop):
    def __init__(
        self,
        host: Host,
        frontend: Frontend,
        shards: Mapping[int, QueueMachine],
        reports: MemoryReports,
        on_cutover: Callable[[], None],
        *,
        is_enabled: bool,
    ) -> None:
        """`on_cutover` is called in each turn with a cutover. `is_enabled`: the setting `move_queues`."""
        context = frontend.context
        self._metadata = metadata = context.node.metadata
        self._moving, self._faults, self._on_cutover = frontend.moves, context.faults, on_cutover
        self.coordinator = MoveCoordinator(host.directory, metadata, shards, frontend)
        self.transfers = Transfers(host, metadata, shards, self.coordinator, context, reports=reports)
        self.pacing = CopyPacing(host, self.transfers.running, context)
        self._colocator = Colocator(host, metadata, shards, self.coordinator)
        self.policy = MovePolicy(
            host,
            metadata=metadata,
            shards=shards,
            transfers=self.transfers,
            gathering=self._colocator,
            is_enabled=is_enabled,
        )

    def on_turn(self) -> None:
        moves = self._metadata.moves
        if moves.active:
            self._on_cutover()
        if moves.active or self._moving.has_work or self._moving.ended.waits:
            self.policy.watch()
            self._moving.step()
            self.coordinator.step()
        elif moves.unsettled:
            self.coordinator.step()
        if moves.plans or self.transfers.running or self.has_more:
            self.has_more = self.transfers.step()
        has_moves = (
            moves.active or moves.plans or moves.unsettled or self.transfers.running or self._moving.has_work
        )
        self.is_active = bool(has_moves) or self._moving.ended.waits

    def on_metadata_turn(self) -> None:
        self.is_active = True

    def tick(self) -> bool:
        moves = self._metadata.moves
        if moves.active:
            self.coordinator.step()  # a deadline may have passed
        if moves.plans:
            self.has_more = self.transfers.step()
        return self.pacing.tick() or bool(moves.active or moves.plans)

    def start_pass(self) -> None:
        for start in (self.coordinator.sweep, self._colocator.start_pass, self.policy.start_pass):
            self._faults.guard(None, start)

    def on_prefetch(self) -> None:
        self.has_more = bool(self.transfers.running)
