"""Folds what the processes of a node report into one row, because operators deal with nodes.

Each function returns the row of a node with one process as it is.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Any

from cluster.roster import node_name_of
from node.management.interfaces import MemberStatus, MoveStatus, ProcessStatus, ReplicaStatus
from node.session.clients.client import Row

_SUMMED_LIMIT_FIELDS = ("fd_total", "sockets_total", "mem_limit")
_ALARM_FIELDS = ("mem_alarm", "disk_free_alarm")
_SHOWN_FIELDS = (
    "name", "running", "os_pid", "uptime", "mem_used", "mem_limit", "sockets_used", "cpu_ms", "cpu_ms_details",
    "loop_busy",
)  # fmt: skip
NODE_WIDE_FIELD = "disk_free"
"""The one sampled number that is the same for all processes of a node. The others add up."""
_REPLICA_ROLES = ("leader", "voter", "learner")


def by_node[T](named: Iterable[tuple[str, T]]) -> dict[str, list[T]]:
    """Group items by the node of the member that they name, each group in the order of the processes."""
    groups: dict[str, list[tuple[str, T]]] = {}
    for name, item in named:
        groups.setdefault(node_name_of(name), []).append((name, item))
    return {
        node: [item for _, item in sorted(group, key=lambda each: (len(each[0]), each[0]))]
        for node, group in groups.items()
    }


def fold_members(members: Iterable[MemberStatus]) -> list[MemberStatus]:
    return [_fold_member(*each) for each in by_node((each.name, each) for each in members).items()]


def _fold_member(node: str, processes: list[MemberStatus]) -> MemberStatus:
    first = processes[0]
    if len(processes) == 1 and first.name == node:
        return first
    is_up = any(each.is_up for each in processes)
    down = [each.name for each in processes if not each.is_up]
    return replace(
        first,
        name=node,
        is_up=is_up,
        votes=sum([each.votes for each in processes]),
        votes_wanted=sum([each.votes_wanted for each in processes]),
        leads=sum([each.leads for each in processes]),
        leads_wanted=sum([each.leads_wanted for each in processes]),
        note=f"has processes that are down: {', '.join(down)}" if is_up and down else first.note,
        processes=[
            ProcessStatus(each.id, each.name, each.address, each.is_up, each.state, each.votes, each.leads)
            for each in processes
        ],
    )


def fold_moves(moves: Sequence[MoveStatus]) -> list[MoveStatus]:
    """A node that leaves is one move. A process that joins or leaves by itself keeps its own."""
    leaving = {move.node for move in moves if move.kind != "join"}
    folded: dict[str | None, MoveStatus] = {}
    for move in moves:
        node = move.node and node_name_of(move.node)
        name = node if node in leaving and move.kind != "join" else move.node
        other = folded.get(name, replace(move, groups_done=move.groups))
        done = move.groups_done
        if done is not None and other.groups_done is not None:
            done = max(0, done + other.groups_done - move.groups)  # each waits for other groups
        folded[name] = replace(
            other, node=name, groups_done=done, waits_for=other.waits_for or move.waits_for
        )
    return list(folded.values())


def fold_replicas(replicas: Iterable[ReplicaStatus]) -> list[ReplicaStatus]:
    """Where several processes of a node have a replica, the one with the highest role stands for it."""
    return [
        replace(min(group, key=lambda each: _REPLICA_ROLES.index(each.role)), node=node)
        for node, group in by_node((each.node, each) for each in replicas).items()
    ]


def fold_node_row(node: str, processes: list[Row]) -> Row:
    """A row of `/api/nodes`."""
    if len(processes) == 1 and processes[0]["name"] == node:
        return processes[0]
    running = [each for each in processes if each["running"]]
    row = {**(running or processes)[0], "name": node}
    row["processes"] = [{key: each[key] for key in _SHOWN_FIELDS if key in each} for each in processes]
    if not running:
        return row
    for key in [key for key in row if f"{key}_details" in row and key != NODE_WIDE_FIELD]:
        row[key] = sum([each[key] for each in running])
        rate = sum([each[f"{key}_details"]["rate"] for each in running])
        row[f"{key}_details"] = {"rate": round(rate, 2)}
    row |= {key: sum([each[key] for each in running]) for key in _SUMMED_LIMIT_FIELDS}
    row |= {key: any(each[key] for each in running) for key in _ALARM_FIELDS}
    row["loop_busy"] = max([each["loop_busy"] for each in running])
    row["behind"] = [item for each in running for item in each.get("behind", ())]
    row["alarms"] = _distinct_alarms(running)
    row["partitions"] = list(by_node((name, name) for each in running for name in each["partitions"]))
    return row


def _distinct_alarms(processes: list[Row]) -> list[Any]:
    """Most alarms are about the cluster, and all processes have them."""
    alarms: list[Any] = []
    for process in processes:
        names = {alarm["name"] for alarm in alarms}
        alarms += [alarm for alarm in process.get("alarms", ()) if alarm["name"] not in names]
    return alarms
