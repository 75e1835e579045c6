"""Which deletions leave a tombstone."""

import pytest

from cluster.replication.state_machine import ApplyContext
from node.broker.metadata import changes
from node.broker.metadata.machine import MetadataMachine
from node.broker.version import Behaviour
from tests.broker.metadata.driver import NODE, MetadataDriver


@pytest.mark.parametrize("version", [Behaviour.RELEASE_0_5, Behaviour.RELEASE_1_0])
def test_end_of_a_node_goes_by_the_version_of_its_own_entry(version: Behaviour) -> None:
    """One replica has applied commands at the older version before, and the other has just loaded its rows."""
    driver, restored = MetadataDriver(), MetadataMachine(NODE)
    driver.machine.version = Behaviour.RELEASE_0_5
    uid = driver.queue("q", exclusive=True).uid
    restored.restore(driver.machine.checkpoint(full=True))
    for machine in (driver.machine, restored):
        machine.version = version
        machine.origin_gone(ApplyContext(100, 0, NODE))
        assert (machine.tombstones.get(uid) is not None) == (version >= Behaviour.RELEASE_1_0)


def test_replica_that_was_loaded_gives_the_queues_of_a_lost_node_the_same_tombstones() -> None:
    """It has met the node's sessions in another order."""
    steady, loaded = MetadataDriver(), MetadataDriver()
    for driver in (steady, loaded):
        first = driver.queue("a", exclusive=True, session=1)
        driver.queue("b", exclusive=True, session=2)
        driver.queue("c", exclusive=True, session=1)
        driver.run(changes.delete_queue(1, first.uid))
    loaded.machine.restore(loaded.machine.checkpoint(full=True))
    for driver in (steady, loaded):
        driver.machine.origin_gone(ApplyContext(9, 0, NODE))
    assert steady.machine.checkpoint(full=True) == loaded.machine.checkpoint(full=True)
