"""The text of the alarm about diverged replicas."""

from types import SimpleNamespace
from typing import Any

from cluster.replication.checksums import Divergence
from cluster.replication.histogram import LATENCIES_MS, Histogram
from node.config.settings import Config
from node.management.status import CoreStatus
from tests.broker.metadata.driver import MetadataDriver


class Core:
    """As much of a node as the text of an alarm needs."""

    def __init__(self, topology: MetadataDriver) -> None:
        self.metadata = topology.machine
        self.host = SimpleNamespace(groups={})
        self.names = {1: "n1", 2: "n2", 3: "n3"}


async def nobody(_user: str, _password: str, _address: str) -> bool:
    """No password is right."""
    return False


def status(topology: MetadataDriver) -> CoreStatus:
    """The status of n1, one of three."""
    peers: Any = "n1=127.0.0.1:1,n2=127.0.0.1:2,n3=127.0.0.1:3"
    config = Config(name="n1", peers=peers, cluster_secret="0123456789abcdef" * 4)
    core: Any = Core(topology)
    return CoreStatus(
        config,
        core,
        nobody,
        local_alarms=[],
        log_bytes=lambda group: 0,
        refusals=dict,
        flushes_ms=Histogram(LATENCIES_MS),
    )


def test_alarm_names_the_diverged_node_and_queues() -> None:
    """By their names; what the metadata does not know is only counted."""
    topology = MetadataDriver()
    uids = tuple(topology.queue(f"q{number}").uid for number in range(7))
    divergence = Divergence(3, 66, ((1, 3), (2,)), (2,), (*uids, 1 << 60), 0)
    assert status(topology).format_divergence(divergence) == (
        "the replicas of group 3 differ in queue 'q0' of vhost '/', 'q1' of vhost '/', 'q2' of vhost '/' and 5 more "
        "as of entry 66: n2 against the majority (n1 and n3); n2 resyncs from the others"
    )


def test_alarm_says_when_there_is_no_majority() -> None:
    """Only the logs differ, and a node is down."""
    divergence = Divergence(0, 9, ((1,), (2,)), (), (), 0)
    assert status(MetadataDriver()).format_divergence(divergence) == (
        "the replicas of group 0 differ as of entry 9: n1 against n2; there is no majority that shows which is right"
    )
