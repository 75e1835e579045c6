"""The first queues by vhost and name. Only the names in their own vhosts are looked at."""

from collections.abc import Iterable
from functools import partial

from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import QueueRecord
from node.management.api.responses.sorting import sorted_cooperatively
from node.system.cooperative import map_cooperatively


async def first_queues(
    metadata: MetadataMachine, vhosts: Iterable[str], count: int
) -> tuple[list[QueueRecord], int]:
    """At most `count` of them, and the number of the others."""
    records: list[QueueRecord] = []
    topology, others = metadata.topology, 0
    for vhost in sorted(vhosts):
        names = topology.queue_names(vhost)
        others += len(names)
        if names and len(records) < count:
            first = await sorted_cooperatively(list(names), str, slice(count - len(records)))
            others -= len(first)
            records += filter(None, await map_cooperatively(partial(topology.queue, vhost), first))
    return records, others
