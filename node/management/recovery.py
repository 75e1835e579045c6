"""Runs the procedures of cluster/recovery/ over the queries between nodes, and describes them for operators."""

import asyncio
from collections.abc import Collection, Mapping
from typing import Any

from cluster.membership.roster_changes import ChangeRefused
from cluster.recovery.coordinator import Procedure
from cluster.recovery.participant import RecoveryStep, Reply
from cluster.recovery.plan import Plan, worst_losses
from cluster.recovery.survey import Loss
from cluster.roster import State, node_name_of
from cluster.types import METADATA_GROUP, Query
from node.broker.metadata.records import RECOVERED_VHOST, MovePhase
from node.management.actions import NodeActions
from node.management.processes import by_node
from node.management.queries import Queries
from node.management.view.node import NodeView

PROCEDURE_S_MAX = 40.0
"""Below the time for which the command waits for a response."""
STEP_PAUSE_S = 0.05
"""Between two steps of a procedure."""

QueueName = tuple[str, str, int]
"""Vhost, name and shard."""


class RecoveryProgress(Query, about="recovery progress"):
    """One row: the groups that the node does not serve yet, and what each of its groups has lost."""


class QueuesInGroups(Query, about="queues in"):
    """One row: the queues that the node knows in these groups."""

    groups: list[int]


def register_queries(queries: Queries, view: NodeView, actions: NodeActions) -> None:
    queries.serve(RecoveryStep, lambda step: [actions.take_recovery_step(step)])
    queries.serve(RecoveryProgress, lambda _: [_progress(view)])
    queries.serve(QueuesInGroups, lambda query: [{"queues": _queues_in_groups(view, set(query.groups))}])


async def run(procedure: Procedure, queries: Queries) -> Plan:
    """Raises ChangeRefused."""
    step = next(procedure)
    try:
        async with asyncio.timeout(PROCEDURE_S_MAX):
            while True:
                step = procedure.send((await queries.ask_all(step)).rows)
                await asyncio.sleep(STEP_PAUSE_S)
    except StopIteration as end:
        plan: Plan = end.value
        return plan
    except TimeoutError:
        raise ChangeRefused(
            f"the surviving nodes have not settled in {PROCEDURE_S_MAX:.0f} s: "
            "see `warren status`, and run the command again"
        ) from None


def _progress(view: NodeView) -> Reply:
    """`arrived`: the queues that have moved into an emptied shard since, with their messages."""
    losses = view.cluster.recovery_losses()
    emptied = [shard for gid, shard in view.shards.items() if losses.get(gid) is Loss.ALL]
    arrived = [uid for shard in emptied for uid, queue in shard.stored_queues().items() if queue.generation]
    return {
        "node": view.node_id,
        "waiting": _waiting_groups(view, losses),
        "losses": list(losses.items()),
        "arrived": arrived,
    }


def _waiting_groups(view: NodeView, losses: Collection[int]) -> list[int]:
    """The groups that this node does not serve yet, or whose queues are not adopted or created again yet."""
    metadata, waiting = view.metadata, view.health.unserved_groups()
    for gid, shard in view.shards.items():
        wanted, present = metadata.topology.uids_in(gid), shard.queue_uids()
        if any(uid in metadata.uid_gaps for uid in present - wanted) or (gid in losses and wanted - present):
            waiting.add(gid)
    return sorted(waiting)


def describe_plan(view: NodeView, plan: Plan, replies: list[Reply]) -> dict[str, Any]:
    """`replies`: to `QueuesInGroups` the groups with losses. Other nodes may know newer queues than this one."""
    names = {node: member.name for node, member in plan.roster.members.items()}
    return {
        "plan": plan.id,
        "lost": list(plan.lost),
        "survivors": plan.roster.node_names,
        "cancelled_drains": [
            names[node]
            for node in view.cluster.roster.ids(State.LEAVING)
            if names.get(node) in plan.roster.node_names
        ],
        "is_begun": plan.is_begun,
        "groups": [
            {"group": each.group, "source": node_name_of(names[each.source]), "loss": each.loss.value}
            for each in plan.restarts
        ],
        "are_definitions_at_risk": METADATA_GROUP in plan.losses,
        "queues_at_risk": _describe_risks(
            view, [queue for reply in replies for queue in reply["queues"]], plan.losses
        ),
    }


def describe_progress(view: NodeView, replies: list[Reply]) -> dict[str, Any]:
    """`replies`: to `RecoveryProgress`. Nodes that are joining are not waited for."""
    roster, groups = view.cluster.roster, list(view.cluster.groups)
    reported = [(gid, Loss(loss)) for reply in replies for gid, loss in reply.get("losses", ())]
    at_risk = worst_losses(reported)
    waiting = {reply["node"]: reply["waiting"] for reply in replies}
    arrived = [uid for reply in replies for uid in reply.get("arrived", ())]
    recovered = view.metadata.topology.queues(RECOVERED_VHOST)
    return {
        "generation": roster.generation,
        "group_count": len(groups),
        "waiting": {
            name: sorted({gid for node in processes for gid in waiting.get(node, groups)})
            for name, processes in by_node(
                (roster.members[n].name, n) for n in roster.ids(State.ACTIVE)
            ).items()
        },
        "replicas": roster.replicas,
        "recovered_queues": _describe_queues([(each.vhost, each.name, each.group) for each in recovered]),
        "are_definitions_at_risk": METADATA_GROUP in at_risk,
        "queues_at_risk": _describe_risks(view, _queues_in_groups(view, at_risk), at_risk, arrived),
    }


def _queues_in_groups(view: NodeView, groups: Collection[int]) -> list[QueueName]:
    """A queue in a cutover may have had messages in its target, because a recovery can lose or undo a switch."""
    active, found = view.metadata.moves.active, []
    for each in view.metadata.topology.queues():
        shard = active[each.uid].target if each.uid in active and each.group not in groups else each.group
        if shard in groups:
            found.append((each.vhost, each.name, shard))
    return found


def _describe_risks(
    view: NodeView, queues: list[QueueName], losses: Mapping[int, Loss], arrived: Collection[int] = ()
) -> list[dict[str, Any]]:
    """Until a move is settled, its source keeps what the queue had before."""
    moves, find = view.metadata.moves, view.metadata.topology.queue_by_uid
    in_source = [
        uid
        for uid, move in (moves.active | moves.unsettled).items()
        if (uid in moves.unsettled or move.phase is MovePhase.DRAINING)
        and losses.get(move.source) is not Loss.ALL
    ]
    kept = {(each.vhost, each.name) for each in map(find, [*in_source, *arrived]) if each is not None}
    return [
        each | {"loses_all": losses[each["shard"]] is Loss.ALL and (each["vhost"], each["name"]) not in kept}
        for each in _describe_queues(queues)
    ]


def _describe_queues(queues: list[QueueName]) -> list[dict[str, Any]]:
    distinct = {(vhost, name, shard) for vhost, name, shard in queues}
    return [{"vhost": vhost, "name": name, "shard": shard} for vhost, name, shard in sorted(distinct)]
