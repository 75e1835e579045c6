"""docs/operations/monitoring.md, the dashboard and the alert rules name only what a node exports."""

import asyncio
import re
from dataclasses import replace
from pathlib import Path

import pytest

from node.management.interfaces import MemberStatus
from tests.management.api.client import ApiDriver

ROOT = Path(__file__).parents[3]
PAGE = ROOT / "docs/operations/monitoring.md"
ALARMS_PAGE = ROOT / "docs/operations/troubleshooting.md"


def _rows(page: Path, heading: str) -> list[str]:
    """The names in the first cells of the table below a heading of the page."""
    section = page.read_text().split(f"## {heading}\n")[1].split("\n## ")[0]
    return re.findall(r"`(\w+)`", " ".join(re.findall(r"^\|[^|]*", section, re.MULTILINE)))


def test_page_names_a_few_metrics_to_watch() -> None:
    assert len(_rows(PAGE, "Metrics to watch")) == 10


@pytest.mark.parametrize(
    "file", [PAGE, ALARMS_PAGE, *sorted((ROOT / "deploy/grafana").iterdir())], ids=lambda file: file.name
)
def test_metrics_exist(file: Path) -> None:
    api = ApiDriver()
    api.use_real_status()
    exported = asyncio.run(api.read("/metrics")) + asyncio.run(api.read("/metrics/queues"))
    known = set(re.findall(r"^# TYPE (\w+)", exported, re.MULTILINE))
    named = set(re.findall(r"\b(?:warren|rabbitmq)_\w+", file.read_text()))
    assert named
    assert {
        name for name in named if known.isdisjoint([name, re.sub("_(bucket|sum|count)$", "", name)])
    } == set()


def test_lost_peer_shows_in_the_metrics_that_rabbitmqs_rules_read(monkeypatch: pytest.MonkeyPatch) -> None:
    """The nodes that still run report it: a node that is gone has no metrics."""
    api = ApiDriver()
    own = api.node.status.status()
    members = [
        MemberStatus(1, own.node, "", is_up=True),
        MemberStatus(2, "b", "", is_up=True),
        MemberStatus(3, "c", "", is_up=False),
    ]
    monkeypatch.setattr(api.node.status, "status", lambda: replace(own, members=tuple(members)))
    lines = asyncio.run(api.read("/metrics")).splitlines()
    assert [line for line in lines if line.startswith(("erlang_vm", "rabbitmq_unreachable"))] == [
        "rabbitmq_unreachable_cluster_peers_count 1.0",
        'erlang_vm_dist_node_state{peer="b"} 3.0',
        'erlang_vm_dist_node_state{peer="c"} 1.0',
    ]
