"""Drains members of a cluster, and waits until its groups have followed."""

from functools import partial

from cluster.membership.reconfiguration import is_placed
from cluster.roster import State
from tests.node.parts import groups_of, membership_of
from tests.sim.cluster import SimCluster
from tests.sim.steps import wait


def settle(cluster: SimCluster, *names: str) -> None:
    """Run until these are the members, all are active, and each group has the voters that it should."""
    for _ in range(300):
        wait(cluster, 100)
        roster = cluster.roster
        members = {member.name: member.state for member in roster.members.values()}
        groups = [
            group
            for node in roster.members
            if node in cluster.cores
            for group in groups_of(cluster.cores[node]).values()
        ]
        is_planned = all(len(each.voters) >= min(roster.replicas, len(names)) for each in roster.placements)
        if (
            members == dict.fromkeys(names, State.ACTIVE)
            and is_planned
            and all(is_placed(roster, g) for g in groups)
        ):
            return
    raise AssertionError(cluster.roster)


def drain(cluster: SimCluster, node: int, *names: str) -> None:
    cluster.request(node, partial(membership_of(cluster.cores[node]).drain, names=list(names)))
