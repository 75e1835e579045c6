"""A node that the doctor examines."""

from typing import Any

from node.config.settings import Config
from tests.management.api.client import ApiDriver

TLS = {"amqps": "5671", "https": "15671", "tls_certificate_file": "c", "tls_key_file": "k"}
SOUND_ROW = {"mem_limit": 4 << 30, "fd_total": 65536, "sockets_used": 0, "sockets_total": 1000, "alarms": []}


class Patient(ApiDriver):
    """A node whose settings and row of `/api/nodes` a test changes."""

    def __init__(self, *peers: str, send: Any = None) -> None:
        super().__init__(*peers, send=send)
        self.settings: dict[str, Any] = dict(TLS)
        self.row = dict(SOUND_ROW)
        self.here.attention = lambda: self.row
        object.__setattr__(self.node, "config", lambda: Config(**self.settings))

    def report(self, user: str = "guest", **headers: str) -> dict[str, Any]:
        report: dict[str, Any] = self("GET", "doctor", user=user, **headers).json
        return report

    def problems(self, item: str, **headers: str) -> str:
        findings = self.report("guest", **headers)["findings"]
        return " ".join(f"{each['problem']} {each['remedy']}" for each in findings if each["item"] == item)

    def declare(self, path: str, **arguments: object) -> None:
        table = {f"x-{name.replace('_', '-')}": value for name, value in arguments.items()}
        assert self("PUT", f"queues/{path}", {"durable": True, "arguments": table}).status == 201
