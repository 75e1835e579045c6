"""Gives a node the messages that backups and standbys copy, and a standby's report."""

from typing import Any

from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import ApiDriver
from tests.node.parts import host_of

WEST = "standby/standbys/west"


def publish(api: ApiDriver, *bodies: bytes) -> None:
    client = api.connect()
    client.send(1, m.QueueDeclare(queue="q", durable=True))
    for body in bodies:
        client.publish("q", body)


def report(api: ApiDriver, age_ms: int = 0, *, user: str = "guest", **more: Any) -> int:
    """Returns the instant."""
    instant_ms = host_of(api.core).clock.ts - age_ms
    assert api("PUT", WEST, {"cluster_id": "c1", "instant_ms": instant_ms} | more, user=user).status == 204
    return instant_ms
