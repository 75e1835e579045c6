"""The protocol state of one channel: frames become events, and replies become frames (AMQP 2.2.5, 4.2.6).

It tracks delivery tags, confirms and content; consumers, queues and permissions are the session's. The cost of a run
does not depend on its number of messages.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final

from node.connection.lifecycle import Chunks
from node.connection.pieces import Piece
from node.errors import (
    AmqpError,
    AmqpNotImplemented,
    ChannelError,
    CommandInvalid,
    HardError,
    PreconditionFailed,
    UnexpectedFrame,
)
from node.limits import CLOSE_DRAIN_TIMEOUT_MS
from node.message.channel_events import ACKED, ChannelClosing, Disposition, GapsLeft, Publish, Request, Settle
from node.message.codec import totals
from node.message.published_run import PublishedRun
from node.protocols.amqp091.connection import states
from node.protocols.amqp091.connection.confirms import Confirms
from node.protocols.amqp091.connection.content import IMMEDIATE, Assembly, AssemblyBudget, parse_publish
from node.protocols.amqp091.connection.events import Events
from node.protocols.amqp091.connection.states import ChannelState
from node.protocols.amqp091.wire.methods import (
    BasicAck,
    BasicNack,
    BasicReject,
    ChannelClose,
    ChannelCloseOk,
    ChannelFlow,
    ConfirmSelect,
    Method,
    decode_method,
    method_frame,
)
from node.protocols.amqp091.wire.scan_items import ACK, BODY, HEADER, METHOD, PUBLISH, Item
from node.protocols.unacked import UnackedWindow, merge_adjacent, unknown_tag

_TICKET_BYTES: Final = 2
_OPEN: Final = ChannelState.OPEN  # enum attribute access is slow
_new_tuple: Final = tuple.__new__  # makes a named tuple in a third of the time


@dataclass(slots=True)
class CloseReason:
    """What the client is sent once its earlier requests are answered: close for an error, close-ok for its close."""

    error: AmqpError | None
    client_sent_close: bool


class ChannelsShared:
    """The state that the channels of one connection share.

    Attributes:
        channels: by number, except those that the client has closed.
        leaving: the deadline of each channel that waits for replies before it closes.
        leaving_by_number: the latest of those, by number.
        chunks: the output of the connection.
        confirming: pending confirms, which become frames when the output is drained.
    """

    __slots__ = ("budget", "channels", "chunks", "confirming", "leaving", "leaving_by_number", "now_ms")

    def __init__(self, message_size_bytes_max: int, chunks: Chunks) -> None:
        self.channels: dict[int, Channel] = {}
        self.leaving: dict[Channel, int] = {}
        self.leaving_by_number: dict[int, Channel] = {}
        self.now_ms = 0
        self.budget = AssemblyBudget(message_size_bytes_max)
        self.chunks = chunks
        self.confirming: list[Confirms] = []

    def write(self, data: bytes) -> None:
        self.chunks.append(data)


class Channel:
    """One channel from channel.open on.

    Attributes:
        is_open: False: all output is dropped.
        confirms: None unless the channel is in confirm mode.
        unacked: the unsettled deliveries. The session records each delivery there.
        session: reserved for the session layer.
    """

    __slots__ = (
        "_assembly",
        "_close_reason",
        "_shared",
        "confirms",
        "is_open",
        "number",
        "session",
        "state",
        "unacked",
    )  # fmt: skip

    def __init__(self, number: int, shared: ChannelsShared) -> None:
        self.number = number
        self.state = ChannelState.OPEN
        self.is_open = True
        self.session: Any = None
        self._shared = shared
        self.unacked = UnackedWindow()
        self.confirms: Confirms | None = None
        self._assembly: Assembly | None = None
        self._close_reason: CloseReason | None = None

    def __repr__(self) -> str:
        return f"Channel({self.number}, {self.state.value})"

    # For the session

    def send(self, method: Method) -> None:
        if self.is_open:
            self._shared.write(method_frame(self.number, method))

    def send_content(self, *frames: bytes | memoryview) -> None:
        """Send frames that `content_frames` and `detach_body` have made for this channel."""
        if self.is_open:
            self._shared.chunks += frames

    def confirm(self, ranges: list[tuple[int, int]], *, ok: bool = True) -> None:
        """Ack published messages, or nack them if not `ok`, when the output is next drained.

        `ranges` are inclusive and not empty. Each sequence number may be given once.
        """
        confirms = self.confirms
        if confirms is None or not self.is_open:
            return
        if confirms.gather(ranges, ok=ok):
            self._shared.confirming.append(confirms)

    def fail(self, error: AmqpError) -> None:
        """Close the channel with a soft error, and emit no event. A hard error is for `Connection.fail`."""
        assert not isinstance(error, HardError), "a hard error closes the connection"
        self._close(error)

    def finish(self) -> None:
        """The reply to ChannelClosing: all earlier events are answered."""
        close_reason = self._close_reason
        if not self.is_open or close_reason is None:
            return
        if close_reason.error is not None:
            self._close(close_reason.error)
            return
        self._write_confirms()
        self.send(ChannelCloseOk())
        self.end(ChannelState.CLOSED)

    # For the connection

    @property
    def missing_body_bytes(self) -> int:
        """Of the message that is arriving."""
        return 0 if self._assembly is None else self._assembly.missing_bytes

    def leave(self, error: AmqpError | None, events: Events) -> None:
        """Close once the session has answered all earlier events. `error` is None if the client has sent close."""
        self._close_reason = CloseReason(error, client_sent_close=error is None)
        self._shared.leaving[self] = self._shared.now_ms + CLOSE_DRAIN_TIMEOUT_MS
        self._shared.leaving_by_number[self.number] = self
        self.state = ChannelState.LEAVING
        self._release_assembly()
        events.append(ChannelClosing(self, error))

    def end(self, state: ChannelState) -> None:
        """Stop all output, and release what the connection keeps for the channel."""
        self.state = state
        self.is_open = False
        self._shared.leaving.pop(self, None)
        if self._shared.leaving_by_number.get(self.number) is self:
            del self._shared.leaving_by_number[self.number]
        self._release_assembly()

    def receive(self, item: Item, events: Events) -> None:
        """Handle an item of `scan`, and append its events.

        Raises AmqpError with the ids of the offending method. The part of `item` before it has taken effect.
        """
        if self.state is not _OPEN:
            self._receive_while_closing(item)
        elif self._assembly is not None and item[0] not in (HEADER, BODY):
            raise _tag_error_with_method(self._assembly.wrong_frame_error(), states.BASIC_PUBLISH)
        elif item[0] == PUBLISH:
            self._receive_publish(item[2], events)
        elif item[0] == ACK:
            try:
                self._settle(ACKED, item[2], item[3], item[4], events)
            except PreconditionFailed as error:
                raise _tag_error_with_method(error, states.BASIC_ACK) from None
        elif item[0] == METHOD:
            self._receive_method(item[2], item[3], events)
        else:
            assert item[0] == HEADER or item[0] == BODY, "heartbeats are the connection's"
            self.receive_content(item[0], (item[2],), events)

    def receive_content(self, kind: int, payload: Sequence[Piece], events: Events) -> None:
        """Like `receive`, for a HEADER in one piece, or for BODY frames in any number of pieces."""
        assembly = self._assembly
        if assembly is None:
            msg = "expected method frame, got non method frame instead"
            raise UnexpectedFrame(msg)
        try:
            if kind == HEADER:
                complete = assembly.add_header(bytes(payload[0]))
            else:
                complete = assembly.add_body(*payload)
        except AmqpError as error:
            raise _tag_error_with_method(error, states.BASIC_PUBLISH) from None
        if complete:
            run = assembly.run()
            self._release_assembly()
            self._receive_publish([run], events)

    def _receive_while_closing(self, item: Item) -> None:
        """Discard all but close and close-ok: the client may not have seen channel.close yet (AMQP 1.5.2.5)."""
        if item[0] != METHOD:
            return
        if item[2] == states.CHANNEL_CLOSE:  # both have closed at once
            if self.state is ChannelState.LEAVING:
                assert self._close_reason is not None, "set when it began to leave"
                self._close_reason.client_sent_close = True
            else:
                self._shared.write(method_frame(self.number, ChannelCloseOk()))
        elif item[2] == states.CHANNEL_CLOSE_OK and self.state is ChannelState.CLOSING:
            self.end(ChannelState.CLOSED)
            del self._shared.channels[self.number]

    def _receive_publish(self, runs: list[PublishedRun], events: Events) -> None:
        """Number a burst. Raises for the first run that is refused, after those before it."""
        count, size_bytes, flags = totals(runs)
        error = None
        if size_bytes > self._shared.budget.unchecked_bytes_max or flags & IMMEDIATE:
            runs, error = self._split_at_refusal(runs)
            count = totals(runs)[0]
        if runs:
            confirms, first_seq = self.confirms, 0
            if confirms is not None:
                first_seq = confirms.next_seq
                confirms.next_seq += count
            events.append(_new_tuple(Publish, (self, runs, first_seq, None)))
        if error is not None:
            raise _tag_error_with_method(error, states.BASIC_PUBLISH)

    def _split_at_refusal(self, runs: list[PublishedRun]) -> tuple[list[PublishedRun], AmqpError | None]:
        budget = self._shared.budget
        for at, (args, count, packed) in enumerate(runs):
            try:
                if args[-1] & IMMEDIATE:
                    parse_publish(args)
                if count == 1 and len(packed) > budget.unchecked_bytes_max:
                    # A run of several messages has no oversized one: see Connection's run_bytes_max.
                    budget.check_record(packed)
            except AmqpError as error:
                error.drop_traceback()
                return runs[:at], error
        return runs, None

    def _settle(
        self, outcome: Disposition, first_tag: int, last_tag: int, multiple: bool, events: Events
    ) -> None:
        """Resolve tags. Raises 406 for an unknown one, after those before it were settled."""
        unknown: int | None = None
        if multiple and first_tag != self.unacked.oldest_tag:
            deliveries = self.unacked.take_through(first_tag)
            if first_tag < last_tag:  # nothing is left before these tags, so each settles itself alone
                following, unknown = self.unacked.take(first_tag + 1, last_tag)
                deliveries = merge_adjacent(deliveries + following)
        else:
            deliveries, unknown = self.unacked.take(first_tag, last_tag)
        if deliveries:
            before = events[-1] if events else None
            if type(before) is Settle and before.channel is self and before.outcome is outcome:
                before.deliveries.extend(deliveries)
            else:
                events.append(_new_tuple(Settle, (self, outcome, deliveries, 0)))
            if self.unacked.new_gaps:
                events.append(GapsLeft(self, self.unacked.take_new_gaps()))
        if unknown is not None:
            raise unknown_tag(unknown)

    def _receive_method(self, method_id: int, args: bytes, events: Events) -> None:
        try:
            if method_id in states.SESSION_METHODS:
                decode = _decode_cached if method_id == states.BASIC_GET else decode_method
                events.append(Request(self, decode(method_id, args)))
            elif method_id == states.BASIC_PUBLISH:
                args = args[_TICKET_BYTES:]
                parse_publish(args)
                self._assembly = Assembly(args, self._shared.budget)
            elif method_id == states.CHANNEL_CLOSE:
                del self._shared.channels[self.number]
                self.leave(None, events)
            elif method_id == states.CHANNEL_OPEN:
                msg = "second 'channel.open' seen"
                raise ChannelError(msg)
            elif method_id in _CHANNEL_STATE_METHODS:
                self._apply_method(decode_method(method_id, args), events)
            elif method_id in _TX_METHODS:
                method = _decode_cached(method_id, args)
                self._apply_tx_method(method_id)
                events.append(Request(self, method))
            elif method_id != states.CHANNEL_CLOSE_OK:  # a close-ok that nobody waits for harms nobody
                msg = "unimplemented method"
                raise CommandInvalid(msg)
        except AmqpError as error:
            raise _tag_error_with_method(error, method_id) from None

    def _apply_method(self, method: Method, events: Events) -> None:
        """Apply a method that changes the protocol state. The session sends its reply, to keep replies in order."""
        if isinstance(method, BasicAck):
            self._settle(ACKED, method.delivery_tag, method.delivery_tag, method.multiple, events)
        elif isinstance(method, BasicReject):
            outcome = Disposition.REQUEUE if method.requeue else Disposition.REJECT
            self._settle(outcome, method.delivery_tag, method.delivery_tag, False, events)
        elif isinstance(method, BasicNack):
            outcome = Disposition.NACK if method.requeue else Disposition.REJECT
            self._settle(outcome, method.delivery_tag, method.delivery_tag, method.multiple, events)
        elif isinstance(method, ConfirmSelect):
            if self.unacked.is_transactional:
                msg = "cannot switch from tx to confirm mode"
                raise PreconditionFailed(msg)
            if self.confirms is None:
                self.confirms = Confirms(self.number)
            events.append(Request(self, method))
        else:
            if isinstance(method, ChannelFlow) and not method.active:
                msg = "active=false"
                raise AmqpNotImplemented(msg)
            events.append(Request(self, method))

    def _apply_tx_method(self, method_id: int) -> None:
        """Apply tx.* to the unacked window. The session buffers the publishes and settlements."""
        unacked = self.unacked
        if method_id == states.TX_SELECT:
            if self.confirms is not None:
                msg = "cannot switch from confirm to tx mode"
                raise PreconditionFailed(msg)
            if not unacked.is_transactional:
                unacked.begin()
        elif not unacked.is_transactional:
            msg = "channel is not transactional"
            raise PreconditionFailed(msg)
        elif method_id == states.TX_COMMIT:
            unacked.begin()
        else:
            unacked.roll_back()

    def _close(self, error: AmqpError) -> None:
        """Send channel.close, and from here on ignore all but the answer."""
        if self.is_open:
            self._write_confirms()
            ids = (error.class_id, error.method_id)
            self.send(ChannelClose(error.reply_code, error.reply_text, *ids))
            if self._close_reason is not None and self._close_reason.client_sent_close:
                self.send(ChannelCloseOk())
                # Unless the client has opened it again: then its answer is ignored there.
                self._shared.channels.setdefault(self.number, self)
            self.end(ChannelState.CLOSING)

    def _release_assembly(self) -> None:
        if self._assembly is not None:
            self._assembly.release()
            self._assembly = None

    def _write_confirms(self) -> None:
        """Flush pending confirms while the channel is still open."""
        if self.confirms is not None:
            frames = self.confirms.frames()
            if frames:
                self._shared.write(frames)


_decode_cached: Final = lru_cache(maxsize=256)(decode_method)
"""For basic.get and tx.*, which a client sends again and again with the same bytes."""
_CHANNEL_STATE_METHODS: Final = (
    states.BASIC_ACK,  # only where the codec found it malformed
    states.BASIC_REJECT,
    states.BASIC_NACK,
    states.CONFIRM_SELECT,
    states.CHANNEL_FLOW,
    states.ACCESS_REQUEST,
)
_TX_METHODS: Final = (states.TX_SELECT, states.TX_COMMIT, states.TX_ROLLBACK)


def _tag_error_with_method(error: AmqpError, method_id: int) -> AmqpError:
    error.class_id, error.method_id = method_id >> 16, method_id & 0xFFFF
    return error
