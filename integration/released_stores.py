"""Makes the data directories in tests/golden/stores with the program of a release, and says what they hold.

    python -m integration.released_stores RELEASE CHECKOUT

CHECKOUT is a checkout of the release after `make install`. Run this once for each release, and never again: the files
stand for what users have on their disks.
"""

import argparse
import os
import subprocess
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pika

from integration import (
    released_ids,
    released_letters,
    released_mqtt,
    released_records,
    released_streams,
    released_task_queues,
)
from integration.harness import Node, temporary_directory
from integration.helpers.raw_stream import open_stream_ports
from integration.mqtt.cluster import MqttCluster
from integration.nothing_lost import connected

STORES = Path(__file__).parents[1] / "tests/golden/stores"
SETTINGS = {"shards": 2, "cluster_secret": None, **released_records.SETTINGS}
QUEUES: dict[str, dict[str, Any]] = {
    "plain": {},
    "ranked": {"x-max-priority": 5},
    "dying": {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"},
    "dead": {},
    "routed": {},
    "delayed": {},
}
LIVES = 2
"""The release runs twice. So a killed node has messages in LMDB, and others only in its journal."""
COUNT = 20
ACKED = 5
"""In each life, so many messages come into `plain`, and so many leave it."""
DELAY_MS = 2**32 - 1
"""49 days. After them the message is ready, so tests count it wherever it is."""


def body(number: int) -> bytes:
    """Some are longer than a piece of a row."""
    return b"message %d;" % number * (9_000 if number % COUNT == COUNT - 1 else 1 + number)


def properties(number: int) -> pika.BasicProperties:
    headers = {"text": "é✓", "number": number, "nested": {"list": [1, "a", True]}}
    return pika.BasicProperties(delivery_mode=2, message_id=str(number), headers=headers, priority=number % 5)


def fill(channel: Any, life: int) -> None:
    """What clients do in one life of the node."""
    channel.confirm_delivery()
    for name, arguments in QUEUES.items():
        channel.queue_declare(name, durable=True, arguments=arguments)
    channel.exchange_declare(f"topics{life}", "topic", durable=True)
    channel.queue_bind("routed", f"topics{life}", "a.*")
    for number in range(life * COUNT, (life + 1) * COUNT):
        for queue in ("plain", "ranked"):
            channel.basic_publish("", queue, body(number), properties(number))
    for _ in range(ACKED):
        channel.basic_ack(channel.basic_get("plain")[0].delivery_tag)
    channel.basic_publish("", "dying", body(life), properties(life))
    channel.basic_reject(channel.basic_get("dying")[0].delivery_tag, requeue=False)
    channel.basic_publish(
        "", "delayed", b"later", pika.BasicProperties(delivery_mode=2, headers={"x-delay": DELAY_MS})
    )
    while channel.queue_declare("dead", passive=True).method.message_count <= life:
        pass
    channel.queue_declare("plain", passive=True)  # answered when the acks are stored


def check(node: Node) -> None:
    """All lives left: messages with their properties and order, acks, dead letters, delays, arguments, bindings."""
    numbers = range(LIVES * COUNT)
    expected = {
        "plain": numbers[LIVES * ACKED :],
        "ranked": sorted(numbers, key=lambda number: -(number % 5)),
    }
    with connected(node) as channel:
        for name, arguments in QUEUES.items():
            channel.queue_declare(name, passive=True)
            channel.queue_declare(name, durable=True, arguments=arguments)
        for queue, order in expected.items():
            assert list(drained(channel, queue)) == [(properties(number), body(number)) for number in order]
        dead = [(found.headers["x-death"][0]["queue"], data) for found, data in drained(channel, "dead")]
        assert dead == [("dying", body(life)) for life in range(LIVES)]
        assert list(drained(channel, "dying")) == []
        (delayed,) = (queue for queue in node.status()["queues"] if queue["name"] == "delayed")
        assert delayed["ready"] + delayed["delayed"] == LIVES
        channel.confirm_delivery()
        for life in range(LIVES):
            channel.basic_publish(f"topics{life}", "a.b", b"routed", mandatory=True)
        assert [data for _, data in drained(channel, "routed")] == [b"routed"] * LIVES


def drained(channel: Any, queue: str) -> Iterator[tuple[Any, bytes]]:
    """Properties and body of each message of a queue."""
    while (found := channel.basic_get(queue, auto_ack=True))[0] is not None:
        yield found[1], found[2]


def unpack(archive: Path, home: Path) -> None:
    """Put the data directory of an archive into the home of a node."""
    with tarfile.open(archive, "r|xz") as packed:
        for member in packed:
            if (file := packed.extractfile(member)) is not None:
                (home / member.name).parent.mkdir(parents=True, exist_ok=True)
                (home / member.name).write_bytes(file.read())


def _make(checkout: Path, archive: Path, *, is_killed: bool) -> None:
    with temporary_directory() as directory:
        cluster = MqttCluster(directory, SETTINGS | released_mqtt.SETTINGS, nodes=1)
        open_stream_ports(cluster)
        (node,) = cluster.nodes
        try:
            for life in range(LIVES):
                _start(node, checkout)
                cluster.wait_ready()
                with connected(node) as channel:
                    fill(channel, life)
                released_records.leave(node, life)
                released_task_queues.leave(node, life)
                released_ids.leave(node, life)
                released_letters.leave(node, life)
                is_last = life == LIVES - 1
                with released_mqtt.leave(cluster.mqtt_ports, [life]), released_streams.leave(node, life):
                    node.kill() if is_killed and is_last else node.stop()
        finally:
            cluster.close()
        with tarfile.open(archive, "w:xz") as packed:
            packed.add(node.home / "data", "data", filter=_anonymous)


def _start(node: Node, checkout: Path) -> None:
    environment = {**os.environ, "PYTHONDONTWRITEBYTECODE": "1"}
    with (node.home / "warren.log").open("ab") as log:
        command = [str(checkout / ".venv/bin/warren"), "serve", "--config", str(node.file)]
        node.process = subprocess.Popen(command, cwd=node.home, env=environment, stdout=log, stderr=log)


def _anonymous(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
    return member


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m integration.released_stores")
    parser.add_argument("release", help="its name in the files")
    parser.add_argument("checkout", type=Path)
    options = parser.parse_args()
    STORES.mkdir(exist_ok=True)
    for end in ("stopped", "killed"):
        _make(
            options.checkout.absolute(), STORES / f"{options.release}-{end}.tar.xz", is_killed=end == "killed"
        )


if __name__ == "__main__":
    main()
