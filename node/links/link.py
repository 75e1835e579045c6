"""The engine of every link: it takes messages from a source, and acknowledges them when a destination has them.

Invariant: a message is acknowledged only after its confirm, so whatever fails, its source still has it.

Messages leave in the order in which they came. After a refusal or a lost connection, the link waits for all open
answers and a backoff, and then sends again all that it holds (go-back-N). It begins with one message, and each confirm
allows one more (slow start), so a destination that takes nothing gets one message for each backoff.

The source stays connected while the destination is down. So the messages keep their numbers, and use up no delivery
limit.

But another broker may close a consumer that holds messages for long, and drop a message that has come back too often.
So a stalled link whose source fails does not consume again. It keeps a copy of its first message as a probe, and sends
that until it arrives. Then its prefetch begins at one, and stays within the number of messages that have arrived since.
So however often it stalls, a message goes back again only if its distance from the first has halved since. A link that
stops with such messages leaves the probe to its successor (stall.py), so a pause or a move costs no more than that.

A link whose destination takes nothing must not keep the memory that other links wait for. If its source is a Warren, it
sheds its messages: the source keeps them under their numbers, and delivers them again after a backoff, one at first.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Final

from cluster.backoff import Backoff
from node.errors import AmqpError
from node.links.ends import Destination, Message, OpenDestination, OpenSource, Refusal, Rewrite, Source
from node.links.interfaces import LinkContext, State, Status, StopReason
from node.links.stall import ReadyCount, Stall, StallRecord

if TYPE_CHECKING:  # commands import this module, and must not load the broker
    from node.links.countdown import Countdown

HELD_BYTES_MAX: Final = 8 << 20
"""A link that holds more does not read its source."""
MESSAGE_OVERHEAD_BYTES: Final = 300
"""The memory of a message beside its header and body."""
REFUSAL_BACKOFF_MS: Final = (100, 5_000)
RECONNECT_MS_MAX: Final = 10_000
STOP_TIMEOUT_MS: Final = 10_000
"""Half of it is for the messages that are under way, and half for the source's clean-up."""
STALLED_MS: Final = 30_000
"""A link has stalled if it is blocked, or if its messages have waited for so long."""
SAVE_STALL_MS: Final = 5_000
"""A link whose messages have waited for so long saves its stall, in case its node crashes."""
SHED_AFTER_MS: Final = 1_000
"""A link that cannot send keeps its messages for so long, although others wait for their memory."""
SHED_BLOCKED_MS: Final = 10_000
"""It sheds messages that are under way only when it has been blocked for so long: most blocks are short."""
SLOW_START_MAX: Final = 1 << 16
"""After so many messages, the prefetch is the source's own again. AMQP has no higher one."""
EMPTY_SOURCE_TIMEOUT_MS: Final = 5_000
"""Of a link that `ends_when_empty`. One that `ends_with_backlog` also ends then: others took the rest."""


@dataclass(slots=True, frozen=True)
class LinkOptions:
    """How a link behaves.

    Args:
        reconnect_ms: the first delay after a failure. It doubles up to `RECONNECT_MS_MAX`.
        count_max: after so many messages it stops as `DELETED`, with `remaining` 0.
        ends_with_backlog: without a `count_max`, the backlog at the start is that. If messages are delayed then, it
            moves all that comes until these are due, because they join the queue behind later ones, and then counts.
        ends_when_empty: it stops as it does after `count_max` when its source has run dry.
        countdown: keeps that count right through failures.
        lifetime_ms: so long after it has begun to run, it stops as it does after `count_max`.
        has_demand: it takes new messages only while this is true.
        complete_status: adds what only an end knows.
        may_send: a message for a destination that takes repeats waits until this is true.
        stalls: it has the link's checkpoint, unless `complete_status` sets another. None: no stall is saved.
    """

    rewrite: Rewrite | None = None
    reconnect_ms: int = 1_000
    count_max: int | None = None
    ends_with_backlog: bool = False
    ends_when_empty: bool = False
    countdown: Countdown | None = None
    lifetime_ms: int | None = None
    has_demand: Callable[[], bool] = lambda: True
    complete_status: Callable[[Status], Status] = lambda status: status
    may_send: Callable[[Message], bool] = lambda _: True
    stalls: StallRecord | None = None


@dataclass(slots=True)
class _ConnectAttempts:
    """To open one end. `error` stays until the end is open again."""

    backoff: Backoff
    count: int = 0
    error: str = ""


class Link:
    """A `RunningLink`, and the `SourceEvents` and `DestinationEvents` of its ends."""

    def __init__(
        self,
        context: LinkContext,
        open_source: OpenSource,
        open_destination: OpenDestination,
        options: LinkOptions,
    ) -> None:
        self._context = context
        self._open_source, self._open_destination = open_source, open_destination
        self._options = options
        self._source: Source | None = None
        self._suspended_source: Source | None = None  # from shedding until the next source delivers
        self._destination: Destination | None = None
        delays_ms = (options.reconnect_ms, max(options.reconnect_ms, RECONNECT_MS_MAX))
        self._source_attempts, self._destination_attempts = (
            _ConnectAttempts(Backoff(*delays_ms)),
            _ConnectAttempts(Backoff(*delays_ms)),
        )
        self._unacked: deque[Message] = deque()  # all that is not acknowledged, in order
        self._held_bytes = 0
        self._last_progress_ms = 0  # when it last began to hold messages, or one arrived
        self._unsent: deque[Message] = deque()  # the end of `_unacked`
        self._in_flight: set[Message] = set()
        self._window = 1  # most messages in flight
        self._must_resend = False
        self._probe_message: Message | None = (
            None  # if there is one, it is all that is held, and its source has it back
        )
        self._confirmed_probe: Message | None = None  # until its source delivers it again
        self._inherited_stall = (
            None if options.stalls is None else options.stalls.stall
        )  # until the source opens
        self._ready_count = ReadyCount()
        # Messages that have arrived since some went back to the source.
        self._slow_start_count = SLOW_START_MAX if self._inherited_stall is None else 0
        self._prefetch = SLOW_START_MAX
        self._refusal: Refusal | None = None  # until a message arrives again
        self._refusal_backoff = Backoff(*REFUSAL_BACKOFF_MS)
        self._stop_reason: StopReason | None = None
        self._stop_began_ms = 0
        self._expires_ms: int | None = None
        self._is_finishing = False  # the source cleans up
        self._stops_by_itself = False  # its count has run out, and nobody has told it to stop
        # When a message last arrived or none waited, and when one last waited.
        self._last_unstalled_ms = self._last_waiting_ms = context.now_ms()
        self._empty_since_ms = context.now_ms()  # since when its source has been empty
        self._last_due_s: int | None = None  # of the messages that were delayed when it first asked
        self._status = Status(since_ms=context.now_ms(), remaining=options.count_max)
        self._set_state = partial(self._status.show, context.now_ms)

    # -- RunningLink

    def tick(self) -> None:
        if self._status.state is State.STOPPED:
            return
        now_ms = self._context.now_ms()
        if self._unacked and self._context.budget.is_short and self._may_shed(now_ms):
            self._shed(now_ms)
        self._open_ends(now_ms)
        for end in (self._suspended_source, self._source, self._destination):
            if end is not None:
                end.tick()
        source = self._source
        if (
            self._probe_message is not None
            and source is not None
            and source.backlog == 0
            and not self._in_flight
        ):
            self._drop_all_but_probe(None)  # somebody else has taken the message
        self._watch_source(now_ms)
        self._save_stall(is_stopping=False)
        if self._options.lifetime_ms is not None and self._stop_reason is None:
            if self._expires_ms is None and self._status.state in (State.RUNNING, State.BLOCKED):
                self._expires_ms = now_ms + self._options.lifetime_ms
            if self._expires_ms is not None and now_ms >= self._expires_ms:
                self.end_early()
        self.changed()

    def end_early(self) -> None:
        """Stop as after `count_max`."""
        self._status.remaining = 0
        self.stop(StopReason.DELETED)

    def _watch_source(self, now_ms: int) -> None:
        """A backlog lacks what is assigned to the link, so a source may only seem empty while links wait for memory."""
        source = self._source
        has_work = (
            self._unacked or source is None or not source.is_open or (source.backlog and self._wants_more())
        )
        awaits_limit = (
            has_work
            and not self._unacked
            and source is not None
            and source.is_consuming
            and source.is_limited
        )
        if (has_work and not awaits_limit) or self._suspended_source is not None:
            self._last_waiting_ms = now_ms
        else:
            self._last_unstalled_ms = now_ms
        if has_work or self._context.budget.is_short or self._awaits_delayed:
            self._empty_since_ms = now_ms
        elif (
            now_ms > max(self._empty_since_ms, self._last_progress_ms) + EMPTY_SOURCE_TIMEOUT_MS
            and source is not None
            and source.is_consuming
        ):
            if self._options.ends_with_backlog or self._options.ends_when_empty:
                self._status.remaining = 0
            if self._options.countdown is not None:
                self._options.countdown.expects_repeats = False
            if self._suspended_source is not None:  # somebody else has taken its messages
                self._close_suspended()
                self._refusal = None

    def stop(self, reason: StopReason) -> None:
        self._stops_by_itself = False
        if self._stop_reason is None:
            self._stop_began_ms = self._context.now_ms()
            self._source_attempts.backoff.reset()
        if self._stop_reason is not StopReason.DELETED:
            self._stop_reason = reason
        self.changed()

    def abort(self) -> None:
        if self._status.state is not State.STOPPED:
            self._end("source: no answer in time")

    def status(self) -> Status:
        source, destination = self._source, self._destination
        keepers = self._options.countdown, self._options.stalls
        status = replace(
            self._status,
            pending=len(self._unacked),
            backlog=None if source is None else source.backlog,
            stalled_ms=max(self._last_waiting_ms - self._last_unstalled_ms, 0),
            is_connected=source is not None and source.is_open,
            is_exactly_once=all(end is not None and end.is_numbered for end in (source, destination)),
            checkpoint=next((each.checkpoint for each in keepers if each and each.checkpoint), ""),
        )
        return self._options.complete_status(status)

    # -- events of the ends

    def changed(self) -> None:
        """Do all that can be done now."""
        status, source = self._status, self._source
        if status.state is State.STOPPED:
            return
        if source is not None and self._must_count_backlog:
            self._count_backlog(source)
        self._send_due_acks()
        if (
            status.remaining == 0
            and self._stop_reason is None
            and not (self._withholds_acks or self._expects_repeats)
        ):
            self._stop_reason, self._stop_began_ms = StopReason.DELETED, self._context.now_ms()
            self._stops_by_itself = True
        if source is not None and source.is_open and not self._is_finishing:
            if self._inherited_stall is not None:
                self._adopt_stall(self._inherited_stall, source)
            self._control_source_flow(source)
            self._send()
        if self._stop_reason is None:
            self._update_state()
        else:
            self._wind_down()

    def delivered(self, messages: list[Message]) -> None:
        assert self._source is not None
        self._ready_count.update(self._source.backlog, len(messages))
        if not self._unacked:
            self._last_progress_ms = self._context.now_ms()
            if self._suspended_source is not None:
                self._close_suspended()
        if (rewrite := self._options.rewrite) is not None:
            skipped = dict.fromkeys([message for message in messages if not _try_rewrite(message, rewrite)])
            if skipped:
                self._source.ack(list(skipped), is_oldest=False)
                self._last_unstalled_ms = self._last_unstalled_ms if self._unacked else self._context.now_ms()
                messages = [message for message in messages if message not in skipped]
        if self._options.countdown is not None:
            messages = self._ack_counted(messages, self._options.countdown)
        if self._confirmed_probe is not None:
            messages = self._ack_repeated_probe(messages, self._confirmed_probe)
        for message in messages:
            message.size_bytes = MESSAGE_OVERHEAD_BYTES + len(message.header) + len(message.body)
        self._charge(sum([message.size_bytes for message in messages]))
        self._unacked += messages
        self._unsent += messages
        self.changed()

    def _ack_repeated_probe(self, messages: list[Message], probe: Message) -> list[Message]:
        """Acknowledge the message of which the probe was a copy. It comes before all that were never delivered."""
        assert self._source is not None
        for at, message in enumerate(messages):
            if self._source.is_repeat(message, probe):
                self._confirmed_probe = None
                self._count_forwarded([probe])
                self._ack([message], is_oldest=False)
                return messages[:at] + messages[at + 1 :]
            if not message.is_redelivered:
                self._confirmed_probe = None
                break
        return messages

    def confirmed(self, messages: list[Message]) -> None:
        self._in_flight.difference_update(messages)
        if self._probe_message is not None:
            self._confirmed_probe = self._probe_message
            self._drop_all_but_probe(None)
        else:
            self._acknowledge(messages)
        self._window += len(messages)
        self._last_unstalled_ms = self._last_waiting_ms = self._last_progress_ms = self._context.now_ms()
        if not self._must_resend:
            self._refusal = None
            self._refusal_backoff.reset()
        self._source_attempts.backoff.reset()
        self._destination_attempts.backoff.reset()
        self.changed()

    def _acknowledge(self, messages: list[Message]) -> None:
        assert self._source is not None
        held = self._unacked
        left, overtaken = set(messages), []
        while left:
            if (oldest := held.popleft()) in left:
                left.remove(oldest)
            else:
                overtaken.append(oldest)
        held.extendleft(reversed(overtaken))
        self._slow_start_count += len(messages)
        if 2 * self._prefetch <= min(self._slow_start_count, SLOW_START_MAX) and self._source.is_consuming:
            self._source.cancel()  # AMQP cannot change the prefetch of a consumer
        self._count_forwarded(messages)
        self._ack(messages, is_oldest=not overtaken)

    def _ack(self, messages: list[Message], *, is_oldest: bool) -> None:
        assert self._source is not None
        countdown, remaining = self._options.countdown, self._status.remaining
        if countdown is None or remaining is None:
            self._send_ack(messages, is_oldest=is_oldest)
        else:
            countdown.withhold(messages, remaining, is_oldest=is_oldest, is_numbered=self._source.is_numbered)

    def _send_ack(self, messages: list[Message], *, is_oldest: bool) -> None:
        assert self._source is not None
        self._source.ack(messages, is_oldest=is_oldest)
        self._charge(-sum([message.size_bytes for message in messages]))

    def _count_forwarded(self, messages: list[Message]) -> None:
        status, may_repeat = self._status, self._destination is None or not self._destination.is_numbered
        status.possible_duplicates += sum(
            [each.is_redelivered or (may_repeat and each.is_in_doubt) for each in messages]
        )
        status.forwarded += len(messages)
        if status.remaining is not None:
            status.remaining = max(status.remaining - len(messages), 0)

    def refused(self, messages: list[Message], reason: Refusal) -> None:
        self._in_flight.difference_update(messages)
        if not self._must_resend:
            self._must_resend, self._refusal = True, reason
            self._refusal_backoff.start(self._context.now_ms())
        self.changed()

    def source_replaced(self, source: Source) -> None:
        self._source = source

    def source_failed(self, reason: str, *, is_clean: bool = False) -> None:
        countdown = self._options.countdown
        if self._stops_by_itself and not is_clean and countdown is not None and countdown.knows_numbers:
            # The last acks may be lost, so it reconnects and sends them again.
            self._stop_reason, self._stops_by_itself, self._is_finishing = None, False, False
        if self._stop_reason is not None:
            self._end("" if is_clean else f"source: {reason}")
            return
        is_overdue = self._unacked and self._last_waiting_ms - self._last_unstalled_ms >= STALLED_MS
        probe = self._first_to_return()
        if self._status.state is State.BLOCKED or is_overdue or (probe and self._options.stalls):
            self._slow_start_count = 0
        else:
            probe = self._probe_message
        self._drop_source(probe)
        if self._in_flight:  # its answers would be for messages that the next source does not know
            self._drop_destination()
        self._on_failed(self._source_attempts, f"source: {reason}")

    def destination_failed(self, reason: str) -> None:
        if self._in_flight:  # one of them may be the cause, so a new connection is no cure yet
            self._refusal = Refusal(reason)
        self._drop_destination()
        self._on_failed(self._destination_attempts, f"destination: {reason}")

    # -- the ends

    def _open_ends(self, now_ms: int) -> None:
        if self._source is None and self._source_attempts.backoff.is_due(now_ms):
            self._source = self._open_source(self, self._source_attempts.count)
        if (
            self._destination is None
            and self._stop_reason is None
            and self._destination_attempts.backoff.is_due(now_ms)
        ):
            self._destination = self._open_destination(self, self._destination_attempts.count)

    def _on_failed(self, attempts: _ConnectAttempts, error: str) -> None:
        now_ms = self._context.now_ms()
        if not attempts.error and now_ms > attempts.backoff.due_ms + attempts.backoff.max_ms:
            attempts.backoff.reset()  # it has been open for long
        attempts.count += 1
        attempts.error = error
        attempts.backoff.start(now_ms)
        self.changed()

    def _drop_source(self, probe: Message | None = None) -> None:
        if self._source is not None:
            self._source.close()
        self._source, self._ready_count = None, ReadyCount()
        self._uncount_withheld()
        self._drop_all_but_probe(probe)

    def _drop_destination(self) -> None:
        if self._destination is not None:
            self._destination.close()
        for message in self._in_flight:
            message.is_in_doubt = True
        self._in_flight.clear()
        self._destination, self._must_resend = None, True

    def _close_suspended(self) -> None:
        if self._suspended_source is not None:
            self._suspended_source.close()
        self._suspended_source = None

    # -- the countdown

    @property
    def _must_count_backlog(self) -> bool:
        """Whether it ends with a count that it lacks, although its source could give it."""
        return (
            self._options.ends_with_backlog
            and self._status.remaining is None
            and self._source is not None
            and self._source.backlog is not None
        )

    @property
    def _awaits_delayed(self) -> bool:
        """A link that ends with its backlog does not wait for later retries, which may never cease."""
        due_times = None if self._source is None else self._source.due_times
        return due_times is not None and (self._last_due_s is None or due_times.first_s <= self._last_due_s)

    def _count_backlog(self, source: Source) -> None:
        """A backlog lacks what is assigned to the link, so it waits until its consumer has ended."""
        if self._last_due_s is None and source.due_times is not None:
            self._last_due_s = source.due_times.last_s
        if not (self._awaits_delayed or source.is_consuming or self._unacked):
            self._status.remaining = source.backlog

    @property
    def _withholds_acks(self) -> bool:
        return self._options.countdown is not None and bool(self._options.countdown.withheld)

    @property
    def _expects_repeats(self) -> bool:
        return self._options.countdown is not None and self._options.countdown.expects_repeats

    def _is_count_saved(self) -> bool:
        """A successor could not find the count of `ends_with_backlog` again: a backlog lacks what a link holds."""
        countdown, remaining = self._options.countdown, self._status.remaining
        return countdown is None or remaining is None or countdown.is_saved(remaining)

    def _send_due_acks(self) -> None:
        if self._options.countdown is not None:
            for ack in self._options.countdown.take_due():
                self._send_ack(ack.messages, is_oldest=ack.is_oldest)

    def _ack_counted(self, messages: list[Message], countdown: Countdown) -> list[Message]:
        """Acknowledge those that have arrived and are counted already. Returns the others."""
        if counted := [message for message in messages if countdown.has_counted(message)]:
            self._ack(counted, is_oldest=False)
        others = [message for message in messages if not countdown.has_counted(message)]
        if others:  # repeats come first
            countdown.expects_repeats = False
        return others

    def _uncount_withheld(self) -> None:
        if self._options.countdown is not None:
            count = self._options.countdown.source_lost()
            if self._status.remaining is not None and self._stop_reason is not StopReason.DELETED:
                self._status.remaining += count

    # -- stalls

    def _first_to_return(self) -> Message | None:
        """Of those that go back to the source when its connection ends, or have. A Warren keeps them for the link."""
        is_numbered = self._source is not None and self._source.is_numbered and self._probe_message is None
        return self._unacked[0] if self._unacked and not is_numbered else None

    def _adopt_stall(self, stall: Stall, source: Source) -> None:
        self._inherited_stall = None
        if not source.is_numbered and stall.is_probe_at_source(source.backlog):
            self._drop_all_but_probe(stall.probe)

    def _save_stall(self, *, is_stopping: bool) -> None:
        if (record := self._options.stalls) is None or self._inherited_stall is not None:
            return
        if self._source is not None and self._source.is_open:
            self._ready_count.update(self._source.backlog)
        first, saved = self._first_to_return(), record.stall
        is_saved = saved is not None and saved.probe is first
        has_waited = self._context.now_ms() >= self._last_progress_ms + SAVE_STALL_MS
        if first is not None and (is_stopping or (has_waited and not is_saved)):
            ready = self._ready_count.at_least
            held = 0 if first is self._probe_message else len(self._unacked)
            is_suspect = bool(first.fault or (self._refusal and not self._refusal.seems_full))
            record.save(Stall(first, is_suspect, None if ready is None else ready + held))
        elif saved is not None and (first is None or not is_saved):
            record.save(Stall() if self._slow_start_count < SLOW_START_MAX else None)

    # -- the messages

    def _may_shed(self, now_ms: int) -> bool:
        """Not what is under way to another broker, which would take it twice."""
        source, destination, budget = self._source, self._destination, self._context.budget
        is_within_share = self._held_bytes * len(budget.intakes) <= budget.bytes_max
        if is_within_share or source is None or not (source.is_numbered and source.is_consuming):
            return False
        status = self._status
        if destination is not None and self._in_flight:
            is_blocked = destination.is_numbered and bool(destination.blocked_reason)
            if not is_blocked or now_ms - status.since_ms < SHED_BLOCKED_MS:
                return False
        return (
            status.state in (State.BLOCKED, State.FAILED) and now_ms - self._last_progress_ms >= SHED_AFTER_MS
        )

    def _shed(self, now_ms: int) -> None:
        assert self._source is not None
        reason = self._refusal or (self._destination.blocked_reason if self._destination else None)
        self._suspended_source, self._source, self._slow_start_count = self._source, None, 0
        self._uncount_withheld()
        self._drop_all_but_probe(None)
        self._refusal = reason
        self._suspended_source.suspend()
        self._source_attempts.backoff.start(now_ms)
        if self._in_flight:
            self._drop_destination()

    def _drop_all_but_probe(self, probe: Message | None) -> None:
        kept = [] if probe is None else [probe]
        self._probe_message, self._unacked, self._unsent = probe, deque(kept), deque(kept)
        self._charge(sum([message.size_bytes for message in kept]) - self._held_bytes)
        if probe is None:
            self._refusal = None

    def _charge(self, size_bytes: int) -> None:
        self._held_bytes += size_bytes
        self._context.budget.held_bytes += size_bytes

    def _wants_more(self) -> bool:
        if self._must_count_backlog and not self._awaits_delayed:
            return False
        remaining = self._status.remaining
        is_short = remaining is None or remaining > len(self._unacked) or self._expects_repeats
        return self._stop_reason is None and is_short and self._options.has_demand()

    def _control_source_flow(self, source: Source) -> None:
        is_idle = not (source.is_consuming or self._unacked or self._withholds_acks)
        if not self._wants_more():
            if source.is_consuming:
                source.cancel()
        elif is_idle and self._destination and self._destination.is_open and self._is_count_saved():
            source.consume(self._next_prefetch())
        budget = self._context.budget
        has_room = self._held_bytes < HELD_BYTES_MAX and budget.held_bytes < budget.bytes_max
        source.set_reading(is_reading=has_room or not self._unacked)

    def _next_prefetch(self) -> int | None:
        """None: as many as the source likes."""
        remaining = None if self._status.remaining is None else max(self._status.remaining, 1)
        self._prefetch = min(1 << max(self._slow_start_count.bit_length() - 1, 0), SLOW_START_MAX)
        return (
            remaining
            if self._prefetch == SLOW_START_MAX
            else min(self._prefetch, remaining or self._prefetch)
        )

    def _send(self) -> None:
        destination = self._destination
        if destination is None or not destination.is_open or not self._context.has_lease():
            return
        if self._must_resend:
            if self._in_flight or not self._refusal_backoff.is_due(self._context.now_ms()):
                return
            self._unsent, self._window, self._must_resend = self._unacked.copy(), 1, False
        unsent, remaining = self._unsent, self._status.remaining
        window = self._window if remaining is None else min(self._window, remaining)
        messages = []
        for _ in range(min(window - len(self._in_flight), len(unsent))):
            # A destination keeps the order only within a sequence, so the next one waits.
            if unsent[0].sequence != self._unacked[0].sequence or unsent[0].fault:
                break
            if not (destination.is_numbered or self._options.may_send(unsent[0])):
                break
            messages.append(unsent.popleft())
        if messages:
            self._in_flight.update(messages)
            destination.send(messages, self._unacked[0].number)

    # -- the state

    def _wind_down(self) -> None:
        self._set_state(State.STOPPING)
        source, is_deleted = self._source, self._stop_reason is StopReason.DELETED
        elapsed_ms = self._context.now_ms() - self._stop_began_ms
        is_open = source is not None and source.is_open
        if elapsed_ms >= STOP_TIMEOUT_MS or not (is_open or is_deleted or self._is_finishing):
            self.abort()
        elif source is not None and is_open and not self._is_finishing:
            is_busy = source.is_consuming or self._in_flight or self._withholds_acks
            if is_busy and elapsed_ms < STOP_TIMEOUT_MS // 2:
                return
            self._is_finishing = True
            self._drop_destination()
            source.finish(self._returnable(), is_deleted=is_deleted)

    def _end(self, error: str) -> None:
        self._drop_destination()
        if self._stop_reason is not StopReason.DELETED:
            self._save_stall(is_stopping=True)
        self._drop_source()
        self._close_suspended()
        self._set_state(State.STOPPED, error if self._stop_reason is StopReason.DELETED else "")
        self._context.on_stopped()

    def _returnable(self) -> list[Message]:
        """A returned message loses its number. So one that may have arrived stays reserved, with all before it.

        The newest comes first, so the order holds however many of them reach the source.
        """
        returned: list[Message] = []
        for message in reversed(self._unacked) if self._stop_reason is not StopReason.HANDED_OVER else ():
            if message.is_in_doubt or message is self._probe_message:
                break
            returned.append(message)
        return returned

    def _update_state(self) -> None:
        source, destination = self._source, self._destination
        is_open = [end is not None and end.is_open for end in (source, destination)]
        for attempts, has_opened in zip(
            (self._source_attempts, self._destination_attempts), is_open, strict=True
        ):
            if has_opened:
                attempts.error = ""
        if error := self._source_attempts.error or self._destination_attempts.error:
            self._set_state(State.FAILED, error)
        elif self._suspended_source is not None and self._refusal:
            self._set_state(State.BLOCKED, f"destination: {self._refusal}")
        elif destination is None or not all(is_open):
            self._set_state(State.STARTING)
        elif source is not None and source.wait_reason:
            self._set_state(State.STARTING, f"source: {source.wait_reason}")
        elif self._unacked and self._unacked[0].fault:
            self._set_state(State.BLOCKED, f"source: {self._unacked[0].fault}")
        elif reason := self._refusal or destination.blocked_reason:
            self._set_state(State.BLOCKED, f"destination: {reason}")
        else:
            self._set_state(State.RUNNING)


def _try_rewrite(message: Message, rewrite: Rewrite) -> bool:
    try:
        return rewrite(message)
    except (AmqpError, ValueError) as error:
        message.fault = f"the next message cannot be rewritten: {error}"
        return True
