"""How long things take that end in the order in which they began."""

from cluster.replication.histogram import Histogram
from cluster.replication.latencies import Stopwatch
from cluster.types import GroupId
from tests.node.parts import replica_at
from tests.sim.cluster import SimCluster


def test_histogram_counts_each_value_at_the_first_bound_that_it_does_not_exceed() -> None:
    spread = Histogram((1, 10))
    for value in (0, 1, 2, 10, 11):
        spread.add(value)
    spread.add(5, 3)
    assert (spread.counts, spread.total) == ([2, 5, 1], 39)


def test_latencies_are_those_of_a_cluster() -> None:
    """The leader measures commits, and the node of a client answers. A follower commits nothing."""
    cluster = SimCluster(3, shards=1)
    cluster.world.run(until_ms=cluster.world.now_ms + 5_000)
    groups = {node: replica_at(core, GroupId(1)) for node, core in cluster.cores.items()}
    leaders = [node for node, group in groups.items() if group.leads]
    assert [
        node for node, group in groups.items() if sum(group.latencies.commits.histogram.counts)
    ] == leaders
    assert all(sum(group.latencies.answers.histogram.counts) for group in groups.values())


def test_wait_lasts_from_its_beginning_to_its_end() -> None:
    wait = Stopwatch()
    wait.begin(4, 100)
    assert wait.until == 4
    wait.end(130)
    assert (wait.until, wait.last_ms, wait.histogram.total) == (0, 30, 30)
