"""The work that a queue machine leaves to the leader of its group, because `apply` cannot submit commands."""

from collections.abc import Iterable, Mapping, Sequence

from cluster.multiraft.directory import GroupDirectory
from cluster.multiraft.rest import IDLE_AFTER_MS
from node.broker.queues import commands
from node.broker.queues.machine import QueueMachine
from node.control.backfill import Backfiller
from node.control.merger import Merger
from node.control.reconciler import Reconciler
from node.session.forwarding.dead_lettering import DeadLetterForwarders
from node.session.service import Service


class LeaderTaskRunner:
    """Fires timers, deletes expired queues, forwards dead letters, resumes assignments, backfills and merges."""

    def __init__(
        self,
        directory: GroupDirectory,
        queues: Mapping[int, QueueMachine],
        reconciler: Reconciler,
        dead_lettering: DeadLetterForwarders,
        services: Sequence[Service],
        *,
        active: Iterable[int],
        backfiller: Backfiller,
        merger: Merger,
    ) -> None:
        """`active`: the groups that had something to do in the open turn."""
        self._directory = directory
        self._queues = queues
        self._reconciler = reconciler
        self._dead_lettering = dead_lettering
        self._services = services
        self._active = active
        self._backfiller = backfiller
        self._merger = merger
        self._pending: dict[int, QueueMachine] = {}  # the groups that had tasks when they were last active

    def run(self) -> None:
        """Run the tasks that applied entries have left. Called in every turn."""
        for group in self._active:
            if group in self._queues and self._queues[group].has_leader_tasks:
                self._pending[group] = self._queues[group]
        if not (self._pending or self._dead_lettering.groups):
            return
        for group, machine in list(self._pending.items()):
            if not machine.has_leader_tasks or self._queues.get(group) is not machine:
                del self._pending[group]
            elif self._directory[group].leads:
                self._run_group(group, machine)
                continue
            self._merger.leave(group)
        for group in self._dead_lettering.groups:
            if not self._directory[group].leads:
                self._dead_lettering.leave(group)

    def tick(self) -> bool:
        """Returns whether the next ticks may have work, even if no group is active meanwhile."""
        if self._dead_lettering.groups or self._pending:
            self.run()
        has_work = self._fire_queue_timers() or bool(self._dead_lettering.groups) or self._merger.is_busy
        backfilled = {
            group: machine
            for group, machine in self._queues.items()
            if machine.backfill_pending and self._directory[group].leads
        }
        self._backfiller.step(backfilled)
        return has_work or bool(backfilled)

    def _fire_queue_timers(self) -> bool:
        """A machine takes its time from the log, so a timer fires only with an entry. A busy stream has one anyway.

        Returns whether one is due soon.
        """
        is_due_soon = False
        for group, machine in self._queues.items():
            if (due_ts := machine.due_ts) and self._directory[group].leads:
                left_ms = due_ts - self._directory.log_time(group)
                is_due_soon = is_due_soon or left_ms <= IDLE_AFTER_MS
                if left_ms <= 0 and not self._directory[group].pipeline.is_busy:
                    self._directory[group].submit(commands.tick())
        return is_due_soon

    def _run_group(self, group: int, machine: QueueMachine) -> None:
        tasks = machine.leader_tasks()
        self._reconciler.delete_expired(group, tasks.expired)
        if tasks.with_dead_letters:
            self._dead_lettering.forward(
                group, {uid: machine.dead_letters(uid) for uid in tasks.with_dead_letters}
            )
        else:
            self._dead_lettering.leave(group)
        if tasks.to_merge:
            self._merger.step(group, machine, tasks.to_merge, self._directory[group].pipeline)
        else:
            self._merger.leave(group)
        for service in self._services:
            service.lead(group)
        if tasks.unfinished and not self._directory[group].pipeline.is_busy:
            self._directory[group].submit(commands.tick())
