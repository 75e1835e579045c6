"""A connection of AMQP 1.0 beside a source's own. It attaches for each preview, or as the `Feed` of a stream."""

from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, Final
from urllib.parse import quote

from node.errors import SoftError
from node.links.amqp.stream_tail import OFFSET_KEY, StreamError
from node.links.amqp10.client import HANDLE, OUTCOMES, Terminus
from node.links.amqp10.transfers import TransferReader
from node.links.ends import Message
from node.links.interfaces import LinkContext
from node.links.rabbitmq.messages import EncodedMessage
from node.links.uri import Uri
from node.message.field_types import Table, Timestamp
from node.protocols.amqp10.connection.serial import MASK, unwrap
from node.protocols.amqp10.wire import encoded, types
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.errors import Condition

STREAM_CREDIT: Final = 1_000


class Receiver(TransferReader):
    """It calls `on_event` after each change, and reads its socket only while no delivery waits.

    Attributes:
        deliveries: the body of each is the whole encoded message, and its tag the delivery id.
        failure: why it has closed itself.
    """

    role = "reader"
    is_idle = False

    def __init__(self, context: LinkContext, uri: Uri, on_event: Callable[[], None]) -> None:
        super().__init__(context, Terminus([uri], ""), 0)
        self._on_event = on_event
        self.deliveries: deque[Message] = deque()
        self.failure = ""
        self.credit = self._delivery_count = 0
        self.is_subscribed = self._has_session = self._is_draining = self._is_detaching = False
        self._request: p.Attach | None = None

    @property
    def has_crashed(self) -> bool:
        return self.condition == Condition.INTERNAL_ERROR

    def subscribe(self, stream: str, arguments: Table, credit: int = STREAM_CREDIT) -> None:
        """Also to a queue. `arguments` are those of a consumer of AMQP 0-9-1."""
        self.is_subscribed, self._is_draining, self._is_detaching, self.credit = True, False, False, credit
        priority = arguments.get("x-priority")
        self._request = p.Attach(
            self.name,
            HANDLE,
            p.RECEIVER,
            p.SEND_SETTLED if OFFSET_KEY in arguments else p.SEND_UNSETTLED,
            source=p.Source(
                f"/queues/{quote(stream, safe='')}", filter=_filters(arguments), outcomes=OUTCOMES
            ),
            target=p.Target(),
            properties={"rabbitmq:priority": types.Int(priority)} if isinstance(priority, int) else None,
        )
        if self._has_session:
            self._attach()

    def unsubscribe(self) -> None:
        self._is_detaching = True
        self.deliveries.clear()
        self._pause_or_resume()
        if self.is_attached:
            self.session.send(p.Detach(HANDLE, closed=True))

    def grant(self, credit: int) -> None:
        self.credit, self._is_draining = credit, False
        self._send_flow()

    def drain(self) -> None:
        """The credit falls to 0 when the queue has sent what it has."""
        if self.credit and not self._is_draining:
            self._is_draining = True
            self._send_flow()

    def settle(self, ids: Sequence[int], outcome: p.DeliveryState) -> None:
        self.write(self.dispositions(ids, outcome))

    def take(self) -> tuple[int, bytes] | None:
        if not self.deliveries:
            self._pause_or_resume()
            if self.credit < STREAM_CREDIT // 2:
                self.grant(STREAM_CREDIT)
            return None
        delivery = self.deliveries.popleft()
        return offset_in(delivery), delivery.body

    def _send_flow(self) -> None:
        if self.is_attached and not self._is_detaching:
            self.session.send_flow(
                handle=HANDLE,
                delivery_count=self._delivery_count & MASK,
                link_credit=self.credit,
                drain=self._is_draining,
            )

    def _pause_or_resume(self) -> None:
        self.intake.request_reading(
            is_reading=not self.deliveries, needs_answers=self._is_detaching or self._is_draining
        )

    # -- Amqp10Client

    @property
    def _awaits_answer(self) -> bool:
        return self.is_subscribed and not self.is_attached

    def attach(self) -> p.Attach:
        assert self._request is not None
        return self._request

    def on_attached(self, attach: p.Attach) -> None:
        self._has_session, self._delivery_count = True, attach.initial_delivery_count or 0
        self._send_flow()
        if self._is_detaching:
            self.unsubscribe()

    def on_frame(self, body: p.Flow | p.Transfer | p.Disposition, payload: bytes) -> None:
        if isinstance(body, p.Transfer):
            self._on_transfer(body, payload)
        elif isinstance(body, p.Flow) and body.delivery_count is not None and self._partial is None:
            self._advance(
                max(unwrap(body.delivery_count, near=self._delivery_count) - self._delivery_count, 0)
            )

    def _decode(self, payloads: list[bytes]) -> list[Message]:
        return [Message(b"", b"", b"", payload, 0) for payload in payloads]

    def _take(self, first_id: int, messages: list[Message]) -> None:
        self._advance(len(messages))
        for tag, message in enumerate(messages, first_id):
            message.tag = tag
        if not self._is_detaching:
            self.deliveries += messages

    def _on_aborted(self) -> None:
        self._advance(1)

    def _advance(self, count: int) -> None:
        self._delivery_count += count
        self.credit = max(self.credit - count, 0)

    def on_detached(self, detach: p.Detach) -> None:
        if self._is_detaching:
            self.is_attached = self.is_subscribed = False
            self._partial = None
            self.intake.expect(0)
        else:
            super().on_detached(detach)

    def on_read(self) -> None:
        if not self.condition:
            self._on_event()
            self._pause_or_resume()

    def on_failure(self, reason: str) -> None:
        self.failure = f"over AMQP 1.0{reason.removeprefix(str(self.uri))}"
        self._on_event()


def offset_in(delivery: Message) -> int:
    """Raises StreamError."""
    try:
        return encoded.unsigned(EncodedMessage(delivery.body).annotations[OFFSET_KEY.encode()])
    except SoftError, KeyError:
        raise StreamError(delivery.fault or "the next message is malformed, or has no offset") from None


def _filters(arguments: Table) -> dict[str, Any] | None:
    start: Any = arguments.get(OFFSET_KEY)
    if start is None:
        return None
    if isinstance(start, int):
        start = types.Timestamp(start * 1000) if isinstance(start, Timestamp) else types.Ulong(start)
    values = {
        "offset-spec": start,
        "filter": arguments.get("x-stream-filter"),
        "match-unfiltered": arguments.get("x-stream-match-unfiltered"),
    }
    named = {f"rabbitmq:stream-{name}": value for name, value in values.items() if value is not None}
    return {name: types.Described(types.Symbol(name), value) for name, value in named.items()}
