"""Aggregate message rates and queue depths."""

from collections.abc import Iterable, Iterator, Sequence
from operator import itemgetter
from typing import Final, NamedTuple

from cluster.types import transient_group_of
from node.broker.queues.machine import QueueMachine
from node.core import NodeCore
from node.management.stats.message_stats import add, message_stats
from node.system.cooperative import map_cooperatively, yield_if_due

RATES: Final = ("publish", "deliver_get", "ack")
COLUMNS: Final = (*RATES, "messages_ready", "messages_unacknowledged")
"""Rates in a second, and numbers of messages."""
Queues = Iterator[tuple[QueueMachine, int]]
"""The replica of each queue, and its uid."""


class Totals(NamedTuple):
    """Ready messages, unacked messages and consumers, summed over `queues` queues."""

    ready: int
    unacked: int
    consumers: int
    queues: int


def led_queues(core: NodeCore) -> Queues:
    """The queues of the groups that this node leads. Each queue of the cluster is reported by one node."""
    return queues_in(core, [group for group in core.queues if core.host.directory[group].leads])


def queues_in(core: NodeCore, groups: Iterable[int]) -> Queues:
    """The queues of some groups, of which this node has replicas."""
    for gid in groups:
        if (machine := core.queues.get(gid)) is not None:  # else it has just moved away
            for uid in list(core.metadata.topology.uids_in(gid)):
                yield machine, uid


async def count(queues: Queues) -> Totals:
    counted = await map_cooperatively(lambda queue: queue[0].backlog(queue[1]), queues)
    await yield_if_due()
    return total(counted)


def total(counted: Sequence[tuple[int, int, int]]) -> Totals:
    """Add what queues hold. Args: counted: ready, unacked and consumers of each."""
    ready, unacked, consumers = [sum(map(itemgetter(column), counted)) for column in range(3)]
    return Totals(ready, unacked, consumers, len(counted))


async def own_totals(core: NodeCore) -> list[float]:
    """`COLUMNS` for what only this node knows: its clients' traffic and its transient queues."""
    now_ms = core.now_ms()
    stats = message_stats(
        add([traffic.counted(now_ms) for traffic in core.frontend.counters.vhosts.values()])
    )
    held = await count(queues_in(core, [transient_group_of(core.node_id)]))
    return [*[stats[f"{name}_details"]["rate"] for name in RATES], held.ready, held.unacked]
