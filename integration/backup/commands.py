"""The commands for backups as a user runs them, and what the tests of this directory read from a restored cluster."""

import contextlib
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path

import pika
from pika.adapters.blocking_connection import BlockingChannel

from integration import fork_server
from integration.harness import ANSWER_S_MAX, HOST, READY_S_MAX, Cluster, Node

RUN_S_MAX = READY_S_MAX
FEW_SHARDS = {"shards": 4}


def warren(
    *arguments: object, variables: Mapping[str, str] | None = None
) -> subprocess.CompletedProcess[str]:
    return fork_server.run(arguments, RUN_S_MAX, variables)


def succeed(*arguments: object, variables: Mapping[str, str] | None = None) -> str:
    done = warren(*arguments, variables=variables)
    assert done.returncode == 0, done.stderr
    return done.stdout


def api_url(node: Node, login: str = "guest:guest") -> str:
    return f"http://{login}@{HOST}:{node.http}"


def restored(
    directory: Path,
    target: object,
    nodes: int,
    variables: Mapping[str, str] | None = None,
    settings: Mapping[str, object] | None = None,
) -> Cluster:
    """A cluster of another name, not started yet. Its first and last node have run `warren restore`."""
    cluster = Cluster(directory, nodes, settings, name="restored")
    for node in cluster.nodes[:1] + cluster.nodes[1:][-1:]:
        succeed("restore", target, "--config", node.file, variables=variables)
    return cluster


@contextlib.contextmanager
def channel_of(url: str) -> Iterator[BlockingChannel]:
    with pika.BlockingConnection(pika.URLParameters(url)) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        yield channel


def take_all(channel: BlockingChannel, queue: str) -> list[bytes]:
    """Consume the messages that are ready in a queue."""
    count = channel.queue_declare(queue, passive=True).method.message_count
    deliveries = channel.consume(queue, auto_ack=True, inactivity_timeout=ANSWER_S_MAX)
    bodies = [next(deliveries)[2] for _ in range(count)]
    channel.cancel()
    return bodies
