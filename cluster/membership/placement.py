"""The placement of a new cluster. It is frozen: logs begin with these configurations, and older releases compute them.

Every founder is a member of every group. Some members of a group vote, and the others are learners. planner.py takes
over from here, and reconfiguration.py removes the learners of the shards.
"""

from collections.abc import Sequence

from cluster.roster import Formation, Member, Placement, Profile, Roster
from cluster.types import METADATA_GROUP, Configuration

METADATA_VOTERS_MAX = 5


def first_configuration(group: int, nodes: tuple[int, ...], replicas: int) -> Configuration:
    """Members of a group of a new cluster. A shard gets `replicas` voters, or fewer if there are fewer nodes.

    `nodes` must be ascending.
    """
    voter_count = METADATA_VOTERS_MAX if group == METADATA_GROUP else replicas
    start = group % len(nodes)
    rotated = nodes[start:] + nodes[:start]
    voters = rotated[: min(voter_count, len(nodes))]
    return Configuration(tuple(sorted(voters)), tuple(sorted(rotated[len(voters) :])))


def first_configuration_of(roster: Roster, group: int) -> Configuration:
    """Every empty replica starts from this, also that of a node which joins later, and replays the log."""
    formation = roster.formation
    if group > formation.shards:
        return Configuration(roster.added_shards[group - formation.shards - 1])
    return first_configuration(group, tuple(range(1, len(formation.founders) + 1)), formation.replicas)


def first_configurations(formation: Formation) -> list[Configuration]:
    """Of the groups that the founders form."""
    nodes = tuple(range(1, len(formation.founders) + 1))
    return [first_configuration(group, nodes, formation.replicas) for group in range(formation.shards + 1)]


def first_roster(founders: Sequence[Profile], *, shards: int, replicas: int) -> Roster:
    """The roster at revision 0. The founders get the ids 1, 2, 3 ... in the given order."""
    formation = Formation(tuple([profile.name for profile in founders]), shards, replicas)
    voters = [configuration.voters for configuration in first_configurations(formation)]
    placements = tuple([Placement(each, each[group % len(each)]) for group, each in enumerate(voters)])
    members = {node: Member(node, profile) for node, profile in enumerate(founders, start=1)}
    return Roster(0, formation, replicas, len(members) + 1, members, placements)
