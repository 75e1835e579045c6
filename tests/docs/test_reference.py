"""The pages of docs/reference/ agree with the code. `make reference` rewrites their generated parts."""

import re
import textwrap
import urllib.request
from base64 import b64encode
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest

from integration.harness import HOST, Cluster, Node, wait_for
from node.broker.metadata.policies.definition import OPERATOR_POLICY_KEYS
from node.broker.queue_arguments import QUEUE_ARGUMENTS
from node.cli.main import _parser
from node.management.alarms.table import ALARMS, Severity
from tests.docs import reference

REFERENCE = Path(__file__).parents[2] / "docs/reference"
MARKER = "<!-- The rest of this page is generated from the code by `make reference`. -->\n"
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


def check(request: pytest.FixtureRequest, name: str, lines: Iterable[str]) -> None:
    page = REFERENCE / name
    introduction, _ = page.read_text().split(MARKER)
    expected = introduction + MARKER + "".join(f"{line}\n" for line in lines)
    if request.config.getoption("--rewrite", default=False):
        page.write_text(expected)
    assert page.read_text().splitlines() == expected.splitlines(), "run `make reference`"


def scrape(node: Node, path: str) -> str:
    login = {"Authorization": f"Basic {b64encode(b'guest:guest').decode()}"}
    request = urllib.request.Request(f"http://{HOST}:{node.http}{path}", headers=login)
    with urllib.request.urlopen(request, timeout=WAIT_S_MAX) as response:
        return str(response.read().decode())


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Labels show only in samples, so the cluster has a peer, and a fair queue with a message."""
    with Cluster(tmp_path_factory.mktemp("reference"), 2, {"shards": 1}) as cluster:
        cluster.nodes[0].api(
            "PUT", "queues/%2F/orders", {"durable": True, "arguments": {"x-fair-by": "routing-key"}}
        )
        message = {"routing_key": "orders", "payload": "", "payload_encoding": "string", "properties": {}}
        cluster.nodes[0].api("POST", "exchanges/%2F/amq.default/publish", message)
        yield cluster


def test_mild_alarms_of_the_command_line(request: pytest.FixtureRequest) -> None:
    file = REFERENCE.parents[1] / "node/cli/mild_alarms.py"
    names = sorted({f'"{row.name}",' for row in ALARMS if row.severity is not Severity.CRITICAL})
    lines = textwrap.indent(textwrap.fill(" ".join(names), 106), "    ")
    expected = f"{file.read_text().splitlines()[0]}\n\nMILD_ALARMS = (\n{lines}\n)  # fmt: skip\n"
    if request.config.getoption("--rewrite", default=False):
        file.write_text(expected)
    assert file.read_text() == expected, "run `make reference`"


def test_configuration(request: pytest.FixtureRequest) -> None:
    check(request, "configuration.md", reference.configuration())


def test_cli(request: pytest.FixtureRequest) -> None:
    check(request, "cli.md", reference.cli(_parser()))


def test_http_api(request: pytest.FixtureRequest, cluster: Cluster) -> None:
    check(request, "http-api.md", reference.http_api(cluster.nodes[0].api("GET", "openapi.json")))


def test_metrics(request: pytest.FixtureRequest, cluster: Cluster) -> None:
    def scrape_leader() -> dict[str, str] | None:
        """Only its leader reports a queue."""
        for node in cluster.nodes:
            scrapes = {path: scrape(node, path + query) for path, query in SCRAPES.items()}
            if all('queue="orders"' in text for path, text in scrapes.items() if path != "/metrics"):
                return scrapes
        return None

    check(request, "metrics.md", reference.metrics(wait_for(scrape_leader, WAIT_S_MAX)))


def test_page_of_queue_arguments_names_each_and_says_what_sets_it() -> None:
    page = (REFERENCE / "queue-arguments.md").read_text().split("\n## Consumers")[0]
    rows = [line.split("|") for line in page.splitlines() if line.startswith("| ")]
    documented = {name: cells[4].strip() for cells in rows for name in re.findall(r"`(x-[\w-]+)`", cells[1])}
    expected = {}
    for name, argument in QUEUE_ARGUMENTS.items():
        assert f"`{name}`" in page
        if argument.setting:
            by_operator = name.removeprefix("x-") in OPERATOR_POLICY_KEYS
            ways = {"policy": argument.by_policy, "operator": by_operator, "live": argument.online}
            expected[name] = ", ".join(way for way, can in ways.items() if can)
    assert documented == expected
