"""Whatever a publisher of either protocol gets accepted, no subscriber can call its delivery malformed.

A subscriber that does would get the same message after each reconnect, and never a later one. The judges are the
strict decoder of the tests, and those of paho-mqtt and pika.
"""

from random import Random
from typing import Any

import pika.spec
import pytest
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

from node.limits import FRAME_MAX_BYTES_DEFAULT
from node.message.field_types import Decimal, LongstrBytes
from node.message.properties import BasicProperties
from node.message.records import pack_record, read_record
from node.protocols.mqtt.connection.events import Publish
from node.protocols.mqtt.records import pack_records, unpack_records
from node.protocols.mqtt.wire.reasons import Reason
from tests.protocols.mqtt import client
from tests.protocols.mqtt.transcript import VERSIONS, connecting, opened
from tests.sweeps import seed_batches

ANYWHERE = ("a", "é", "€", "😀", ".", "/", "*", "$", "%", " ", "\ufeff", "\u2028")
IN_PROPERTIES = (*ANYWHERE, "\n", "\t", "\x1b", "\x7f", "\x85", "\ufdd0", "\uffff", "\U0010fffe")
IN_AMQP = (*IN_PROPERTIES, "+", "#", "\0", "\udcff", "\udcc3")
"""The last two stand for bytes that are not UTF-8."""
SPECIAL_HEADERS = (
    "x-reply-to-topic", "x-correlation-id", "x-mqtt-topic", "x-mqtt-qos", "x-mqtt-retain", "x-mqtt-replay-id",
    "x-mqtt-published-ms", "x-mqtt-properties", "x-mqtt-unmapped-properties",
)  # fmt: skip


def text(random: Random, alphabet: tuple[str, ...], bytes_max: int) -> str:
    """Mostly short; else of one character, and about as long as it may be."""
    if random.randrange(12):
        return "".join(random.choices(alphabet, k=random.randrange(6)))
    character = random.choice(alphabet)
    return character * (bytes_max // len(character.encode(errors="surrogateescape")) - random.randrange(2))


def payloads(random: Random) -> list[bytes]:
    choices = (b"", b"text", "é".encode(), b"\xc3", b"\xa9", b"\0", random.randbytes(130))
    return random.choices(choices, k=random.randrange(1, 4))


def mqtt_properties(random: Random) -> list[tuple[str, Any]]:
    def string() -> str:
        return text(random, IN_PROPERTIES, random.choice((255, 256, 30_000)))

    candidates = [
        ("payload_format", random.randrange(2)),
        ("content_type", string()),
        ("response_topic", string()),
        ("correlation_data", random.randbytes(random.choice((0, 1, 300)))),
        ("user_property", (string(), string())),
        ("user_property", (random.choice(SPECIAL_HEADERS), string())),
    ]
    return random.sample(candidates, random.randrange(7))


def from_mqtt(random: Random) -> list[bytes]:
    """The records of those packets that are accepted."""
    topic, qos = text(random, ANYWHERE, random.choice((200, 256, 65_535))), random.randrange(3)
    properties = mqtt_properties(random)
    properties += [("message_expiry", random.choice((0, 0xFFFFFFFF)))] * random.randrange(2)
    data = b"".join(client.publish(topic, each, qos=qos, properties=properties) for each in payloads(random))
    events = [each for each in opened().send(data, 1_800_000_000_000) if isinstance(each, Publish)]
    return [pack_records(header, [body]) for header, bodies, _ in events for body in bodies]


def from_amqp(random: Random) -> list[bytes]:
    def short() -> str:
        return text(random, IN_AMQP, 255)

    def value() -> Any:
        return random.choice((
            short(), text(random, IN_AMQP, random.choice((30_000, 65_535, 70_000))), LongstrBytes(b"\xff"),
            client.encode_properties(mqtt_properties(random)), random.randbytes(3), b"\1\1", 0, 2, -1, 1 << 28, 1 << 62,
            True, None, float("nan"), Decimal(1, 5), [short()], {short(): 1},
        ))  # fmt: skip

    names = [*random.sample(SPECIAL_HEADERS, random.randrange(3)), short(), short()]
    properties = BasicProperties(
        content_type=random.choice((None, short())),
        headers={name: value() for name in names},
        delivery_mode=random.randrange(4),
        correlation_id=random.choice((None, short())),
        reply_to=short(),
        expiration=random.choice((None, "0", "9" * 255, "²", short())),
    )
    key = short()
    return [pack_record("amq.topic", key, properties, body) for body in payloads(random)]


def check_amqp_delivery(data: bytes) -> None:
    record = read_record(data, 0)[0]
    assert len(record.routing_key.encode()) <= 255
    assert len(record.header) + 8 <= FRAME_MAX_BYTES_DEFAULT
    found = pika.spec.BasicProperties().decode(bytes(record.header[12:]))
    texts = [found.content_type or "", found.correlation_id or "", *(found.headers or {})]
    assert all(isinstance(each, str) for each in texts), "pika gives bytes for what is not UTF-8"


def check_mqtt_delivery(random: Random, records: list[bytes]) -> int:
    """Returns the number of packets."""
    version, bytes_max = random.choice((*VERSIONS, 5, 5)), random.choice((30, 300, *[1 << 30] * 4))
    terms = {"maximum_packet_size": bytes_max, "topic_alias_maximum": random.randrange(2)}
    subscriber, count = opened(version, properties=terms), 0
    for header, bodies in unpack_records(b"".join(records), 0, len(records)):
        ids = (header.scan_id,) if header.scan_id > 0 else ()
        _, skipped = subscriber.deliver(header, bodies, header.qos, subscription_ids=ids, is_dup=True)
        assert version == 5 or not skipped
        packets = []
        for byte_string in split(subscriber.output()):
            assert version < 5 or len(byte_string) <= bytes_max
            packets += subscriber.decoder.feed(byte_string)
            encoded = client.encode_properties(packets[-1].properties)
            Properties(PacketTypes.PUBLISH).unpack(client.varint(len(encoded)) + encoded)
        assert len(packets) + len(skipped) == len(bodies)
        assert skipped or [each.payload for each in packets] == bodies
        count += len(packets)
    return count


def split(data: bytes) -> list[bytes]:
    """Into packets."""
    if not data:
        return []
    start = next(at for at in range(2, 6) if data[at - 1] < 128)
    end = start + sum(byte % 128 << 7 * place for place, byte in enumerate(data[1:start]))
    return [data[:end], *split(data[end:])]


@pytest.mark.parametrize("seeds", seed_batches(quick=200, long=5_000, size=5_000), ids=str)
@pytest.mark.parametrize("publisher", ["mqtt", "amqp"])
def test_every_delivery_is_well_formed(publisher: str, seeds: range) -> None:
    delivered = 0
    for seed in seeds:
        random = Random(seed)
        try:
            records = from_mqtt(random) if publisher == "mqtt" else from_amqp(random)
            if publisher == "mqtt" and records:
                check_amqp_delivery(records[0])
            delivered += check_mqtt_delivery(random, records)
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise
    assert delivered > len(seeds)


def test_every_refusal_is_well_formed() -> None:
    for seed in range(400):
        random = Random(seed)
        reason = random.choice([each for each in Reason if each >= Reason.UNSPECIFIED_ERROR])
        bytes_max = random.choice((16, 30, 1 << 20))
        terms = {"request_problem_information": 1, "maximum_packet_size": bytes_max}
        for peer, kind in (
            (opened(properties=terms), "DISCONNECT"),
            (connecting(properties=terms), "CONNACK"),
        ):
            peer.core.refuse(reason, text(random, IN_AMQP, 100_000))
            data = peer.output()
            (packet,) = peer.decoder.feed(data)
            assert (packet.kind, len(data) <= bytes_max) == (kind, True), seed
            assert "\ufeff" not in (packet.get("reason_string") or ""), seed
