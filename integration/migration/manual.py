"""An old broker, and the commands of the manual's page on migrating, aimed at it."""

import os
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import amqp
import pytest
from amqp import Message

from bench.clusters import SCRATCH
from bench.rabbitmq import Missing, RabbitMq, installed_version
from integration.differential.brokers import MANAGEMENT_OFFSET, port_block, rabbitmq
from integration.harness import HOST, PROGRAM, Node, wait_for
from tests.docs.manual import find_block

_, EXPORT, INSPECT = find_block("docs/migrating-from-rabbitmq.md", "export WARREN_FROM_PASSWORD").splitlines()
START = find_block("docs/migrating-from-rabbitmq.md", "--from http://admin@rabbit:15672\n").strip()
STOP, BACK = find_block("docs/migrating-from-rabbitmq.md", "15672 --stop").splitlines()
VARIABLE = EXPORT.split()[1].partition("=")[0]
PASSWORD = "hunter2/@#ü"
EVERYTHING = dict.fromkeys(("configure", "write", "read"), ".*")
SOON = ("--settle", "1")
WAIT_S_MAX = 90
MQTT_OFFSET = 8
"""From the AMQP port of a node of `rabbitmq_pair` to its port for MQTT."""


@contextmanager
def real_rabbitmq(plugins: Sequence[str] = (), settings: Sequence[str] = ()) -> Iterator[Node]:
    """As a node without a process, for its addresses and its API."""
    _require_rabbitmq()
    with rabbitmq(["rabbitmq_management", *plugins], settings) as (_, port):
        yield Node("rabbit", port, port + MANAGEMENT_OFFSET, 0, Path())


@contextmanager
def rabbitmq_pair(
    plugins: Sequence[str] = (), settings: Sequence[str] = ()
) -> Iterator[tuple[RabbitMq, list[Node]]]:
    """A cluster of two nodes, each with its HTTP API and MQTT."""
    _require_rabbitmq()

    def listeners(amqp_port: int) -> list[str]:
        return [
            f"distribution.listener.interface = {HOST}",
            f"management.tcp.ip = {HOST}",
            f"management.tcp.port = {amqp_port + MANAGEMENT_OFFSET}",
            f"mqtt.listeners.tcp.1 = {HOST}:{amqp_port + MQTT_OFFSET}",
        ]

    with port_block() as first:
        folder = Path(tempfile.mkdtemp(prefix="warren-migration-", dir=SCRATCH))
        plugins = ["rabbitmq_management", "rabbitmq_mqtt", *plugins]
        with RabbitMq(folder, 2, first, plugins=plugins, settings=settings, settings_of=listeners) as cluster:
            yield (
                cluster,
                [Node("rabbit", port, port + MANAGEMENT_OFFSET, 0, Path()) for port in (first, first + 1)],
            )


def _require_rabbitmq() -> None:
    try:
        installed_version()
    except Missing as error:
        pytest.skip(str(error))


def add_vhost(old: Node, vhost: str) -> None:
    """With the manual's administrator."""
    if "admin" not in [user["name"] for user in old.api("GET", "users")]:
        old.api("PUT", "users/admin", {"password": PASSWORD, "tags": "administrator,impersonator"})
    old.api("PUT", f"vhosts/{vhost}", {})
    for path in (f"{vhost}/admin", f"{vhost}/guest", "%2F/admin"):
        old.api("PUT", f"permissions/{path}", EVERYTHING)


@contextmanager
def channel_to(node: Node, vhost: str, user: str = "guest", *, confirms: bool = True) -> Iterator[Any]:
    """The user's password is its name."""
    with amqp.Connection(
        f"{HOST}:{node.amqp}", user, user, virtual_host=vhost, confirm_publish=confirms
    ) as connection:
        yield connection.channel()


def fill(node: Node, queue: str, count: int, arguments: Any = None, *, auto_delete: bool = False) -> None:
    with channel_to(node, "shop") as channel:
        channel.queue_declare(queue, durable=True, auto_delete=auto_delete, arguments=arguments)
        for number in range(count):
            channel.basic_publish(Message(str(number)), "", queue)


def ready(node: Node, *queues: str) -> list[int]:
    with channel_to(node, "shop") as channel:
        return [channel.queue_declare(queue, passive=True).message_count for queue in queues]


def links(node: Node, field: str = "state") -> dict[str, Any]:
    return {row["name"].removeprefix("migrate:"): row[field] for row in node.api("GET", "links")}


class Command:
    """A line of the manual, running. As a context it is killed at the end."""

    def __init__(self, line: str, old: Node, new: Node, *more: str, password: str = PASSWORD) -> None:
        words = shlex.split(line.replace("rabbit:15672", f"{HOST}:{old.http}"))[1:]
        descriptor, name = tempfile.mkstemp(".log", "migrate-", new.home)
        self._log = Path(name)
        self.process = subprocess.Popen(
            [sys.executable, "-P", *PROGRAM, *words, *more],
            env={**os.environ, VARIABLE: password, "WARREN_URL": f"http://{HOST}:{new.http}"},
            stdout=descriptor, stderr=descriptor,
        )  # fmt: skip
        os.close(descriptor)

    def __enter__(self) -> Command:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()
        assert "hunter2" not in self.output

    @property
    def output(self) -> str:
        return self._log.read_text()

    def wait_until(self, condition: Any, timeout_s: float = WAIT_S_MAX) -> None:
        met = wait_for(lambda: self.process.poll() is not None or condition(), timeout_s, every_s=0.25)
        assert met and self.process.poll() is None, self.output[-5000:]

    def end(self, code: int = 0, timeout_s: float = WAIT_S_MAX) -> str:
        with self:
            wait_for(lambda: self.process.poll() is not None, timeout_s)
            assert self.process.poll() == code, self.output[-5000:]
        return self.output
