"""Sends a request to a broker, and leaves of the answer what both brokers must agree on."""

import http.client
import json
import re
from base64 import b64encode
from collections.abc import Iterator
from typing import Any, NamedTuple

from integration.differential.api.requests import PASSWORD, Request, RequestGenerator, part

SETTLED = {
    "name", "vhost", "durable", "auto_delete", "exclusive", "internal", "arguments", "source",
    "destination", "destination_type", "routing_key", "properties_key", "user", "configure", "write",
    "read", "exchange", "tags", "description", "value", "pattern", "definition", "priority", "apply-to",
    "component", "policy", "operator_policy", "effective_policy_definition", "error", "reason",
    "routed", "payload", "payload_bytes", "payload_encoding", "properties", "redelivered",
    "message_count", "page", "page_size", "page_count", "item_count", "filtered_count", "items",
    "queues", "exchanges", "bindings", "policies", "parameters", "permissions", "topic_permissions",
    "users", "vhosts", "global_parameters", "type", "default_queue_type", "metadata", "limits",
}  # fmt: skip
"""Configuration fields. All others are statistics, or belong to the broker itself."""
ADDED = {"queues", "vhosts"}
"""In definitions, these are lists of entities. Only Warren reports them for users and virtual hosts as well."""

IDENTITY = ("vhost", "name", "user", "exchange", "source", "destination", "routing_key", "properties_key")
ABSENT = ...
"""Stands for a member that a body does not have."""

OWN = frozenset(("amq.rabbitmq.trace", "amq.rabbitmq.event", "cluster_tags", "internal_cluster_id", "/"))
"""Names of what every RabbitMQ has. Its first virtual host has a description."""
_HASH = re.compile("~[A-Za-z0-9_-]{6}$")
"""Ends the key of a binding with arguments. Clients take this key as it is."""


class Answer(NamedTuple):
    """What a broker said."""

    status: int
    location: str
    body: Any

    @property
    def is_done(self) -> bool:
        """The broker did what was asked."""
        return self.status < 300

    @property
    def is_refusal(self) -> bool:
        """It is not done, and that is the caller's fault."""
        return 400 <= self.status < 500

    def __str__(self) -> str:
        location = f", Location: {self.location}" if self.location else ""
        return f"{self.status}{location} {json.dumps(self.body, sort_keys=True, ensure_ascii=False)}"


class Broker:
    """One side. Args: port: of its HTTP API."""

    def __init__(self, host: str, port: int, *, amqp_port: int) -> None:
        self.amqp = (host, amqp_port)
        self._connection = http.client.HTTPConnection(host, port, timeout=30)

    def close(self) -> None:
        self._connection.close()

    def ask(self, request: Request) -> Answer:
        """The answer, without what may differ."""
        status, location, body = self.ask_whole(request)
        # Each broker words its errors differently.
        return Answer(status, _HASH.sub("~", location), _settled(body) if status < 400 else None)

    def ask_whole(self, request: Request) -> Answer:
        """The answer as it came. A body that is neither JSON nor CSV is left out."""
        password = "guest" if request.user == "guest" else PASSWORD
        login = b64encode(f"{request.user}:{password}".encode()).decode()
        body = request.body if isinstance(request.body, bytes | None) else json.dumps(request.body)
        headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
        try:
            self._connection.request(request.method, f"/api/{request.path}", body, headers)
            answer = self._connection.getresponse()
        except http.client.RemoteDisconnected:
            return Answer(500, "", None)
        raw = answer.read()
        kind = answer.getheader("Content-Type", "") if raw else ""
        content = json.loads(raw) if "json" in kind else raw.decode() if "csv" in kind else None
        return Answer(answer.status, answer.getheader("Location", ""), content)


class Mismatch(NamedTuple):
    """A place in two bodies where they differ. `path`: the names of members, with dots between."""

    path: str
    rabbitmq: Any
    warren: Any

    def __str__(self) -> str:
        return f"{self.path}: RabbitMQ {self.rabbitmq!r}, Warren {self.warren!r}"


def mismatches(rabbitmq: Any, warren: Any, path: str = "") -> Iterator[Mismatch]:
    """Where two bodies differ. Empty is not absent, and 1 is neither 1.0 nor true."""
    if isinstance(rabbitmq, dict) and isinstance(warren, dict):
        for key in sorted({*rabbitmq, *warren}):
            yield from mismatches(rabbitmq.get(key, ABSENT), warren.get(key, ABSENT), f"{path}.{key}")
    elif isinstance(rabbitmq, list) and isinstance(warren, list) and len(rabbitmq) == len(warren):
        for pair in zip(rabbitmq, warren, strict=True):
            yield from mismatches(*pair, path)
    elif (type(rabbitmq), rabbitmq) != (type(warren), warren):
        yield Mismatch(path, rabbitmq, warren)


def _settled(value: Any) -> Any:
    if isinstance(value, list):
        return sorted([_settled(each) for each in value if not _is_own(each)], key=_identity)
    if isinstance(value, dict):
        fields = SETTLED - ADDED if "name" in value else SETTLED
        return {key: _inner(key, each) for key, each in value.items() if key in fields}
    return _HASH.sub("~", value) if isinstance(value, str) else value


def _identity(item: Any) -> str:
    """Orders a list alike on both sides, even if some fields of its items differ."""
    names = [item.get(key) for key in IDENTITY] if isinstance(item, dict) else None
    return json.dumps([names, item], sort_keys=True)


def _is_own(item: Any) -> bool:
    """Whether each broker reports this in its own way: what is built in, and limits as parameters."""
    return isinstance(item, dict) and (item.get("name") in OWN or item.get("component") == "vhost-limits")


def _inner(key: str, value: Any) -> Any:
    """Values that clients chose are kept whole."""
    return value if key in ("arguments", "definition", "properties", "value", "reason") else _settled(value)


def clean(broker: Broker, drawing: RequestGenerator) -> None:
    """Delete what a sequence has made."""
    made = [
        f"{kind}{part(vhost)}" for vhost in drawing.vhosts for kind in ("vhosts/", "global-parameters/of-")
    ]
    for path in (*made, *[f"users/{user}" for user in drawing.users]):
        while broker.ask(Request("DELETE", path)).status >= 500:
            pass  # RabbitMQ sometimes fails while it still deletes what belonged to a virtual host
