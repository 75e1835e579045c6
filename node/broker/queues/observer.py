"""Tells the node what `apply` does to single messages: which are lost, and each step of those that are traced.

Invariant: nothing here influences a queue, and none of it is saved. A replica traces only the messages whose arrival
or hand-over it has applied in this process. All that do so report the same steps, with the same numbers and times.
"""

from bisect import bisect_left, insort
from collections import defaultdict, deque
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain
from operator import attrgetter
from typing import Any, Final, NamedTuple, Protocol

from node.broker.effects import TracedDelivery
from node.broker.queues.commands.tracing import TraceFlag, TraceFlags
from node.broker.queues.state import columns, packed
from node.broker.queues.state.books import Departure, Exit, ExitObservers
from node.broker.queues.state.consumer import Consumer, ConsumerKey
from node.broker.queues.state.runs import COUNT, FIRST, LOG_INDEX, OFFSET, Run, returns_of

LOSS_WINDOW_MS: Final = 5_000
LOSSES_PER_WINDOW_MAX: Final = 500
"""Of one queue or exchange. Further ones are only counted."""
PENDING_OBSERVATIONS_MAX: Final = 10_000
"""Lost messages whose ids the node has yet to read, and as many steps."""
TRACED_MAX: Final = 8_192
"""Messages that the replicas of a node trace, and as many sampled ones. The oldest makes room."""
TRACES_PER_MOVE_MAX = 2_048
"""Traced messages that move with one queue, while its clients wait. A node has no room for the notes of more."""
TRACED_ATTEMPTS_MAX: Final = 100
"""Of a message that is delivered more often, only the end is reported. It is traced for as many hops."""

ALWAYS_TRACED_EXITS: Final = {
    Exit.EXPIRED: "expired",
    Exit.REJECTED: "rejected",
    Exit.MAXLEN: "maxlen",
    Exit.DELIVERY_LIMIT: "delivery_limit",
    Exit.PURGED: "purged",
    Exit.REMOVED: "removed",
    Exit.DELETED: "deleted",
    Exit.REFUSED: "refused",
    Exit.DUPLICATE: "duplicate",
    Exit.MOVED: "moved",
    Exit.REDRIVEN: "moved",
    Exit.TAKEN_BACK: "taken_back",
    Exit.UNROUTABLE: "dead_letter_unroutable",
    Exit.CYCLE: "dead_letter_cycle",
    Exit.TARGET_REFUSED: "dead_letter_refused",
    Exit.ABANDONED: "dead_letter_abandoned",
    Exit.UNREADABLE: "dead_letter_unreadable",
    Exit.WAITING_LIMIT: "dead_letter_waiting_limit",
    Exit.EVICTED: "dead_letter_evicted",
}
"""The exits that are noted of any message, with their events."""
_EVENTS_BY_EXIT: Final = ALWAYS_TRACED_EXITS | {
    Exit.ACKED: "acked",
    Exit.AUTO_ACKED: "acked",
    Exit.HANDED_OVER: "moved",
    Exit.SENT_BACK: "sent_back",
    Exit.FORWARDED: "",
    Exit.TRANSFERRED: "",
}
"""Those of traced messages. They are watched only while there is one, because most messages take these exits."""

TRACED_MESSAGES_MAX: Final = 4_096
"""Messages of streams that the replicas of a node trace, and as many sampled ones. The oldest makes room."""

_offset_of = attrgetter("offset")


@dataclass(slots=True, eq=False)
class TracedStreamMessage:
    """`name` is that of its arrival, and `step` the number of its last step; see `TraceStep`."""

    group: int
    offset: int
    name: tuple[int, int, int, int]
    trace_flag: TraceFlag
    arrived_ms: int
    step: int


class StreamTimelines:
    """The traced messages of a node's streams, by their offsets: a merge changes the place of a message, but not that.

    Reading does not end such a message. So these have a table of their own, and push out no message that waits in a
    queue.

    Attributes:
    by_uid: ascending by offset. Callers look here first, so other streams pay no call.
    """

    __slots__ = ("_by_age", "by_uid")

    def __init__(self) -> None:
        self.by_uid: dict[int, list[TracedStreamMessage]] = {}
        self._by_age: tuple[deque[TracedStreamMessage], ...] = (deque(), deque())  # by `TraceFlag.is_sampled`

    def add(self, message: TracedStreamMessage) -> None:
        """It has the highest offset of its stream, unless it comes from a replica that lags behind a move."""
        by_age = self._by_age[message.trace_flag.is_sampled]
        if len(by_age) >= TRACED_MESSAGES_MAX:
            self._remove(by_age.popleft())
        by_age.append(message)
        insort(self.by_uid.setdefault(message.name[0], []), message, key=_offset_of)

    def within(self, group: int, uid: int, start: int = 0, stop: int = 1 << 64) -> list[TracedStreamMessage]:
        """During a move, two groups have the stream."""
        messages = self.by_uid.get(uid, [])
        low, high = bisect_left(messages, start, key=_offset_of), bisect_left(messages, stop, key=_offset_of)
        return [each for each in messages[low:high] if each.group == group]

    def drop_group(self, group: int) -> None:
        self.drop([each for by_age in self._by_age for each in by_age if each.group == group])

    def drop(self, messages: list[TracedStreamMessage]) -> None:
        for message in messages:
            self._remove(message)
        if gone := set(messages):
            self._by_age = tuple([deque([each for each in old if each not in gone]) for old in self._by_age])

    def _remove(self, message: TracedStreamMessage) -> None:
        messages = self.by_uid[message.name[0]]
        del messages[messages.index(message, bisect_left(messages, message.offset, key=_offset_of))]
        if not messages:
            del self.by_uid[message.name[0]]


class _Queue(Protocol):
    uid: int


class LossReportLimiter:
    """How many more losses of each source may be noted. A window is the same on all replicas, as is their time."""

    __slots__ = ("_used", "_window_ends_ms")

    def __init__(self) -> None:
        self._window_ends_ms = 0
        self._used: dict[Hashable, int] = {}

    def take(self, source: Hashable, count: int, now_ms: int) -> int:
        """Returns how many of `count` may."""
        if now_ms >= self._window_ends_ms:
            self._window_ends_ms, self._used = now_ms - now_ms % LOSS_WINDOW_MS + LOSS_WINDOW_MS, {}
        used = self._used.get(source, 0)
        granted = min(count, LOSSES_PER_WINDOW_MAX - used)
        self._used[source] = used + granted
        return granted


class LostMessages(NamedTuple):
    """Messages that have left a queue without an ack. `span`: log index, command offset, first record, count."""

    event: str
    at_ms: int
    group: int
    uid: int
    span: tuple[int, int, int, int]
    is_forwarded: bool


class TraceStep(NamedTuple):
    """What has happened to a traced message.

    Args:
        name: uid of the queue, log index, command offset and record.
        number: among its steps in this queue.
        waited_since_ms: 0, unless it leaves the queue without a consumer.
    """

    event: str
    at_ms: int
    group: int
    name: tuple[int, int, int, int]
    number: int
    trace_flag: TraceFlag
    details: Mapping[str, int]
    waited_since_ms: int


class Timeline(NamedTuple):
    """What an observer knows of a traced message, for the next shard of its queue.

    Args:
        node, consumer: its holder. Both 0: it has none.
        number: its delivery id; or its offset, if it `is_stored` in a stream.
    """

    trace_flag: TraceFlag
    log_index: int
    command_offset: int
    record: int
    at_ms: int
    ready_ms: int
    step: int
    attempt: int = 0
    node: int = 0
    consumer: int = 0
    number: int = 0
    has_left: bool = False
    is_stored: bool = False

    @property
    def place(self) -> tuple[int, int, int]:
        return self.log_index, self.command_offset, self.record


@dataclass(slots=True, eq=False)
class _TracedMessage:
    observer: Observer
    name: tuple[int, int, int, int]
    trace_flag: TraceFlag
    at_ms: int  # of its last step
    ready_ms: int  # when it arrived, or was last returned
    step: int = 0
    attempt: int = 0
    holder: ConsumerKey | None = None
    delivery_id: int = 0
    has_left: bool = False  # it is in the outbox


class Observations:
    """What the observers of a node have seen, until the node takes it. `skipped` counts the rest, by uid."""

    __slots__ = ("losses", "lost_count", "skipped", "steps", "streams", "traced")

    def __init__(self) -> None:
        self.losses: deque[LostMessages] = deque()
        self.lost_count = 0
        self.steps: deque[TraceStep] = deque()
        self.skipped: dict[int, int] = {}
        self.traced: tuple[dict[_TracedMessage, None], ...] = ({}, {})  # by `TraceFlag.is_sampled`
        self.streams = StreamTimelines()

    def skip(self, uid: int, count: int) -> None:
        self.skipped[uid] = self.skipped.get(uid, 0) + count


class Observer:
    """One for each queue machine. It is idle until it is attached.

    Args:
        tell: passes an effect to a node.

    Attributes:
        exit_observers: those of the machine. It is one of them.
        traced: by uid and log index. Callers look here first, so other queues pay no call.
        streams: the same for the messages of streams.
        flagged: the command offset and the trace flags of the next enqueue command.
        opened_lanes: by uid, how many the present entry has opened, or 0 if it may have emptied some; see
            `Engine.end_entry`.
    """

    __slots__ = (
        "_allowances",
        "_arriving_messages",
        "_emit_effect",
        "exit_observers",
        "flagged",
        "group",
        "observations",
        "opened_lanes",
        "streams",
        "traced",
    )  # fmt: skip

    def __init__(self, tell: Callable[[int, TracedDelivery], None] | None = None) -> None:
        self.exit_observers: ExitObservers[Any] = ExitObservers()
        self._emit_effect = tell
        self._allowances = LossReportLimiter()
        self.observations: Observations | None = None
        self.group = 0
        self.traced: dict[int, dict[int, dict[tuple[int, int], _TracedMessage]]] = {}
        self.flagged: tuple[int, TraceFlags] | None = None
        self.opened_lanes: defaultdict[int, int] = defaultdict(int)
        self.streams = StreamTimelines()
        # Those of the last run, until their stream has given them offsets.
        self._arriving_messages: list[TracedStreamMessage] = []

    def attach(self, group: int, observations: Observations) -> None:
        self.group, self.observations, self.streams = group, observations, observations.streams
        self.streams.drop_group(group)  # of an earlier replica
        self._update_watched_exits()

    def _update_watched_exits(self) -> None:
        self.exit_observers.watch(self._on_exit, _EVENTS_BY_EXIT if self.traced else ALWAYS_TRACED_EXITS)

    def clear(self) -> None:
        """The state is replaced, so any step may have been missed."""
        self.streams.drop_group(self.group)
        for uid in list(self.traced):
            for message in self._messages_of(uid):
                self._abandon_trace(message)

    def _messages_of(self, uid: int) -> list[_TracedMessage]:
        return [each for same in self.traced.get(uid, {}).values() for each in same.values()]

    def trace_flags_in(self, uid: int, run: Run) -> TraceFlags:
        """For the next hop of dead letters."""
        return {
            each.name[3]: each.trace_flag._replace(
                hop=each.trace_flag.hop + 1, sent_ms=each.at_ms, first_place=()
            )
            for each in self._traced_in_runs(uid, (run,))
            if each.trace_flag.hop < TRACED_ATTEMPTS_MAX
        }

    # --- a move to another shard; see moves/timelines.py ---

    def timelines(self, uid: int) -> list[Timeline]:
        """Of a sealed queue. If there are too many, sampled ones are left out first, and then the oldest."""
        timelines = [
            Timeline(
                each.trace_flag, *each.name[1:], each.at_ms, each.ready_ms, each.step, each.attempt,
                *(each.holder or (0, 0)), each.delivery_id, each.has_left,
            )
            for each in self._messages_of(uid)
        ]  # fmt: skip
        timelines += [
            Timeline(
                each.trace_flag,
                *each.name[1:],
                each.arrived_ms,
                0,
                each.step,
                number=each.offset,
                is_stored=True,
            )
            for each in self.streams.within(self.group, uid)
        ]
        return sorted(timelines, key=lambda each: not each.trace_flag.is_sampled)[-TRACES_PER_MOVE_MAX:]

    def adopt(self, uid: int, timeline: Timeline, place: tuple[int, int, int]) -> None:
        """In the target. A new leader of the source may send the same again."""
        if self.observations is None or self._message_at(uid, place):
            return
        trace_flag = timeline.trace_flag._replace(
            first_place=timeline.trace_flag.first_place or timeline.place
        )
        message = _TracedMessage(
            self,
            (uid, *place),
            trace_flag,
            timeline.at_ms,
            timeline.ready_ms,
            timeline.step,
            timeline.attempt,
        )
        message.holder = (timeline.node, timeline.consumer) if timeline.node or timeline.consumer else None
        message.delivery_id, message.has_left = timeline.number, timeline.has_left
        self._start_tracing(message, self.observations.traced[trace_flag.is_sampled])

    def adopt_stream_timeline(self, uid: int, timeline: Timeline) -> None:
        offset, name = timeline.number, (uid, *timeline.place)
        if self.observations is not None and not self.streams.within(self.group, uid, offset, offset + 1):
            self.streams.add(
                TracedStreamMessage(
                    self.group, offset, name, timeline.trace_flag, timeline.at_ms, timeline.step
                )
            )

    def handed_over(self, uid: int, timelines: Iterable[Timeline]) -> None:
        """In the source: the target traces these."""
        stored = []
        for each in timelines:
            if each.is_stored:
                stored += self.streams.within(self.group, uid, each.number, each.number + 1)
            elif message := self._message_at(uid, each.place):
                self._forget(message)
        self.streams.drop(list(dict.fromkeys(stored)))

    def give_up(self, uid: int) -> None:
        """The source drops a sealed queue. Nobody traces what was not handed over."""
        for message in self._messages_of(uid):
            self._clear_holder(message, "")
            self._abandon_trace(message)
        if (stored := self.streams.within(self.group, uid)) and self.observations is not None:
            self.streams.drop(stored)
            self.observations.skip(uid, len(stored))

    def _message_at(self, uid: int, place: tuple[int, int, int]) -> _TracedMessage | None:
        return self.traced.get(uid, {}).get(place[0], {}).get(place[1:])

    # --- the steps of traced messages ---

    def arrived(self, uid: int, run: Run, *, is_traced: bool) -> None:
        """A run is about to be admitted. That of a stream is not `is_traced` by its place, but once `appended`."""
        assert self.flagged is not None, "the caller has looked"
        (command_offset, trace_flags), self._arriving_messages = self.flagged, []
        if self.observations is None or command_offset != run[OFFSET]:
            return
        for record, trace_flag in trace_flags.items():
            if run[FIRST] <= record < run[FIRST] + run[COUNT]:
                at_ms = max(self.exit_observers.now, trace_flag.sent_ms)
                message = _TracedMessage(
                    self, (uid, run[LOG_INDEX], command_offset, record), trace_flag, at_ms, at_ms
                )
                self._report_step(message, "arrived", {})
                if is_traced:
                    self._start_tracing(message, self.observations.traced[trace_flag.is_sampled])
                else:
                    self._arriving_messages.append(
                        TracedStreamMessage(self.group, 0, message.name, trace_flag, at_ms, message.step)
                    )

    def appended(self, run: Run, offset: int) -> None:
        """A stream has stored a part of the run that has just arrived, from this offset on."""
        for message in sorted(self._arriving_messages, key=lambda each: each.name):
            if run[FIRST] <= message.name[3] < run[FIRST] + run[COUNT]:
                message.offset = offset + message.name[3] - run[FIRST]
                self.streams.add(message)

    def read(self, reader: Consumer, count: int) -> None:
        """The next messages of a stream are assigned to a reader. Its node notes the rest of their deliveries."""
        assert self._emit_effect is not None, "it belongs to a machine"
        node, number = reader.key
        for message in self.streams.within(
            self.group, reader.queue_uid, reader.next_id - 1, reader.next_id - 1 + count
        ):
            if message.step <= TRACED_ATTEMPTS_MAX:
                message.step += 1
                numbers = (message.offset + 1, *message.name, message.step, 1, message.arrived_ms)
                self._emit_effect(node, TracedDelivery(number, *numbers, "read", message.trace_flag.pack()))

    def delayed(self, uid: int, run: Run, due: int) -> None:
        for message in self._traced_in_runs(uid, (run,)):
            if message.attempt <= TRACED_ATTEMPTS_MAX:
                self._report_step(message, "delayed", {"deliver_at_ms": due})

    def assigned(self, consumer: Consumer, run: Run, first_id: int) -> None:
        """That is no step yet: only the consumer's node knows whether the message is sent."""
        for message in self._traced_in_runs(consumer.queue_uid, (run,)):
            self._clear_holder(message, "")
            message.step, message.attempt = message.step + 1, returns_of(run) + 1
            if message.attempt <= TRACED_ATTEMPTS_MAX:
                message.holder, message.delivery_id = consumer.key, first_id + message.name[3] - run[FIRST]
                self._notify_holder_node(message, "assigned")

    def returned(self, uid: int, runs: Sequence[Run], *, was_sent: bool) -> None:
        for message in self._traced_in_runs(uid, runs):
            self._clear_holder(message, "returned" if was_sent else "")
            if was_sent and message.attempt <= TRACED_ATTEMPTS_MAX:
                self._report_step(message, "returned", {})
                message.ready_ms = message.at_ms

    # --- the end of any message ---

    def _on_exit(self, queue: _Queue, left: Departure) -> None:
        assert self.observations is not None, "or it would watch nothing"
        uid, observations = queue.uid, self.observations
        if uid in self.traced:
            self._end(uid, left)
        if left.reason not in ALWAYS_TRACED_EXITS:
            return
        has_room = observations.lost_count < PENDING_OBSERVATIONS_MAX
        count = self._allowances.take(uid, left.messages, left.ts) if has_room else 0
        if count < left.messages:
            observations.skip(uid, left.messages - count)
        for run in chain(left.runs, chain.from_iterable(map(packed.unpack, left.blocks))) if count else ():
            taken = min(run[COUNT], count)
            span = (run[LOG_INDEX], run[OFFSET], run[FIRST], taken)
            observations.losses.append(
                LostMessages(
                    ALWAYS_TRACED_EXITS[left.reason], left.ts, self.group, uid, span, left.is_dead_lettered
                )
            )
            observations.lost_count += taken
            if not (count := count - taken):
                return

    def _end(self, uid: int, left: Departure) -> None:
        runs, event = list(left.runs), _EVENTS_BY_EXIT[left.reason]
        indexes = sorted(self.traced[uid]) if left.blocks else []
        for block in left.blocks:
            low, high = columns.bounds(block, LOG_INDEX)
            if (start := bisect_left(indexes, low)) < (stop := bisect_left(indexes, high + 1)):
                runs += packed.runs_of_entries(block, indexes[start], indexes[stop - 1]).values()
        for message in self._traced_in_runs(uid, runs):
            has_waited = not (message.holder or message.has_left or message.attempt > TRACED_ATTEMPTS_MAX)
            self._clear_holder(message, event)
            if event:
                details = {"dead_lettered": True} if left.is_dead_lettered else {}
                self._report_step(message, event, details, message.ready_ms if has_waited else 0)
            message.has_left = True
            if not left.is_sent:
                self._forget(message)

    # --- the table ---

    def _traced_in_runs(self, uid: int, runs: Iterable[Run]) -> list[_TracedMessage]:
        by_index = self.traced.get(uid, {})
        return [
            message
            for run in runs
            if run[LOG_INDEX] in by_index
            for (command_offset, record), message in by_index[run[LOG_INDEX]].items()
            if command_offset == run[OFFSET] and run[FIRST] <= record < run[FIRST] + run[COUNT]
        ]

    def _start_tracing(self, message: _TracedMessage, by_age: dict[_TracedMessage, None]) -> None:
        if len(by_age) >= TRACED_MAX:
            oldest = next(iter(by_age))
            oldest.observer._abandon_trace(oldest)
        uid, index, command_offset, record = message.name
        is_first = not self.traced
        self.traced.setdefault(uid, {}).setdefault(index, {})[command_offset, record] = message
        by_age[message] = None
        if is_first:
            self._update_watched_exits()

    def _abandon_trace(self, message: _TracedMessage) -> None:
        assert self.observations is not None, "or nothing would be traced"
        self.observations.skip(message.name[0], 1)
        self._forget(message)

    def _forget(self, message: _TracedMessage) -> None:
        assert self.observations is not None, "or nothing would be traced"
        uid, index, command_offset, record = message.name
        by_index = self.traced[uid]
        del (
            self.observations.traced[message.trace_flag.is_sampled][message],
            by_index[index][command_offset, record],
        )
        if not by_index[index]:
            del by_index[index]
        if not by_index:
            del self.traced[uid]
        if not self.traced:
            self._update_watched_exits()

    def _report_step(
        self, message: _TracedMessage, event: str, details: Mapping[str, int], since_ms: int = 0
    ) -> None:
        assert self.observations is not None, "or nothing would be traced"
        message.step, message.at_ms = message.step + 1, max(message.at_ms, self.exit_observers.now)
        if len(self.observations.steps) < PENDING_OBSERVATIONS_MAX:
            self.observations.steps.append(
                TraceStep(
                    event,
                    message.at_ms,
                    self.group,
                    message.name,
                    message.step,
                    message.trace_flag,
                    details,
                    since_ms,
                )
            )
        else:
            self.observations.skip(message.name[0], 1)

    def _clear_holder(self, message: _TracedMessage, event: str) -> None:
        if message.holder is not None:
            self._notify_holder_node(message, event)
            message.holder = None

    def _notify_holder_node(self, message: _TracedMessage, event: str) -> None:
        assert message.holder is not None, "the caller has looked"
        node, consumer = message.holder
        numbers = (message.delivery_id, *message.name, message.step, message.attempt, message.ready_ms)
        assert self._emit_effect is not None, "it belongs to a machine"
        self._emit_effect(node, TracedDelivery(consumer, *numbers, event, message.trace_flag.pack()))
