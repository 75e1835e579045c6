"""The clients that have a queue to themselves: its owner, and its exclusive or single active consumer.

A replica knows them by number. Only the node of a client knows its tag and its address.
"""

import asyncio
from collections.abc import Iterable
from typing import NamedTuple

from cluster.types import transient_owner_of
from node.broker.metadata.records import QueueRecord
from node.management.queries import Queries
from node.management.stats.local import ClientsOfQueues
from node.management.stats.queue_reader import QUEUES_PER_QUERY_MAX, QueueStatsReader
from node.session.clients.client import Row
from node.system.cooperative import map_cooperatively


class SoleClients(NamedTuple):
    """Each is None if there is no such client, or if its node does not answer.

    Args:
        consumer: the node and the id of the exclusive or single active consumer.
        owner: name, peer_host and peer_port of the connection of an exclusive queue.
    """

    consumer: tuple[int, int] | None = None
    consumer_tag: str | None = None
    owner: Row | None = None


async def find_sole_clients(
    queries: Queries, reader: QueueStatsReader, records: Iterable[QueueRecord]
) -> dict[int, SoleClients]:
    """By uid, for the queues that have any. `reader` has loaded them."""
    found: dict[int, SoleClients] = {}
    wanted: dict[int, list[tuple[int, int | None]]] = {}  # by node

    def note(record: QueueRecord) -> None:
        if node := transient_owner_of(record.group):
            wanted.setdefault(node, []).append((record.uid, None))
        elif consumer := reader.sole_consumer(record):
            found[record.uid] = SoleClients(consumer)
            wanted.setdefault(consumer[0], []).append((record.uid, consumer[1]))

    async def ask(node: int) -> None:
        def take(row: tuple[int, int | None, str | None, Row | None]) -> None:
            uid, consumer_id, tag, owner = row
            found[uid] = SoleClients(None if consumer_id is None else (node, consumer_id), tag, owner)

        for start in range(0, len(wanted[node]), QUEUES_PER_QUERY_MAX):
            rows = await queries.ask(
                node, ClientsOfQueues(wanted[node][start : start + QUEUES_PER_QUERY_MAX])
            )
            if rows is None:
                return
            await map_cooperatively(take, rows)

    await map_cooperatively(note, records)
    await asyncio.gather(*map(ask, wanted))
    return found
