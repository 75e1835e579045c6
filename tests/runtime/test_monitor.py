"""The log lines of the cluster monitor."""

import logging

import pytest

from node.broker.version import NEWEST
from node.management.interfaces import AlarmStatus
from node.runtime.monitor import ClusterMonitor
from tests.node.parts import groups_of
from tests.sim.cluster import SimCluster


def test_leaders_and_alarms_are_logged_when_they_change(caplog: pytest.LogCaptureFixture) -> None:
    """All groups that a node leads from now on are one line; an alarm is logged when it begins and when it ends."""
    cluster = SimCluster(1, shards=3)
    cluster.world.run(until_ms=cluster.world.now_ms + 3_000)
    groups = groups_of(cluster.cores[1])
    alarms = [AlarmStatus("disk", "little space", 1)]
    watch = ClusterMonitor(groups, {1: "a", 2: "b", 3: "c"})
    with caplog.at_level(logging.INFO):
        watch.poll(alarms)
        assert len(caplog.messages) == len({group.raft.leader for group in groups.values()}) + 1
        assert caplog.messages[-1] == "alarm disk: little space"
        caplog.clear()
        watch.poll(alarms)
        assert caplog.messages == []
        alarms.clear()
        groups[2].raft.leader = 1 + groups[2].raft.leader % 3
        watch.poll(alarms)
    assert caplog.messages == [
        f"node {'?abc'[groups[2].raft.leader]} leads groups 2 from now on",
        "alarm disk is over",
    ]


def test_sessions_of_a_lost_node_end_in_one_line(caplog: pytest.LogCaptureFixture) -> None:
    """Each group ends them in a turn of its own; the log has one line for the node."""
    watch = ClusterMonitor({}, {2: "b"})
    with caplog.at_level(logging.INFO):
        for group in range(12):
            watch.sessions_ended([(group, 2, "it is silent")])
        watch.poll([])
        watch.poll([])
    assert caplog.messages == ["the sessions of node b end in 12 groups: it is silent"]


def test_a_new_version_is_logged_when_all_groups_have_reached_it(caplog: pytest.LogCaptureFixture) -> None:
    """From then on an operator cannot go back to the old program."""
    groups = groups_of(SimCluster(1, shards=1).cores[1])
    watch = ClusterMonitor(groups, {})
    with caplog.at_level(logging.INFO):
        for group in groups.values():
            watch.poll([])
            assert caplog.messages == []
            group.machine.version += 1
        watch.poll([])
    assert caplog.messages == [
        f"the cluster has reached version {NEWEST + 1}: older programs are refused now"
    ]
