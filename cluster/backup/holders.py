"""Which node's replica of each group a backup reads. Any is right; these are likely to be current, and to stay."""

from collections.abc import Mapping

from cluster.membership.peer import Peer
from cluster.replication import version
from cluster.replication.envelope import Health
from cluster.replication.group import Group, Handle
from cluster.roster import Roster
from cluster.types import METADATA_GROUP

AILING = Health.LOW_ON_DISK | Health.RECOVERING | Health.DEGRADED


def choose_holders(
    node: int, roster: Roster, handles: Mapping[int, Handle], peers: Mapping[int, Peer]
) -> dict[int, int]:
    """For every group, a node; 0 if there is none now. `node` serves the backup."""
    return {
        gid: _holder(node, placement.voters, handles[gid], peers)
        for gid, placement in enumerate(roster.placements)
    }


def _holder(node: int, wanted: tuple[int, ...], handle: Handle, peers: Mapping[int, Peer]) -> int:
    if handle.version < version.RELEASE_0_4:  # a shard that was just added
        return 0
    local = node if isinstance(handle, Group) else 0
    if handle.id == METADATA_GROUP or (local and node in wanted):
        return local

    def unfitness(voter: int) -> tuple[bool, bool, bool]:
        report = peers[voter].report
        is_ailing = report is not None and bool(report.health & AILING)
        return is_ailing, voter not in wanted, voter != handle.leader

    voters = [voter for voter in handle.configuration.voters if voter in peers and peers[voter].up]
    return min(voters, key=unfitness) if voters and handle.leader else local
