"""A pytest plugin that gives tests throw-away brokers: the fixtures `warren`, `warren_session` and `warren_cluster`.

The fixtures and their classes are public API (docs/testing-with-pytest.md). pytest imports this module in every run of
a project that has Warren installed, so it imports nothing of the broker.
"""

import json
import subprocess
import sys
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from threading import Lock
from typing import Any
from urllib.parse import quote
from uuid import uuid4

import pytest

__all__ = ["Broker", "Cluster", "Node", "warren", "warren_cluster", "warren_session"]

_REQUEST_S_MAX = 60.0
_CLUSTER_SIZE = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class Broker:
    """Where a test finds its broker. `port` is that of both AMQP versions, and `user` is an administrator."""

    host: str
    port: int
    http_port: int
    mqtt_port: int = 0
    stomp_port: int = 0
    web_stomp_port: int = 0
    stream_port: int = 0
    vhost: str = "/"
    user: str = "guest"
    password: str = "guest"  # noqa: S105 - the node listens on the loopback address only

    @property
    def url(self) -> str:
        """The AMQP URL, with login and virtual host."""
        return f"amqp://{self.user}:{self.password}@{self.host}:{self.port}/{quote(self.vhost, safe='')}"

    @property
    def amqp10_hostname(self) -> str:
        """The `hostname` that leads an AMQP 1.0 client into the virtual host."""
        return f"vhost:{self.vhost}"

    @property
    def mqtt_user(self) -> str:
        """The user name that leads an MQTT client into the virtual host."""
        return f"{self.vhost}:{self.user}"

    @property
    def http_url(self) -> str:
        """The URL of the HTTP API and the management page, without a login."""
        return f"http://{self.host}:{self.http_port}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Node(Broker):
    """A node of a `Cluster`. It keeps its ports and its data when it is killed and started again."""

    name: str
    _order: Callable[[str], object] = field(repr=False, compare=False)

    def kill(self) -> None:
        """End the node with SIGKILL, as in a crash, and wait until it is gone. A dead node stays so."""
        self._order(f"kill {self.name}")

    def start(self) -> None:
        """Start the node unless it runs. Once a majority runs, this waits until all running nodes are ready."""
        self._order(f"start {self.name}")


@dataclass(frozen=True, slots=True, kw_only=True)
class Cluster:
    """Nodes that replicate each durable queue."""

    nodes: tuple[Node, ...]

    @property
    def urls(self) -> list[str]:
        """The AMQP URL of each node, dead or alive, for a client that fails over."""
        return [node.url for node in self.nodes]


@pytest.fixture(scope="session")
def warren_session() -> Iterator[Broker]:
    """A Warren node on free ports, shared by all tests of this process, with the virtual host `/`."""
    with _supervised(1) as supervisor:
        (address,) = supervisor.read_answer().values()
        yield Broker(**address)


@pytest.fixture
def warren_cluster() -> Iterator[Cluster]:
    """A new cluster of three Warren nodes for this test alone, which can kill them and start them again."""
    with _supervised(_CLUSTER_SIZE) as supervisor:
        addresses = supervisor.read_answer()
        yield Cluster(
            nodes=tuple(Node(name=name, _order=supervisor.order, **each) for name, each in addresses.items())
        )


@pytest.fixture
def warren(warren_session: Broker) -> Iterator[Broker]:
    """A Warren broker with an empty virtual host, which is deleted after the test."""
    broker = replace(warren_session, vhost=f"test-{uuid4().hex}")
    _request_vhost(broker, "PUT")
    yield broker
    _request_vhost(broker, "DELETE")


def _request_vhost(broker: Broker, method: str) -> None:
    """Create or delete the virtual host. Its creator gets all permissions in it."""
    from http.client import HTTPConnection  # noqa: PLC0415 - see the module's docstring

    login = b64encode(f"{broker.user}:{broker.password}".encode()).decode()
    with closing(HTTPConnection(broker.host, broker.http_port, timeout=_REQUEST_S_MAX)) as connection:
        connection.request(method, f"/api/vhosts/{broker.vhost}", headers={"Authorization": f"Basic {login}"})
        response = connection.getresponse()
        body = response.read().decode(errors="replace")
    was_deleted_by_test = method == "DELETE" and response.status == 404
    if response.status >= 300 and not was_deleted_by_test:
        pytest.fail(f"warren: {method} of the virtual host: {response.status} {body}", pytrace=False)


class _Supervisor:
    """The pipes to `_supervisor.py`. A test may give orders from several threads."""

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        self._orders, self._answers, self._lock = process.stdin, process.stdout, Lock()

    def order(self, line: str) -> None:
        with self._lock:
            self._orders.write(f"{line}\n".encode())
            self._orders.flush()
            self.read_answer()

    def read_answer(self) -> dict[str, Any]:
        line = self._answers.readline()
        if not line:
            pytest.fail("warren: the broker did not start; its reason is on stderr", pytrace=False)
        answer: dict[str, Any] = json.loads(line)
        return answer


@contextmanager
def _supervised(nodes: int) -> Iterator[_Supervisor]:
    from node.system.platforms import platform_error  # noqa: PLC0415 - see the module's docstring

    if error := platform_error():
        pytest.fail(f"warren: {error}", pytrace=False)
    with subprocess.Popen(  # noqa: S603 - our own program
        [sys.executable, "-P", Path(__file__).with_name("_supervisor.py"), str(nodes)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        start_new_session=True,  # a signal to pytest's process group must leave it alive to clean up
    ) as process:
        try:
            yield _Supervisor(process)
        finally:
            # Closing the pipe is not enough: a process that a test has forked may hold it open.
            process.communicate(b"\n")
