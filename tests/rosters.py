"""Rosters for tests."""

from cluster.membership import roster_changes
from cluster.membership.placement import first_roster
from cluster.roster import Profile, Roster, State


def roster_of(nodes: int, shards: int, replicas: int = 3) -> Roster:
    """The first roster of a cluster of the nodes n1, n2, ..."""
    return first_roster(
        [Profile(f"n{node}") for node in range(1, nodes + 1)], shards=shards, replicas=replicas
    )


def with_active(roster: Roster, *names: str) -> Roster:
    """With further active members, such as the processes n1+2 and n1+3."""
    for name in names:
        roster = roster_changes.admit(roster, Profile(name, store=name), ())
        roster = roster_changes.set_state(roster, roster.next_id - 1, State.ACTIVE)
    return roster
