"""Under default settings, only an administrator's link reaches a service on the node's loopback."""

import json
import socket
import urllib.request
from base64 import b64encode
from collections.abc import Iterator
from typing import Any

import pytest

from integration.harness import ANSWER_S_MAX, HOST, Cluster, Node
from integration.links.shovels import await_link

KINDS = ("shovel", "federation-upstream", "mqtt-bridge")


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Cluster(tmp_path_factory.mktemp("policymaker"), nodes=1) as cluster:
        (only,) = cluster.nodes
        only.api("PUT", "users/ann", {"password": "ann", "tags": "policymaker"})
        only.api("PUT", "permissions/%2F/ann", {"configure": ".*", "write": ".*", "read": ".*"})
        only.api("PUT", "queues/%2F/federation-upstream", {"durable": True})
        policy = {"pattern": "^federation-upstream$", "definition": {"federation-upstream-set": "all"}}
        only.api("PUT", "policies/%2F/federate", policy)
        yield only


def value_of(kind: str, address: str) -> dict[str, Any]:
    if kind == "shovel":
        return {"src-uri": f"amqp://{address}", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"}
    if kind == "mqtt-bridge":
        return {"uri": f"mqtt://{address}", "topics": [{"filter": "#", "direction": "in"}]}
    return {"uri": f"amqp://{address}"}


@pytest.mark.parametrize("kind", KINDS)
def test_link_reaches_loopback_once_an_administrator_has_set_it(node: Node, kind: str) -> None:
    path = f"parameters/{kind}/%2F/{kind}"
    with socket.create_server(("127.0.0.1", 0)) as service:
        body = {"value": value_of(kind, f"127.0.0.1:{service.getsockname()[1]}")}
        headers = {"Authorization": f"Basic {b64encode(b'ann:ann').decode()}"}
        url = f"http://{HOST}:{node.http}/api/{path}"
        urllib.request.urlopen(
            urllib.request.Request(url, json.dumps(body).encode(), headers, method="PUT")
        ).close()
        assert "link_targets" in await_link(node, kind, state="failed")["reason"]
        service.setblocking(False)
        with pytest.raises(BlockingIOError):
            service.accept()

        node.api("PUT", path, body)
        service.settimeout(ANSWER_S_MAX)
        service.accept()[0].close()
        node.api("DELETE", path)
