"""Both brokers on this machine: one node of RabbitMQ, three of Warren, ended by whoever started them."""

import contextlib
import fcntl
import socket
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from bench.clusters import SCRATCH, ClusterError
from bench.rabbitmq import RabbitMq
from integration.harness import HOST, Cluster

FIRST_PORT, LAST_PORT = 27000, 28000
"""RabbitMQ's ports lie here: above those of the other tests, below those that the kernel gives to clients."""
BLOCK = 30
MANAGEMENT_OFFSET = 5
"""From RabbitMQ's port for AMQP to the one of its HTTP API, if it has the plugin for that."""
MQTT_OFFSET, STOMP_OFFSET, STREAM_OFFSET = 6, 7, 15

KEEPING = "keeping"

Address = tuple[str, int]


@contextlib.contextmanager
def rabbitmq(plugins: Sequence[str] = (), settings: Sequence[str] = ()) -> Iterator[Address]:
    """One node of RabbitMQ, with ports and a directory that no other has; where it listens.

    Args:
        plugins: their names.
        settings: lines of its rabbitmq.conf.
    """
    with port_block() as port:
        folder = Path(tempfile.mkdtemp(prefix="warren-differential-", dir=SCRATCH))
        if "rabbitmq_management" in plugins:
            settings = (
                *settings,
                f"management.tcp.port = {port + MANAGEMENT_OFFSET}",
                f"management.tcp.ip = {HOST}",
            )
        for name, offset in (("mqtt", MQTT_OFFSET), ("stomp", STOMP_OFFSET), ("stream", STREAM_OFFSET)):
            if f"rabbitmq_{name}" in plugins:
                settings = (*settings, f"{name}.listeners.tcp.1 = {HOST}:{port + offset}")
        with RabbitMq(folder, nodes=1, ports_from=port, plugins=plugins, settings=settings):
            yield HOST, port


@contextlib.contextmanager
def both() -> Iterator[tuple[Address, list[Address]]]:
    """Start both; the addresses of RabbitMQ and of each node of Warren."""
    with (
        rabbitmq() as address,
        tempfile.TemporaryDirectory(prefix="warren-differential-", dir=SCRATCH) as folder,
        Cluster(Path(folder)) as cluster,
    ):
        discard_like_rabbitmq(cluster)
        yield address, [(HOST, node.amqp) for node in cluster.nodes]


def discard_like_rabbitmq(cluster: Cluster) -> None:
    """A dead letter that waits would show many steps later, where no rule could tell it from a fault.

    The policy leaves out the queues whose names begin with `KEEPING`, by which a test compares the defaults.
    """
    policy = {"pattern": f"^(?!{KEEPING})", "definition": {"dead-letter-strategy": "at-most-once"}}
    cluster.nodes[0].api("PUT", "policies/%2F/discard", policy | {"apply-to": "queues"})


@contextlib.contextmanager
def port_block() -> Iterator[int]:
    """The first of a block of ports that is ours until the end: two runs at once must not meet."""
    for base in range(FIRST_PORT, LAST_PORT, BLOCK):
        with open(Path(tempfile.gettempdir()) / f"warren-ports-{base}.lock", "wb") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                for port in (base, base + 10, base + 20):
                    with socket.socket() as probe:
                        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                        probe.bind((HOST, port))
            except OSError:
                continue
            yield base
            return
    raise ClusterError(f"no free ports from {FIRST_PORT} on")
