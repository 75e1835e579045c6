"""Advice for a node that runs in RabbitMQ's place. A Warren stands in for the broker whose messages are moved."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.advice.in_use import ClusterInUse
from integration.advice.operator import Operator, follows
from integration.formation.site import Site, listing
from integration.harness import READY_S_MAX, wait_for
from integration.helpers.failover_scenario import confirming, connect, declare, drain, send

pytestmark = [pytest.mark.long, pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")]


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[ClusterInUse]:
    with ClusterInUse(tmp_path / "kept", nodes=1) as cluster:
        yield cluster


@follows(
    "node/runtime/rabbitmq_compat/volume.py: migrate", "node/runtime/formation_alarms.py: migrate --from URL"
)
def test_messages_of_another_broker_are_moved(operator: Operator, tmp_path: Path) -> None:
    with Site(tmp_path / "site", 2) as site:
        alone, swapped = site.containers
        alone.start()
        assert wait_for(lambda: alone.get("/health/ready"), READY_S_MAX)
        alone.kill()
        alone.conf = listing(site.containers)
        alone.start()
        alone.wait_logged("alarm split_cluster")
        (swapped.home / "mnesia/rabbit@mq/msg_stores").mkdir(parents=True)
        swapped.variables["RABBITMQ_MNESIA_BASE"] = str(swapped.home / "mnesia")
        swapped.start()
        swapped.wait_logged("holds data of RabbitMQ")
        advice = [(alone.log(), "migrate --from URL", ""), (swapped.log(), "migrate", f"--from {alone.url}")]
        for printed, command, then in advice:
            with alone.connect() as connection:
                channel = confirming(connection)
                declare(channel, "stranded")
                send(channel, "stranded", "order")
            operator.follow(printed, command, f"{then} --settle 1s", URL=alone.url)
    with connect(operator.cluster.node) as connection:
        assert drain(connection.channel(), "stranded") == ["order", "order"]
