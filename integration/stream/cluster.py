"""Nodes that serve the stream protocol, behind HAProxy as docs/stream-protocol.md sets it up."""

import contextlib
import os
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

from integration.harness import HOST, READY_S_MAX, Cluster, Node, wait_for
from integration.mqtt.mosquitto import is_listening
from integration.nothing_lost import connected
from tests.docs.manual import find_block

HAPROXY = shutil.which("haproxy", path=f"{os.environ['PATH']}{os.pathsep}/usr/sbin")
NODES_MAX = 5


def stream_port(node: Node) -> int:
    return node.amqp + NODES_MAX


class StreamCluster(Cluster):
    def _write(self, node: Node, settings: Mapping[str, object]) -> None:
        port = {"stream": f"{HOST}:{stream_port(node)}"} if node in self.nodes else {}
        super()._write(node, {**port, **settings})

    def tracebacks(self) -> list[str]:
        return [node.log() for node in self.nodes if "Traceback" in node.log()]


class BalancedCluster(StreamCluster):
    """Its nodes name the balancer's address."""

    @property
    def port(self) -> int:
        return self._base + 2 * NODES_MAX

    def _write(self, node: Node, settings: Mapping[str, object]) -> None:
        super()._write(
            node, {"stream_advertised_host": HOST, "stream_advertised_port": self.port, **settings}
        )


@contextlib.contextmanager
def behind_haproxy(directory: Path) -> Iterator[BalancedCluster]:
    if not HAPROXY:
        pytest.skip("haproxy is not installed")
    documented = find_block("docs/stream-protocol.md", "listen stream").partition("    server ")[0]
    with BalancedCluster(directory, nodes=NODES_MAX, settings={"shards": NODES_MAX}) as cluster:
        file = directory / "haproxy.cfg"
        servers = [
            f"    server {node.name} {HOST}:{stream_port(node)} check port {node.http}\n"
            for node in cluster.nodes
        ]
        file.write_text(documented.replace("bind :5552", f"bind {HOST}:{cluster.port}") + "".join(servers))
        with subprocess.Popen([HAPROXY, "-db", "-n", "1000", "-f", str(file)]) as balancer:
            try:
                assert wait_for(lambda: is_listening((HOST, cluster.port)), READY_S_MAX)
                yield cluster
            finally:
                balancer.kill()
        assert cluster.tracebacks() == []


def read_over_amqp(node: Node, stream: str, count: int) -> list[str]:
    """The first bodies of a stream, as an AMQP 0-9-1 client gets them."""
    bodies: list[str] = []
    with connected(node) as channel:
        arguments = {"x-stream-offset": "first"}
        channel.basic_consume(
            stream, lambda *each: bodies.append(each[-1].decode()), True, arguments=arguments
        )
        wait_for(lambda: len(bodies) >= count, READY_S_MAX)
    return bodies[:count]
