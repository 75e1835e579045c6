"""The clusters of the soak test: a primary of three nodes, and its standby. Both serve every protocol."""

import contextlib
import shutil
from collections.abc import Iterator, Mapping
from pathlib import Path

from integration.harness import HOST, Cluster, Node
from integration.helpers.cuttable_cluster import CuttableCluster
from integration.helpers.tls_cluster import ABOVE, TlsCluster

PORTS_ABOVE = {"amqp091": 0, "amqp10": 0, "mqtt": 5, "stomp": 10, "stream": 15}
"""How far the port of each protocol lies above a node's port for AMQP."""
USER = PASSWORD = "follower-of-the-soak"
DISK_BYTES = 10 << 30


def port(node: Node, protocol: str, *, is_tls: bool = False) -> int:
    return node.amqp + PORTS_ABOVE[protocol] + (ABOVE if is_tls else 0)


class Site(Cluster):
    def _write(self, node: Node, settings: Mapping[str, object]) -> None:
        listeners = {name: f"{HOST}:{port(node, name)}" for name in ("mqtt", "stomp", "stream")}
        super()._write(node, {**listeners, **settings})


class SecureSite(TlsCluster, Site):
    """It also serves every protocol with TLS. Its disk alarm begins once `DISK_BYTES` are used, on any disk."""

    def __init__(self, directory: Path) -> None:
        self.disk_free_bytes_min = shutil.disk_usage(directory).free - DISK_BYTES
        assert self.disk_free_bytes_min > 2 << 30, f"{directory} needs more free space"
        super().__init__(directory)
        self.trust = self.context()

    def _write(self, node: Node, settings: Mapping[str, object]) -> None:
        listeners = {
            f"{name}s": f"{HOST}:{port(node, name, is_tls=True)}" for name in ("mqtt", "stomp", "stream")
        }
        super()._write(node, {**listeners, "disk_free_bytes_min": self.disk_free_bytes_min, **settings})


class Primary(CuttableCluster, Site):
    pass


@contextlib.contextmanager
def two_sites(directory: Path, kind: type[Site]) -> Iterator[tuple[Site, Site]]:
    """The primary, and a standby of one node that has a copy of it."""
    with kind(directory / "primary") as primary:
        primary.nodes[0].api("PUT", f"users/{USER}", {"password": PASSWORD, "tags": "standby"})
        addresses = ",".join(f"http://{USER}@{HOST}:{node.http}" for node in primary.nodes)
        settings = {"standby_of": addresses, "standby_password": PASSWORD}
        with contextlib.closing(Site(directory / "standby", 1, settings, "standby")) as standby:
            standby.nodes[0].start()
            succeed(standby.nodes[0], "standby", "status", "--wait")
            yield primary, standby


def succeed(node: Node, *arguments: str) -> None:
    done = node.command(*arguments)
    assert done.returncode == 0, f"warren {' '.join(arguments)}: {done.stdout}{done.stderr}"
