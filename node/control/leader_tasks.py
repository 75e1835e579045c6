"""The work that a queue machine leaves to the leader of its group, because `apply` cannot submit commands."""

from collections.abc import Iterable, Mapping

from cluster.multiraft.host import Host
from cluster.multiraft.idle_mode import IDLE_AFTER_MS
from node.broker.queues import commands
from node.broker.queues.machine import QueueMachine
from node.control import settings_admission
from node.control.backfill import BACKFILL_JOB_KIND
from node.control.dead_letter_jobs import DeadLetterJobs
from node.control.jobs import Growth, JobKind, Jobs
from node.control.merger import MERGES
from node.control.reconciler import Reconciler
from node.session.context import SessionContext
from node.session.control_loop import ControlLoop

QUIET_MS_MIN = 1_000
QUIET_MS_MAX = 600_000
QUIET_SHARE_DIVISOR = 4
"""After a restart, all since a shard's last entry counts as an outage. So a shard that awaits clients is never quiet
for more than this part of the time that its leader has run, within those bounds. Its timers then advance, however often
nodes restart."""


class LeaderTaskRunner(ControlLoop):
    """Fires timers, deletes expired queues, resumes assignments, and steps the jobs: backfills only with ticks."""

    def __init__(
        self,
        host: Host,
        queues: Mapping[int, QueueMachine],
        reconciler: Reconciler,
        context: SessionContext,
        changed: Iterable[int],
    ) -> None:
        """`changed`: the groups that had something to do since the last tick."""
        self._directory, self._groups = host.directory, host.groups
        self._queues = queues
        self._reconciler = reconciler
        self._requests, self._memory = context.requests, context.memory
        self._active_groups, self._changed_groups = host.open.active, changed
        self._timer_due_ts: dict[int, int] = {}  # `QueueMachine.due_ts` of the groups that have a timer
        self._backfilling_groups: dict[int, None] = {}  # the groups with a `backfill_pending`
        self._backfills = Jobs(BACKFILL_JOB_KIND, context.requests, host.directory, context.memory)
        self._jobs: list[Jobs] = []
        # The groups that had tasks when they were last active.
        self._groups_with_tasks: dict[int, QueueMachine] = {}
        dead_letters = DeadLetterJobs(context)
        self.add(dead_letters.forwarding())
        self.add(dead_letters.retries())
        self.add(MERGES)

    def add(self, kind: JobKind) -> None:
        """Run its jobs with each turn. While it has work, the machine must say that it `has_leader_tasks`."""
        self._jobs.append(Jobs(kind, self._requests, self._directory, self._memory))

    def paused_jobs(self) -> dict[Growth, list[int]]:
        """The uids of the queues whose jobs wait for memory, for each kind that has any."""
        paused: dict[Growth, list[int]] = {}
        if self._reconciler.paused:
            paused[settings_admission.GROWTH] = list(self._reconciler.paused)
        for jobs in (self._backfills, *self._jobs):
            if jobs.groups and jobs.kind.growth and (uids := jobs.paused_queues()):
                paused[jobs.kind.growth] = sorted({*uids, *paused.get(jobs.kind.growth, ())})
        return paused

    def on_turn(self) -> None:
        """Run the tasks that applied entries have left."""
        for group in self._active_groups:
            if group in self._queues and self._queues[group].has_leader_tasks:
                self._groups_with_tasks[group] = self._queues[group]
        if not self._groups_with_tasks:
            return
        led: dict[int, QueueMachine] = {}
        for group, machine in list(self._groups_with_tasks.items()):
            if not machine.has_leader_tasks or self._queues.get(group) is not machine:
                del self._groups_with_tasks[group]
            elif self._directory[group].leads:
                led[group] = machine
        for jobs in self._jobs:
            if led or jobs.groups:
                jobs.step(led)
        for group, machine in led.items():
            tasks = machine.leader_tasks()
            self._reconciler.delete_expired(group, tasks.expired)
            if tasks.unfinished and not self._directory[group].pipeline.is_busy:
                self._directory[group].submit(commands.tick())

    def tick(self) -> bool:
        """Returns whether the next ticks may have work, even if no group is active meanwhile."""
        has_jobs = False
        if self._groups_with_tasks:
            self.on_turn()
            has_jobs = any(jobs.is_busy for jobs in self._jobs)
        for group in self._changed_groups:
            self._refresh_tasks(group)
        is_due_soon = self._fire_queue_timers() if self._timer_due_ts else False
        if self._backfilling_groups or self._backfills.groups:
            backfilled = {
                group: self._queues[group] for group in self._backfilling_groups if self._leads(group)
            }
            self._backfills.step(backfilled)
            has_jobs = has_jobs or bool(backfilled)
        return is_due_soon or has_jobs

    def on_prefetch(self) -> None:
        self.tick()

    def _refresh_tasks(self, group: int) -> None:
        """Timers and backfills change only with the entries that a group applies."""
        self._timer_due_ts.pop(group, None)
        self._backfilling_groups.pop(group, None)
        if (machine := self._queues.get(group)) is not None:
            if due_ts := machine.due_ts:
                replica = self._groups.get(group)
                if replica is not None and replica.outages.is_reported and machine.awaits_clients:
                    quiet_ms = max(QUIET_MS_MIN, replica.raft.clock.run_ms // QUIET_SHARE_DIVISOR)
                    due_ts = min(due_ts, replica.outages.applied_ts + min(quiet_ms, QUIET_MS_MAX))
                self._timer_due_ts[group] = due_ts
            if machine.backfill_pending:
                self._backfilling_groups[group] = None

    def _leads(self, group: int) -> bool:
        return group in self._queues and self._directory[group].leads

    def _fire_queue_timers(self) -> bool:
        """A machine takes its time from the log, so a timer fires only with an entry. A busy stream has one anyway.

        Returns whether one is due soon.
        """
        is_due_soon = False
        for group, due_ts in self._timer_due_ts.items():
            if self._leads(group):
                left_ms = due_ts - self._directory.log_time(group)
                is_due_soon = is_due_soon or left_ms <= IDLE_AFTER_MS
                if left_ms <= 0 and not self._directory[group].pipeline.is_busy:
                    self._directory[group].submit(commands.tick())
        return is_due_soon
