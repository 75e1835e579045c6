"""Asks RabbitMQ or Warren about one queue, and declares it if it is missing. Other brokers have no such requests.

It has a session of its own, because RabbitMQ ends the session of a request that the user has no permission for.
"""

from collections.abc import Callable
from typing import Any, Final

from node.links.amqp10.session import Session
from node.protocols.amqp10.connection.serial import MASK
from node.protocols.amqp10.session.addresses import MANAGEMENT_ADDRESS, parse_source, queue_address
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.errors import Amqp10Error, DecodeError
from node.protocols.amqp10.wire.reference import message_frames
from node.protocols.amqp10.wire.sections import (
    Message,
    Properties,
    decode_message,
    encode_message,
    value_body,
)

LINK_PAIR_CAPABILITY: Final = "LINK_PAIR_V1_0"
REQUEST_BYTES_MAX: Final = 1_024
REPLY_BYTES_MAX: Final = 1 << 20
_REQUEST_HANDLE, _REPLY_HANDLE = 0, 1


def queue_of_address(address: str, *, is_topic: bool = False) -> str:
    """The queue that an address names at these brokers; "" if it names none."""
    try:
        path = parse_source(address, is_topic=is_topic)
    except Amqp10Error:
        return ""
    return "" if path.exchange else path.key


class QueueLookup:
    """It asks once by itself. `on_answer` is also called if the broker refuses to answer.

    Attributes:
        count: of the queue's ready messages. None: unknown.
        goes_with_link: it is an auto-delete queue that has no consumer, so a link would be its last one.
    """

    def __init__(
        self, session: Session, queue: str, on_answer: Callable[[], None], *, declares: bool
    ) -> None:
        self.session = session
        self.count: int | None = None
        self.is_stream = self.goes_with_link = self._has_ended = False
        self.is_busy = True
        self._queue, self._on_answer, self._declares_if_missing = queue, on_answer, declares
        self._unsent_verb = "GET"
        self._sent_count = self._credit_limit = 0
        self._broker_handle = -1  # of the link for requests
        self._initial_reply_count: int | None = None  # the count at which the other link begins
        self._reply = b""
        session.begin()

    def ask(self) -> None:
        self.is_busy, self._unsent_verb = True, "GET"
        self._send()

    def on_frame(self, body: Any, payload: bytes) -> None:
        if self._has_ended:
            return
        match body:
            case p.Begin():
                self._attach(_REQUEST_HANDLE, role=p.SENDER)
                self._attach(_REPLY_HANDLE, role=p.RECEIVER)
            case p.Attach(role=p.RECEIVER):
                self._broker_handle = body.handle
            case p.Attach():
                self._initial_reply_count = body.initial_delivery_count or 0
            case p.Flow() if body.handle == self._broker_handle:
                self._credit_limit = (body.delivery_count or 0) + (body.link_credit or 0)
            case p.Transfer():
                self._reply += payload
                if len(self._reply) > REPLY_BYTES_MAX:
                    raise DecodeError(f"the description of a queue has more than {REPLY_BYTES_MAX} bytes")
                if not body.more:
                    self._on_reply()
            case p.Detach() | p.End():
                self._has_ended, self._unsent_verb = True, ""
                self.session.send(p.End())
                self._answer({})
        self._send()

    def _attach(self, handle: int, *, role: bool) -> None:
        attach = p.Attach(
            "management",
            handle,
            role,
            p.SEND_SETTLED,
            source=p.Source(MANAGEMENT_ADDRESS),
            target=p.Target(MANAGEMENT_ADDRESS),
            initial_delivery_count=0 if role == p.SENDER else None,
            properties={"paired": True},
        )
        self.session.send(attach)

    def _send(self) -> None:
        has_credit = self._sent_count < self._credit_limit and self.session.room
        if self._initial_reply_count is None or not (self._unsent_verb and has_credit):
            return
        verb, self._unsent_verb = self._unsent_verb, ""
        properties = Properties(str(self._sent_count), None, queue_address(self._queue), verb, "$me")
        request = Message(
            properties=properties, body=value_body({"durable": True} if verb == "PUT" else None)
        )
        session, is_settled = self.session, True
        frames = message_frames(
            encode_message(request),
            session.channel,
            _REQUEST_HANDLE,
            self._sent_count,
            is_settled,
            REQUEST_BYTES_MAX,
        )
        session.send_flow(
            handle=_REPLY_HANDLE,
            delivery_count=self._initial_reply_count + self._sent_count & MASK,
            link_credit=1,
        )
        session.send_transfers(b"".join(frames), len(frames))
        self._sent_count += 1

    def _on_reply(self) -> None:
        reply, self._reply = decode_message(self._reply), b""
        declares, self._declares_if_missing = self._declares_if_missing, False
        if reply.properties.subject == "404" and declares:
            self._unsent_verb = "PUT"
        else:
            self._answer(reply.value if isinstance(reply.value, dict) else {})

    def _answer(self, queue: dict[Any, Any]) -> None:
        count = queue.get("message_count")
        self.count = int(count) if isinstance(count, int) else None
        self.is_stream, self.is_busy = queue.get("type") == "stream", False
        self.goes_with_link = queue.get("auto_delete") is True and not queue.get("consumer_count")
        self._on_answer()
