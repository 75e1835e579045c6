"""A node with two processes, and a protocol's ports for TCP and WebSocket, each with TLS and without."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from integration.harness import ANSWER_S_MAX, HOST, Cluster, Node, wait_for
from node.net.tls.ca import CertificateAuthority

PROXY = "127.0.0.2"


class Broker(NamedTuple):
    node: Node
    ca: CertificateAuthority

    @property
    def amqps(self) -> int:
        return self.node.amqp + 3002

    def port(self, setting: str) -> int:
        return self.node.amqp + (4000 if setting.startswith("web") else 3000) + setting.endswith("s")

    def connection(self, client_id: str) -> dict[str, Any]:
        def find() -> dict[str, Any] | None:
            rows = self.node.api("GET", "connections")
            return next((row for row in rows if row["client_properties"].get("client_id") == client_id), None)

        return wait_for(find, ANSWER_S_MAX)


def listeners(protocol: str) -> tuple[str, ...]:
    return protocol, f"{protocol}s", f"web_{protocol}", f"web_{protocol}s"


def running(directory: Path, protocol: str) -> Iterator[Broker]:
    ca = CertificateAuthority(directory / "certs")
    certificate, key = ca.make("n1", (HOST,))
    settings = {
        "processes": 2,
        "cluster_port_step": 1,
        "shards": 2,
        "tls_certificate_file": str(certificate),
        "tls_key_file": str(key),
        "tls_ca_file": str(ca.file),
        f"{protocol}_certificate_login": True,
        "amqp10_certificate_login": True,
        "proxy_protocol_from": PROXY,
        f"web_{protocol}_origins": "https://app.test",
    }
    cluster = Cluster(directory, nodes=1, settings=settings, is_relayed=False)
    broker = Broker(cluster.nodes[0], ca)
    with broker.node.file.open("a") as file:
        file.writelines(f'{setting} = "{HOST}:{broker.port(setting)}"\n' for setting in listeners(protocol))
        file.write(f'amqps = "{HOST}:{broker.amqps}"\n')
    with cluster:
        broker.node.api("PUT", "users/mia", {"password": "tea", "tags": ""})
        broker.node.api("PUT", "permissions/%2F/mia", dict.fromkeys(("configure", "write", "read"), ".*"))
        yield broker
