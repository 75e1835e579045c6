"""The bound of a selection, which keeps out the messages that have come since it began. Each cursor carries it."""

from collections.abc import AsyncIterator
from typing import Any, NamedTuple

from node.broker.metadata.records import QueueRecord
from node.broker.queues.commands.provenance import Provenance
from node.management.api import errors
from node.management.api.parsing.models import is_number
from node.management.api.resources.messages.moved_ids import translate
from node.management.api.resources.messages.search import NUMBER_DIGITS_MAX, UINT64_LIMIT, generation_of
from node.management.stats.cluster import ClusterStats
from node.management.stats.shard_queries import ShardQuery
from node.management.view.node import NodeView


class QueueEnd(ShardQuery, about="queue_end"):
    """The row has the generation of the queue, the next index of its log, and the next offset of its history."""

    uid: int


async def answer_queue_end(view: NodeView, query: QueueEnd) -> AsyncIterator[list[Any]]:
    (group,) = query.shards
    if (machine := view.shards.get(group)) is None:
        yield [[]]
        return
    history, applied = machine.history(query.uid), view.cluster.groups[group].applied
    yield [[group], [generation_of(machine, query.uid), applied + 1, 0 if history is None else history.end]]


class Bound(NamedTuple):
    """When a selection began, and the provenance before which its messages lie.

    Args:
        end: for retained messages, its log index is an offset.
        place: where `end` lies in the latest generation of the queue that the selection has seen.
    """

    began_ms: int
    end: Provenance
    place: Provenance

    def __str__(self) -> str:
        """The opaque `until` of the API."""
        place = () if self.place == self.end else self.place
        return ".".join(map(str, (self.began_ms, self.end.generation, self.end.log_index, *place)))

    @classmethod
    def parse(cls, text: str, name: str) -> Bound:
        """Read what `str` wrote into the parameter `name`. Raises 400."""
        numbers = [
            int(part) if is_number(part, NUMBER_DIGITS_MAX) else UINT64_LIMIT for part in text.split(".")
        ]
        if len(numbers) not in (3, 3 + len(Provenance._fields)) or max(numbers) >= UINT64_LIMIT:
            raise errors.bad_request(
                f"{name} must be the {'next' if name == 'from' else name} of an earlier response"
            )
        end = Provenance(numbers[1], numbers[2], 0, 0)
        return cls(numbers[0], end, Provenance._make(numbers[3:]) if numbers[3:] else end)

    @classmethod
    async def present(cls, stats: ClusterStats, record: QueueRecord, *, is_retained: bool) -> Bound:
        ((generation, index, offset),) = await stats.query_shard(QueueEnd([record.group], record.uid))
        end = Provenance(0, offset, 0, 0) if is_retained else Provenance(generation, index, 0, 0)
        return cls(stats.local.view.log_time(record.group), end, end)

    async def in_generation(self, stats: ClusterStats, record: QueueRecord, generation: int) -> Bound:
        """The same bound after the queue has moved."""
        if self.place.generation == generation:
            return self
        _, places = await translate(stats, record, [self.end])
        return self._replace(place=places[self.end]._replace(generation=generation))
