"""A cluster whose nodes serve AMQP and STOMP, with TLS and without."""

from collections.abc import Mapping

from integration.harness import HOST, Cluster, Node
from node.net.tls.ca import CertificateAuthority

LISTENERS = {"amqp": 0, "stomp": 5, "stomps": 10, "web_stomp": 15, "web_stomps": 20, "amqps": 3000}
"""A listener's setting, and how far its port lies above the node's port for AMQP. There is room for five nodes."""


def port(node: Node, listener: str) -> int:
    return node.amqp + LISTENERS[listener]


class StompCluster(Cluster):
    @property
    def ca(self) -> CertificateAuthority:
        return CertificateAuthority(self.directory / "certs")

    def ports(self, listener: str) -> str:
        return ",".join(str(port(node, listener)) for node in self.nodes)

    def _write(self, node: Node, settings: Mapping[str, object]) -> None:
        certificate, key = self.ca.make(node.name, (HOST, "localhost"))
        lines = {"tls_certificate_file": str(certificate), "tls_key_file": str(key)}
        if node in self.nodes:
            lines |= {listener: f"{HOST}:{port(node, listener)}" for listener in LISTENERS}
        super()._write(node, {**lines, **settings})
