"""The version of a group says how its state machine behaves. It stands in the group's log.

A program knows all released versions up to its newest one. A group comes to a newer version by an entry of its log.
So each member changes its behaviour at the same place, also when it applies the entry again after a restart. The
group's leader writes this entry when every node runs a program that knows the version
(cluster/membership/upgrade.py). Afterwards a program that does not know the version can take no part: the other nodes
refuse it, and it refuses its own data.

No peer is older than `FLOOR`, so a group comes that far without waiting for any node. Invariant: each command of this
program is applied at the floor or above it. A leader proposes the floor ahead of all batches (group.py), and a node
holds its commands back until it has seen it in the group (origin.py), because a leader of the last release does not.
"""

import struct

FIRST = 2
"""The version of a group whose log names none. A program that does not name its newest version knows this one."""
RELEASE_0_4 = 18
RELEASE_0_5 = 19
RELEASE_1_0 = 20
RELEASE_1_1 = 21
RELEASE_1_2 = 22
RELEASE_1_3 = 23
RELEASE_1_4 = 24
FLOOR = RELEASE_1_3
"""The version of the last release. Older programs are refused, and older groups serve no client."""
OLDER_RELEASE_TEXT = (
    "runs a Warren older than 1.3, which cannot share a cluster with this release: "
    "roll all nodes to 1.3 first, or stop all nodes and start them with the new release"
)
DEV_BACKUP_VERSIONS = dict.fromkeys(range(14, RELEASE_0_4), RELEASE_0_4)
"""What development builds of 0.4 wrote into backups, each with the version that has replaced it."""

# The capabilities of this package, each with the release that has brought it. Other modules name only these.
ROSTERS = RELEASE_0_4  # logs have ROSTER entries, without which no recovery can leave a member out
INCARNATIONS = RELEASE_1_0  # a group notes those of its log, and so do streams and the checkpoints of links
OUTAGES = RELEASE_1_3  # the log of a shard says when no client could reach it
TRUSTED_STARTS = RELEASE_1_3  # a group takes a leap of a boot epoch for the notice of a rollback

_VERSION_LAYOUT = struct.Struct(">I")


class UnsupportedVersion(Exception):
    """This program is older than the data of its node. The node must stop, and keep them as they are."""

    def __init__(self, group: int, version: int, newest: int) -> None:
        super().__init__(
            f"the data of this node are of a newer Warren (group {group} has come to version {version}, this program "
            f"knows {newest}): install the Warren that ran here before, or a newer one; the data stay as they are"
        )


def encode(version: int) -> bytes:
    return _VERSION_LAYOUT.pack(version)


def decode(data: bytes) -> int:
    """Read what `encode` made. 0: the data are no version."""
    return int(_VERSION_LAYOUT.unpack(data)[0]) if len(data) == _VERSION_LAYOUT.size else 0


def effective_version(group: int, number: int, newest: int) -> int:
    """The version that a machine follows once its log or checkpoint says `number`. Raises UnsupportedVersion."""
    if number > newest:
        raise UnsupportedVersion(group, number, newest)
    return max(number, FIRST)


def incompatibility(newest: int, reached: int) -> str:
    """Why a node can take no part in a cluster whose groups have `reached` a version; empty if it can.

    `newest` is the version that the node's program knows; 0: it does not say.
    """
    if max(newest, FIRST) >= reached:
        return ""
    if newest < FLOOR <= reached:
        return f"it {OLDER_RELEASE_TEXT}"
    return (
        f"it runs an older Warren than its cluster needs (it knows version {newest}, the cluster has come "
        f"to {reached}): install the Warren that the other nodes run; its data stay as they are"
    )
