"""Reads the keys of a queue from this node's replica. The machine has only hashes, so the names come from the log."""

from collections.abc import AsyncIterator
from time import monotonic
from typing import Final, NamedTuple

from cluster.interfaces import RepairPending
from node.broker.queues.commands import find
from node.broker.queues.commands.provenance import Provenance
from node.broker.queues.commands.publishing import arrival_ms
from node.broker.queues.machine import QueueMachine
from node.broker.queues.ordering.backlogs import KeyBacklog, largest_backlogs
from node.broker.queues.ordering.keys import read_keys
from node.broker.queues.ordering.summary import FairSummary, held_by, summarize_fairness
from node.management.queries import SILENCE_S_MAX
from node.management.view.node import NodeView
from node.system.cooperative import yield_if_due

SHOWN_KEY_BYTES_MAX: Final = 255
"""A longer key is shown cut."""


class MessageKey(NamedTuple):
    """With the provenance and the time of its message. All None: that has just left, or is under repair."""

    key: bytes | None = None
    provenance: Provenance | None = None
    ts: int | None = None

    @property
    def name(self) -> str | None:
        return None if self.key is None else self.key[:SHOWN_KEY_BYTES_MAX].decode(errors="backslashreplace")


def read_hold_reason(view: NodeView, machine: QueueMachine, uid: int, key: int | None = None) -> str | None:
    """See `held_by`. Only a fair queue, or one with a limit on deliveries, tells it."""
    queue = machine.stored_queues().get(uid)
    if queue is None or not (queue.settings.is_fair or queue.settings.limits_deliveries):
        return None
    record = view.metadata.topology.queue_by_uid(uid)
    return None if record is None else held_by(queue, view.log_time(record.group), key)


def read_fairness(machine: QueueMachine, uid: int) -> FairSummary | None:
    queue = machine.stored_queues().get(uid)
    return None if queue is None else summarize_fairness(queue)


async def read_backlogs(
    view: NodeView, group: int, uid: int, count: int, only: int | None = None
) -> AsyncIterator[tuple[MessageKey, KeyBacklog] | None]:
    """See `largest_backlogs`. None: a peer that waits for the answer needs a sign of life."""
    sent_s = monotonic()
    if group in view.shards and (queue := view.shards[group].stored_queues().get(uid)) is not None:
        for backlog in largest_backlogs(queue, count, view.log_time(group), only):
            if backlog is not None:
                yield await read_key(view, group, queue.settings.key_by, backlog.message), backlog
            if monotonic() - sent_s >= SILENCE_S_MAX:
                yield None
                sent_s = monotonic()
            await yield_if_due()


async def read_key(view: NodeView, group: int, key_by: str, message: tuple[int, int, int]) -> MessageKey:
    index, command_offset, record = message
    try:
        entry = await view.read_entry(group, index)
        found = find(entry.data, command_offset, record, 1)
    except RepairPending, KeyError:
        return MessageKey()
    if not found.data:
        return MessageKey()
    ts = arrival_ms(found.data, found.command_offset, entry.ts)
    return MessageKey(read_keys(key_by, *found)[0], found.provenance, ts)
