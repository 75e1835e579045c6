"""A survivor's part in a recovery: it carries out the coordinator's requests, and reports its replicas.

A request has the coordinator's `roster`, and may name groups to `hold` and restarts to `force`. Each can be repeated.
"""

from collections.abc import Callable
from typing import Any

from cluster.host import Host
from cluster.raft import forced
from cluster.recovery.plan import Loss, Restart
from cluster.recovery.survey import describe
from cluster.replication.group import Group
from cluster.replication.origin import GONE, HEADER
from cluster.roster import NODE_ID_MAX, Roster
from cluster.types import EntryKind

Message = dict[str, Any]
"""A request or a reply, which can be sent as JSON."""
Repairs = Callable[[int], bytes]
"""The commands that a group must apply before any group goes on with fewer entries than it had."""

ORIGIN = NODE_ID_MAX
"""Stands for the recovery as the origin of a batch. Its epoch records what happened: generation, term, and one bit for
whether entries may be lost."""
_GENERATION_SHIFT = 40


def answer(host: Host, request: Message, repairs: Repairs) -> Message:
    """The reply has the roster as it was before this request. So a roster in a reply is stored already."""
    known, roster = host.roster, Roster.decode(request["roster"].encode())
    host.adopt_roster(roster)
    if known.generation == roster.generation:
        for gid, source, end, term, loss in request.get("force", ()):
            if source == host.node:
                _force(host, Restart(gid, source, tuple(end), term, Loss(loss)), repairs(gid))
    for gid in request.get("hold", ()):
        forced.hold(host.groups[gid].raft)
        host.groups[gid].touch()
    return {
        "node": host.node,
        "roster": known.encode().decode(),
        "contacts": list(host.failure_detector.contacts),
        "replicas": [describe(group.raft, group.machine.version).encode() for group in host.groups.values()],
    }


def _force(host: Host, restart: Restart, commands: bytes) -> None:
    """Does nothing if the replica has changed since the plan was made."""
    group = host.groups[restart.group]
    raft, roster = group.raft, host.roster
    if (raft.log.last_term, raft.last_index) != restart.end or raft.term >= restart.term:
        return
    if group.installing or raft.log.pending_snapshot is not None:
        return
    has_lost = restart.loss is not Loss.NONE or has_lost_entries(group, roster)
    epoch = roster.generation << _GENERATION_SHIFT | restart.term << 1 | has_lost
    batch = (EntryKind.BATCH, HEADER.pack(ORIGIN, epoch, 1) + commands)
    forced.force(
        raft, restart.term, roster.members, [batch, (EntryKind.ORIGIN_GONE, GONE.pack(ORIGIN, epoch))]
    )
    group.touch()


def has_lost_entries(group: Group, roster: Roster) -> bool:
    """Whether the last recovery has restarted a group from a log that may lack committed entries."""
    epoch = group.origins.get(ORIGIN)[0]
    return epoch >> _GENERATION_SHIFT == roster.generation and bool(epoch & 1)
