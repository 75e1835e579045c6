"""`.../keys`: the keys of an ordered or fair queue. A key is part of a message, so it needs the permission to read."""

from collections.abc import AsyncIterator
from typing import Any, Final, Literal
from zlib import crc32

from pydantic import Field

from node.broker.queue_arguments import settings_of
from node.broker.queues.commands.provenance import Provenance
from node.broker.queues.ordering.backlogs import KeyBacklog
from node.broker.queues.ordering.summary import BusyKey
from node.management.api import errors
from node.management.api.parsing.models import Count, Model, check_unicode, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Resource
from node.management.api.resources.messages.browse import (
    COUNT_DEFAULT,
    COUNT_MAX,
    add_consumer_details,
    authorized_queue,
)
from node.management.api.resources.messages.search import generation_of, message_id_of
from node.management.stats.keys import MessageKey, read_backlogs, read_key
from node.management.stats.shard_queries import ShardQuery
from node.management.view.node import NodeView
from node.system.cooperative import yield_if_due

SAMPLE_ADVICE: Final = "for a sample of its messages, give `warren queues keys` the option --by header:NAME"


class KeysParams(Model):
    count: Count = COUNT_DEFAULT
    key: str | None = Field(None, description="Only this key. Empty: that of the messages without one.")
    view: Literal["busy", "backlog"] | None = Field(
        None, description="By default `busy` if it has x-order-by."
    )


class QueueKeys(Resource, path="queues/{vhost}/{queue}/keys"):
    """The keys of a queue with x-fair-by or x-order-by."""

    @takes(query=KeysParams)
    async def get(self, request: ApiRequest) -> list[dict[str, Any]]:
        """List the largest backlogs and what holds them back, or the keys that have been at one message for longest."""
        record = await authorized_queue(request)
        params, settings = request.params(KeysParams), record.settings
        is_backlog = params.view == "backlog" or (settings.is_fair and not (params.view or settings.order_by))
        if not (settings.is_fair if is_backlog else settings.order_by):
            missing = (
                "x-fair-by" if is_backlog else "x-order-by" if params.view else "x-order-by or x-fair-by"
            )
            raise errors.bad_request(f"queue '{record.name}' has no {missing}: {SAMPLE_ADVICE}")
        only = None if params.key is None else crc32(check_unicode("key", params.key))
        query = ShardKeys([record.group], record.uid, min(params.count, COUNT_MAX), only, is_backlog)
        rows = await request.node.stats.query_shard(query)
        request.node.changes.check_not_moved(record)
        await add_consumer_details(request, rows)
        return rows


class ShardKeys(ShardQuery, about="keys"):
    """The keys of a queue, as the API shows them. `only`: the hash of one."""

    uid: int
    count: int
    only: int | None = None
    is_backlog: bool = False


async def answer_keys(view: NodeView, query: ShardKeys) -> AsyncIterator[list[Any]]:
    (group,) = query.shards
    machine = view.shards.get(group)
    if machine is None:
        yield [[]]
        return
    yield [[group]]
    now_ms = view.log_time(group)
    if query.is_backlog:
        async for each in read_backlogs(view, group, query.uid, query.count, query.only):
            yield [] if each is None else [_show_backlog(*each, now_ms)]
        return
    arguments, _ = machine.arguments_of(query.uid) or (b"", 0)
    order_by, rows = settings_of(arguments).order_by, []
    for busy in machine.busy_keys(query.uid, query.count, query.only):
        found = await read_key(view, group, order_by, busy.message)
        provenance = found.provenance or Provenance(generation_of(machine, query.uid), *busy.message)
        rows.append({"key": found.name, **_show(busy, message_id_of(provenance, found.ts), now_ms)})
        await yield_if_due()
    yield rows


def _show_backlog(found: MessageKey, backlog: KeyBacklog, now_ms: int) -> dict[str, Any]:
    return {
        "key": found.name,
        "messages_waiting": backlog.waiting,
        "messages_unacknowledged": backlog.unacked,
        "oldest_age_ms": max(now_ms - found.ts, 0) if found.ts and backlog.waiting else None,
        "held_by": backlog.held_by,
    }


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
