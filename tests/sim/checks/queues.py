"""What must hold of every replica's queues after every event, and of the rows that their bodies are read from."""

import math
import zlib
from collections import Counter
from typing import Any

from cluster.interfaces import GroupWrite
from cluster.replication import checkpoint
from cluster.replication.group import Group
from cluster.types import Entry
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.states import MoveStates
from node.broker.queues.ordering.key_order import KeyBackfill
from node.broker.queues.ordering.kind import order_of
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import (
    COUNT,
    LOG_INDEX,
    NO_ENTRY,
    PRIORITY_MASK,
    RETURNS,
    Run,
    key_of,
    size_of,
)
from node.broker.queues.streams import readers
from node.broker.queues.streams.kind import stream_of
from tests.broker.queues.whole_state import state_bytes, unbalanced
from tests.node.parts import groups_of, replica_at
from tests.sim.checks.history import Violation
from tests.sim.checks.hollow import serves
from tests.sim.checks.log_model import LogModel
from tests.sim.checks.prefetch import PrefetchChecks
from tests.sim.world import SimNode

AUDIT_EVERY = 16
"""Applied changes of a replica between two full counts of its messages."""
COMPARE_EVERY = 8
"""Replicas are compared at every so many entries, and at the end. A difference that lasts is found a little later."""
CLOSE_ENTRIES = 8
"""Brief differences come from a replica that was loaded. So after a start or a snapshot, so many are all compared."""


class QueueChecks:
    """Call `check` when a group of a node has moved, and `compare` and `audit` at the end."""

    def __init__(self, model: LogModel, prefetch: PrefetchChecks) -> None:
        self.model, self._prefetch = model, prefetch
        self.compare_every = COMPARE_EVERY
        self._states: dict[tuple[int, int], int] = {}  # (group, applied): state
        self._applied: dict[tuple[int, int], tuple[int, int]] = {}  # (node, group): boot, applied
        self._close_until: dict[int, int] = {}  # by group: each entry is compared up to this one
        self._foremost: dict[int, tuple[int, set[int]]] = {}  # group: highest applied, the live entries there
        self._whole: dict[tuple[int, int, int], Entry] = {}  # by group, index and term
        self._changes: dict[tuple[int, int], int] = {}
        self._saved: dict[tuple[int, int, int], set[int]] = {}  # live entries, by node, boot and group

    def note_entries(self, _sim: SimNode, turn: Any) -> None:
        """Call this before the turn is carried out: a process that crashes in it may still have written them."""
        for write in turn.writes:
            self._whole.update({(write.group, entry.index, entry.term): entry for entry in write.entries})

    def check_trims(self, sim: SimNode, turn: Any) -> None:
        """No body goes that is live in the newest checkpoint, from which a restart would begin."""
        core: Any = sim.process
        for write in turn.writes:
            key = (sim.id, sim.boot, write.group)
            if write.replaced:
                self._check_hollow(sim, write)
            if write.install is not None:
                self._saved.pop(key, None)
            if write.group not in groups_of(core):
                continue
            if write.checkpoint is not None:
                self._saved[key] = set(replica_at(core, write.group).machine.live())
            elif early := self._saved.get(key, set()).intersection(write.trims):
                raise Violation("trimmed too early", f"n{sim.id} g{write.group} entries {sorted(early)[:5]}")

    def _check_hollow(self, sim: SimNode, write: GroupWrite) -> None:
        image, machine = sim.disk.durable[write.group], QueueMachine(sim.id)
        machine.version = image.snapshot.machine_version
        checkpoint.restore(sorted(image.rows.items()), image.snapshot.index, checkpoint.GroupState(machine))
        for entry in write.live_rows:
            if not serves(entry, self._whole[write.group, entry.index, entry.term], machine):
                raise Violation("hollowed too much", f"n{sim.id} g{write.group} entry {entry.index}")

    def check(self, sim: SimNode, group: Group) -> None:
        """Compare a replica with the others at the same index, and with the rows on its disk."""
        key, model = (sim.id, group.id), self.model.groups[group.id]
        boot, applied = self._applied.get(key, (0, 0))
        if boot != sim.boot or group.installing:
            self._close_until[group.id] = model.commit + CLOSE_ENTRIES
        if (boot, applied) == (sim.boot, group.applied) or group.installing or group.is_mid_apply:
            return
        self._applied[key] = (sim.boot, group.applied)
        streams = tuple(sorted((node, *stream) for node, stream in group.origins.by_node.items()))
        if streams != model.streams[group.applied]:
            raise Violation(
                "command pipelines",
                f"n{sim.id} g{group.id} {group.applied}: {streams}, not {model.streams[group.applied]}",
            )
        if group.applied <= self._close_until[group.id] or not group.applied % self.compare_every:
            self.compare(sim.id, group)
        self._bodies(sim, group)
        if isinstance(machine := group.machine, QueueMachine):
            count = self._changes[key] = self._changes.get(key, 0) + 1
            _balance(f"n{sim.id} g{group.id}", machine)
            self._prefetch.check(f"n{sim.id} g{group.id}", machine)
            if count % AUDIT_EVERY == 0:
                audit(f"n{sim.id} g{group.id}", machine)

    def compare(self, node: int, group: Group) -> None:
        """All replicas have the same state after the same entry."""
        if group.installing or group.is_mid_apply:
            return
        state = state_of(group.machine)
        if self._states.setdefault((group.id, group.applied), state) != state:
            raise Violation("states differ", f"n{node} g{group.id} after {group.applied}")

    def _bodies(self, sim: SimNode, group: Group) -> None:
        """Every live message can be read.

        A snapshot comes without the entries that are dead by now. The replica that got this state applies the entries
        after it before it gives anything to anybody.
        """
        live = group.machine.live().keys()
        if group.applied >= self._foremost.get(group.id, (0, set()))[0]:
            self._foremost[group.id] = (group.applied, set(live))
        image = sim.disk.images[group.id]
        if missing := (live & self._foremost[group.id][1]) - image.log.keys() - image.live.keys():
            raise Violation("body is missing", f"n{sim.id} g{group.id} entries {sorted(missing)[:5]}")


def state_of(machine: Any) -> int:
    """A checksum of a replica's whole state."""
    if isinstance(machine, QueueMachine):
        return zlib.crc32(state_bytes(machine))
    return zlib.crc32(repr(machine.checkpoint(full=True)).encode())


def audit(who: str, machine: QueueMachine) -> None:
    """Recount everything: each message is in one place, and every number is the sum of its parts."""
    references: Counter[int] = Counter()
    _balance(who, machine)
    for uid, queue in machine._engine.stored.items():
        seen: set[tuple[int, int, int]] = set()
        ready = _place(who, uid, ready_runs(queue), seen)
        delayed = _place(who, uid, [run for _, run in queue.delayed], seen)
        letters = [dead_letter.run for line in queue.outbox.lines for _, dead_letter in line]
        _place(who, uid, letters, seen)
        if delayed != queue.delayed.count:
            raise Violation("counts", f"{who} queue {uid}: {delayed} delayed, not {queue.delayed.count}")
        kept = _history(f"{who} queue {uid}", queue)
        _place(who, uid, kept, seen)
        held = 0
        for consumer in queue.consumers.by_key.values():
            runs = [run for chunk in consumer.chunks.values() for _, run in chunk]
            own: set[tuple[int, int, int]] = set()  # each reader of a stream has its own references
            overtaken = [run for run in runs if stream_of(queue) is not None and run[LOG_INDEX] == NO_ENTRY]
            count = _place(who, uid, runs[len(overtaken) :], seen if stream_of(queue) is None else own)
            count += sum(run[COUNT] for run in overtaken)
            references.update([index for index, _, _ in own])
            if count != consumer.unacked:
                raise Violation("counts", f"{who} {consumer.key} holds {count}, says {consumer.unacked}")
            held += count
        if (ready, held) != (queue.ready_count, queue.unacked_count):
            raise Violation(
                "counts",
                f"{who} queue {uid}: {ready}, {held}, not {queue.ready_count}, {queue.unacked_count}",
            )
        if queue.consumers.attached_count != sum(
            consumer.attached for consumer in queue.consumers.by_key.values()
        ):
            raise Violation("counts", f"{who} queue {uid}: {queue.consumers.attached_count} attached")
        everything = [run for _, run in queue.delayed] + letters
        if size_of(everything) != queue.delayed.size_bytes + queue.outbox.total_bytes:
            raise Violation("counts", f"{who} queue {uid}: {size_of(everything)} bytes delayed or dead")
        everything += ready_runs(queue)
        for consumer in queue.consumers.by_key.values():
            everything += [run for chunk in consumer.chunks.values() for _, run in chunk]
        everything += kept
        if size_of(everything) != queue.stored_bytes:
            raise Violation(
                "counts", f"{who} queue {uid}: {size_of(everything)}, not {queue.stored_bytes} bytes"
            )
        _rules(f"{who} queue {uid}", queue)
        _keys(f"{who} queue {uid}", machine, queue)
        if not queue.is_sealed:
            _service(f"{who} queue {uid}", queue)
            _timer(f"{who} queue {uid}", machine, queue)
        references.update([index for index, _, _ in seen])
    incoming = machine.state_of(MoveStates).incoming
    for pin in [pin for uid in incoming.by_uid for pin in incoming.pins(uid)]:
        references[pin[LOG_INDEX]] += pin[COUNT]
    if dict(references) != machine.live():
        raise Violation("live", f"{who}: {references}, not {dict(machine.live())}")


def _balance(who: str, machine: QueueMachine) -> None:
    if wrong := unbalanced(machine):
        raise Violation("books", f"{who} {wrong}")


def ready_runs(queue: Queue) -> list[Run]:
    parked = [run for each in queue.kind.parked for _, run in each.items()]
    return parked + [run for lane in queue.in_order for run in (*lane.runs(), *lane.returned)]


def _keys(who: str, machine: QueueMachine, queue: Queue) -> None:
    """The busy keys are those that are out, and no consumer with credit waits beside a message with another key.

    Keys count as soon as a backfill is ahead of the deliveries. `LimitChecks` judges the service under other limits.
    """
    if (order := order_of(queue)) is None or order.rekeying in (KeyBackfill.PAUSED, KeyBackfill.AS_ONE_KEY):
        return
    settings = queue.settings
    out = [run for _, run in queue.delayed if run[RETURNS] and settings.order_by]
    out += [
        run for each in queue.consumers.by_key.values() for chunk in each.chunks.values() for _, run in chunk
    ]
    busy = Counter(key_of(run) for run in out for _ in range(run[COUNT]))
    if dict(busy) != order.busy:
        raise Violation("busy keys", f"{who}: {order.busy}, not {dict(busy)}")
    if settings.delivery_rate or settings.key_delivery_rate or settings.unacked_max:
        return
    first_unread = queue.backfill_pending[0] if order.is_rekeying else math.inf
    is_idle = queue.consumers.with_credit and not (queue.base.returned or machine.leader_tasks().unfinished)
    if is_idle and any(
        key_of(run) not in busy and run[LOG_INDEX] < first_unread for run in ready_runs(queue)
    ):
        raise Violation("service", f"{who}: a free key waits")


def _history(who: str, queue: Queue) -> list[Run]:
    """Recount the history of a queue, and return its runs."""
    history = queue.kind.history
    if history is None:
        return []
    extents = list(history.extents(0))
    found = (sum(each.run[COUNT] for each in extents), sum(each.size_bytes for each in extents))
    if found != (history.count, history.size_bytes):
        raise Violation("counts", f"{who} keeps {found}, not {history.count, history.size_bytes}")
    found = (sum(each.head_bytes for each in extents), size_of(each.run for each in extents))
    if found != (history.head_bytes, history.acked_bytes):
        raise Violation("counts", f"{who} keeps {found}, not {history.head_bytes, history.acked_bytes}")
    return [each.run for each in extents]


def _rules(who: str, queue: Queue) -> None:
    """What the arguments of a queue allow."""
    settings = queue.settings
    ready = ready_runs(queue)
    for lane in queue.in_order:
        if any(run[6][0] & PRIORITY_MASK != lane.priority for run in (*lane.runs(), *lane.returned)):
            raise Violation("lanes", f"{who}: lane {lane.priority}")
    if [lane.priority for lane in queue.in_order] != sorted(
        [0, *queue.by_priority], key=queue.lane_rank, reverse=True
    ):
        raise Violation("lanes", f"{who}: {[lane.priority for lane in queue.in_order]}")
    size = sum(run[3] * run[6][2] for run in ready)
    if size != queue.ready_bytes:
        raise Violation("counts", f"{who}: {size} bytes, not {queue.ready_bytes}")
    if settings.rejects_publish:
        # What comes back, from a consumer or after a delay, comes in whatever there is.
        ready = [run for lane in queue.in_order for run in lane.runs()]
    count = sum(run[3] for run in ready)
    if 0 <= settings.length_max < count:
        raise Violation("limit exceeded", f"{who}: {count} ready, not {settings.length_max}")
    serving = [consumer for line in queue.consumers.with_credit.values() for consumer in line]
    if settings.single_active and any(consumer is not queue.consumers.active for consumer in serving):
        raise Violation("two active consumers", f"{who}: {[consumer.key for consumer in serving]}")
    if any(not taker.attached or not taker.has_credit or taker.unacked >= taker.window for taker in serving):
        raise Violation("service", f"{who}: {[consumer.key for consumer in serving]}")
    reserve = [consumer for line in queue.consumers.with_read_ahead_credit.values() for consumer in line]
    if any(
        not taker.attached
        or not taker.has_read_ahead_credit
        or taker.unacked >= taker.window + taker.read_ahead
        for taker in reserve
    ):
        raise Violation("reserve", f"{who}: {[consumer.key for consumer in reserve]}")
    loaded = {
        key
        for key, taker in queue.consumers.by_key.items()
        if taker.has_unsent or (taker.read_ahead and taker.unacked > taker.window)
    }
    if loaded != queue.consumers.reading_ahead.keys():
        raise Violation("loaded", f"{who}: {sorted(queue.consumers.reading_ahead)}, not {sorted(loaded)}")
    numbers = [(first, first + dead_letter.run[3]) for first, dead_letter in queue.outbox]
    if [end for _, end in numbers] != [*[first for first, _ in numbers[1:]], queue.outbox.next_number][
        : len(numbers)
    ]:
        raise Violation("dead letters", f"{who}: {numbers}, next {queue.outbox.next_number}")
    _waiting_letters(who, queue, numbers[0][0] if numbers else queue.outbox.next_number)


def _waiting_letters(who: str, queue: Queue, first_due: int) -> None:
    if (waiting := queue.outbox.waiting) is not None:
        in_lines = [
            [(first, dead_letter.run[3]) for first, dead_letter in line] for line in waiting.lines.values()
        ]
        ends = [first + count for line in in_lines for first, count in line]
        is_in_order = all(line and line == sorted(line) for line in in_lines)
        if not (ends and is_in_order and max(ends) <= first_due):
            raise Violation("dead letters", f"{who}: {in_lines} wait before {first_due}")
        if sum(count for line in in_lines for _, count in line) != waiting.message_count:
            raise Violation("dead letters", f"{who}: {in_lines} wait, not {waiting.message_count}")


def _service(who: str, queue: Queue) -> None:
    """Nobody is served while the queue is paused, and otherwise every consumer with credit."""
    if queue.consumers.pause is not None and (
        queue.consumers.with_credit or queue.consumers.with_read_ahead_credit
    ):
        raise Violation("pause", f"{who} serves consumers although it is paused")
    if queue.consumers.pause is None and not queue.settings.single_active:
        for taker in queue.consumers.by_key.values():
            if stream_of(queue) is not None:
                history = queue.kind.history
                is_at_end = taker.next_id > history.end or not history.count
                if taker.is_standby or is_at_end or taker.unacked >= readers.WINDOW_MAX:
                    continue
            if taker.attached and taker.unacked < taker.window and not taker.has_credit:
                raise Violation("service", f"{who}: {taker.key} gets nothing")


def _timer(who: str, machine: QueueMachine, queue: Queue) -> None:
    """What is due at some time stands in the timers, not later than then."""
    due = queue.next_due()
    first = min((when for when, _ in queue.delayed), default=0)
    if first and not 0 < queue.delayed.next_due() <= first:
        raise Violation("heap", f"{who}: {first}, said to be {queue.delayed.next_due()}")
    if due and not queue.is_timed:
        raise Violation("timers", f"{who} is due and not timed")
    if queue.is_timed and due and (not queue.due_ts or queue.due_ts > due):
        raise Violation("timers", f"{who} is due at {due}, known for {queue.due_ts}")
    if queue.due_ts and (queue.due_ts, queue.uid) not in machine._engine.timers._heap:
        raise Violation("timers", f"{who} is due at {queue.due_ts}, and in no timer")


def _place(who: str, uid: int, runs: Any, seen: set[tuple[int, int, int]]) -> int:
    count = 0
    for index, offset, first, size, *_ in runs:
        for record in range(first, first + size):
            if (index, offset, record) in seen:
                raise Violation("message in two places", f"{who} queue {uid}: entry {index} record {record}")
            seen.add((index, offset, record))
        count += size
    return count
