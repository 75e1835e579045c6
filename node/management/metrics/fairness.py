"""The metrics of limits on deliveries, and of the keys of fair queues. The leader of a queue exports them."""

from collections.abc import Iterable
from functools import partial
from itertools import compress
from typing import Final

from node.broker.metadata.records import QueueRecord
from node.broker.queues.machine import QueueMachine
from node.broker.queues.ordering.backlogs import KeyBacklog
from node.broker.queues.ordering.summary import LIMIT_HOLD_REASONS, FairSummary
from node.management.api.request import ApiRequest
from node.management.interfaces import Metric
from node.management.metrics import queues
from node.management.metrics.exposition import Column, Parts, label, series
from node.management.stats.keys import MessageKey, read_backlogs, read_fairness, read_hold_reason
from node.management.stats.shard_levels import GroupLevels
from node.management.stats.totals import select_queues
from node.management.view.node import NodeView
from node.system.cooperative import filter_cooperatively, map_cooperatively, yield_if_due

KEYS_MAX: Final = 10
"""Clients choose the keys, so only the largest of each queue become labels."""
_QUEUE_COLUMNS: Final[tuple[Column[FairSummary], ...]] = (
    Column(
        "queue_messages_unindexed",
        "Ready messages of a fair queue that are not yet indexed by key.",
        lambda each: each.messages_unindexed,
    ),
)
_KEY_COLUMNS: Final[tuple[Column[tuple[MessageKey, KeyBacklog]], ...]] = (
    Column("queue_key_messages_ready", "Ready messages of a key.", lambda each: each[1].waiting),
    Column("queue_key_messages_unacked", "Unacknowledged messages of a key.", lambda each: each[1].unacked),
    Column(
        "queue_key_oldest_timestamp_seconds",
        "When the oldest ready message of a key came into the queue.",
        lambda each: each[0].ts / 1000 if each[0].ts and each[1].waiting else None,
    ),
)


async def totals(view: NodeView, led: GroupLevels) -> list[Metric]:
    def count(queue: tuple[QueueMachine, int]) -> int:
        machine, uid = queue
        return machine.counts(uid)[0] if read_hold_reason(view, machine, uid) in LIMIT_HOLD_REASONS else 0

    waiting = select_queues(view, led, lambda levels: compress(levels.uids, levels.ready))
    text = "Ready messages of the queues that a limit on deliveries holds back."
    return [Metric.gauge("queues_messages_limited", text, sum(await map_cooperatively(count, waiting)))]


async def per_queue_series(view: NodeView, selection: queues.Selection) -> Parts:
    yield queues.lines(view, "warren_", _QUEUE_COLUMNS, selection, read_fairness)
    held = await queues.rows(view, selection, partial(read_hold_reason, view))
    yield _held_back_series("queue", "a fair or limited queue", held)


async def readable_uids(request: ApiRequest) -> list[int]:
    """The fair queues whose messages, and so whose keys, the caller may read. Raises 503."""

    def may_read(record: QueueRecord) -> bool:
        may_enter = request.caller.grant is None or request.caller.grant.may_enter(record.vhost)
        return may_enter and request.may("read", record.vhost, record.name)

    uids = []
    for vhost in await request.decided(request.accessible_vhosts):
        records = request.metadata.topology.queues(vhost)
        for record in await filter_cooperatively(lambda each: each.settings.is_fair, records):
            if await request.decided(partial(may_read, record)):
                uids.append(record.uid)
            await yield_if_due()
    return uids


async def per_key_series(view: NodeView, uids: Iterable[int]) -> Parts:
    """Two long keys may look the same. Only the larger is exported, because a series must be unique."""
    rows: dict[str, tuple[MessageKey, KeyBacklog]] = {}
    for record in filter(None, map(view.metadata.topology.queue_by_uid, uids)):
        if record.group in view.shards and view.leads(record.group):
            labels = queues.labels_of(view, record.uid, queues.ALL_QUEUES)
            async for each in read_backlogs(view, record.group, record.uid, KEYS_MAX):
                if each is None:
                    yield b""
                elif each[0].name is not None:
                    rows.setdefault(f"{labels},{label('key', each[0].name)}", each)
            yield b""
        await yield_if_due()
    yield series("warren_", _KEY_COLUMNS, list(rows.items()))
    held = ((labels, backlog.held_by) for labels, (_, backlog) in rows.items() if backlog.held_by)
    yield _held_back_series("queue_key", "a key", held)


async def _held_back_series(name: str, what: str, held: Iterable[tuple[str, str]]) -> Parts:
    column = Column[int](f"{name}_held_back", f"1 for what holds back the ready messages of {what}.", int)
    rows = await map_cooperatively(lambda each: (f"{each[0]},{label('reason', each[1])}", 1), held)
    yield series("warren_", [column], rows)
