"""The text of the alarm about diverged replicas."""

from cluster.replication.checksums import Divergence
from tests.management.watched import Watched
from tests.sim.steps import client_of, declare


def test_alarm_names_the_diverged_node_and_queues() -> None:
    """By their names; what the metadata does not know is only counted."""
    watched = Watched(3)
    client = client_of(watched.cluster, 1)
    for number in range(7):
        declare(watched.cluster, client, f"q{number}", durable=True)
    records = sorted(watched.cluster.cores[1].metadata.topology.queues(), key=lambda record: record.name)
    uids = [record.uid for record in records]
    divergence = Divergence(2, 66, ((1, 3), (2,)), (2,), (*uids, 1 << 60), 0)
    assert watched.first.format_divergence(divergence) == (
        "the replicas of group 2 differ in queue 'q0' of vhost '/', 'q1' of vhost '/', 'q2' of vhost '/' and 5 more "
        "as of entry 66: n2 against the majority (n1 and n3); n2 resyncs from the others"
    )


def test_alarm_says_when_there_is_no_majority() -> None:
    """Only the logs differ, and a node is down."""
    divergence = Divergence(0, 9, ((1,), (2,)), (), (), 0)
    watched = Watched(3)
    watched.cluster.crash(3)
    watched.run(1_000)
    assert watched.first.format_divergence(divergence) == (
        "the replicas of group 0 differ as of entry 9: n1 against n2; there is no majority that shows which is right: "
        "start n3, or repair the network; if it is lost for good, start a new node under its name with an empty data "
        "directory"
    )
