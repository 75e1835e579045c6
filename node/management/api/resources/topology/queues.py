"""`/api/queues`: queues, their messages and their arguments."""

import math
from collections.abc import Callable, Iterable, Sequence
from functools import cache, partial
from itertools import chain
from operator import itemgetter
from typing import Any

from pydantic import Field

from cluster.types import owner_of
from node.broker.metadata.records import QueueRecord
from node.management.api import errors
from node.management.api.parsing.models import Arguments, Flag, Model, Object, takes
from node.management.api.rate_details import SampleRange, show_lengths
from node.management.api.request import ApiRequest, ManagedNode, Tag
from node.management.api.resource import Created, Resource
from node.management.api.resources.config.policies import explained, governing
from node.management.api.resources.monitoring.connections import consumers_of
from node.management.api.responses.pagination import PAGE_SIZE_MAX, Listing
from node.management.stats.cluster import ClusterTraffic
from node.management.stats.message_stats import counter, message_stats
from node.management.stats.time_series import Key
from node.management.stats.totals import Totals, total
from node.protocols.amqp091.wire.methods import QueueDeclare, QueueDelete, QueuePurge
from node.system.cooperative import map_cooperatively

STATS = "message_stats."
OLDEST = "head_message_timestamp"
COUNTS: dict[str, Callable[[tuple[int, int, int]], int]] = {
    "messages": lambda counts: counts[0] + counts[1],
    "messages_ready": itemgetter(0),
    "messages_unacknowledged": itemgetter(1),
    "consumers": itemgetter(2),
}
"""What `counts_of` tells, by the column of the list."""
RATES = {f"{name}_details.rate": f"{name}_details" for name in COUNTS if name != "consumers"}
RANGES = ("lengths", "msg_rates")
PLACES = ("node", "leader")
"""Columns that `_places` tells."""


class QueueBody(Model):
    durable: Flag = False
    auto_delete: Flag = False
    arguments: Arguments = Field({})


class QueuePatchBody(Model):
    arguments: Object


class DeleteParams(Model):
    if_unused: Flag = Field(default=False, alias="if-unused")
    if_empty: Flag = Field(default=False, alias="if-empty")


class AllQueues(Resource, path="queues"):
    """The queues of all virtual hosts that the caller may enter."""

    @takes(ranges=RANGES)
    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        metadata = call.node.core.metadata
        return await _list(
            call, chain.from_iterable([metadata.topology.queues(vhost) for vhost in call.open_vhosts()])
        )


class DetailedQueues(AllQueues, path="queues/detailed"):
    """The same. RabbitMQ leaves something out of the other list, and tools ask here for all of it."""


class QueuesOfVhost(Resource, path="queues/{vhost}"):
    """The queues of a virtual host."""

    @takes(ranges=RANGES)
    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        return await _list(call, call.node.core.metadata.topology.queues(call.vhost))


class OneQueue(Resource, path="queues/{vhost}/{queue}"):
    """One queue."""

    @takes(ranges=RANGES)
    async def get(self, call: ApiRequest) -> dict[str, Any]:
        """The same as in the lists, with its consumers, and in `settings` where each setting comes from."""
        record = find_queue(call)
        shown = show_queue(call.node, record, await call.node.stats.traffic([record.uid]))
        await SampleRange(call, "lengths", ends_ahead=True).fill(shown, [_lengths_key(record)])
        await SampleRange(call, "msg_rates").fill(shown["message_stats"], [("queue", record.uid)])
        consumers = await (await consumers_of(call, record)).answer({})
        return {**shown, "consumer_details": consumers, "settings": explained(record)}

    @takes(QueueBody)
    async def put(self, call: ApiRequest) -> Created | None:
        """Declare the queue. Without a body it is not durable."""
        is_new = call.node.core.metadata.topology.queue(call.vhost, call["queue"]) is None
        declare = QueueDeclare(queue=call["queue"], **dict(call.body(QueueBody)))
        async with call.amqp(call.vhost) as client:
            await client.request(declare)
        return Created() if is_new else None

    @takes(query=DeleteParams)
    async def delete(self, call: ApiRequest) -> None:
        """Delete the queue, or only `if-empty` or `if-unused`."""
        find_queue(call)
        delete = QueueDelete(queue=call["queue"], **dict(call.params(DeleteParams)))
        async with call.amqp(call.vhost) as client:
            await client.request(delete)

    @takes(QueuePatchBody)
    async def patch(self, call: ApiRequest) -> None:
        """Change arguments while the queue runs; what the body does not name stays."""
        call.require_tag(Tag.ADMINISTRATOR)
        arguments = call.body(QueuePatchBody).arguments
        await call.node.changes.change_queue(call.caller, call["vhost"], call["queue"], arguments)


class ConsumersOfQueue(Resource, path="queues/{vhost}/{queue}/consumers"):
    """The consumers of one queue."""

    async def get(self, call: ApiRequest) -> Listing[Any]:
        """A list."""
        return await consumers_of(call, find_queue(call))


class QueueContents(Resource, path="queues/{vhost}/{queue}/contents"):
    """The messages of a queue that wait."""

    async def delete(self, call: ApiRequest) -> None:
        """Purge."""
        async with call.amqp(call.vhost) as client:
            await client.request(QueuePurge(queue=call["queue"]))


def find_queue(call: ApiRequest) -> QueueRecord:
    """The queue of the path. Raises 404 if there is none."""
    record = call.node.core.metadata.topology.queue(call.vhost, call["queue"])
    if record is None:
        raise errors.not_found()
    return record


async def _list(call: ApiRequest, records: Iterable[QueueRecord]) -> Listing[QueueRecord]:
    facts = call.node.stats
    lengths, counters = SampleRange(call, "lengths", ends_ahead=True), SampleRange(call, "msg_rates")
    # All queues of a group are in the same places.
    places = cache(partial(_places, call.node))
    # The counters of 10,000 queues are much to ask for: they are needed if all are shown, or sorted by them.
    known = await facts.traffic(None if call.query.get("sort", "").startswith(STATS) else [])

    async def prepare(rows: Sequence[QueueRecord]) -> None:
        nonlocal known
        known = await facts.traffic([row.uid for row in rows] if len(rows) <= PAGE_SIZE_MAX else None)
        await lengths.load(map(_lengths_key, rows), rows=len(rows))
        await counters.load((("queue", row.uid) for row in rows), rows=len(rows))

    def show(record: QueueRecord) -> dict[str, Any]:
        shown = _show(call.node, record, known, places(record.group))
        counters.add_to(shown["message_stats"], [("queue", record.uid)])
        return lengths.add_to(shown, [_lengths_key(record)])

    # Queues without a message come last in any order, because who sorts by its time looks for old or new ones.
    never_s = -math.inf if call.query.get("sort_reverse") == "true" else math.inf

    def value_in(column: str) -> Callable[[QueueRecord], Any] | None:
        if column == OLDEST:
            return lambda record: _oldest_s(call.node, record) or never_s
        if column in COUNTS:
            read = COUNTS[column]
            return lambda record: read(counts_of(call.node, record, known))
        if column in RATES:
            return lambda record: show_lengths(0, 0, [facts.growth(_lengths_key(record), known)])[
                RATES[column]
            ]["rate"]
        if column in PLACES:
            return lambda record: places(record.group)[column]
        count = counter(column.removeprefix(STATS)) if column.startswith(STATS) else None
        return count and (lambda record: count(known.queue(record.uid)))

    return Listing(
        records,
        show,
        lambda record: (record.vhost, record.name),
        value_in,
        prepare,
    )


def show_queue(node: ManagedNode, record: QueueRecord, traffic: ClusterTraffic) -> dict[str, Any]:
    """A queue in JSON."""
    return _show(node, record, traffic, _places(node, record.group))


def _show(
    node: ManagedNode, record: QueueRecord, traffic: ClusterTraffic, places: dict[str, Any]
) -> dict[str, Any]:
    ready, unacked, consumers = counts_of(node, record, traffic)
    return {
        "name": record.name,
        "vhost": record.vhost,
        "type": record.settings.type,
        "durable": record.durable,
        "auto_delete": record.auto_delete,
        "exclusive": record.exclusive,
        "internal": False,
        "arguments": dict(record.arguments),
        **_show_pause(node, record),
        **show_lengths(ready, unacked, [node.stats.growth(_lengths_key(record), traffic)]),
        **_show_bytes(node, record),
        OLDEST: _oldest_s(node, record),
        "consumers": consumers,
        "message_stats": message_stats(traffic.queue(record.uid)),
        **governing(record),
        **places,
    }


def counts_of(node: ManagedNode, record: QueueRecord, traffic: ClusterTraffic) -> tuple[int, int, int]:
    """Messages that are ready, those that are unacked, and consumers."""
    machine = node.core.queues.get(record.group)  # None: the queue is in the memory of another node
    return machine.counts(record.uid) if machine is not None else traffic.held.get(record.uid, (0, 0, 0))


def _show_bytes(node: ManagedNode, record: QueueRecord) -> dict[str, int]:
    """The bytes of the messages, if they are known here: a queue counts them only if there is a limit for them."""
    machine = node.core.queues.get(record.group)
    size_bytes = machine.message_bytes(record.uid) if machine is not None else None
    return {} if size_bytes is None else {"message_bytes": size_bytes}


def _oldest_s(node: ManagedNode, record: QueueRecord) -> int | None:
    """When the oldest message that waits came into the queue, in seconds since 1970. None: there is none.

    Of an exclusive queue nobody knows it.
    """
    machine = node.core.queues.get(record.group)
    index = machine.first_waiting(record.uid) if machine is not None else 0
    return (node.core.host.entry_time(record.group, index) // 1000 or None) if index else None


def _show_pause(node: ManagedNode, record: QueueRecord) -> dict[str, Any]:
    """Whether the queue gives messages to consumers. If not: since when, and who wanted it."""
    machine = node.core.queues.get(record.group)
    pause = machine.pause(record.uid) if machine is not None else None
    if pause is None:
        return {"state": "running"}
    return {"state": "paused", "pause": {"by": pause.by.decode(errors="replace"), "since_ms": pause.ts}}


def _lengths_key(record: QueueRecord) -> Key:
    return "exclusive queue" if owner_of(record.group) else "replicated queue", record.uid


def lengths_keys(vhosts: Iterable[str]) -> list[Key]:
    """The series that add up to the numbers of messages in these virtual hosts."""
    return [(kind, vhost) for vhost in vhosts for kind in ("replicated vhost", "exclusive vhost")]


async def count_vhost(node: ManagedNode, vhost: str, traffic: ClusterTraffic) -> Totals:
    """Count what is in the queues of a virtual host."""
    records = node.core.metadata.topology.queues(vhost)
    return total(await map_cooperatively(lambda record: counts_of(node, record, traffic), records))


def _places(node: ManagedNode, group: int) -> dict[str, Any]:
    """Which nodes have the queue."""
    owner = node.names.get(owner_of(group))
    if owner is not None:
        return {"node": owner, "leader": owner, "members": [owner], "online": [owner]}
    raft = node.core.host.groups[group].raft
    peers = node.core.host.peers
    members = sorted(raft.configuration.voters)
    online = [member for member in members if member == node.core.node_id or peers[member].up]
    leader = node.names.get(raft.leader)
    # While there is no leader, `node` is missing. If it were null, some tools could not read the whole list.
    return {
        **({"node": leader} if leader is not None else {}),
        "leader": leader,
        "members": [node.names[member] for member in members],
        "online": [node.names[member] for member in online],
    }
