"""The environment of a Spring application, with the properties that the guide recommends."""

import json
import re

from integration.harness import HOST, Cluster
from integration.stream.cluster import stream_port
from tests.docs.manual import find_block


def variables(cluster: Cluster) -> dict[str, str]:
    block = find_block("docs/guide/java.md", "spring.rabbitmq.addresses=")
    for node in cluster.nodes:
        block = block.replace(f"{node.name}:5672", f"{HOST}:{node.amqp}")
    properties = dict(re.findall(r"^(spring\.rabbitmq\.\S+)=(.*)", block, re.MULTILINE))
    assert properties["spring.rabbitmq.addresses"].count(HOST) == len(cluster.nodes)
    first, second, third = cluster.nodes
    ports = {"rabbitmq.stream": stream_port(first), "amqp.rabbitmq": second.amqp, "amqp": third.amqp}
    for module, port in ports.items():
        address = {"host": HOST, "port": port, "username": "guest", "password": "guest"}
        properties |= {f"spring.{module}.{key}": value for key, value in address.items()}
    return {
        "SPRING_APPLICATION_JSON": json.dumps(properties),
        "PORTS": ",".join(str(node.amqp) for node in cluster.nodes),
        "STREAM_PORTS": ",".join(str(stream_port(node)) for node in cluster.nodes),
    }
