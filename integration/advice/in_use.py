"""A cluster with the flows that advice must not harm: retry loops, priorities, a stream, links, MQTT and policies."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pika

from integration.harness import ANSWER_S_MAX, HOST, Node, wait_for
from integration.mqtt.cluster import MqttCluster
from integration.mqtt.device import Device

LOGIN = ("shop", "the-password-of-a-test")
EVERYTHING = dict.fromkeys(("configure", "write", "read"), ".*")
RETRY_MS = 50
BACKLOG = 3
QUEUES: dict[str, dict[str, Any]] = {
    "jobs": {"x-dead-letter-exchange": "retry"},
    "jobs.wait": {"x-dead-letter-exchange": "work", "x-message-ttl": RETRY_MS},
    "orders": {},
    "orders.wait": {},
    "orders.urgent": {"x-max-priority": 5},
    "ledger": {"x-queue-type": "stream"},
    "backlog": {},
    "shovelled": {},
    "federated": {},
}
BINDINGS = (("work", "jobs", "job"), ("retry", "jobs.wait", "job"), ("news", "federated", "#"))
POLICIES: dict[str, tuple[str, int, dict[str, Any]]] = {
    "house": ("^(orders|ledger|backlog)", 0, {"max-length-bytes": 1 << 30}),
    "loop": ("^orders$", 2, {"dead-letter-exchange": "", "dead-letter-routing-key": "orders.wait"}),
    "wait": (
        r"^orders\.wait",
        2,
        {"dead-letter-exchange": "", "dead-letter-routing-key": "orders", "message-ttl": RETRY_MS},
    ),
}
_ROUNDS = count(1)


class ClusterInUse(MqttCluster):
    """Entering it sets up the flows. Its clients log in as a user of their own."""

    def __init__(
        self,
        directory: Path,
        settings: Mapping[str, object] | None = None,
        *,
        nodes: int,
        has_links: bool = True,
        patch: str = "",
    ) -> None:
        """`patch` is Python that each node runs before it starts."""
        super().__init__(directory, {"shards": 2, **(settings or {})}, nodes=nodes, is_relayed=False)
        self._has_links = has_links
        for node in self.nodes if patch else ():
            node.program = ("-c", f"{patch}\nimport runpy; runpy.run_module('node', run_name='__main__')")

    @property
    def node(self) -> Node:
        """The one that operators and clients use."""
        return self.nodes[0]

    def __enter__(self) -> ClusterInUse:
        super().__enter__()
        try:
            self._set_up()
            self.check_flows()
        except BaseException:
            self.close()
            raise
        return self

    def declare(self, name: str, arguments: Mapping[str, object] | None = None, vhost: str = "/") -> None:
        path = f"queues/{quote(vhost, safe='')}/{quote(name, safe='')}"
        self.node.api("PUT", path, {"durable": True, "arguments": arguments or {}})

    @contextmanager
    def channel(self, vhost: str = "/") -> Iterator[Any]:
        parameters = pika.ConnectionParameters(HOST, self.node.amqp, vhost, pika.PlainCredentials(*LOGIN))
        with pika.BlockingConnection(parameters) as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            yield channel

    def _set_up(self) -> None:
        api = self.node.api
        api("PUT", f"users/{LOGIN[0]}", {"password": LOGIN[1], "tags": ""})
        api("PUT", "vhosts/paris", {})
        for vhost in ("%2F", "paris"):
            api("PUT", f"permissions/{vhost}/{LOGIN[0]}", EVERYTHING)
        for path in ("%2F/work", "%2F/retry", "%2F/tapped", "%2F/news", "paris/news"):
            api("PUT", f"exchanges/{path}", {"type": "topic", "durable": True})
        for name, arguments in QUEUES.items():
            self.declare(name, arguments)
        for exchange, queue, key in BINDINGS:
            api("POST", f"bindings/%2F/e/{exchange}/q/{queue}", {"routing_key": key})
        for name, (pattern, priority, definition) in POLICIES.items():
            api(
                "PUT",
                f"policies/%2F/{name}",
                {"pattern": pattern, "priority": priority, "definition": definition},
            )
        if self._has_links:
            self._set_up_links()
        with self.channel() as channel:
            channel.basic_publish("", "ledger", b"first")
            for _ in range(BACKLOG):
                channel.basic_publish("", "backlog", b"waits")
        with Device(self.node, "meter", is_persistent=True, login=LOGIN) as device:
            device.subscribe("readings/#")
            device.publish("state/door", b"open", retain=True)

    def _set_up_links(self) -> None:
        api = self.node.api
        shovel = {"src-uri": "amqp://", "src-exchange": "tapped", "src-exchange-key": "#"}
        api(
            "PUT",
            "parameters/shovel/%2F/tap",
            {"value": shovel | {"dest-uri": "amqp://", "dest-queue": "shovelled"}},
        )
        api("PUT", "parameters/federation-upstream/%2F/paris", {"value": {"uri": "amqp:///paris"}})
        api(
            "PUT",
            "policies/%2F/federate",
            {"pattern": "^news$", "definition": {"federation-upstream": "paris"}},
        )
        for source in ("%2F/tapped", "paris/news"):
            assert wait_for(
                lambda source=source: api("GET", f"exchanges/{source}/bindings/source"), ANSWER_S_MAX
            )

    def check_flows(self) -> None:
        """A new message passes each flow, and what has waited since the start is still there."""
        body = b"round %d" % next(_ROUNDS)
        with self.channel() as channel:
            for exchange, key, queue in (("work", "job", "jobs"), ("", "orders", "orders")):
                channel.basic_publish(exchange, key, body)
                for _ in range(2):
                    channel.basic_reject(_await(channel, queue, body), requeue=False)
                channel.basic_ack(_await(channel, queue, body))
            for priority in (1, 4):
                channel.basic_publish(
                    "", "orders.urgent", b"%d" % priority, pika.BasicProperties(priority=priority)
                )
            assert [channel.basic_get("orders.urgent", auto_ack=True)[2] for _ in range(2)] == [b"4", b"1"]
            assert channel.queue_declare("backlog", passive=True).method.message_count == BACKLOG
            if self._has_links:
                self._check_links(channel, body)
            _check_stream(channel, body)
        self._check_mqtt(body)

    def _check_links(self, channel: Any, body: bytes) -> None:
        channel.basic_publish("tapped", "any", body)
        with self.channel("paris") as upstream:
            upstream.basic_publish("news", "any", body)
        for queue in ("shovelled", "federated"):
            channel.basic_ack(_await(channel, queue, body))

    def _check_mqtt(self, body: bytes) -> None:
        with Device(self.node, login=LOGIN) as device:
            device.publish("readings/1", body)
            device.subscribe("state/#")
            assert device.payloads(1) == [b"open"]
        with Device(self.node, "meter", is_persistent=True, login=LOGIN) as device:
            assert device.is_session_present
            while device.message().payload != body:
                pass  # the last round's message comes again if its ack was cut off


def _await(channel: Any, queue: str, body: bytes) -> int:
    """The delivery tag of the message. One of an earlier round may come again after a failover."""

    def take() -> int:
        method, _, got = channel.basic_get(queue)
        if method is not None and got != body:
            channel.basic_ack(method.delivery_tag)
        return int(method.delivery_tag) if got == body else 0

    tag: int = wait_for(take, ANSWER_S_MAX, 0.02)
    assert tag, f"{body!r} has not reached {queue}"
    return tag


def _check_stream(channel: Any, body: bytes) -> None:
    channel.basic_publish("", "ledger", body)
    channel.basic_qos(prefetch_count=1000)
    bodies = []
    for _, _, got in channel.consume(
        "ledger", arguments={"x-stream-offset": "first"}, inactivity_timeout=ANSWER_S_MAX
    ):
        bodies.append(got)
        if got in (body, None):
            break
    assert (bodies[0], bodies[-1]) == (b"first", body)
