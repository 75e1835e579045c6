"""Describes the moves of a cluster in words, and waits for them with progress."""

import time
from collections.abc import Callable, Sequence

from node.cli.api_client import ApiClient
from node.cli.http_client import RequestError
from node.cli.output import Item, print_line, print_note

REPORT_S = 1.0
"""Progress is printed at most so often."""
BAR_WIDTH = 20

_PHRASE_BY_MOVE_KIND = {"join": "is joining", "drain": "is being drained", "replace": "is being replaced"}
_PHRASE_BY_STATE = {"switching": ", switching", "throttling": ", its publishers are slowed"}
_PHRASE_BY_REASON = {
    "operator": "on request",
    "load": "to balance the load",
    "disk": "to even out the disks",
    "colocation": "to join its group",
}


def moves_of(cluster: Item) -> list[Item]:
    """Of replicas and of queues."""
    return [*cluster["moves"], *cluster["queue_moves"]]


def describe_move(move: Item, *, has_bar: bool = False) -> str:
    """That of a queue always has a progress bar."""
    if "queue" in move:
        return _describe_queue_move(move)
    text = (
        f"{move['node']} {_PHRASE_BY_MOVE_KIND.get(move['kind'], move['kind'])}"
        if move["node"]
        else "replicas are being rebalanced"
    )
    if move["groups_done"] is not None:
        verb = "copied" if move["kind"] == "join" else "done"
        text += f": {move['groups_done']} of {move['groups']} groups {verb}"
    if move["copied_bytes"] is not None:
        text += f", {move['copied_bytes'] / (1 << 20):.1f} MiB" + (
            "" if move["kind"] == "join" else " copied"
        )
    if has_bar and move["groups_done"] is not None and move["groups"]:
        text += f" {_bar(move['groups_done'], move['groups'])}"
    return _with_wait_reason(text, move)


def _describe_queue_move(move: Item) -> str:
    name = "a queue" if move["queue"] is None else f"queue {move['queue']}"
    vhost = "" if move["vhost"] in (None, "/") else f" in vhost {move['vhost']}"
    way = (
        f"from shard {move['from_shard']} to {move['to_shard']} "
        f"{_PHRASE_BY_REASON.get(move['reason'], move['reason'])}"
    )
    return f"{name}{vhost} is moving {way}: {describe_progress(move)}"


def describe_progress(move: Item) -> str:
    """Of a queue."""
    text = _bar(move["percent"] or 0, 100)
    if move["percent"] is not None:
        text += f" {move['percent']}%, {move['copied_bytes'] / (1 << 20):.1f} MiB copied"
    return _with_wait_reason(text + _PHRASE_BY_STATE.get(move["state"], ""), move)


def _bar(done: int, total: int) -> str:
    return f"[{'#' * (BAR_WIDTH * done // total):.<{BAR_WIDTH}}]"


def _with_wait_reason(text: str, move: Item) -> str:
    return f"{text}; waiting because {move['waits_for']}" if move["waits_for"] else text


def wait_for_moves(
    api: ApiClient,
    select: Callable[[Item], Sequence[Item]],
    *,
    resume: str = "",
    draining: Sequence[int] = (),
    report: Callable[[str], None] = print_line,
) -> Item:
    """Poll `/api/cluster` until `select` finds no move in it, and return that response.

    Args:
        resume: what to tell the user if the wait ends early.
        draining: the ids of the members that are drained.
    """
    reported: list[str] = []
    due_s = 0.0
    query = {"draining": ",".join(map(str, draining))} if draining else {}
    cluster: Item
    try:
        for cluster in api.poll("cluster", report=report, **query):
            lines = list(map(describe_move, select(cluster)))
            # A removal is final, so even a node without a majority can vouch for it.
            are_gone = draining and not any(member["id"] in draining for member in cluster["members"])
            if not lines and (cluster["is_current"] or are_gone):
                break
            if not cluster["is_current"] and not cluster["has_majority"]:
                lines.append(f"waiting because {cluster['node']} reaches no majority")
            if lines != reported and time.monotonic() >= due_s:
                for line in lines:
                    if line not in reported:
                        report(line)
                reported, due_s = lines, time.monotonic() + REPORT_S

    except KeyboardInterrupt:
        if resume:
            print_note(resume)
        raise
    except RequestError as error:
        raise RequestError(f"{error}; {resume}" if resume else str(error)) from None
    return cluster
