"""Has the peers scrub their stores, before this node gives up a copy of its own."""

import asyncio
import time

from cluster.multiraft.host import Host
from cluster.repair.decision import Copy
from node.management.queries import Queries
from node.management.scrubs import Scrub, ask_scrub


async def scrubs_since(host: Host, queries: Queries, since_s: float) -> dict[int, tuple[Copy, str]]:
    """What each peer's scrub has shown, and what to say if a rebuild waits for that peer.

    A pass counts only if it has begun after `since_s`. A peer without one begins it, so call this again.
    """
    members = host.roster.members
    names = {node: members[node].name if node in members else f"node {node}" for node in host.peers}
    answers = await asyncio.gather(*[_scrub_at(queries, *each, since_s) for each in names.items()])
    return dict(zip(names, answers, strict=True))


async def _scrub_at(queries: Queries, node: int, name: str, since_s: float) -> tuple[Copy, str]:
    status = await ask_scrub(queries, node, name, Scrub())
    if status.error:
        return Copy.UNKNOWN, f"its rebuild waits for a scrub of {name}: {status.error}"
    if status.unrepaired:
        return Copy.DAMAGED, (
            f"it is not rebuilt until undamaged nodes lead its shards, as {name} has damage too: "
            "if that lasts, move the messages to another cluster, or restore a backup"
        )
    if status.state == "idle":
        if status.began_ago_ms is not None and status.began_ago_ms <= 1000 * (time.monotonic() - since_s):
            return Copy.INTACT, ""
        await ask_scrub(queries, node, name, Scrub(begins=True))
    return Copy.UNKNOWN, f"it rebuilds its store once {name} has ended a scrub: wait for that"
