"""No step exceeds its work: a step is what runs between two chances to pause, and its work is its lines of Python.

The check knows no command, timer or job. A step may handle `STEP_ITEMS` items of whatever there are many of, the
messages, runs or names of one command, the messages and token buckets that it moves in one queue, and the slices
that it assigns. It may also look at each queue, and at each message of one; tests/multiplying/ bounds that with larger
states.

The product's steps are larger than anything in a run, but smaller ones would change the run's schedule. So the calls of
the state machines are recorded, and after the run a new replica repeats each log with small steps. Jobs are counted as
they run, against what their kind states with the limits of the seed.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partialmethod
from operator import sub
from typing import Any, NamedTuple
from unittest.mock import patch
from weakref import WeakKeyDictionary

from cluster.replication.checkpoint import MACHINE_ROW_PREFIX, GroupState, Rewrite
from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.errors import UnknownCommand
from node.broker.metadata import machine as metadata_machine
from node.broker.metadata import rows as metadata_rows
from node.broker.metadata import stepping
from node.broker.metadata.audit import facts
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.state import topology
from node.broker.queues import engine
from node.broker.queues import machine as queue_machine
from node.broker.queues.checkpoint import machine_rows
from node.broker.queues.commands.admin import decode_backfill
from node.broker.queues.commands.forgetting import RememberedState, decode_forget
from node.broker.queues.commands.framing import CommandKind, frames
from node.broker.queues.commands.publishing import ENQUEUE_HEAD, ENQUEUE_KINDS
from node.broker.queues.fanout import enqueue
from node.broker.queues.handlers import acks, admin, arrival, publishing, waiting_letters
from node.broker.queues.machine import QueueMachine
from node.broker.queues.mqtt import rows as mqtt_rows
from node.broker.queues.mqtt.state import MqttState
from node.broker.queues.ordering import fair_order
from node.broker.queues.ordering.kind import KeyedKind
from node.broker.queues.state import id_pool, pooled_log
from node.broker.queues.state.digest_log import IDS_PER_CHUNK
from node.broker.queues.state.queue import Queue
from node.broker.queues.streams import forgetting
from node.control.jobs import Job
from node.session.pending_requests import Task
from tests.counting import counted
from tests.sim.checks.history import Violation

STEP_ITEMS = 2
SMALL_STEPS: tuple[tuple[Any, str, int], ...] = (
    *[(each, "STEP_ITEMS", STEP_ITEMS) for each in (stepping, metadata_machine, facts)],
    *[(each, "STEP_TIMERS_MAX", STEP_ITEMS) for each in (engine, queue_machine)],
    *[(each, "STEP_ARRIVALS_MAX", STEP_ITEMS) for each in (arrival, publishing)],
    *[(each, "STEP_REFERENCES_MAX", STEP_ITEMS) for each in (id_pool, pooled_log)],
    (enqueue, "SPREAD_STEP_QUEUES_MAX", 8 * STEP_ITEMS),
    (acks, "_STEP_BYTES", STEP_ITEMS * acks.ACK_STRUCT.size),
    (metadata_rows, "CHECKPOINT_STEP_ROWS", STEP_ITEMS),
    (fair_order, "BLOCK_RUNS", STEP_ITEMS),
    (waiting_letters, "STEP_RUNS_MAX", STEP_ITEMS),
    (mqtt_rows, "STEP_ROWS_MAX", STEP_ITEMS),
    *[(each, "STEP_QUEUES_MAX", 1) for each in (machine_rows, admin)],
    (topology, "STEP_QUEUES", 1),
)
"""The limits that change neither the state nor what clients get."""

FIXED_LINES = 2_700
"""For a step's own command or queue, whatever its size."""
ITEM_LINES = 150
RETURN_ITEMS = 3
"""A message that comes back is sorted into a packed block, which takes up to 400 lines."""
SCANNED_LINES = 15
JOB_ITEM_LINES = 1_200
"""A job reads a message, and may route it and encode it again."""
COMMAND_ITEM_BYTES = 16
"""Of a command that is no publish, so many bytes count as one item."""
START = "a start"
CHECKPOINT_CALLS = 50
NODES_MAX = 5
LEAP_MS = 60 * 86_400_000


class Call(NamedTuple):
    method: str
    version: int
    arguments: tuple[Any, ...]


@dataclass(slots=True)
class Recording:
    """All that one machine was given since it was new, or loaded."""

    blank: Callable[[], Any]
    version: int
    rows: list[tuple[bytes, bytes]] = field(default_factory=list)
    calls: list[Call] = field(default_factory=list)


class WorkChecks:
    """It sees the machines and jobs of all clusters while it is `watching`. Call `check` after that."""

    def __init__(self) -> None:
        self._recordings: list[Recording] = []
        self._by_machine: WeakKeyDictionary[Any, Recording] = WeakKeyDictionary()
        self._long_job_steps: list[str] = []

    @contextmanager
    def watching(self) -> Iterator[None]:
        def call(machine: Any, method: str, original: Any, *arguments: Any) -> Any:
            recording = self._by_machine.get(machine) or self._begin(machine)
            recording.calls.append(Call(method, machine.version, arguments))
            return original(machine, *arguments)

        def restore(machine: Any, original: Any, rows: Iterable[tuple[bytes, bytes]]) -> Any:
            return original(machine, _copied_into(self._begin(machine).rows, rows))

        def adopt(machine: Any, original: Any, loaded: Any) -> None:
            self._by_machine[machine] = self._by_machine.pop(loaded)
            original(machine, loaded)

        def step(job: Job, *arguments: Any) -> None:
            with counted() as work:
                Task.step(job, *arguments)
            if work.lines > FIXED_LINES and work.lines > (lines_max := _job_lines_max(job)):
                self._long_job_steps.append(f"{job.kind.script.__name__}: {work.lines} of {lines_max} lines")

        with ExitStack() as patches:
            patches.enter_context(patch.multiple(Job, step=step, answered=step))
            for kind in (QueueMachine, MetadataMachine):
                methods = {
                    name: partialmethod(call, name, getattr(kind, name))
                    for name in ("apply_in_steps", "origin_gone_in_steps", "rolled_back")
                }
                methods["restore_in_steps"] = partialmethod(restore, kind.restore_in_steps)
                methods["adopt"] = partialmethod(adopt, kind.adopt)
                patches.enter_context(patch.multiple(kind, **methods))
            yield

    def _begin(self, machine: Any) -> Recording:
        kind = type(machine)
        node = machine._local_node if kind is MetadataMachine else machine._engine.effects.local_node
        recording = self._by_machine[machine] = Recording(lambda: kind(node), machine.version)
        self._recordings.append(recording)
        return recording

    def check(self) -> None:
        """Replicas get the same entries, so a recording is repeated only if most of it is new."""
        if self._long_job_steps:
            raise Violation("long step", f"the job {self._long_job_steps[0]}")
        repeated: set[Call] = set()
        with ExitStack() as patches:
            for owner, name, value in SMALL_STEPS:
                patches.enter_context(patch.object(owner, name, value))
            for recording in sorted(self._recordings, key=lambda each: -len(each.calls)):
                if 2 * len(set(recording.calls) - repeated) > len(recording.calls):
                    repeated.update(recording.calls)
                    with suppress(UnknownCommand):  # the real one has stopped there too
                        _repeat(recording)


def _copied_into(kept: list[Any], items: Iterable[Any]) -> Iterator[Any]:
    for item in items:
        kept.append(item)
        yield item


def _repeat(recording: Recording) -> None:
    machine = recording.blank()
    machine.version = recording.version
    _check_steps(START, machine, machine.restore_in_steps(recording.rows))
    for number, (method, machine.version, arguments) in enumerate(recording.calls, 1):
        if steps := getattr(machine, method)(*arguments):
            items = _command_items(machine, *arguments[1:]) if arguments[1:] else 0
            _check_steps(f"entry {arguments[0].index}", machine, steps, items)
            if number == len(recording.calls) // 2:
                _check_worst_moment(machine, arguments[0])
        if not number % CHECKPOINT_CALLS:
            _check_steps("a checkpoint", machine, _checkpoint(machine))
    _check_steps("a checkpoint", machine, _checkpoint(machine))
    machine.restore(())  # it may have cycles


def _check_worst_moment(machine: Any, meta: ApplyContext) -> None:
    """The machine writes all its rows. A copy starts from them, loses its nodes, and finds all timers due."""
    copy, meta = machine.blank(), meta._replace(index=meta.index + 1)
    copy.version = machine.version
    rewrite = Rewrite(GroupState(machine), meta.index)
    _check_steps("a rewrite", machine, rewrite.resume())
    rows = [(key[1:], value) for key, value in rewrite.rows if key[:1] == MACHINE_ROW_PREFIX]
    _check_steps(START, copy, copy.restore_in_steps(rows))
    for node in range(1, NODES_MAX + 1):
        _check_steps("the end of a node", copy, copy.origin_gone_in_steps(meta._replace(origin=node)))
    _check_steps("all timers", copy, copy.apply_in_steps(meta._replace(ts=meta.ts + LEAP_MS), b"", 0))
    _check_steps("a checkpoint", copy, _checkpoint(copy))
    copy.restore(())


def _checkpoint(machine: Any) -> Steps[None]:
    while machine.take_early_rows():
        yield
    machine.checkpoint(full=False)


def _command_items(machine: Any, data: bytes, offset: int) -> int:
    """Those of the largest command in an entry. The metadata's commands count together."""
    if isinstance(machine, MetadataMachine):
        return (len(data) - offset) // COMMAND_ITEM_BYTES
    items = [0]
    for kind, start, body, end in frames(data, offset):
        is_publish = kind in ENQUEUE_KINDS
        items.append(
            ENQUEUE_HEAD.unpack_from(data, start)[3] if is_publish else (end - body) // COMMAND_ITEM_BYTES
        )
        if kind == CommandKind.BACKFILL:
            items[-1] += _backfilled_runs(machine, data, body, end)
        elif kind == CommandKind.FORGET:
            items[-1] += _forgotten_names(machine, data, body, end)
    return max(items)


def _backfilled_runs(machine: QueueMachine, data: bytes, body: int, end: int) -> int:
    """Those that the leader has paid for, of the entries that the command names."""
    uid, _, _, entry_traits = decode_backfill(data, body, end)
    if uid not in machine.backfill_pending or not entry_traits:
        return 0
    return len(machine.to_backfill(uid, len({each.index for each in entry_traits})).runs)


def _forgotten_names(machine: QueueMachine, data: bytes, body: int, end: int) -> int:
    """The unused ones among the next `NAMES_PER_SCAN`. That limit changes the state, so a repeat cannot lower it."""
    _, uid, what, before_ms, scan = decode_forget(data, body, end)
    if what is RememberedState.DEDUP_IDS or (stream := machine.stream(uid)) is None:
        return 0
    table = stream.names_of(what)
    return sum([table[name].ts < before_ms for name in table.after(scan.after, forgetting.NAMES_PER_SCAN)])


def _check_steps(what: str, machine: Any, steps: Steps[Any], command_items: int = 0) -> None:
    """They are judged at their end, because a queue that is loaded shows its size only then."""
    after = _Counts.of(machine)._replace(slices_left=engine.ASSIGN_SLICES_MAX)
    has_ended, scanned, long_steps = False, after.scanned, []
    while not has_ended:
        with counted() as work:
            has_ended = next(steps, True) is not None
        before, after = after, _Counts.of(machine)
        if work.lines > FIXED_LINES:
            long_steps.append((work.lines, after.moved_since(before), _place_of(steps)))
    for lines, moved, place in long_steps:
        lines_max = FIXED_LINES + ITEM_LINES * (STEP_ITEMS + command_items + moved)
        lines_max += SCANNED_LINES * (max(scanned, after.scanned) + (what == START) * _ids_of_a_row(machine))
        if lines > lines_max:
            where = f"{what} of a {type(machine).__name__}, {place}"
            raise Violation("long step", f"{lines} of {lines_max} lines for {where}")


def _ids_of_a_row(machine: Any) -> int:
    """A start indexes the ids of one row in a step. The format sets their number, so a repeat cannot lower it."""
    queues = machine.stored_queues().values() if isinstance(machine, QueueMachine) else ()
    return IDS_PER_CHUNK * any(queue.dedup_window.log.end >= IDS_PER_CHUNK for queue in queues)


def _place_of(steps: Any) -> str:
    while steps.gi_yieldfrom is not None and hasattr(steps.gi_yieldfrom, "gi_frame"):
        steps = steps.gi_yieldfrom
    return f"in {steps.__name__}:{steps.gi_frame.f_lineno}" if steps.gi_frame else "at its end"


class _Counts(NamedTuple):
    """What a machine has between two steps. The metadata has no queues."""

    by_queue: dict[int, tuple[int, ...]]
    unacked_by_consumer: dict[int, Counter[Any]]
    slices_left: int

    @classmethod
    def of(cls, machine: Any) -> _Counts:
        if not isinstance(machine, QueueMachine):
            return cls({}, {}, engine.ASSIGN_SLICES_MAX)
        queues = machine.stored_queues().items()
        by_queue = {uid: _counts_of(queue) for uid, queue in queues}
        unacked = {uid: _unacked_by_consumer(queue) for uid, queue in queues}
        return cls(by_queue, unacked, machine._engine.slices_left)

    @property
    def largest(self) -> int:
        return max(map(sum, self.by_queue.values()), default=0)

    @property
    def scanned(self) -> int:
        return self.largest + len(self.by_queue)

    def moved_since(self, before: _Counts) -> int:
        """The slices that were assigned, and the most that has changed in one queue, as far as the limits allow it."""
        most, nothing = 0, (0,) * 7
        for uid in self.by_queue.keys() | before.by_queue.keys():
            ready, unacked, delayed, *others = map(
                sub, before.by_queue.get(uid, nothing), self.by_queue.get(uid, nothing), strict=False
            )
            released = min(max(delayed, 0), engine.DUE_RUNS_PER_APPLY_MAX)
            returned = RETURN_ITEMS * (max(unacked, self._taken_back_since(before, uid)) + released)
            most = max(most, abs(ready + unacked + delayed) + returned + sum(map(abs, others)))
        return most + min(max(before.slices_left - self.slices_left, 0), engine.ASSIGN_SLICES_MAX)

    def _taken_back_since(self, before: _Counts, uid: int) -> int:
        """The queue's own counts do not show a delivery that goes to another consumer in the same step."""
        earlier, later = (each.unacked_by_consumer.get(uid, Counter()) for each in (before, self))
        return (earlier - later).total()


def _unacked_by_consumer(queue: Queue) -> Counter[Any]:
    return Counter({key: consumer.unacked for key, consumer in queue.consumers.by_key.items()})


def _counts_of(queue: Queue) -> tuple[int, ...]:
    history = queue.kind.history
    return (
        queue.ready_count,
        queue.unacked_count,
        queue.delayed.count,
        queue.outbox.message_count,
        0 if history is None else history.count,
        len(queue.consumers.by_key),
        len(queue.kind.limits.buckets.states) if isinstance(queue.kind, KeyedKind) else 0,
    )


def _job_lines_max(job: Job) -> int:
    """A job works on one queue, or on the wills."""
    present = max(_Counts.of(job.machine).largest, len(job.machine.state_of(MqttState).due_wills()))
    items = 1 + min(job.kind.step_items_max(), present)
    return FIXED_LINES + JOB_ITEM_LINES * items + SCANNED_LINES * present
