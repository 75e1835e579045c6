"""Random messages and packets, from a seed."""

from random import Random
from typing import Any

from tests.protocols.mqtt import client

TOPICS = ("a", "a/b", "a/c", "/", "a.b/*", "$SYS/é", "%", "€" * 100, "x/" * 150)
NAMES = ("k", "k", "", "é", "n" * 256, "CC", "BCC", "x-delay", "x-death", "x-mqtt-qos", "x-reply-to-topic")


def forwarded_properties(random: Random) -> list[tuple[str, Any]]:
    candidates = [
        ("payload_format", random.randrange(2)),
        ("content_type", random.choice(("", "text/plain", "t" * 256))),
        ("response_topic", random.choice(TOPICS)),
        ("correlation_data", random.choice((b"", b"id", b"\xff\0", b"c" * 256))),
        *(("user_property", (random.choice(NAMES), random.choice(("", "2", "é\n")))) for _ in range(3)),
    ]
    return random.sample(candidates, random.choice((0, 0, 1, 1, 2, 7)))


def stream(random: Random, version: int) -> bytes:
    """All that a well-behaved client sends on one connection."""
    will = client.Will("w", b"p", 1, properties=forwarded_properties(random)) if random.randrange(2) else None
    properties = {"session_expiry": 5, "topic_alias_maximum": 2, "request_problem_information": 1}
    parts = [client.connect(version=version, user="u", password="p", will=will, properties=properties)]
    parts += [_packets(random, version) for _ in range(random.randrange(1, 8))]
    parts.append(client.disconnect(4, {"session_expiry": 1}) if version == 5 else client.disconnect())
    return b"".join(parts)


def _packets(random: Random, version: int) -> bytes:
    packet_ids = [random.choice((1, 256, 65535)) for _ in range(random.randrange(1, 4))]
    match random.randrange(8):
        case 0:
            return client.PINGREQ
        case 1:
            return client.subscribe(
                1, ("a/#", 1), ("+", 2), version=version, properties={"subscription_id": 200}
            )
        case 2:
            return client.unsubscribe(2, "a/#", version=version)
        case 3:
            kind = random.choice(client.KINDS[4:8])
            reasons = (None, 0) if version == 5 else (None,)
            return b"".join(client.ack(kind, each, random.choice(reasons)) for each in packet_ids)
    topic, qos = random.choice(TOPICS), random.randrange(3)
    properties = forwarded_properties(random)
    properties += random.sample([("topic_alias", 1), ("message_expiry", 9)], random.randrange(3))
    return b"".join(
        client.publish(
            topic,
            random.randbytes(random.choice((0, 3, 130))),
            version=version,
            qos=qos,
            packet_id=each,
            properties=properties,
        )
        for each in packet_ids
    )
