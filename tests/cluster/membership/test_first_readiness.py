"""When a busy node becomes ready after a start of all nodes, of which none has its leases yet."""

from unittest.mock import MagicMock, Mock

import pytest

from cluster.membership.availability import Availability, Readiness
from cluster.replication.envelope import Health


@pytest.mark.parametrize(
    ("has_leader", "readiness"), [(True, Readiness.STARTING), (False, Readiness.SERVING)]
)
def test_node_waits_for_a_shard_only_if_that_has_a_leader(has_leader: bool, readiness: Readiness) -> None:
    detector = Mock(grace_ms=5_000, health=Health(0), contacts=())
    leases = Mock(lapsed={1: -1}, are_being_renewed=lambda: has_leader)
    overload = Mock(is_busy=True, extra_grace_ms=0, disk_extra_grace_ms=0)
    node = Availability(MagicMock(), detector, leases, Mock(lacking_since_ms=0), overload=overload, now_ms=0)
    node.update(60_000)
    assert node.readiness is readiness
    leases.lapsed = {}
    node.update(60_100)
    assert node.readiness is Readiness.SERVING
