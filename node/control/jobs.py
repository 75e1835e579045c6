"""Jobs: scripts for the work that a queue machine lists for its leader.

A job starts when the machine lists its work, and is closed when the machine no longer does, or the leadership ends.
One that returns while its work is still listed starts again, after the others, and one that fails does so after a
backoff. It saves nothing: a new leader begins with what was applied.

Nothing can refuse a command once it is in the log. So a job whose commands make the replicas grow has each admitted
first (`Job.admit`), and waits while some node lacks the room. The alarm `work_paused` then names its queue.

To add a kind of job, give `LeaderTaskRunner.add` a `JobKind`. Add a case to tests/control/test_leader_tasks.py, which
checks that the leader is idle again. Work that compares a shard with the metadata is no job, because no machine can
list it.
"""

from collections import OrderedDict, deque
from collections.abc import Callable, Collection, Generator, Hashable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from cluster.backoff import Backoff
from cluster.cluster_time import TICK_MS
from cluster.interfaces import RepairPending
from cluster.multiraft.directory import GroupDirectory
from cluster.types import Entry
from node.broker.queues.commands import Parts
from node.broker.queues.commands.costs import Urgency
from node.broker.queues.machine import QueueMachine
from node.session.flow_control.charges import FANOUT, JOB_BYTE
from node.session.flow_control.memory_guard import MemoryGuard
from node.session.pending_requests import PendingRequests, Script, Signal, Task
from node.session.worker import RETRY_MS_MAX, RETRY_MS_MIN

READ_BYTES_MAX: Final = 4 << 20
"""Bytes of entries that use up the budget of a step. One more entry is always read."""
ENTRY_OVERHEAD_BYTES: Final = 400
"""The memory of a cached entry beside its data."""
SCAN_STALL_MS: Final = 2_000
"""A scan that has read nothing for so long is left behind by the others."""
STARTS_PER_STEP_MAX: Final = 128
"""Jobs that one step starts. One message may give work to any number of queues, with a single entry to read."""
ROOM_CHECKS_PER_TICK_MAX: Final = 32
"""About so many of the jobs that wait for memory ask again in one tick."""
PAUSE_HOLD_MS: Final = 30_000
"""Unfinished work counts as paused for so long after it has lacked room. Near the limit, single steps still pass."""


class Growth(NamedTuple):
    """For the alarm about a job that waits: its `work`, which the queue's name follows, and how to do without it."""

    work: str
    remedy: str


class JobKind(NamedTuple):
    """`script` does the work for one of the keys that are `due`. A group runs at most `running_max` of them.

    `due` is called in each step, so it returns a live view with a fast `in`.
    Its cost in memory is `growth`, which is None only if the commands need no admission here. Say why.
    Its cost in work is `step_items_max`: the messages or runs that a job handles between two waits. The simulator holds
    it to that, and scales the limits down.
    So many `cached_bytes` of the entries that were read last outlast a step, for jobs that go through the same ones.
    `has_work` says whether the work for a queue, given by its uid, is unfinished while the group has any.
    Jobs that may wait for months are of a kind that `may_sleep`. While all of them sleep, they cost a turn no more than
    the questions of `Job.await_news`, and the node may become idle.
    """

    due: Callable[[QueueMachine], Collection[Hashable]]
    script: Callable[[Job, Any], Script]
    growth: Growth | None
    step_items_max: Callable[[], int]
    running_max: int = 1 << 30
    cached_bytes: int = 0
    has_work: Callable[[QueueMachine, int], bool] = lambda _machine, _uid: True
    may_sleep: bool = False


@dataclass(slots=True)
class _GroupJobs:
    machine: QueueMachine
    due: Collection[Hashable] = ()
    running: dict[Hashable, Job] = field(default_factory=dict)
    waiting: deque[Hashable] = field(default_factory=deque)  # the rest of a round through `due`
    failed: dict[Hashable, Backoff] = field(default_factory=dict)
    # By uid, when a queue has last lacked room, oldest first.
    paused_ms: OrderedDict[int, int] = field(default_factory=OrderedDict)


class Jobs:
    """The jobs of one kind on this node. They share a budget of work in each step, so that the node does not pause.

    Attributes:
        refused: the jobs whose last command was not admitted, each with its queue and that command's urgency.
        groups: those that had work in the last step.
        budget: the share of it that is left.
        step_signal: resumes the jobs that have paused.
        sleepers: the signal of each job in `Job.await_news`, with its question.
        cached: by group and index, the entries that were read last.
        scan_positions: the key in `cached` that each scan has reached, and when.
    """

    def __init__(
        self, kind: JobKind, requests: PendingRequests, directory: GroupDirectory, memory: MemoryGuard
    ) -> None:
        self.kind = kind
        self.memory = memory
        self.refused: dict[Job, tuple[int, Urgency]] = {}
        self.requests = requests
        self.directory = directory
        self.groups: dict[int, _GroupJobs] = {}
        self.budget = 0.0
        self._starts_left = 0
        self._are_starts_first = False  # the running jobs have left them nothing of the last step
        self.step_signal = Signal()
        self.sleepers: dict[Signal, Callable[[], bool]] = {}
        self._stepped_ms = -TICK_MS
        self.cached: OrderedDict[tuple[int, int], Entry] = OrderedDict()
        self._cached_bytes = 0
        self.scan_positions: dict[Job, tuple[tuple[int, int], int]] = {}

    def step(self, machines: Mapping[int, QueueMachine]) -> None:
        """Close, resume and start jobs. `machines`: of the groups that this node leads, at least those with work."""
        for gid in machines:
            if gid not in self.groups and self.kind.due(machines[gid]):
                self.groups[gid] = _GroupJobs(machines[gid])
        if not self.groups or (self.kind.may_sleep and self._may_skip_step()):
            return
        self.budget, self._starts_left = 1.0, STARTS_PER_STEP_MAX
        for gid in list(self.groups):
            group = self.groups[gid]
            is_led = gid in machines and machines[gid] is group.machine
            group.due = self.kind.due(group.machine) if is_led else ()
            for key in list(group.running):
                if key in group.due:
                    self.budget -= group.running[key].held
                else:
                    group.running[key].close()
            if not group.due:
                del self.groups[gid]
        paused = list(self.step_signal.waits)
        if self._are_starts_first:
            self._start_due()
        for wait in paused:
            if self.budget > 0:
                wait.fire()
        if self._are_starts_first:
            self._are_starts_first = False
        else:
            self._are_starts_first = self.budget <= 0
            self._start_due()
        if self.cached and not self.scan_positions:
            self.evict(self.kind.cached_bytes if self.groups else 0)

    def _start_due(self) -> None:
        for gid, group in list(self.groups.items()):
            if self.budget > 0 and self._starts_left and len(group.running) < len(group.due):
                self.groups[gid] = self.groups.pop(gid)  # if it takes the rest, the others go first next time
                self._start(gid, group)

    @property
    def is_busy(self) -> bool:
        """Whether they need the next tick."""
        if not self.kind.may_sleep or self.step_signal.waits:
            return bool(self.groups)
        return any(len(group.running) < len(group.due) for group in self.groups.values())

    def _may_skip_step(self) -> bool:
        """While its jobs sleep, one step in each tick is enough to start and close them."""
        now_ms = self.requests.node.now_ms()
        for signal, has_news in list(self.sleepers.items()):
            if has_news():
                signal.fire()
        if not self.step_signal.waits and now_ms < self._stepped_ms + TICK_MS:
            return all(len(group.running) == len(group.due) > 0 for group in self.groups.values())
        self._stepped_ms = now_ms
        return False

    def paused_queues(self) -> list[int]:
        """The uids of those whose jobs lack room, or have lacked it within `PAUSE_HOLD_MS`."""
        is_short = {urgency: self._is_short(urgency) for urgency in (Urgency.DEFERRABLE, Urgency.AWAITED)}
        uids = {uid for uid, urgency in self.refused.values() if is_short[urgency]}
        since_ms = self.requests.node.now_ms() - PAUSE_HOLD_MS
        for group in self.groups.values():
            recent = [uid for uid, paused_ms in group.paused_ms.items() if paused_ms > since_ms]
            uids.update([uid for uid in recent if self.kind.has_work(group.machine, uid)])
        return sorted(uids)

    def record_pause(self, job: Job) -> None:
        """Remember the time if the job lacks room."""
        if job in self.refused and job.group in self.groups and self._is_short(self.refused[job][1]):
            uid, paused_ms = self.refused[job][0], self.groups[job.group].paused_ms
            paused_ms[uid] = now_ms = self.requests.node.now_ms()
            paused_ms.move_to_end(uid)
            if next(iter(paused_ms.values())) <= now_ms - PAUSE_HOLD_MS:
                paused_ms.popitem(last=False)

    def _is_short(self, urgency: Urgency) -> bool:
        """Whether a refused job lacks room, and does not just wait for the next measurement."""
        if urgency is Urgency.AWAITED:
            return self.memory.is_exhausted(FANOUT, is_urgent=True)
        return self.memory.is_exhausted(JOB_BYTE, is_urgent=False) or self.memory.is_measured(JOB_BYTE)

    def cache(self, group: int, entry: Entry) -> None:
        if self.cached:
            self.evict(self.kind.cached_bytes)
        self.cached[group, entry.index] = entry
        self._cached_bytes += len(entry.data) + ENTRY_OVERHEAD_BYTES

    def evict(self, bytes_max: int) -> None:
        while self._cached_bytes > bytes_max:
            self._cached_bytes -= len(self.cached.popitem(last=False)[1].data) + ENTRY_OVERHEAD_BYTES

    def outruns_other_scans(self, key: tuple[int, int]) -> bool:
        """Whether a scan behind this entry is about to fall out of the cache, or has just done so."""
        if key in self.cached or self._cached_bytes <= self.kind.cached_bytes:
            return False
        (group, oldest), since_ms = next(iter(self.cached)), self.requests.node.now_ms() - SCAN_STALL_MS
        low, high = (group, oldest - len(self.cached)), min((group, oldest + len(self.cached) // 2), key)
        return any(
            low <= reached < high and read_ms > since_ms for reached, read_ms in self.scan_positions.values()
        )

    def _start(self, gid: int, group: _GroupJobs) -> None:
        def run(job: Job, key: Hashable) -> Script:
            group.running[key] = job
            backoff = group.failed.pop(key, None)
            try:
                yield from self.kind.script(job, key)
            except Exception:
                group.failed[key] = backoff or Backoff(RETRY_MS_MIN, RETRY_MS_MAX)
                group.failed[key].start(self.requests.node.now_ms())
                raise
            finally:
                del group.running[key]
                self.scan_positions.pop(job, None)
                self.refused.pop(job, None)

        if not group.waiting:
            group.waiting += [key for key in group.due if key not in group.running]
        while group.waiting and self.budget > 0 and len(group.running) < self.kind.running_max:
            key = group.waiting.popleft()
            is_early = key in group.failed and not group.failed[key].is_due(self.requests.node.now_ms())
            if key in group.due and not is_early:
                job = Job(self, gid, group.machine)
                job.run(run(job, key))
                self._starts_left -= 1
                if not self._starts_left:
                    return


class Job(Task):
    """Runs the script of a job. Its work is known to be listed when it starts, and after each `pause`.

    Attributes:
        owed: the share of a budget that it has used beside its reads. It pays when it pauses.
        held: the share that its command takes of every step, until the job ends.
    """

    __slots__ = ("_is_admitted", "_jobs", "group", "held", "machine", "owed")

    def __init__(self, jobs: Jobs, group: int, machine: QueueMachine) -> None:
        super().__init__(jobs.requests)
        self._jobs = jobs
        self._is_admitted = False
        self.group = group
        self.machine = machine
        self.owed = self.held = 0.0

    @property
    def kind(self) -> JobKind:
        return self._jobs.kind

    @property
    def log_time(self) -> int:
        return self._jobs.directory.log_time(self.group)

    def pause(self) -> Script:
        """Wait for the next step that has some budget left."""
        self._jobs.budget -= self.owed
        self.owed = 0.0
        return self.wait(self._jobs.step_signal)

    def await_news(self, has_news: Callable[[], bool], wait_ms_max: int) -> Script:
        """Sleep until there is news or the time is over, and then wait for the budget.

        Each turn asks `has_news`, so a group has at most one such job.
        """
        signal = Signal()
        self._jobs.sleepers[signal] = has_news
        try:
            yield from self.wait(signal, wait_ms_max)
        finally:
            del self._jobs.sleepers[signal]
        yield from self.pause()

    def pay(self, share: float) -> None:
        """Take work that is done off the budget of this step."""
        self._jobs.budget -= share

    def spend(self, share: float) -> Script:
        """Like `pay`, and pause if that uses up the budget."""
        self.pay(share)
        if self._jobs.budget <= 0:
            yield from self.pause()

    def read(self, index: int) -> Generator[None, Any, Entry]:
        """An entry of the group. It waits for the budget, the disk or a repair. Raises KeyError if it is gone."""
        jobs = self._jobs
        while True:
            if (self.group, index) in jobs.cached:
                return jobs.cached[self.group, index]
            if jobs.budget > 0:
                with suppress(RepairPending):
                    entry = jobs.directory.entry(self.group, index)
                    jobs.budget -= len(entry.data) / READ_BYTES_MAX
                    jobs.cache(self.group, entry)
                    return entry
            yield from self.pause()

    def scan(self, index: int) -> Generator[None, Any, Entry]:
        """Like `read`, for a synchronized scan: whoever is far ahead of another scan waits for it.

        Otherwise they would drift apart, and each would read all entries again.
        """
        jobs, key = self._jobs, (self.group, index)
        while True:
            jobs.scan_positions[self] = (key, jobs.requests.node.now_ms())
            if not jobs.outruns_other_scans(key):
                return (yield from self.read(index))
            yield from self.pause()

    @property
    def allowance_bytes(self) -> int:
        """Where to cut a command. Without room, all jobs share one reserve for what must go on."""
        memory, groups = self._jobs.memory, self._jobs.groups.values()
        count = sum([len(group.due) for group in groups])
        return max(memory.available(JOB_BYTE) // 2, memory.reserved(JOB_BYTE) // max(count, 1), 1)

    def has_room(self, size_bytes: int, urgency: Urgency) -> bool:
        memory = self._jobs.memory
        if urgency is Urgency.DEFERRABLE:
            return not memory.is_recovering_from_oom and size_bytes <= memory.available(JOB_BYTE)
        return urgency is Urgency.ALWAYS or memory.has_room(FANOUT)

    def admit(self, uid: int, size_bytes: int, urgency: Urgency) -> bool:
        """Charge what the next command for a queue adds to each replica. False: it must not be submitted now."""
        jobs = self._jobs
        self._is_admitted = self.has_room(size_bytes, urgency)
        if self._is_admitted:
            self.withdraw()
            jobs.memory.spend(
                FANOUT.plus(size_bytes) if urgency is Urgency.AWAITED else JOB_BYTE.times(size_bytes)
            )
        else:
            jobs.refused[self] = (uid, urgency)
        return self._is_admitted

    def withdraw(self) -> None:
        """It no longer waits to submit what was refused."""
        self._jobs.refused.pop(self, None)

    def defer(self) -> Script:
        """Like `pause`, but the more jobs are refused, the less often each asks again."""
        self._jobs.record_pause(self)
        if self in self._jobs.refused and (ticks := len(self._jobs.refused) // ROOM_CHECKS_PER_TICK_MAX):
            self._jobs.budget -= self.owed
            self.owed = 0.0
            yield from self.sleep(ticks * TICK_MS)
        yield from self.pause()

    def submit(self, command: Parts, share: float = 0.0) -> None:
        """`share`: the work that it causes. It stays `held`, or a slow group would apply that of many steps at once."""
        assert self._is_admitted or self.kind.growth is None, "growth is admitted before it is in the log"
        self._is_admitted = False
        self._jobs.directory[self.group].submit(command)
        self._jobs.budget -= share
        self.owed, self.held = 0.0, share

    def commit(self, command: Parts) -> Script:
        """Submit a command that has no reply, and wait until it is applied or lost."""
        self.submit(command)
        pipeline = self._jobs.directory[self.group].pipeline
        epoch, number = pipeline.epoch, pipeline.submitted
        while pipeline.epoch == epoch and pipeline.applied < number:
            yield from self.pause()
