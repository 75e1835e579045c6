"""A message of AMQP 1.0 keeps its bytes where the broker rewrites its record."""

from contextlib import closing
from pathlib import Path

from integration.differential.pairs.clients import Amqp10, Ports
from integration.harness import READY_S_MAX, Cluster, wait_for
from node.protocols.amqp10.wire.sections import (
    Header,
    Message,
    Properties,
    decode_message,
    encode_message,
    value_body,
)
from node.protocols.amqp10.wire.types import Symbol, Uint, Ulong

BARE = encode_message(
    Message(properties=Properties(Ulong(1), b"guest", subject="s"), body=value_body({"a": 1}))
)
FRONT = encode_message(Message(Header(ttl=Uint(1)), {Symbol("x-delay"): 1, Symbol("x-cc"): ["copy"]}))
QUEUES = {
    "work": {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"},
    "dead": {},
    "kept": {"x-retain-acked": "1h"},
}


def test_a_copy_is_delayed_dead_lettered_redriven_moved_and_replayed(tmp_path: Path) -> None:
    with Cluster(tmp_path, 1, is_relayed=False) as cluster:
        (node,) = cluster.nodes
        ports = Ports(node.amqp, 0, 0)

        def consume() -> bytes:
            with closing(Amqp10(ports, "key")) as client:
                client.subscribe("kept")
                message = client.accept()
                assert wait_for(lambda: cluster.counts("kept", node) == (0, 0), READY_S_MAX)
                return message

        for name, arguments in QUEUES.items():
            node.api("PUT", f"queues/%2F/{name}", {"durable": True, "arguments": arguments})
        node.api("POST", "bindings/%2F/e/amq.topic/q/work", {"routing_key": "copy"})
        with closing(Amqp10(ports, "key")) as client:
            client.publish(FRONT + BARE)
        assert wait_for(lambda: cluster.counts("dead", node)[0], READY_S_MAX)
        node.api("POST", "queues/%2F/dead/messages/redrive", {"all": True})
        assert wait_for(lambda: cluster.counts("work", node)[0], READY_S_MAX)
        node.api("POST", "queues/%2F/work/messages/move", {"all": True, "to": "kept"})
        first = consume()
        node.api("POST", "queues/%2F/kept/replay", {"since_ms": 0})
        for message in (first, consume()):
            assert message.endswith(BARE)
            annotations = decode_message(message).annotations
            assert (annotations["x-delay"], annotations["x-opt-deaths"][0]["reason"]) == (-1, "expired")
