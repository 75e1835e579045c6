"""Aggregate message rates and queue depths."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from operator import itemgetter
from typing import Final, NamedTuple

from cluster.types import transient_group_of
from node.broker.queues.machine import QueueMachine
from node.management.stats.message_stats import add, message_stats
from node.management.stats.shard_levels import BacklogLevelCache, BacklogLevels, GroupLevels
from node.management.view.node import NodeView

RATE_COLUMNS: Final = ("publish", "deliver_get", "ack")
COLUMNS: Final = (*RATE_COLUMNS, "messages_ready", "messages_unacknowledged")
"""Rates in a second, and numbers of messages."""
Queues = Iterator[tuple[QueueMachine, int]]
"""The replica of each queue, and its uid."""


class Totals(NamedTuple):
    """Ready messages, unacked messages and consumers, summed over `queues` queues."""

    ready: int
    unacked: int
    consumers: int
    queues: int


def select_queues(
    view: NodeView, groups: GroupLevels, choose: Callable[[BacklogLevels], Iterable[int]]
) -> Queues:
    """Some queues of each group, unless they are deleted."""
    for gid, machine, levels in groups:
        for uid in filter(view.metadata.topology.uids_in(gid).__contains__, choose(levels)):
            yield machine, uid


def queues_in(view: NodeView, groups: Iterable[int]) -> Queues:
    """The queues of some groups, of which this node has replicas."""
    for gid in groups:
        if (machine := view.queues.get(gid)) is not None:  # else it has just moved away
            for uid in list(view.metadata.topology.uids_in(gid)):
                yield machine, uid


def sum_groups(view: NodeView, groups: GroupLevels) -> Totals:
    """Without the messages of streams."""
    counted, queues = [], 0
    for gid, _, levels in groups:
        counted += [each for place, each in levels.by_vhost.items() if isinstance(place, str)]
        queues += len(view.metadata.topology.uids_in(gid))
    return sum_queue_counts(counted)._replace(queues=queues)


def sum_queue_counts(counted: Sequence[Sequence[int]]) -> Totals:
    """Add what queues hold. Args: counted: ready, unacked and consumers of each."""
    ready, unacked, consumers = [sum(map(itemgetter(column), counted)) for column in range(3)]
    return Totals(ready, unacked, consumers, len(counted))


async def own_totals(view: NodeView, levels: BacklogLevelCache) -> list[float]:
    """`COLUMNS` for what only this node knows: its clients' traffic and its transient queues."""
    now_ms = view.now_ms()
    stats = message_stats(add([traffic.counted(now_ms) for traffic in view.clients.counters.vhosts.values()]))
    machine = view.queues[gid := transient_group_of(view.node_id)]
    held = sum_groups(view, [(gid, machine, await levels.of(gid, machine))])
    return [*[stats[f"{name}_details"]["rate"] for name in RATE_COLUMNS], held.ready, held.unacked]
