"""Sends each message to a broker, and notes what a receiver of each protocol gets."""

import zlib
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from typing import Any

from integration.differential import brokers
from integration.differential.pairs.clients import CLIENTS, Amqp091, Client, Ports
from integration.differential.pairs.messages import MESSAGES
from integration.harness import HOST, Cluster, temporary_directory
from node.errors import AmqpError
from node.protocols.amqp10.wire.types import Described

Observations = dict[str, dict[str, str]]
"""By `sender>receiver message`: the fields that arrived, or only FAILURE."""
FAILURE = "failure"
SHOWN_SIZE_MAX = 100


def _ports(amqp: int) -> Ports:
    return Ports(amqp, amqp + brokers.MQTT_OFFSET, amqp + brokers.STOMP_OFFSET)


class _OneNode(Cluster):
    def _write(self, node: Any, settings: Any) -> None:
        ports = _ports(node.amqp)
        super()._write(node, {**settings, "mqtt": f"{HOST}:{ports.mqtt}", "stomp": f"{HOST}:{ports.stomp}"})


@contextmanager
def warren() -> Iterator[Ports]:
    with temporary_directory() as folder, _OneNode(folder, 1, is_relayed=False) as cluster:
        yield _ports(cluster.nodes[0].amqp)


@contextmanager
def rabbitmq() -> Iterator[Ports]:
    with brokers.rabbitmq(("rabbitmq_mqtt", "rabbitmq_stomp")) as (_, port):
        yield _ports(port)


def observe(ports: Ports) -> Observations:
    return {
        f"{sender}>{receiver} {name}": fields
        for sender, messages in MESSAGES.items()
        for name, message in messages.items()
        for receiver, fields in _exchange(ports, sender, message).items()
    }


def _exchange(ports: Ports, sender: str, message: Any) -> Observations:
    """All is new for each message, since some end a connection of RabbitMQ, and stay in its queue."""
    with ExitStack() as stack:
        admin = stack.enter_context(closing(Amqp091(ports, "pairs")))
        receivers: dict[str, Client] = {}
        for protocol, kind in CLIENTS.items():
            admin.declare(queue := f"pairs-{protocol}")
            stack.callback(admin.delete, queue)
            receivers[protocol] = stack.enter_context(closing(kind(ports, "pairs")))
            receivers[protocol].subscribe(queue)
        publisher = stack.enter_context(closing(CLIENTS[sender](ports, "pairs")))
        try:
            publisher.publish(message)
        except OSError:
            return {protocol: {FAILURE: "refused"} for protocol in CLIENTS}
        return {protocol: _receive(client) for protocol, client in receivers.items()}


def _receive(client: Client) -> dict[str, str]:
    try:
        fields = client.receive()
    except OSError:
        return {FAILURE: "not delivered"}
    except AmqpError, AssertionError, ValueError, LookupError:
        return {FAILURE: "malformed"}
    return {_cut(name): _cut(_typed(fields[name])) for name in sorted(fields)}


def _typed(value: Any) -> str:
    """As `repr`, with the type of each value whose class is not built in."""
    if isinstance(value, Described):
        return f"{value.descriptor:#x} {_typed(value.value)}"
    if isinstance(value, list):
        return f"[{', '.join(map(_typed, value))}]"
    if isinstance(value, dict):
        return "{" + ", ".join(f"{_typed(key)}: {_typed(each)}" for key, each in value.items()) + "}"
    return repr(value) if type(value).__module__ == "builtins" else f"{type(value).__name__} {value!r}"


def _cut(text: str) -> str:
    return (
        text
        if len(text) <= SHOWN_SIZE_MAX
        else f"{text[:20]}... {len(text)}, CRC {zlib.crc32(text.encode()):x}"
    )
