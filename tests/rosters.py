"""Rosters for tests."""

from cluster.membership.placement import first_roster
from cluster.roster import Profile, Roster


def roster_of(nodes: int, shards: int, replicas: int = 3) -> Roster:
    """The first roster of a cluster of the nodes n1, n2, ..."""
    return first_roster(
        [Profile(f"n{node}") for node in range(1, nodes + 1)], shards=shards, replicas=replicas
    )
