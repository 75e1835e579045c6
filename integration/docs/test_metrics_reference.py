"""The reference of the metrics agrees with what real nodes export. `make reference` rewrites it."""

import urllib.request
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.harness import HOST, Cluster, Node, wait_for
from tests.docs import reference
from tests.docs.generated import check

SCRAPES = {
    "/metrics": "",
    "/metrics/queues": "",
    "/metrics/keys": "",
    "/metrics/per-object": "",
    "/metrics/detailed": "?family=queue_coarse_metrics&family=queue_metrics&family=queue_delivery_metrics"
    "&family=queue_exchange_metrics&family=stream_consumer_metrics&family=queue_latency_metrics",
}
"""Path -> query."""
WAIT_S_MAX = 60


def scrape(node: Node, path: str) -> str:
    login = {"Authorization": f"Basic {b64encode(b'guest:guest').decode()}"}
    request = urllib.request.Request(f"http://{HOST}:{node.http}{path}", headers=login)
    with urllib.request.urlopen(request, timeout=WAIT_S_MAX) as response:
        return str(response.read().decode())


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Labels show only in samples, so the cluster has a peer, and a fair queue with a message."""
    with Cluster(tmp_path, 2, {"shards": 1}) as cluster:
        cluster.nodes[0].api(
            "PUT", "queues/%2F/orders", {"durable": True, "arguments": {"x-fair-by": "routing-key"}}
        )
        message = {"routing_key": "orders", "payload": "", "payload_encoding": "string", "properties": {}}
        cluster.nodes[0].api("POST", "exchanges/%2F/amq.default/publish", message)
        yield cluster


def test_metrics(request: pytest.FixtureRequest, cluster: Cluster) -> None:
    def scrape_leader() -> dict[str, str] | None:
        """Only its leader reports a queue."""
        for node in cluster.nodes:
            scrapes = {path: scrape(node, path + query) for path, query in SCRAPES.items()}
            if all('queue="orders"' in text for path, text in scrapes.items() if path != "/metrics"):
                return scrapes
        return None

    check(request, "metrics.md", reference.metrics(wait_for(scrape_leader, WAIT_S_MAX)))
