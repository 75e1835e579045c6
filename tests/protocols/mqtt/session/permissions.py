"""Users with narrow permissions, and what their clients get or are refused."""

from typing import Any

from node.broker.metadata import changes
from tests.protocols.mqtt.session.fleet import Device, Fleet

NOT_AUTHORIZED = 0x87


def add_user(fleet: Fleet, name: str, topics: str | None = None, allowed: str = ".*") -> dict[str, Any]:
    """Returns its login."""
    confined = (
        [] if topics is None else [changes.set_topic_permission(0, name, "/", "amq.topic", topics, topics)]
    )
    permit = changes.set_permissions(0, name, "/", allowed, allowed, allowed)
    fleet.change(changes.add_user(0, name, b"", b""), permit, *confined)
    return {"user": name, "password": "p"}


def confine_guest(fleet: Fleet, pattern: str) -> None:
    fleet.change(changes.set_topic_permission(0, "guest", "/", "amq.topic", pattern, pattern))


def topics(device: Device) -> list[str]:
    return [topic for topic, _ in device.messages()]


def is_refused(events: list[Any]) -> bool:
    return "ACCESS_REFUSED" in repr(events)
