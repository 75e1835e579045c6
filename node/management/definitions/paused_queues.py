"""The pause of a queue is a state of its shard, and not of the metadata. So it is exported and imported by itself."""

from collections.abc import Iterable
from functools import partial

from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import QueueRecord
from node.broker.queues.commands import pause_queue
from node.management.administration import Administration
from node.management.interfaces import Caller
from node.management.stats.cluster import ClusterStats
from node.management.stats.queue_reader import QueueStatsReader
from node.system.cooperative import filter_cooperatively

UNKNOWN_PAUSES_TEXT = (
    "some shards did not answer, so their queues are exported as running, even if they are paused"
)


async def find_paused_queues(
    stats: ClusterStats, vhost: str | None
) -> tuple[set[tuple[str, str]], list[str]]:
    """Their vhosts and names, and the notes for the export. `vhost`: None for all."""
    view, reader = stats.local.view, QueueStatsReader(stats)
    records = await filter_cooperatively(
        lambda each: not each.exclusive, view.metadata.topology.queues(vhost)
    )
    await reader.load(records)

    def is_paused(record: QueueRecord) -> bool:
        machine = view.queues.get(record.group)
        if machine is not None and not view.has_cutovers():  # much cheaper than all its numbers
            return machine.pause(record.uid) is not None
        found = reader.queue_stats(record)
        return found is not None and found.pause is not None

    paused = {(each.vhost, each.name) for each in await filter_cooperatively(is_paused, records)}
    return paused, [UNKNOWN_PAUSES_TEXT] if reader.unreachable else []


async def pause_queues(
    administration: Administration,
    metadata: MetadataMachine,
    caller: Caller,
    names: Iterable[tuple[str, str]],
) -> None:
    for vhost, name in names:
        if (record := metadata.topology.queue(vhost, name)) is not None:
            text = f"queue {name!r} in vhost {vhost!r}: deliveries paused"
            command = partial(pause_queue, uid=record.uid, is_paused=True, by=caller.name)
            await administration.submit_to_queue(caller, text, record, command, action="paused")
