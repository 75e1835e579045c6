"""The plan of a recovery: a pure function of the roster, the names of the lost nodes, and the reports of the others."""

import zlib
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from cluster.membership import planner, roster_changes
from cluster.membership.roster_changes import MEMBERS_MAX, ChangeRefused, UnknownMember
from cluster.raft.membership import is_voter
from cluster.raft.quorum import joint_value
from cluster.recovery.survey import Loss, ReplicaReport
from cluster.replication import version
from cluster.roster import GENERATION_SHIFT, NODE_ID_MAX, LeaveReason, Placement, Roster, State
from cluster.types import METADATA_GROUP, Configuration


class Report(NamedTuple):
    """Of one node. `contacts`: the peers that it is in contact with. `replicas`: by group, those that it has."""

    contacts: Collection[int]
    replicas: Mapping[int, ReplicaReport]

    @property
    def is_blank(self) -> bool:
        """Whether the node runs on a new disk, and has got nothing of some group. Not so if that only moves here."""
        return any(
            gid == METADATA_GROUP or is_voter(replica.configurations[0], replica.node)
            for gid, replica in self.replicas.items()
            if not replica.is_whole and not replica.last_index
        )


class GroupRestart(NamedTuple):
    """A group goes on from the log of `source`, which has the `end` of `ReplicaReport`, in a new term.

    With `Loss.DAMAGED`, it goes on from the state of `source`, and `end` is that of the longest log.
    """

    group: int
    source: int
    end: tuple[int, int]
    term: int
    loss: Loss


@dataclass(slots=True, frozen=True)
class Plan:
    """What a recovery has left to do.

    Args:
        roster: the one that fences the lost nodes.
        is_begun: an earlier run has made that roster.
        keepers: for each group that is restarted, the survivors with a replica. They stay its members for now.
        losses: of the groups that may lose committed entries, also if an earlier run has restarted them.
    """

    lost: tuple[str, ...]
    roster: Roster
    is_begun: bool
    restarts: tuple[GroupRestart, ...]
    keepers: Mapping[int, tuple[int, ...]]
    losses: Mapping[int, Loss]

    @property
    def id(self) -> str:
        """Plans with the same id are the same to an operator."""
        restarts = [(each.group, each.source, each.loss.value) for each in self.restarts]
        shown = (self.lost, self.roster.generation, list(self.roster.members), restarts)
        return f"{zlib.crc32(ascii(shown).encode()):08x}"


def make_plan(
    roster: Roster, names: Collection[str], reports: Mapping[int, Report], *, is_running: bool = False
) -> Plan:
    """Without `names`, only the groups restart that damage has stopped. Raises ChangeRefused.

    Args:
        reports: of the members that have answered, by id.
        is_running: the caller has begun this recovery, so `roster` is the one that it has made.
    """
    lost = _lost_members(roster, names, reports)
    is_begun = not lost if names else is_running
    survivors = [node for node in roster.members if node not in lost]
    _check_survivors(roster, survivors, reports)
    if not is_begun:
        roster = _with_logged_shards(roster, [reports[node].replicas[METADATA_GROUP] for node in survivors])
    by_group = [
        [reports[node].replicas[gid] for node in survivors if gid in reports[node].replicas]
        for gid in range(len(roster.placements))
    ]
    planned = [_plan_group(gid, replicas, survivors, names) for gid, replicas in enumerate(by_group)]
    stopped = [each for each in planned if each is not None]
    restarts = tuple(
        [each for each in stopped if names or _is_for_damage(each, roster, by_group[each.group])]
    )
    if not (names or restarts):
        raise ChangeRefused(
            "no group waits for a recovery from damage: if a majority is lost for good, name its nodes in --lost"
        )
    if lost and not restarts:
        gone = " ".join(dict.fromkeys([roster.members[node].profile.node_name for node in lost]))
        first = "add nodes, and then " if len(roster.node_names_of(survivors)) < roster.replicas else ""
        raise ChangeRefused(
            f"every group still has a majority, so there is nothing to recover: {first}`warren drain {gone}` "
            "removes nodes without any loss"
        )
    keepers = {each.group: tuple([replica.node for replica in by_group[each.group]]) for each in restarts}
    earlier = [(gid, each.loss) for gid, replicas in enumerate(by_group) for each in replicas if is_begun]
    losses = worst_losses([*earlier, *[(each.group, each.loss) for each in restarts]])
    fencing = roster if is_begun else _roster_without(roster, lost)
    return Plan(tuple(sorted(set(names))), fencing, is_begun, restarts, keepers, losses)


def _is_for_damage(restart: GroupRestart, roster: Roster, replicas: Sequence[ReplicaReport]) -> bool:
    """Whether a group may restart although no node is lost.

    One or two voters have no majority without a damaged one. A larger group that would lose entries must wait: most
    of its disks seldom fail at once, so its data may still exist.
    """
    has_one_voter = len(roster.placements[restart.group].voters) == 1 or any(
        each.last_index and each.configurations[0].voters == (each.node,) for each in replicas
    )
    return has_one_voter or restart.loss in (Loss.DAMAGED, Loss.NONE)


def worst_losses(losses: Iterable[tuple[int, Loss]]) -> dict[int, Loss]:
    """By group, ascending. Those that lose nothing are left out."""
    ordered = sorted(losses, key=lambda each: (each[0], list(Loss).index(each[1])))
    return {gid: loss for gid, loss in ordered if loss is not Loss.NONE}


def _lost_members(roster: Roster, names: Collection[str], reports: Mapping[int, Report]) -> list[int]:
    """The ids to fence. A name that is fenced already may belong to a new member by now."""
    fenced = {each.name for each in roster.tombstones if each.departure is LeaveReason.LOST}
    lost = []
    processes = [member.name for name in names for member in roster.processes_of(name)]
    for name in sorted({*names, *processes}):
        member = roster.named(name)
        if member is None:
            if not any(each.name == name for each in roster.tombstones):
                raise UnknownMember(name)
            continue
        report = reports.get(member.id)
        is_heard = any(member.id in each.contacts for each in reports.values())
        is_alive = not report.is_blank if report is not None else is_heard
        if name in fenced and (is_alive or member.state is State.JOINING):
            continue
        if is_alive:
            raise ChangeRefused(f"{name} is alive: leave it out of --lost, or stop it for good first")
        lost.append(member.id)
    return lost


def _check_survivors(roster: Roster, survivors: list[int], reports: Mapping[int, Report]) -> None:
    if not survivors:
        raise ChangeRefused("no node would be left: restore a backup into a new cluster")
    if silent := {roster.members[node].profile.node_name: None for node in survivors if node not in reports}:
        raise ChangeRefused(
            f"no answer from {', '.join(silent)}: start every node that still has its data, "
            "and name all others in --lost"
        )
    replicas = [replica for node in survivors for replica in reports[node].replicas.values()]
    if max([replica.version for replica in replicas]) < version.ROSTERS and any(
        r.last_index for r in replicas
    ):
        raise ChangeRefused(
            "this cluster cannot be recovered, because its data are older than release 0.4: "
            "bring a lost node back, or restore the data directories (docs/operations/recovery.md)"
        )


def _with_logged_shards(roster: Roster, metadata: Sequence[ReplicaReport]) -> Roster:
    """A restart commits the whole log, which may have queues in shards that no survivor's roster has yet."""
    added = max([roster.added_shards, *[replica.added_shards for replica in metadata]], key=len)
    unplaced = (Placement((), 0),) * (len(added) - len(roster.added_shards))
    return replace(roster, added_shards=added, placements=roster.placements + unplaced)


def _plan_group(
    gid: int, replicas: Sequence[ReplicaReport], survivors: Sequence[int], names: Collection[str]
) -> GroupRestart | None:
    """None: the group goes on by itself."""
    term = max([replica.term for replica in replicas], default=0) + 1
    # Only a leader sends snapshots. A learner can become one only if the group restarts for its lost members.
    leaders = [each for each in replicas if names or is_voter(each.configurations[0], each.node)]
    if _has_lost_entry(replicas, leaders):
        source = max(replicas, key=lambda replica: (replica.applied, replica.is_whole, -replica.node))
        longest = max(replicas, key=lambda replica: replica.last_index)
        return GroupRestart(gid, source.node, longest.end, term, Loss.DAMAGED)
    if any(_can_lead(replica, replicas) for replica in replicas):
        return None
    if not any(replica.last_index for replica in replicas):
        if gid == METADATA_GROUP:
            raise ChangeRefused(
                "no surviving node has a copy of the definitions: bring a lost node back, or restore a backup"
            )
        # Not by the placement, which may change: two runs must never restart a shard on two nodes.
        return GroupRestart(gid, survivors[gid % len(survivors)], (0, 0), term, Loss.ALL)
    source = choose_source(replicas)
    whole = [replica.node for replica in replicas if replica.is_whole]
    if all(_every_quorum_has_one_of(configuration, whole) for configuration in source.configurations):
        loss = Loss.NONE
    else:
        loss = Loss.NEWEST if whole else Loss.UNKNOWN
    return GroupRestart(gid, source.node, source.end, term, loss)


def _has_lost_entry(replicas: Sequence[ReplicaReport], leaders: Sequence[ReplicaReport]) -> bool:
    """Whether no possible leader can get past some committed entry (cluster/raft/damaged_entries.py)."""
    damaged = {entry for replica in replicas for entry in replica.damaged}
    return any(not any(replica.can_supply(*entry) for replica in leaders) for entry in damaged)


def choose_source(replicas: Sequence[ReplicaReport]) -> ReplicaReport:
    """The most advanced replica of those that have all that any survivor has committed.

    A recovering replica comes first only if it is ahead. It then has all that the whole ones have committed, and has
    applied entries that they lack.
    """
    covering = [replica for replica in replicas if all(replica.covers(other) for other in replicas)]
    return max(covering, key=lambda replica: (replica.end, replica.is_whole, -replica.node))


def _can_lead(candidate: ReplicaReport, replicas: Sequence[ReplicaReport]) -> bool:
    """Whether the survivors would elect this replica, and stay a quorum through the changes in its log."""
    votes = {each.node: 1 for each in replicas if each.is_whole and each.end <= candidate.end}
    whole = {each.node: 1 for each in replicas if each.is_whole}
    current, *pending = candidate.configurations
    return (
        candidate.is_whole
        and is_voter(current, candidate.node)
        and joint_value(current.voters, current.outgoing, votes) > 0
        and all(joint_value(each.voters, each.outgoing, whole) for each in pending)
    )


def _every_quorum_has_one_of(configuration: Configuration, nodes: Collection[int]) -> bool:
    """Whether every quorum has one of these nodes."""
    others = {node: 1 for node in (*configuration.voters, *configuration.outgoing) if node not in nodes}
    return not joint_value(configuration.voters, configuration.outgoing, others)


def _roster_without(roster: Roster, lost: list[int]) -> Roster:
    """The next generation of a roster. Any survivor may have to vote now, so joins and drains end."""
    # The lost nodes may have given out ids that no survivor knows of.
    roster = replace(
        roster,
        revision=roster.revision + (1 << GENERATION_SHIFT) - 1,
        next_id=min(roster.next_id + MEMBERS_MAX, NODE_ID_MAX + 1),
    )
    for node, member in roster.members.items():
        if node in lost:
            roster = roster_changes.remove(roster, node, LeaveReason.LOST)
        elif member.state is not State.ACTIVE:
            roster = roster_changes.set_state(roster, node, State.ACTIVE)
    placements = planner.plan(roster, roster.members, dict.fromkeys(range(len(roster.placements)), ()))
    return replace(roster, revision=roster.revision + 1, placements=placements)
