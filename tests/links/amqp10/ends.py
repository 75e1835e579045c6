"""The ends of shovels over AMQP 1.0: their definitions, a client, and a message that must arrive whole."""

from node.protocols.amqp10.wire.sections import Message, Properties, encode_message, value_body
from node.protocols.amqp10.wire.types import Symbol, Uint, Ulong
from tests.links.pair import Broker
from tests.protocols.amqp10.client import Client

THERE = "amqp://guest:guest@there"
BARE = encode_message(
    Message(
        properties=Properties(Ulong(1), subject="s", content_type=Symbol("a/b"), group_sequence=Uint(2)),
        application_properties={"n": Ulong(1 << 63)},
        body=value_body({"a": 1}),
        footer={Symbol("signature"): b"x"},
    )
)
PUSH = {"dest_protocol": "amqp10", "dest_uri": THERE, "dest_address": "/queues/out", "dest_queue": None}
PULL = {"src_protocol": "amqp10", "src_uri": THERE, "src_address": "/queues/in", "src_queue": None}


class Peer:
    """A client of AMQP 1.0."""

    def __init__(self, broker: Broker) -> None:
        self._broker, self._client = broker, Client()
        self._conn = broker.accept(self, "amqp10")
        self._client.connect("guest", "guest")
        self._session = self._client.begin()

    def feed(self, chunks: list[bytes]) -> None:
        self._client.receive_data(b"".join(chunks))

    def send(self, address: str, message: bytes) -> None:
        link = self._session.sender(address)
        self._flush()
        link.send(message)
        self._flush()

    def receive(self, queue: str) -> Message:
        link = self._session.receiver(f"/queues/{queue}", 1)
        self._flush()
        return link.deliveries[0].message

    def _flush(self) -> None:
        while data := self._client.data_to_send():
            self._broker.receive(self._conn, data)


def is_whole(message: Message) -> bool:
    return encode_message(message).endswith(BARE)
