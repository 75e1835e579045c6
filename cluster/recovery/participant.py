"""A survivor's part in a recovery: it carries out the coordinator's steps, and reports its replicas."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from typing import Any

from cluster.multiraft.host import Host
from cluster.raft import forced
from cluster.recovery.plan import GroupRestart
from cluster.recovery.survey import Loss, ReplicaReport, describe
from cluster.replication import version
from cluster.replication.group import Group
from cluster.replication.origin import BATCH_HEADER, ORIGIN_GONE_LAYOUT
from cluster.replication.rollback import DATA_LOSS_FLAG, ORIGIN
from cluster.roster import Roster
from cluster.types import EntryKind, Query

Reply = dict[str, Any]
"""It is sent as JSON."""
RepairCommands = Callable[[int], bytes]
"""The commands that a group must apply before any group goes on with fewer entries than it had."""

# The epoch of `ORIGIN` records what happened: generation, one bit for whether the group was emptied, term,
# `DATA_LOSS_FLAG`.
_GENERATION_SHIFT = 40
_EMPTIED_FLAG = 1 << 39


class RecoveryStep(Query, about="recovery step"):
    """What the coordinator wants of all survivors. Each step can be repeated.

    Args:
        roster: the coordinator's, encoded.
        pause: the groups whose logs must not move.
        create: (group, node) of each empty replica that is needed.
        force: each a `GroupRestart`.
        keepers: (group, the members that it keeps).
    """

    roster: str
    pause: Sequence[int] = ()
    create: Sequence[tuple[int, int]] = ()
    force: Sequence[GroupRestart] = ()
    keepers: Sequence[tuple[int, Collection[int]]] = ()


def run_step(survivor: Host, step: RecoveryStep, repairs: RepairCommands) -> Reply:
    """The reply has the roster as it was before this step. So a roster in a reply is stored already."""
    known, roster = survivor.membership.roster, Roster.decode(step.roster.encode())
    survivor.adopt_roster(roster)
    if known.generation == roster.generation:
        keepers = dict(step.keepers)
        for gid, source, end, term, loss in step.force:
            if source == survivor.membership.node and gid in survivor.replicas.groups:
                restart = GroupRestart(gid, source, (end[0], end[1]), term, Loss(loss))
                _force_restart(
                    survivor, restart, keepers.get(gid, survivor.membership.roster.members), repairs(gid)
                )
    for gid, node in step.create:
        if node == survivor.membership.node:
            survivor.replicas.create(gid)
    _pause(survivor, step.pause)
    if step.pause:
        survivor.transients.own.submit((repairs(survivor.transients.own.id),))
    groups = [survivor.replicas.groups.get(gid) for gid in survivor.replicas.handles]
    return {
        "node": survivor.membership.node,
        "roster": known.encode().decode(),
        "contacts": list(survivor.health.detector.contacts),
        "replicas": [group and _describe(group, survivor.membership.roster).encode() for group in groups],
    }


def _describe(group: Group, roster: Roster) -> ReplicaReport:
    replica = replace(describe(group.raft, group.id, group.version), loss=loss_of(group, roster))
    if group.gateway is not None and not replica.last_index:
        return replace(replica, configurations=(group.gateway.configuration,))
    return replica


def _pause(survivor: Host, gids: Collection[int]) -> None:
    """A gateway may have seen entries and terms that go now. No leader can show it others before the restart."""
    survivor.gateways.reset(gids)
    for gid in gids:
        if (group := survivor.replicas.groups.get(gid)) is not None:
            forced.pause(group.raft)
            group.touch()


def _force_restart(survivor: Host, restart: GroupRestart, members: Collection[int], commands: bytes) -> None:
    """Does nothing if the replica has changed since the plan was made."""
    group = survivor.replicas.groups[restart.group]
    raft, roster = group.raft, survivor.membership.roster
    if (raft.log.last_term, raft.last_index) != restart.end or raft.term >= restart.term:
        return
    if group.installing or raft.log.pending_snapshot is not None:
        return
    losses = {restart.loss, loss_of(group, roster)} - {Loss.NONE}
    flags = (_EMPTIED_FLAG if Loss.ALL in losses else 0) | (DATA_LOSS_FLAG if losses else 0)
    epoch = recovery_epoch(roster, restart.term) | flags
    entries = [
        (EntryKind.BATCH, BATCH_HEADER.pack(ORIGIN, epoch, 1) + commands),
        (EntryKind.ORIGIN_GONE, ORIGIN_GONE_LAYOUT.pack(ORIGIN, epoch)),
    ]
    if not raft.last_index:  # its queues must not be created by the rules of the first version
        entries.insert(0, (EntryKind.VERSION, version.encode(survivor.upgrade.reached)))
    forced.force(raft, restart.term, members, entries)
    group.touch()


def recovery_epoch(roster: Roster, term: int) -> int:
    """That of `ORIGIN` in a group which restarts in this term, without its flags."""
    return roster.generation << _GENERATION_SHIFT | term << 1


def loss_of(group: Group, roster: Roster) -> Loss:
    """What the last recovery has cost a group. `UNKNOWN` counts as `NEWEST` here."""
    epoch = group.origins.get(ORIGIN)[0]
    if epoch >> _GENERATION_SHIFT != roster.generation or not epoch & DATA_LOSS_FLAG:
        return Loss.NONE
    return Loss.ALL if epoch & _EMPTIED_FLAG else Loss.NEWEST
