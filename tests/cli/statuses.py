"""Answers of `/status` for the tests of its summary."""

from typing import Any

from node import __version__

MEMBER = {"name": "n1", "is_up": True, "address": "a:1", "state": "active", "note": "", "processes": []}
STATUS: dict[str, Any] = {
    "node": "n1", "cluster": "shop", "version": __version__, "is_ready": True, "connections": 1, "uptime_s": 9,
    "members": [MEMBER], "shards": [{"leader": "n1"}], "alarms": [],
    "queues": [], "queue_count": 0,
    "failures_tolerated": 0, "moves": [], "warnings": [], "standby": None, "scrub": None,
}  # fmt: skip


def alarm(name: str, *down: str) -> dict[str, Any]:
    return {"name": name, "text": "do this\x1b", "since_ms": 0, "down": down}


def three_nodes(**peer_alarms: list[dict[str, Any]]) -> dict[str, Any]:
    members = [MEMBER | {"name": name} for name in ("n1", "n2", "n3")]
    return STATUS | {"members": members, "peer_alarms": peer_alarms}
