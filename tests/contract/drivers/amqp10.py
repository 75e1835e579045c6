"""AMQP 1.0: messages go through an anonymous link, and a subscription is a link from `/topic/`."""

from collections import deque
from collections.abc import Iterator
from functools import partial
from urllib.parse import quote

from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire import sections
from tests.contract.driver import Dialect, Done, Driver, Event, Login, Message, Refused
from tests.protocols.amqp10.client import Client, Link, control_message

CREDIT = 100_000
FIRST_FRAME_BYTES = 512
"""The node learns the size of a message from its first whole frame."""
FRAME_BYTES = 32 << 10


class Amqp10Driver(Driver):
    """It attaches its sender again if the node has detached that."""

    def __init__(self, *, is_durable: bool = False) -> None:
        self._lifetime = (2, "never") if is_durable else ()
        self._client = Client()
        self._is_connected = False
        self._unsent: deque[tuple[bytes, bool]] = deque()
        self._receivers: list[Link] = []
        self._raw: dict[bytes, bytes] = {}
        self._controls: list[p.Declare | p.Discharge] = []
        self._state: p.TransactionalState | None = None

    def connect(self, login: Login) -> None:
        user, password, vhost, name = map(self._text, login)
        self._client.connect(user, password, vhost, container_id=name, properties={"connection_name": name})
        self._session = self._client.begin()
        self._sender = self._session.sender(None)

    def publish(self, message: Message, *, is_confirmed: bool) -> None:
        to = f"/exchanges/amq.topic/{quote(message.topic, safe='', errors='surrogateescape')}"
        whole = sections.Message(
            sections.Header(durable=True),
            properties=sections.Properties(to=to),
            application_properties={
                self._text(name): self._text(text) for name, text in message.headers.items()
            },
            body=sections.data_body(message.body),
        )
        self._unsent.append((sections.encode_message(whole), not is_confirmed))

    def subscribe(self, topic: str) -> None:
        source = p.Source(f"/topic/{self._text(topic)}", *self._lifetime)
        mode = {"snd_settle_mode": p.SEND_SETTLED} if self.acks_automatically else {}
        self._receivers.append(self._session.receiver(source, CREDIT, **mode))

    def ack(self) -> None:
        if self._session.expected_id:
            self._session.settle(0, self._session.expected_id - 1)

    def ack_every_second(self) -> None:
        for delivery_id in range(1, self._session.expected_id, 2):
            self._session.settle(delivery_id, delivery_id)

    def give_back(self) -> None:
        self._session.settle(0, self._session.expected_id - 1, outcome=p.RELEASED)

    def reject(self) -> None:
        self._session.settle(0, self._session.expected_id - 1, outcome=p.Rejected())

    def begin(self) -> None:
        self._coordinator = self._session.sender(p.Coordinator())
        self._controls.append(p.Declare())

    def forward(self, message: Message) -> None:
        self.publish(message, is_confirmed=False)
        self._session.settle(
            0, self._session.expected_id - 1, p.TransactionalState(self._state.txn_id, p.ACCEPTED)
        )

    def commit(self) -> None:
        self._controls.append(p.Discharge(self._state.txn_id, False))

    def receive(self, data: bytes) -> Iterator[Event]:
        for _, body, _ in self._client.receive_data(data):
            yield from self._events_of(body)
        if self._sender.detached:
            self._sender = self._session.sender(None)
        for link in self._receivers:
            messages, link.deliveries = [each.message for each in link.deliveries], []
            for each in messages:
                yield Message(each.annotations["x-routing-key"], each.value, each.application_properties)

    def _events_of(self, body: object) -> Iterator[Event]:
        match body:
            case p.SaslOutcome(code) if code:
                yield Refused(f"sasl-outcome {'auth' if code == p.SASL_AUTH else code}")
            case p.Flow() if not self._is_connected:
                self._is_connected = True
                yield Done()
            case p.Attach(role=p.SENDER, source=p.Source()):
                yield Done()
            case p.Disposition(state=p.Declared(txn_id)):
                self._state = p.TransactionalState(txn_id)
                yield Done()
            case p.Disposition(_, first, last, _, state):
                is_refused = isinstance(state, p.Rejected)
                yield from [_refusal("rejected", state.error) if is_refused else Done()] * (last - first + 1)
            case p.Detach(error=error) | p.End(error) | p.Close(error):
                yield _refusal(type(body).__name__.lower(), error)

    def data_to_send(self) -> bytes:
        while self._unsent and self._sender.credit:
            payload, is_settled = self._unsent.popleft()
            self._sender.start(
                payload[:FIRST_FRAME_BYTES],
                settled=is_settled,
                more=len(payload) > FIRST_FRAME_BYTES,
                state=self._state if is_settled else None,
            )
            for at in range(FIRST_FRAME_BYTES, len(payload), FRAME_BYTES):
                self._sender.transfer(payload[at : at + FRAME_BYTES], more=at + FRAME_BYTES < len(payload))
        while self._controls and self._coordinator.credit:
            self._coordinator.send(control_message(self._controls.pop(0)))
        data = self._client.data_to_send()
        for stand_in, raw in self._raw.items():
            data = data.replace(stand_in, raw)
        return data

    def _text(self, text: str) -> str:
        """The encoder writes only UTF-8. Other text gets a stand-in, which is replaced on the way out."""
        raw = text.encode(errors="surrogateescape")
        stand_in = text.encode(errors="replace")
        if stand_in != raw:
            self._raw[stand_in] = raw
        return stand_in.decode()


def _refusal(frame: str, error: p.Error) -> Refused:
    return Refused(f"{frame} {error.condition.rpartition(':')[2]}")


DIALECTS = [
    Dialect("amqp10", "AMQP 1.0", Amqp10Driver, needs_credit=True, has_transactions=True),
    Dialect(
        "amqp10",
        "AMQP 1.0",
        partial(Amqp10Driver, is_durable=True),
        "durable",
        is_long=True,
        needs_credit=True,
    ),
]
