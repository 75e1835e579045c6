"""Carries the request to finish an upgrade that is held open to the leader of the metadata, and awaits the end."""

import asyncio
import time
from typing import Final

from cluster.cluster_time import TICK_MS
from cluster.types import Query
from node.limits import REQUEST_TIMEOUT_MS
from node.management.interfaces import UnansweredError
from node.management.queries import Queries
from node.management.view.cluster import ClusterView

POLL_S: Final = 2 * TICK_MS / 1000


class FinishUpgrade(Query, about="finish_upgrade"):
    """Only the leader of the metadata acts on it. There are no rows."""


async def finish_upgrade(cluster: ClusterView, queries: Queries) -> None:
    """Raises UnansweredError, and never refuses: if a node fails meanwhile, the leader may have acted already."""
    ends_s = time.monotonic() + REQUEST_TIMEOUT_MS / 1000
    while cluster.upgrade().state != "finished":
        if time.monotonic() >= ends_s:
            raise UnansweredError(
                "the upgrade may or may not have ended: repeat the request when all nodes are up, and reach each other"
            )
        await queries.ask_all(FinishUpgrade())
        await asyncio.sleep(POLL_S)
