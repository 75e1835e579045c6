"""A survivor's part in a recovery: it carries out the coordinator's steps, and reports its replicas."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from typing import Any

from cluster.multiraft.host import Host
from cluster.raft import forced
from cluster.raft.damaged_entries import intact_entries
from cluster.recovery.plan import GroupRestart
from cluster.recovery.survey import Loss, ReplicaReport, describe
from cluster.replication import version
from cluster.replication.checkpoint import SnapshotRows
from cluster.replication.group import Group
from cluster.replication.origin import BATCH_HEADER, ORIGIN_GONE_LAYOUT
from cluster.replication.outages import OUTAGE_LAYOUT
from cluster.replication.rollback import DATA_LOSS_FLAG, ORIGIN
from cluster.roster import Roster
from cluster.types import EntryKind, Query, SnapshotMeta

Reply = dict[str, Any]
"""It is sent as JSON."""
RepairCommands = Callable[[int], bytes]
"""The commands that a group must apply before any group goes on with fewer entries than it had."""
RepeatableCommands = Callable[[int, bytes], bytes]
"""Of a group's batch, the commands that mean the same although an entry before it is lost."""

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


def run_step(
    survivor: Host, step: RecoveryStep, repairs: RepairCommands, repeatable: RepeatableCommands
) -> Reply:
    """The reply has the roster as it was before this step. So a roster in a reply is stored already."""
    known, roster = survivor.membership.roster, Roster.decode(step.roster.encode())
    survivor.adopt_roster(roster)
    if known.generation == roster.generation:
        keepers = dict(step.keepers)
        for gid, source, end, term, loss in step.force:
            if source == survivor.membership.node and gid in survivor.replicas.groups:
                restart = GroupRestart(gid, source, (end[0], end[1]), term, Loss(loss))
                members = keepers.get(gid, survivor.membership.roster.members)
                _force_restart(survivor, restart, members, repairs(gid), repeatable)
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


def _force_restart(
    survivor: Host,
    restart: GroupRestart,
    members: Collection[int],
    commands: bytes,
    repeatable: RepeatableCommands,
) -> None:
    """Does nothing if the replica has changed since the plan was made."""
    group = survivor.replicas.groups[restart.group]
    raft, roster = group.raft, survivor.membership.roster
    if restart.loss is Loss.DAMAGED:
        has_changed = raft.last_index > restart.end[1] or group.is_applying
    else:
        has_changed = (raft.log.last_term, raft.last_index) != restart.end
    if has_changed or raft.term >= restart.term or group.has_snapshot_pending:
        return
    losses = {restart.loss, loss_of(group, roster)} - {Loss.NONE}
    flags = (_EMPTIED_FLAG if Loss.ALL in losses else 0) | (DATA_LOSS_FLAG if losses else 0)
    epoch = recovery_epoch(roster, restart.term) | flags
    entries: list[tuple[int, bytes]] = []
    batches = [commands]
    if restart.loss is Loss.DAMAGED:
        entries, repeated = _pass_damage(group, restart, survivor.upgrade.reached, repeatable)
        batches = [*repeated, commands]
    elif not raft.last_index:  # its queues must not be created by the rules of the first version
        entries = [(EntryKind.VERSION, version.encode(survivor.upgrade.reached))]
    elif describe(raft, group.id, group.version).version < group.floor:
        entries = [(EntryKind.VERSION, version.encode(group.floor))]
    if group.outages.is_reported and group.outages.is_long:
        entries.insert(0, (EntryKind.OUTAGE, OUTAGE_LAYOUT.pack(group.outages.since_ts)))
    entries += [
        (EntryKind.BATCH, BATCH_HEADER.pack(ORIGIN, epoch, seq) + batch)
        for seq, batch in enumerate(batches, 1)
    ]
    entries.append((EntryKind.ORIGIN_GONE, ORIGIN_GONE_LAYOUT.pack(ORIGIN, epoch)))
    forced.force(raft, restart.term, members, entries)
    group.touch()


def _pass_damage(
    group: Group, restart: GroupRestart, reached: int, repeatable: RepeatableCommands
) -> tuple[list[tuple[int, bytes]], list[bytes]]:
    """Replace the log by the applied state. Returns the entries that must come first, and the commands to repeat.

    A group cannot just skip an entry: later acks would settle other messages. The sessions end before the repeated
    commands, so that none of their consumers takes a message.
    """
    raft, newest, batches = group.raft, max(reached, group.version), []
    for entry in intact_entries(raft.log, group.applied + 1, raft.last_index):
        if entry.kind == EntryKind.VERSION:
            newest = max(newest, version.decode(entry.data))
        elif entry.kind == EntryKind.BATCH and (commands := repeatable(group.id, entry.data)):
            batches.append(commands)
    meta = SnapshotMeta(
        restart.end[1] + 1, restart.term, group.last_ts, raft.applied_configuration, group.version
    )
    forced.replace_log(raft, meta)
    group.snapshot_rows = SnapshotRows(group.compactor.take_all_rows())
    entries: list[tuple[int, bytes]] = []
    if newest > group.version:
        entries.append((EntryKind.VERSION, version.encode(newest)))
    entries += [(EntryKind.ORIGIN_GONE, ORIGIN_GONE_LAYOUT.pack(*each)) for each in group.origins.alive()]
    return entries, batches


def recovery_epoch(roster: Roster, term: int) -> int:
    """That of `ORIGIN` in a group which restarts in this term, without its flags."""
    return roster.generation << _GENERATION_SHIFT | term << 1


def loss_of(group: Group, roster: Roster) -> Loss:
    """What the last recovery has cost a group. `UNKNOWN` counts as `NEWEST` here."""
    epoch = group.origins.get(ORIGIN)[0]
    if epoch >> _GENERATION_SHIFT != roster.generation or not epoch & DATA_LOSS_FLAG:
        return Loss.NONE
    return Loss.ALL if epoch & _EMPTIED_FLAG else Loss.NEWEST
