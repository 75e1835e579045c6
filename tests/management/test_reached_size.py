"""The size that the startup probe of RabbitMQ's cluster operator compares with its target."""

from unittest.mock import Mock

import pytest

from cluster.membership import roster_changes
from cluster.roster import LeaveReason
from node.management.view.health import ClusterHealth
from tests.node.parts import host_of
from tests.sim.steps import started


@pytest.mark.parametrize(("reason", "size"), [(LeaveReason.DEAD, 4), (LeaveReason.DRAINED, 3)])
def test_only_a_drain_makes_the_cluster_smaller(reason: LeaveReason, size: int) -> None:
    """Otherwise no pod could restart while another one is gone for more than a few minutes."""
    roster = host_of(started(nodes=4).cores[1]).roster
    host = Mock(roster=roster_changes.remove(roster, 4, reason))
    assert ClusterHealth(host, dict).reached_size() == size
