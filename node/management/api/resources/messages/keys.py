"""`.../keys`: the busy keys of an ordered queue. A key is part of a message, so it needs the permission to read."""

from collections.abc import AsyncIterator
from typing import Any, Final

from cluster.interfaces import ReadPending, RepairPending
from node.broker.queue_arguments import settings_of
from node.broker.queues.commands import find
from node.broker.queues.commands.provenance import Provenance
from node.broker.queues.commands.publishing import arrival_ms
from node.broker.queues.ordering.keys import read_keys
from node.broker.queues.ordering.summary import BusyKey
from node.broker.version import Behaviour
from node.core import NodeCore
from node.management.api import errors
from node.management.api.parsing.models import Count, Model, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Resource
from node.management.api.resources.messages.browse import COUNT_DEFAULT, COUNT_MAX, name_holders, open_queue
from node.management.api.resources.messages.search import generation_of, message_id_of
from node.management.awaiting import await_readable
from node.management.stats.shard_queries import ShardQuery
from node.system.cooperative import yield_if_due

KEY_BYTES_MAX: Final = 255
"""A longer key is shown cut."""


class KeysParams(Model):
    count: Count = COUNT_DEFAULT


class QueueKeys(Resource, path="queues/{vhost}/{queue}/keys"):
    """The busy keys of a queue with x-order-by."""

    @takes(query=KeysParams)
    async def get(self, request: ApiRequest) -> list[dict[str, Any]]:
        """List those that have been at one message for longest, with their holders and the messages that wait."""
        record = await open_queue(request)
        if not record.settings.order_by:
            raise errors.bad_request(f"queue '{record.name}' has no x-order-by")
        await request.require(Behaviour.RELEASE_0_5)
        count = min(request.params(KeysParams).count, COUNT_MAX)
        rows = await request.node.stats.query_shard(ShardKeys([record.group], record.uid, count))
        request.node.changes.check_place(record)
        await name_holders(request, rows)
        return rows


class ShardKeys(ShardQuery, about="keys"):
    """The busy keys of a queue, as the API shows them."""

    uid: int
    count: int


async def answer_keys(core: NodeCore, query: ShardKeys) -> AsyncIterator[list[Any]]:
    (group,) = query.shards
    machine = core.shards.get(group)
    if machine is None:
        yield [[]]
        return
    arguments, _ = machine.arguments_of(query.uid) or (b"", 0)
    order_by, now_ms = settings_of(arguments).order_by, core.host.directory.log_time(group)
    rows: list[Any] = [[group]]
    for busy in machine.busy_keys(query.uid, query.count):
        key, provenance, ts = await _read_key(core, group, order_by, busy) or (None, None, None)
        provenance = provenance or Provenance(generation_of(machine, query.uid), *busy.message)
        rows.append({"key": key, **_show(busy, message_id_of(core, provenance, ts), now_ms)})
        await yield_if_due()
    yield rows


async def _read_key(
    core: NodeCore, group: int, order_by: str, busy: BusyKey
) -> tuple[str, Provenance | None, int] | None:
    """With `Found.provenance` and the time of its message. None: that has just left the queue, or is under repair."""
    index, command_offset, record = busy.message
    while group in core.shards:
        try:
            entry = core.host.repair.entry(group, index)
            found = find(entry.data, command_offset, record, 1)
        except ReadPending:
            await await_readable(core)
        except (RepairPending, KeyError):
            break
        else:
            if not found.data:
                break
            key = read_keys(order_by, *found)[0][:KEY_BYTES_MAX].decode(errors="backslashreplace")
            return key, found.provenance, arrival_ms(found.data, found.command_offset, entry.ts)
    return None


def _show(busy: BusyKey, message_id: str, now_ms: int) -> dict[str, Any]:
    return {
        "state": "unacked" if busy.holder else "delayed",
        "since_ms": busy.since_ms,
        "busy_ms": max(now_ms - busy.since_ms, 0),
        "returns": busy.returns,
        "messages_waiting": busy.messages_waiting,
        "message_id": message_id,
        **({"holder": busy.holder} if busy.holder else {"retry_at_ms": busy.retry_at_ms}),
    }
