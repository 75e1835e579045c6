"""A shovel inherits the alarms, permissions and counters of a client, whichever protocol its remote end speaks."""

import pytest

from cluster.replication.envelope import Health
from node.broker.metadata import changes
from tests.links.managed import Site, numbered
from tests.node.parts import health_of

THERE = "amqp://guest:guest@there"
PROTOCOLS = pytest.mark.parametrize("protocol", ["amqp091", "amqp10"])
SIDES = pytest.mark.parametrize("side", ["src", "dest"])


def shovel_with_remote(side, protocol):
    """Returns its site, and the brokers of its source and its destination."""
    site, keys = Site(), {"uri": THERE, "protocol": protocol}
    if protocol == "amqp10":
        keys |= {"queue": None, "address": "/queues/in" if side == "src" else "/queues/out"}
    site.add_user("ann")
    site.shovel(user="ann", src_prefetch_count=2, **{f"{side}_{key}": value for key, value in keys.items()})
    return (site, site.there, site.here) if side == "src" else (site, site.here, site.there)


@pytest.mark.each_choice
@PROTOCOLS
@pytest.mark.parametrize("shortage", [Health.LOW_ON_DISK, Health.LOW_ON_MEMORY], ids=["disk", "memory"])
def test_alarm_blocks_a_shovel_until_it_ends(protocol, shortage):
    site, source, destination = shovel_with_remote("src", protocol)
    health_of(destination.core).set_shortage(shortage)
    site.wait(1)
    source.queue("in", *numbered(20))
    site.wait(3)
    assert site.row["state"] == "blocked"
    assert destination.counts("out")[0] <= 2
    health_of(destination.core).set_shortage(Health(0))
    site.wait(3)
    assert destination.bodies("out") == numbered(20)
    assert (site.row["forwarded"], site.row["doubtful"], site.manager.budget.held_bytes) == (20, 0, 0)


@pytest.mark.each_choice
@PROTOCOLS
@SIDES
def test_shovel_moves_nothing_without_the_permission_of_its_creator(protocol, side):
    site, source, destination = shovel_with_remote(side, protocol)
    site.submit(changes.set_permissions(0, "ann", "/", ".*", "^$", "^$"))
    source.queue("in", *numbered(3))
    site.wait(3)
    assert (destination.bodies("out"), "ACCESS_REFUSED" in site.row["reason"]) == ([], True)
    site.submit(changes.set_permissions(0, "ann", "/", ".*", ".*", ".*"), 12)
    assert destination.bodies("out") == numbered(3)


@pytest.mark.each_choice
@PROTOCOLS
@SIDES
def test_length_limit_blocks_a_shovel_and_loses_nothing(protocol, side):
    site, source, destination = shovel_with_remote(side, protocol)
    limit = {"max-length": 3, "overflow": "reject-publish"}
    destination.core.submit(
        0, changes.set_policy(0, "/", "p", pattern="out", definition=limit, apply_to="queues")
    )
    site.wait(2)
    source.queue("in", *numbered(6))
    site.wait(2)
    assert (site.row["state"], destination.bodies("out")) == ("blocked", numbered(3))
    site.wait(6)
    assert destination.bodies("out") == numbered(6)[3:]
