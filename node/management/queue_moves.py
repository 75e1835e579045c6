"""Describes the moves of queues. Any node has the plans, but only the leader of a source knows the progress."""

import asyncio
from collections.abc import Iterable, Iterator
from typing import Any, Final

from cluster.roster import node_name_of
from cluster.types import Query
from node.control.queue_moves.transfers import Activity
from node.management.queries import Queries
from node.management.view.live import TransferState
from node.management.view.node import NodeView

Row = dict[str, Any]

WAIT_REASONS: Final = {
    Activity.COPYING: "",
    Activity.THROTTLING: "",
    Activity.SWITCHING: "",
    Activity.AWAITS_GROUP: "the queues that x-colocate keeps with it are not ready to switch",
    Activity.AWAITS_ROOM: "a node of the target shard is low on disk: make room there, or cancel the move",
    Activity.AWAITS_MEMORY: "{short} has too little memory for the copy: free some there, or cancel the move",
    Activity.AWAITS_NODES: "the switch needs every node: start or drain {down}",
    Activity.AWAITS_QUEUE: "changed arguments are being applied to its messages",
    Activity.AWAITS_TURN: "another queue is switching",
    Activity.AWAITS_RETRY: "{abort_cause}; it will be tried again",
    Activity.AWAITS_REPAIR: "some of its messages are damaged on all replicas: see `warren status`",
}
"""Phrased to follow "waiting because"."""
QUEUED_REASON: Final = "other queues of its shard are copied first"
NO_LEADER_REASON: Final = "no leader of its shard answers"


class MoveProgress(Query, about="queue_moves"):
    """The id and the progress of each plan whose source the node leads."""


class GivenUpMove(Query, about="given_up_move"):
    """The last move of a queue that the node has given up, if it remembers one."""

    uid: int


def register_queries(queries: Queries, view: NodeView) -> None:
    queries.serve(MoveProgress, lambda _query: _progress_rows(view))
    queries.serve(GivenUpMove, lambda query: _given_up_rows(view, query.uid))


async def describe_moves(view: NodeView, queries: Queries, uids: Iterable[int]) -> list[Row]:
    """The moves that these queues have when it is called. Without any, it asks nobody."""
    plans, topology = view.metadata.moves.plans, view.metadata.topology
    moves = [(record, plans[uid]) for uid in uids if uid in plans and (record := topology.queue_by_uid(uid))]
    leaders = sorted({view.cluster.groups[plan.source].leader for _, plan in moves} & view.names.keys())
    responses = await asyncio.gather(*[queries.ask(node, MoveProgress()) for node in leaders])
    by_plan = dict([row for rows in responses for row in rows or ()])
    answered = {node for node, rows in zip(leaders, responses, strict=True) if rows is not None}
    return [
        {
            "vhost": record.vhost,
            "queue": record.name,
            "from_shard": plan.source,
            "to_shard": plan.target,
            "reason": plan.reason.name.lower(),
            "since_ms": plan.since_ms,
            **_waiting_row("" if view.cluster.groups[plan.source].leader in answered else NO_LEADER_REASON),
            **by_plan.get(plan.id, {}),
        }
        for record, plan in moves
    ]


def _waiting_row(waits_for: str) -> Row:
    return {"state": "waiting", "percent": None, "copied_bytes": None, "waits_for": waits_for}


def _progress_rows(view: NodeView) -> Iterator[tuple[int, Row]]:
    running = dict(view.transfers())
    busy = {transfer.plan.source for transfer in running.values()}
    for uid, plan in list(view.metadata.moves.plans.items()):
        if uid in running and running[uid].plan.id == plan.id:
            yield plan.id, progress_of(view, running[uid])
        elif plan.source in busy:
            yield plan.id, _waiting_row(QUEUED_REASON)


def progress_of(view: NodeView, transfer: TransferState) -> Row:
    target = view.cluster.groups.get(transfer.plan.target)
    down = sorted({node_name_of(view.names[node]) for node in view.health.silent_peers()})
    waits_for = WAIT_REASONS[transfer.activity].format(
        down=", ".join(down), abort_cause=transfer.abort_cause, short=transfer.low_memory_node
    )
    if target is None or not target.leader:
        waits_for = "the target shard has no leader"
    return {
        "state": "waiting" if waits_for else transfer.activity.value,
        "percent": transfer.sender.percent,
        "copied_bytes": transfer.sender.copied_bytes,
        "waits_for": waits_for,
    }


def _given_up_rows(view: NodeView, uid: int) -> list[Row]:
    return [
        {"to_shard": plan.target, "since_ms": plan.since_ms, "cause": cause}
        for each, plan, cause in view.given_up_moves
        if each == uid
    ][-1:]
