"""Runs the procedures of cluster/recovery/ over the queries between nodes, and describes them for operators."""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from typing import Any

from cluster.membership.availability import Readiness
from cluster.membership.roster_changes import ChangeRefused
from cluster.recovery import participant
from cluster.recovery.coordinator import Procedure
from cluster.recovery.participant import Message
from cluster.recovery.plan import Loss, Plan
from cluster.roster import State
from cluster.types import METADATA_GROUP
from node.broker.metadata.records import RECOVERED_VHOST, QueueRecord
from node.control.recovery import repairs
from node.core import NodeCore

PROCEDURE_S_MAX = 40.0
"""Below the time for which the command waits for a response."""
ROUND_S = 0.05
"""Between two requests of a procedure."""


async def run(procedure: Procedure, ask_all: Callable[[Message], Awaitable[list[Message]]]) -> Plan:
    """Raises ChangeRefused."""
    request = next(procedure)
    try:
        async with asyncio.timeout(PROCEDURE_S_MAX):
            while True:
                request = procedure.send(await ask_all({"recovery": request}))
                await asyncio.sleep(ROUND_S)
    except StopIteration as end:
        plan: Plan = end.value
        return plan
    except TimeoutError:
        raise ChangeRefused(
            f"the surviving nodes have not settled in {PROCEDURE_S_MAX:.0f} s: "
            "see `warren status`, and run the command again"
        ) from None


def answer(core: NodeCore, request: Message | None) -> Message:
    """This node's reply to a request of a procedure. Without a request, how far it is from serving."""
    if request is not None:
        return participant.answer(core.host, request, repairs)
    host, gaps = core.host, core.metadata.uid_gaps
    uids_in = core.metadata.topology.uids_in
    adopting = [
        gid
        for gid, each in core.shards.items()
        if any(uid in gaps for uid in each.queue_uids() - uids_in(gid))
    ]
    waiting = {*host.leases.lapsed, *adopting}
    is_committed = host.groups[METADATA_GROUP].register.revision >= host.roster.revision
    if not is_committed or host.availability.readiness is not Readiness.SERVING:
        waiting.add(METADATA_GROUP)
    return {"node": host.node, "waiting": sorted(waiting)}


def describe_plan(core: NodeCore, plan: Plan) -> dict[str, Any]:
    names = {node: member.name for node, member in plan.roster.members.items()}
    at_risk = {each.group for each in plan.restarts if each.loss is not Loss.NONE}
    return {
        "plan": plan.id,
        "lost": list(plan.lost),
        "survivors": list(names.values()),
        "cancelled_drains": [names[node] for node in core.host.roster.ids(State.LEAVING) if node in names],
        "is_begun": plan.is_begun,
        "groups": [
            {"group": each.group, "source": names[each.source], "loss": each.loss.value}
            for each in plan.restarts
        ],
        **_describe_risk(core, at_risk | _groups_with_losses(core) if plan.is_begun else at_risk),
    }


def describe_progress(core: NodeCore, replies: list[Message]) -> dict[str, Any]:
    """`replies`: of `answer`. Nodes that have joined since the recovery are not waited for."""
    roster = core.host.roster
    waiting = {reply["node"]: reply["waiting"] for reply in replies}
    groups = list(core.host.groups)
    return {
        "generation": roster.generation,
        "group_count": len(groups),
        "waiting": {
            roster.members[node].name: waiting.get(node, groups) for node in roster.ids(State.ACTIVE)
        },
        "replicas": roster.replicas,
        "recovered_queues": list(map(_describe_queue, core.metadata.topology.queues(RECOVERED_VHOST))),
        **_describe_risk(core, _groups_with_losses(core)),
    }


def _groups_with_losses(core: NodeCore) -> set[int]:
    host = core.host
    return {gid for gid, group in host.groups.items() if participant.has_lost_entries(group, host.roster)}


def _describe_risk(core: NodeCore, groups: Collection[int]) -> dict[str, Any]:
    records = [record for record in core.metadata.topology.queues() if record.group in groups]
    return {
        "are_definitions_at_risk": METADATA_GROUP in groups,
        "queues_at_risk": list(
            map(_describe_queue, sorted(records, key=lambda each: (each.vhost, each.name)))
        ),
    }


def _describe_queue(record: QueueRecord) -> dict[str, Any]:
    return {"vhost": record.vhost, "name": record.name, "shard": record.group}
