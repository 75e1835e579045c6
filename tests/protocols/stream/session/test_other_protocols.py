"""Every protocol reads what a client of the stream protocol has written."""

import pytest

from node.broker.metadata import changes
from node.protocols.amqp10.wire import sections
from tests.contract.broker import VHOST, Broker
from tests.contract.client import DONE, Client
from tests.contract.drivers import amqp091, amqp10, main_dialects, stomp
from tests.contract.situations import ODD
from tests.protocols.stream import frames as f
from tests.protocols.stream.session.peer import Peer


def amqp091_reader(broker: Broker) -> Client:
    client = broker.client(dialect=amqp091.DIALECTS[0])
    client.driver._amqp.qos(amqp091.CONSUMING, 1_000)
    client.driver._amqp.consume(amqp091.CONSUMING, "s", "tag")
    return client


def amqp10_reader(broker: Broker) -> Client:
    client = broker.client(dialect=amqp10.DIALECTS[0])
    client.driver._receivers.append(client.driver._session.receiver("/queues/s", 1_000))
    return client


def stomp_reader(broker: Broker) -> Client:
    client = broker.client(dialect=stomp.DIALECTS[0])
    headers = {"destination": "/amq/queue/s", "id": "1", "ack": "client", "prefetch-count": 1_000}
    client.driver._send("SUBSCRIBE", headers)
    return client


def encoded(body: bytes, headers: dict[str, str]) -> bytes:
    return sections.encode_message(
        sections.Message(application_properties=headers, body=sections.data_body(body))
    )


@pytest.mark.parametrize("reader", [amqp091_reader, amqp10_reader, stomp_reader])
def test_reader_gets_plain_messages_compressed_batches_and_odd_text(peer: Peer, reader) -> None:
    """MQTT has no readers of streams."""
    client, names = reader(peer.broker), [codec.encode() for codec in f.CODECS]
    client.ack()
    peer.fill()
    batches = [
        f.sub_entry([encoded(name, {"k": "v"}), f.data_message(name)], name.decode()) for name in names
    ]
    texts = [each for each in ODD if each.encode(errors="ignore").decode() == each]
    odd = [encoded(b"odd", {text: text}) for text in texts]
    not_utf8 = encoded(b"bad", {"k": "??"}).replace(b"??", b"\x80\xff")
    peer.send(f.publish(0, list(enumerate([*batches, *odd, b"no AMQP", not_utf8]))))
    *bodies, last = client.bodies
    assert bodies == [name for name in names for _ in range(2)] + [b"odd"] * len(odd) + [b"no AMQP"]
    assert (last.endswith(b"bad"), client.messages[0].headers["k"], client.seen) == (True, "v", "nothing")


def test_subscription_gets_what_every_other_protocol_publishes(peer: Peer) -> None:
    broker, others = peer.broker, [each for each in main_dialects() if each.has_topics]
    broker.change(changes.bind_queue(0, VHOST, "s", "amq.topic", "t", {}, session=0))
    for each in others:
        assert broker.client(dialect=each).publish(body=str(each).encode()) is DONE
    assert [sections.decode_message(each).value for each in peer.stored()] == [
        str(each).encode() for each in others
    ]
