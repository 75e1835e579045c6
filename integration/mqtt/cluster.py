"""A cluster whose nodes serve MQTT over TCP, TLS and WebSocket."""

from collections.abc import Mapping
from pathlib import Path

from integration.harness import HOST, IS_RELAYED, Cluster, Node
from integration.helpers.cuttable_cluster import CuttableCluster
from node.net.tls.ca import CertificateAuthority

LISTENERS = {"mqtt": 5, "mqtts": 10, "web_mqtt": 15, "web_mqtts": 20}
"""A listener's setting, and how far its port lies above the node's port for AMQP."""


def port(node: Node, listener: str = "mqtt") -> int:
    return node.amqp + LISTENERS[listener]


class MqttCluster(Cluster):
    """Its nodes have a CA of their own."""

    def __init__(
        self,
        directory: Path,
        settings: Mapping[str, object] | None = None,
        *,
        nodes: int = 3,
        is_relayed: bool = IS_RELAYED,
    ) -> None:
        assert nodes <= min(LISTENERS.values()), "the ports of two listeners would meet"
        self.ca = CertificateAuthority(directory / "certs")
        super().__init__(directory, nodes, settings, is_relayed=is_relayed)

    @property
    def mqtt_ports(self) -> list[int]:
        return [port(node) for node in self.nodes]

    def _write(self, node: Node, settings: Mapping[str, object]) -> None:
        certificate, key = self.ca.make(node.name, (HOST, "localhost"))
        files = {"tls_certificate_file": certificate, "tls_key_file": key, "tls_ca_file": self.ca.file}
        lines = {name: str(file) for name, file in files.items()}
        if node in self.nodes:
            lines |= {listener: f"{HOST}:{port(node, listener)}" for listener in LISTENERS}
        super()._write(node, {**lines, **settings})


class CuttableMqttCluster(CuttableCluster, MqttCluster):
    pass
