"""Replica placement: which nodes vote in which group, decided at bootstrap.

Every node is a member of every group and applies its log, because a node answers its clients from its own replica. Some
members of a group vote. The others are learners.
"""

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
