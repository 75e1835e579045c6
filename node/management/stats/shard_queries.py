"""Sends a query about some shards to nodes that have replicas of them: this one, else the leader, else a follower."""

import asyncio
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from cluster.types import Query
from node.management.queries import Queries
from node.management.view.node import NodeView


class ShardQuery(Query):
    """The first row of a response lists those of `shards` that the node has, and the other rows are about these only.

    It must change nothing, because it is repeated on the next replica.
    """

    shards: list[int]


class ShardRows(NamedTuple):
    """The rows about the shards that have a replica in reach, and the ids of the others."""

    rows: list[Any]
    unreachable: list[int]


async def query_shards(
    view: NodeView, queries: Queries, gids: Iterable[int], query_for: Callable[[list[int]], ShardQuery]
) -> ShardRows:
    """Each shard is answered for once. `query_for` makes the query for the shards that one node is asked about."""
    rows: list[Any] = []
    unreachable: list[int] = []
    asked: dict[int, set[int]] = {gid: set() for gid in gids}
    silent: set[int] = set()

    async def ask(node: int, shards: list[int]) -> None:
        response = await queries.ask(node, query_for(shards))
        if not response:
            silent.add(node)
            return
        for gid in response[0]:
            del asked[gid]
        rows.extend(response[1:])

    while asked:
        by_node: dict[int, list[int]] = {}
        for gid, nodes in list(asked.items()):
            node = next(
                (each for each in _replica_nodes(view, gid) if each not in nodes and each not in silent), 0
            )
            if node:
                nodes.add(node)
                by_node.setdefault(node, []).append(gid)
            else:
                unreachable.append(gid)
                del asked[gid]
        await asyncio.gather(*[ask(*each) for each in by_node.items()])
    return ShardRows(rows, sorted(unreachable))


def _replica_nodes(view: NodeView, gid: int) -> list[int]:
    """The nodes in reach that may have a replica, the best first. The leader has all that a gateway has seen."""
    group = view.cluster.groups[gid]
    nodes = (group.leader, *group.configuration.voters, *view.cluster.roster.placements[gid].voters)
    own = [view.node_id] if gid in view.shards else []
    return own + [node for node in nodes if view.health.is_connected(node)]
