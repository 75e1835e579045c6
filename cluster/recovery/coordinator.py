"""The steps of a recovery, on the node that the operator has asked.

1. Survey: all members that answer report their replicas, and the plan is made.
2. Fence: every survivor stores the roster without the lost nodes, and pauses the groups that lack a quorum. A shard
   that nobody has gets an empty replica. The other groups apply their repairs.
3. Survey again, now that no log of these groups can move. Only if that gives the same plan:
4. Force: each source restarts its groups (cluster/raft/forced.py).

The coordinator stores nothing. Whatever a run has left undone shows in the next survey, so it is resumed by a new run.

Each procedure is a generator without IO. It yields a step for all members, itself included, and is sent the replies
that came. It repeats a step until it can go on, so its caller sets a deadline.
"""

from collections.abc import Collection, Generator, Sequence

from cluster.membership.roster_changes import ChangeRefused
from cluster.multiraft.host import Host
from cluster.recovery.participant import RecoveryStep, RepairCommands, Reply
from cluster.recovery.plan import GroupRestart, Plan, Report, make_plan
from cluster.recovery.survey import Loss, ReplicaReport
from cluster.roster import Roster
from cluster.types import METADATA_GROUP

type Procedure = Generator[RecoveryStep, list[Reply], Plan]
"""Raises ChangeRefused."""

PLAN_OUTDATED_TEXT = "the cluster has changed since the plan was shown: run the command again"


def survey(survivor: Host, names: Collection[str], paused: Sequence[GroupRestart] = ()) -> Procedure:
    """Make the plan, once all nodes that answer have the same roster. Without `paused`, no replica changes."""
    pause = [restart.group for restart in paused]
    create = [(restart.group, restart.source) for restart in paused if restart.loss is Loss.ALL]
    while True:
        roster = survivor.membership.roster
        replies = yield RecoveryStep(roster.encode().decode(), pause, create)
        rosters = [
            Roster.decode(reply["roster"].encode()) for reply in replies if reply["node"] in roster.members
        ]
        for each in rosters:
            survivor.adopt_roster(each)
        if all(each.revision == roster.revision for each in rosters):
            reports = _decode_reports(roster, replies)
            plan = make_plan(roster, names, reports, is_running=bool(paused))
            _check_coordinator(survivor.membership.node, plan, reports)
            return plan


def _check_coordinator(node: int, plan: Plan, reports: dict[int, Report]) -> None:
    """A node that is still copying the metadata may not know the cluster's users, and so its administrators."""
    members = plan.roster.members
    fit = [each for each in members if reports[each].replicas[METADATA_GROUP].is_whole] or list(members)
    if plan.restarts and node not in fit:
        raise ChangeRefused(
            f"this node does not have the cluster's data: run the command at {members[fit[0]].name}"
        )


def recover(survivor: Host, names: Collection[str], plan_id: str, repairs: RepairCommands) -> Procedure:
    """Carry out the plan with this id. It returns when all groups are restarted, which is before they serve."""
    plan = yield from survey(survivor, names)
    if plan.id != plan_id:
        raise ChangeRefused(PLAN_OUTDATED_TEXT)
    if not plan.restarts:
        return plan
    survivor.adopt_roster(plan.roster)
    paused = plan.restarts
    repairing = {
        gid: (0, 0) for gid in survivor.replicas.handles if gid not in plan.keepers and gid != METADATA_GROUP
    }
    while True:
        _submit_repairs(survivor, repairing, repairs)
        plan = yield from survey(survivor, names, paused)
        if plan.id != plan_id:
            raise ChangeRefused(PLAN_OUTDATED_TEXT)
        if not repairing:
            break
    replies = yield RecoveryStep(
        survivor.membership.roster.encode().decode(),
        force=list(plan.restarts),
        keepers=list(plan.keepers.items()),
    )
    reports = _decode_reports(plan.roster, replies)
    for group, source, _, term, _ in plan.restarts:
        replica = reports[source].replicas.get(group) if source in reports else None
        if replica is None or replica.end[0] < term:
            raise ChangeRefused(
                f"{plan.roster.members[source].name} has not restarted all of its groups: run the command again"
            )
    return plan


def _submit_repairs(survivor: Host, positions: dict[int, tuple[int, int]], repairs: RepairCommands) -> None:
    """Submit the repairs of these groups, by epoch and position in the pipeline, and drop those that are applied."""
    for gid, (epoch, position) in list(positions.items()):
        pipeline = survivor.replicas.handles[gid].pipeline
        if epoch != pipeline.epoch:
            survivor.replicas.handles[gid].submit((repairs(gid),))
            positions[gid] = (pipeline.epoch, pipeline.submitted)
        elif pipeline.applied >= position:
            del positions[gid]


def _decode_reports(roster: Roster, replies: list[Reply]) -> dict[int, Report]:
    return {
        reply["node"]: Report(
            reply["contacts"],
            {gid: ReplicaReport.decode(each) for gid, each in enumerate(reply["replicas"]) if each},
        )
        for reply in replies
        if reply["node"] in roster.members
    }
