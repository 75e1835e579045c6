"""A cluster with the ports of several protocols."""

from collections.abc import Mapping

from integration.harness import HOST, Cluster, Node

MQTT_OFFSET, STOMP_OFFSET = 5, 10


class ManyProtocols(Cluster):
    def _write(self, node: Node, settings: Mapping[str, object]) -> None:
        ports = {"mqtt": f"{HOST}:{node.amqp + MQTT_OFFSET}", "stomp": f"{HOST}:{node.amqp + STOMP_OFFSET}"}
        super()._write(node, {**ports, **settings})
