"""`.../keys/sample`: whose messages the backlog of any queue consists of, by a header or a property."""

from collections import Counter, defaultdict
from collections.abc import AsyncIterator
from itertools import islice, pairwise
from random import Random
from time import monotonic
from typing import Any, Final
from zlib import crc32

from pydantic import Field

from cluster.interfaces import LostEntry, RepairPending
from node.broker.queue_arguments import BY_GROUP_ID, BY_HEADER, BY_ROUTING_KEY
from node.broker.queues.commands import find
from node.broker.queues.commands.hollow import FoundSpan
from node.broker.queues.ordering.keys import read_keys
from node.broker.queues.sampling import pick_ready
from node.limits import NAME_BYTES_MAX
from node.management.api import errors
from node.management.api.parsing.models import Count, Model, check_unicode, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import LARGE_MESSAGE_BYTES, Resource
from node.management.api.resources.messages.browse import COUNT_DEFAULT, COUNT_MAX, authorized_queue
from node.management.queries import SILENCE_S_MAX
from node.management.stats.keys import SHOWN_KEY_BYTES_MAX, MessageKey
from node.management.stats.shard_queries import ShardQuery
from node.management.view.node import NodeView
from node.message.field_types import shown
from node.message.records import Record, read_truncated
from node.system.cooperative import yield_if_due

SIZE_DEFAULT: Final = 1000
SIZE_MAX: Final = 10_000
READ_BYTES_MAX: Final = 256 << 20
"""Of the log entries that one sample reads."""
READ_S_MAX: Final = 5.0
HEADER_NAMES_MAX: Final = 50
"""So many are listed, from as many messages."""
BY_EXCHANGE: Final = "exchange"
BY_PROPERTY: Final = (
    "app-id", "user-id", "type", "content-type", "correlation-id", "message-id", "reply-to", "priority",
)  # fmt: skip
FIXED_CHOICES: Final = (BY_ROUTING_KEY, BY_EXCHANGE, BY_GROUP_ID, *BY_PROPERTY)


class SampleParams(Model):
    by: str = Field(description=f"`{BY_HEADER}NAME`, or one of {', '.join(FIXED_CHOICES)}.")
    size: Count = Field(SIZE_DEFAULT, description=f"How many messages to read, up to {SIZE_MAX}.")
    count: Count = Field(COUNT_DEFAULT, description="How many keys to list.")


class QueueKeySample(Resource, path="queues/{vhost}/{queue}/keys/sample"):
    """A sample that is spread over the ready messages of a queue. It changes nothing."""

    message_bytes = LARGE_MESSAGE_BYTES

    @takes(query=SampleParams)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """List the most frequent `keys` among `sampled` of `messages_ready` messages.

        The empty key is that of the messages without one, and `header_names` has headers that occur in the sample.
        """
        record = await authorized_queue(request)
        params = request.params(SampleParams)
        name = check_unicode("by", params.by.removeprefix(BY_HEADER))
        is_header = params.by.startswith(BY_HEADER) and 0 < len(name) <= NAME_BYTES_MAX
        if not is_header and params.by not in FIXED_CHOICES:
            raise errors.bad_request(f"by must be {BY_HEADER}NAME, or one of {', '.join(FIXED_CHOICES)}")
        if not 0 < params.size <= SIZE_MAX:
            raise errors.bad_request(f"a sample has 1 to {SIZE_MAX} messages")
        if record.settings.is_stream:
            raise errors.bad_request(f"queue '{record.name}' is a stream, which has no backlog: browse it")
        query = SampleKeys([record.group], record.uid, params.by, params.size, min(params.count, COUNT_MAX))
        (sample,) = await request.node.stats.query_shard(query)
        request.node.changes.check_not_moved(record)
        return {"by": params.by, **sample}


class SampleKeys(ShardQuery, about="key_sample"):
    """One row: the answer of the API."""

    uid: int
    by: str
    size: int
    count: int


async def answer_sample(view: NodeView, query: SampleKeys) -> AsyncIterator[list[Any]]:
    (group,) = query.shards
    if group not in view.shards:
        yield [[]]
        return
    queue, tally = view.shards[group].stored_queues().get(query.uid), _Tally(query.by)
    ready = queue.ready_count if queue is not None else 0
    chance = Random(query.uid)  # noqa: S311 - it only spreads the picks
    steps = pick_ready(queue, _spread_ranks(ready, query.size, chance)) if queue is not None else ()
    yield [[group]]
    by_entry = defaultdict[int, list[tuple[int, int]]](list)
    for step in steps:
        for index, command_offset, record in step:
            by_entry[index].append((command_offset, record))
        await yield_if_due()
    began_s = sent_s = monotonic()
    read_bytes = 0
    # In a random order, so that a sample which ends at a bound is still spread.
    for index in chance.sample(list(by_entry), len(by_entry)):
        try:
            data = (await view.read_entry(group, index)).data
        except KeyError, LostEntry, RepairPending:
            continue  # its messages have just left, or cannot be read
        for command_offset, record in by_entry[index]:
            tally.add(find(data, command_offset, record, 1))
            await yield_if_due()
        read_bytes += len(data)
        if read_bytes >= READ_BYTES_MAX or monotonic() - began_s >= READ_S_MAX:
            break
        if monotonic() - sent_s >= SILENCE_S_MAX:
            yield []
            sent_s = monotonic()
    yield [tally.show(ready, query.count)]


def _spread_ranks(total: int, size: int, chance: Random) -> list[int]:
    """One from each of `size` equal stretches. A fixed step would meet only one of the tenants that take turns."""
    if total <= size:
        return list(range(total))
    bounds = [total * number // size for number in range(size + 1)]
    return [start + int(chance.random() * (end - start)) for start, end in pairwise(bounds)]


class _Tally:
    """Counts the keys of messages. Of a long key it keeps the beginning and the hash."""

    def __init__(self, by: str) -> None:
        self._by = by
        self._counts = Counter[tuple[bytes, int]]()
        self._sampled = 0
        self._header_names: dict[str, None] = {}

    def add(self, found: FoundSpan) -> None:
        if not found.data:
            return
        key = self._key_of(found)
        self._counts[key[:SHOWN_KEY_BYTES_MAX], crc32(key)] += 1
        self._sampled += 1
        if self._sampled <= HEADER_NAMES_MAX:
            headers = _head_of(found).properties.headers or {}
            self._header_names |= dict.fromkeys(islice(headers, HEADER_NAMES_MAX))

    def _key_of(self, found: FoundSpan) -> bytes:
        """What `x-fair-by` can name is read as it would."""
        value: object
        if self._by == BY_EXCHANGE:
            value = _head_of(found).exchange
        elif self._by in BY_PROPERTY:
            value = getattr(_head_of(found).properties, self._by.replace("-", "_"))
        else:
            return read_keys(self._by, *found)[0]
        return b"" if value is None else str(value).encode(errors="surrogateescape")

    def show(self, ready: int, count: int) -> dict[str, Any]:
        return {
            "messages_ready": ready,
            "sampled": self._sampled,
            "key_count": len(self._counts),
            "keys": [
                {
                    "key": MessageKey(key).name,
                    "sampled": sampled,
                    "share": sampled / self._sampled,
                    "messages_estimated": round(ready * sampled / self._sampled),
                }
                for (key, _), sampled in self._counts.most_common(count)
            ],
            "header_names": shown(sorted(islice(self._header_names, HEADER_NAMES_MAX))),
        }


def _head_of(found: FoundSpan) -> Record:
    return read_truncated(found.data, found.offset, 0)[0]
