"""The two links of `/management`: one for requests, and one with the same name and session for their replies."""

from collections import deque
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from node.message.channel_events import ChannelEvent, Request
from node.protocols.amqp10.connection.events import CreditChange
from node.protocols.amqp10.connection.incoming import IncomingLink
from node.protocols.amqp10.connection.link import Link
from node.protocols.amqp10.connection.outgoing import OutgoingLink
from node.protocols.amqp10.session.addresses import MANAGEMENT_ADDRESS
from node.protocols.amqp10.session.link import LinkChannel, OnEnd
from node.protocols.amqp10.session.management.requests import answer
from node.protocols.amqp10.session.termini import Terminus
from node.protocols.amqp10.wire.errors import Amqp10Error, Condition
from node.session.clients.client import ClientSession
from node.session.flow_control.accounting import EVENT_BYTES
from node.session.flow_control.charges import AlarmPolicy, Charge
from node.session.pending_requests import Script

REQUEST_CREDIT: Final = 32
WAITING_REPLIES_MAX: Final = 256
"""So many may wait for the client's credit. The next request is not executed, and ends its link."""
_WAITING_REPLY_CHARGE: Final = Charge("reply", AlarmPolicy.OPTIONAL, 2 * EVENT_BYTES, is_shared=False)


class _ManagementRequest(NamedTuple):
    message: bytes
    seq: int
    replies: ReplyLink | None


class _PairedLink(LinkChannel):
    __slots__ = ()

    def _attach(self, _terminus: Terminus, /) -> Script:
        self.address = MANAGEMENT_ADDRESS
        self.wire.accept(self.wire.attach.source, self.wire.attach.target, properties={"paired": True})
        if isinstance(self.wire, IncomingLink):
            self.wire.grant(REQUEST_CREDIT)
        yield from ()


class ReplyLink(_PairedLink):
    """`on_held` is as for a `ConsumingLink`."""

    __slots__ = ("_on_window_full", "unsent")

    wire: OutgoingLink

    def __init__(
        self, session: ClientSession, wire: OutgoingLink, on_end: OnEnd, on_held: Callable[[], None]
    ) -> None:
        super().__init__(session, wire, on_end)
        wire.is_presettled = True
        self._on_window_full = on_held
        self.unsent: deque[bytes] = deque()

    def reply(self, message: bytes) -> None:
        if self.is_silenced:
            return
        if self.wire.sendable and not self.unsent:
            self._send(message)
        elif refusal := self.session.context.memory.take(
            self.session, _WAITING_REPLY_CHARGE.plus(len(message))
        ):
            raise Amqp10Error(Condition.RESOURCE_LIMIT_EXCEEDED, refusal)
        else:
            self.unsent.append(message)

    def execute(self, _change: CreditChange, /) -> None:
        while self.unsent and self.wire.sendable:
            self._send(self._take_unsent())
        if self.wire.is_draining and not (self.unsent and self.wire.credit):
            self.wire.drained()

    def free(self, *, is_awaited: bool) -> None:
        super().free(is_awaited=is_awaited)
        while self.unsent:
            self._take_unsent()

    def _take_unsent(self) -> bytes:
        self.session.context.memory.release(self.session, _WAITING_REPLY_CHARGE.plus(len(self.unsent[0])))
        return self.unsent.popleft()

    def _send(self, message: bytes) -> None:
        self.count_output(self.wire.send_message(message))
        self._on_window_full()


class RequestLink(_PairedLink):
    """It executes its requests in order. `partner_of` finds the link for their replies."""

    __slots__ = ("_reply_link_of",)

    wire: IncomingLink

    def __init__(
        self,
        session: ClientSession,
        wire: IncomingLink,
        on_end: OnEnd,
        partner_of: Callable[[Link], ReplyLink | None],
    ) -> None:
        super().__init__(session, wire, on_end)
        self._reply_link_of = partner_of

    def events_of(self, messages: list[bytes], first_seq: int) -> Iterator[ChannelEvent]:
        replies = self._reply_link_of(self.wire)
        for number, message in enumerate(messages):
            yield Request(self.wire, _ManagementRequest(message, first_seq and first_seq + number, replies))

    def _waiting_bytes(self, event: ChannelEvent) -> int:
        return EVENT_BYTES + (len(event.method.message) if type(event) is Request else 0)

    def execute(self, call: _ManagementRequest, /) -> None:
        self.run(self._answer(call))

    def _answer(self, call: _ManagementRequest) -> Script:
        replies = call.replies
        if replies is None:
            raise Amqp10Error(
                Condition.PRECONDITION_FAILED, f"no link of this name receives from {MANAGEMENT_ADDRESS}"
            )
        if len(replies.unsent) >= WAITING_REPLIES_MAX:
            raise Amqp10Error(
                Condition.RESOURCE_LIMIT_EXCEEDED, f"{WAITING_REPLIES_MAX} replies wait for credit"
            )
        reply = yield from answer(self, call.message)
        if call.seq:
            self.wire.confirm([(call.seq, call.seq)])
        replies.reply(reply)
        if self.wire.credit <= REQUEST_CREDIT // 2:
            self.wire.grant(REQUEST_CREDIT - len(self._waiting))
        self.session.touch()
