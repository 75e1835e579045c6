"""What a running node serves over HTTP: routes, their parameters, the fields of their answers, and metrics.

The node gets one thing of each kind first, so that no list is empty.
"""

import contextlib
import json
import re
import tomllib
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pika
from prometheus_client.parser import text_string_to_metric_families

from integration.harness import HOST, Cluster, Node, wait_for
from integration.helpers.raw_stream import OK, RawStream, open_stream_ports
from integration.mqtt.cluster import MqttCluster
from integration.mqtt.device import Device
from integration.nothing_lost import connected
from tests.compatibility.releases import program
from tests.protocols.stream import frames

PATHS = ("/status", "/health/live", "/health/ready", "/health/stoppable")
SCRAPES = (
    *("/metrics", "/metrics/queues", "/metrics/per-object", "/metrics/keys"),
    "/metrics/detailed?family=queue_coarse_metrics&family=queue_consumer_count",
)
"""Outside /api, which describes itself. A release need not have all of them."""
NAMES = {
    "vhost": "/", "queue": "q", "exchange": "x", "user": "guest", "node": "n1", "policy": "p", "name": "g",
    "kind": "q", "destination": "q", "properties_key": "k", "protocol": "amqp", "within": "1", "unit": "days",
    "client_id": "device", "topic": "lamps/hall",
}  # fmt: skip
"""What stands for the parts of a route."""
THINGS = {
    "policies/%2F/p": {"pattern": "^q$", "definition": {"max-length": 100}},
    "operator-policies/%2F/p": {"pattern": "^q$", "definition": {"max-length-bytes": 10_000}},
    "vhost-limits/%2F/max-queues": {"value": 100},
    "user-limits/guest/max-channels": {"value": 100},
    "topic-permissions/%2F/guest": {"exchange": "x", "write": ".*", "read": ".*"},
    "global-parameters/g": {"value": "text"},
    "users/nobody": {"password": "secret", "tags": ""},
}
LINKS = {
    "parameters/shovel/%2F/g": {
        "value": {"src-uri": "amqp://", "src-queue": "stream", "dest-uri": "amqp://", "dest-queue": "copy"}
    },
    "parameters/federation-upstream/%2F/g": {"value": {"uri": "amqp://", "queue": "copy"}},
    "policies/%2F/federate": {"pattern": "^federated$", "definition": {"federation-upstream": "g"}},
}
SPECIAL_QUEUES = {
    "stream": ("readers", {"x-queue-type": "stream"}),
    "ordered": ("keys", {"x-order-by": "routing-key"}),
    "retaining": ("replay", {"x-retain-acked": "1h"}),
}
"""Each with the route below it that only its kind has, and its arguments."""
QUESTIONS = {
    "/api/exchanges/{vhost}/{exchange}/route": {"routing_key": "k"},
    "/api/exchanges/{vhost}/{exchange}/publish": {
        "routing_key": "k", "payload": "text", "payload_encoding": "string", "properties": {},
    },
    "/api/queues/{vhost}/{queue}/get": {"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"},
    "/api/mqtt/publish/{vhost}": {"topic": "other", "payload": "text", "qos": 1},
}  # fmt: skip
"""Routes that answer a POST with fields, each with a body."""
TASK_QUEUE = {
    "x-fair-by": "routing-key", "x-key-max-unacked": 1, "x-delivery-rate": "100/s", "x-dedup-window": "1h",
    "x-message-deduplication": True,
}  # fmt: skip
QUERIES = (
    *("/api/queues?page=1", "/api/trace?id=followed"),
    *("/api/queues/{vhost}/tasks", "/api/queues/{vhost}/tasks/keys"),
)
ENDLESS = ("/api/news", "/api/watch")
BINARY = "/api/queues/{vhost}/{queue}/dump"
TYPES = {bool: "boolean", int: "number", float: "number", str: "text", list: "list", dict: "object"}
WAIT_S_MAX = 60.0


class Served:
    """Two nodes of one program, each alone. The second one has an alarm."""

    def __init__(self, node: Node, alarmed: Node) -> None:
        self._node = node
        self._alarmed = alarmed
        self._routes: dict[str, Any] = json.loads(_ask(node, "/api/openapi.json") or "{}").get("paths", {})

    def lines(self) -> set[str]:
        """All that is seen at this moment."""
        found = {*self._described(), *self._answered()}
        for node in (self._node, self._alarmed):
            found.update(_outside_the_api(node))
        return found

    def _described(self) -> Iterator[str]:
        for route, methods in self._routes.items():
            for method, operation in methods.items():
                if not isinstance(operation, dict):
                    continue
                name = f"{method.upper()} /api{route}"
                yield f"route {name}"
                yield from (f"parameter {name} {each['name']}" for each in operation["parameters"])
                for content in operation.get("requestBody", {}).get("content", {}).values():
                    yield from (f"body {name} {key}" for key in content["schema"].get("properties", ()))

    def _answered(self) -> Iterator[str]:
        if not self._routes:
            return
        names = NAMES | {"port": str(self._node.amqp)}
        for kind in ("connection", "channel"):
            rows = self._node.api("GET", f"{kind}s")
            names[kind] = next((row["name"] for row in rows if _is_amqp(row)), "-")
        streamed = [row["name"] for row in self._node.api("GET", "stream/connections")]
        of_streams = names | {"queue": "sales", "connection": next(iter(streamed), "-")}
        asked = {f"/api{route}": None for route, methods in self._routes.items() if "get" in methods}
        for route, body in (asked | QUESTIONS | dict.fromkeys(QUERIES)).items():
            if route not in (*ENDLESS, BINARY, "/api/openapi.json"):
                path = _path(route, of_streams if route.startswith("/api/stream/") else names)
                yield from _fields(f"{'POST' if body else 'GET'} {route}", _ask(self._node, path, body))


@contextlib.contextmanager
def serving(directory: Path, sources: Path | None = None) -> Iterator[Served]:
    """Run this program, or that of other sources, with clients of AMQP and MQTT that have published and consume."""
    alone = {"cluster_secret": None, "shards": 1}
    short = {"store_size_bytes_max": 1 << 30, "disk_free_bytes_min": (1 << 30) - 1}
    usual, alarmed = (
        # The limit gives the queue of the session an argument, which the lists of queues then show.
        MqttCluster(directory / "usual", {**alone, "mqtt_session_messages_max": 1000}, nodes=1),
        Cluster(directory / "alarmed", 1, alone | short),
    )
    if sources is not None:
        usual["n1"].program = alarmed["n1"].program = program(sources)
    open_stream_ports(usual)
    node = usual["n1"]
    with contextlib.closing(alarmed), usual, alarmed, furnished(node), _with_links(node), _with_streams(node):
        _leave_traces(node)
        _leave_tasks(node)
        assert wait_for(lambda: alarmed["n1"].status()["alarms"], WAIT_S_MAX)
        yield Served(node, alarmed["n1"])


@contextlib.contextmanager
def furnished(node: Node) -> Iterator[None]:
    """Within the block, the node has the things of `NAMES` and `THINGS`."""
    with connected(node) as channel, contextlib.ExitStack() as stack:
        if "mqtt" in tomllib.loads(node.file.read_text()):
            stack.callback(node.api, "DELETE", "mqtt/sessions/%2F/device")
            device = stack.enter_context(
                Device(node, "device", is_persistent=True, will=("wills/device", b"gone"))
            )
            device.subscribe("lamps/#")
            device.publish("lamps/hall", b"on", retain=True)
        channel.confirm_delivery()
        channel.exchange_declare("x", "topic", durable=True)
        channel.queue_declare("q", durable=True)
        channel.queue_bind("q", "x", "k")
        for path, body in THINGS.items():
            node.api("PUT", path, body)
        channel.basic_qos(prefetch_count=1)
        channel.basic_consume("q", lambda *_: None)
        for _ in range(10):
            channel.basic_publish("x", "k", b"text", pika.BasicProperties(delivery_mode=2))
        yield
        for path in (*THINGS, "queues/%2F/q", "exchanges/%2F/x"):
            node.api("DELETE", path)


@contextlib.contextmanager
def _with_links(node: Node) -> Iterator[None]:
    """Within the block, the node has `LINKS` that run, and `SPECIAL_QUEUES` with a consumer that has acked one."""
    with connected(node) as channel:
        channel.confirm_delivery()
        channel.basic_qos(prefetch_count=1)
        for name in ("copy", "federated"):
            channel.queue_declare(name, durable=True)
        for name, (_, arguments) in SPECIAL_QUEUES.items():
            channel.queue_declare(name, durable=True, arguments=arguments)
            for _ in range(3):
                channel.basic_publish("", name, b"text")
            if name != "stream":
                channel.basic_ack(channel.basic_get(name)[0].delivery_tag)
            reader = {"x-stream-consumer": "g", "x-stream-offset": "first"} if name == "stream" else {}
            channel.basic_consume(name, lambda *_: None, arguments=reader)
        for path, body in LINKS.items():
            node.api("PUT", path, body)
        assert wait_for(
            lambda: [row["state"] for row in node.api("GET", "links")] == ["running"] * 2, WAIT_S_MAX
        )
        yield


@contextlib.contextmanager
def _with_streams(node: Node) -> Iterator[None]:
    """Within the block, a client of the stream protocol has a named publisher, a subscription and an offset."""
    with RawStream(node) as client:
        assert client.call(frames.create(1, "sales")).code == OK
        assert client.call(frames.declare_publisher(1, 0, "sales", "g")).code == OK
        client.publish(0, [(1, frames.data_message(b"text"))])
        assert client.call(frames.subscribe(1, 0, "sales", properties={"name": "g"})).code == OK
        client.socket.sendall(frames.store_offset("g", "sales", 0))
        assert client.call(frames.query_offset(1, "g", "sales")).code == OK
        yield


def _leave_traces(node: Node) -> None:
    """A rule, and messages with a timeline: one was acknowledged, one was rejected and one waits."""
    node.api("PUT", "trace/rules/%2F/g", {"exchange": "x", "routing_key": "other", "seconds": 900})
    followed = pika.BasicProperties(message_id="followed", headers={"x-trace": True})
    with connected(node) as channel:
        channel.confirm_delivery()
        channel.queue_declare("traced", durable=True)
        for _ in range(3):
            channel.basic_publish("", "traced", b"text", followed)
        channel.basic_ack(channel.basic_get("traced")[0].delivery_tag)
        channel.basic_reject(channel.basic_get("traced")[0].delivery_tag, requeue=False)
    assert wait_for(lambda: node.api("GET", "trace/losses")["events"], WAIT_S_MAX)


def _leave_tasks(node: Node) -> None:
    """A fair queue of unique jobs that has dropped a duplicate, and remembers ids."""
    job = pika.BasicProperties(headers={"x-dedup-id": "sent", "x-deduplication-header": "job"})
    with connected(node) as channel:
        channel.confirm_delivery()
        channel.queue_declare("tasks", durable=True, arguments=TASK_QUEUE)
        for _ in range(2):
            channel.basic_publish("", "tasks", b"text", job)


def _is_amqp(row: dict[str, Any]) -> bool:
    """Args: row: of a connection or a channel."""
    return str(row.get("protocol", "AMQP")).startswith("AMQP")


def _path(route: str, names: dict[str, str]) -> str:
    for queue, (below, _) in SPECIAL_QUEUES.items():
        route = route.replace(f"{{queue}}/{below}", f"{queue}/{below}")
    return re.sub(r"{(\w+)}", lambda part: urllib.parse.quote(names.get(part[1], "-"), safe=""), route)


def _outside_the_api(node: Node) -> Iterator[str]:
    for path in (*PATHS, *SCRAPES):
        answer = _ask(node, path)
        if answer is None:
            continue
        route = path.partition("?")[0]
        yield f"route GET {route}"
        yield from _metrics(route, answer) if path in SCRAPES else _fields(f"GET {route}", answer)


def _metrics(route: str, text: str) -> Iterator[str]:
    for family in text_string_to_metric_families(text):
        yield f"metric {route} {family.name} {family.type}"
        for sample in family.samples:
            yield from (f"label {route} {sample.name} {label}" for label in sample.labels)


def _fields(route: str, answer: str | None) -> Iterator[str]:
    with contextlib.suppress(json.JSONDecodeError):
        yield from (f"field {route} {field}" for field in _walk("", json.loads(answer or "")))


def _walk(path: str, value: object) -> Iterator[str]:
    """Each field twice: by itself, and with its type unless it is null."""
    if path:
        yield path
        if value is not None:
            yield f"{path} {TYPES[type(value)]}"
    if isinstance(value, dict):
        for key, item in value.items():
            yield from _walk(f"{path}.{key}", item)
    elif isinstance(value, list):
        for item in value:
            yield from _walk(f"{path}[]", item)


def _ask(node: Node, path: str, body: object = None) -> str | None:
    """The answer; None if the node refuses."""
    data = None if body is None else json.dumps(body).encode()
    login = {"Authorization": "Basic Z3Vlc3Q6Z3Vlc3Q="}  # guest:guest
    request = urllib.request.Request(f"http://{HOST}:{node.http}{path}", data, login)
    try:
        with urllib.request.urlopen(request, timeout=WAIT_S_MAX) as answer:
            return str(answer.read().decode())
    except urllib.error.HTTPError as error:
        error.close()
        return None
