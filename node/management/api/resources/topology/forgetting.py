"""`/api/dedup-ids`, `/api/stored-offsets`, `/api/publisher-names`: free the memory of what queues remember for good.

Clients rely on these things, and cannot tell that they are gone. So only an administrator may drop them.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any, Final

from pydantic import Field

from node.broker.metadata.audit.commands import Detail
from node.broker.metadata.records import QueueRecord
from node.broker.queues.commands.forgetting import RememberedState, forget
from node.control.name_eviction import STATE_LABELS
from node.errors import ResourceLocked
from node.management.api import errors
from node.management.api.parsing.models import LongCount, Model, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.resources.topology.queues import find_queue
from node.management.api.responses.times import format_utc_time
from node.system.cooperative import filter_cooperatively

QUEUES_AT_ONCE: Final = 200
STREAMS_AT_ONCE: Final = 4
"""Clients wait while their commands are applied, and each looks at many names."""

_STATE_LABELS: Final = {RememberedState.DEDUP_IDS: "deduplication ids", **STATE_LABELS}


class UnusedParams(Model):
    before_ms: LongCount = Field(description="Only those last used before this time, in ms since the epoch.")


class DedupIds(Resource, path="dedup-ids", write_tag=Tag.ADMINISTRATOR):
    """The `x-dedup-id`s that all queues remember."""

    async def delete(self, request: ApiRequest) -> dict[str, Any]:
        """Forget them, so that a resent message is stored again. Returns how many were `forgotten`."""
        return await _forget(request, RememberedState.DEDUP_IDS)


class DedupIdsOfVhost(DedupIds, path="dedup-ids/{vhost}"):
    """The `x-dedup-id`s that the queues of one virtual host remember."""


class DedupIdsOfQueue(DedupIds, path="dedup-ids/{vhost}/{queue}"):
    """The `x-dedup-id`s that one queue remembers."""


class StoredOffsets(Resource, path="stored-offsets", write_tag=Tag.ADMINISTRATOR):
    """The stored offsets of all streams."""

    @takes(query=UnusedParams)
    async def delete(self, request: ApiRequest) -> dict[str, Any]:
        """Forget those last used `before_ms`, but for attached readers. Returns how many were `forgotten`."""
        return await _forget(request, RememberedState.STORED_OFFSETS, request.params(UnusedParams).before_ms)


class StoredOffsetsOfVhost(StoredOffsets, path="stored-offsets/{vhost}"):
    """The stored offsets of the streams of one virtual host."""


class StoredOffsetsOfStream(StoredOffsets, path="stored-offsets/{vhost}/{queue}"):
    """The stored offsets of one stream."""


class PublisherNames(Resource, path="publisher-names", write_tag=Tag.ADMINISTRATOR):
    """The names of publishers that all streams remember, each with its highest publishing id."""

    @takes(query=UnusedParams)
    async def delete(self, request: ApiRequest) -> dict[str, Any]:
        """Forget those that were last used `before_ms`. Returns how many were `forgotten`."""
        return await _forget(request, RememberedState.PUBLISHER_NAMES, request.params(UnusedParams).before_ms)


class PublisherNamesOfVhost(PublisherNames, path="publisher-names/{vhost}"):
    """The names of publishers that the streams of one virtual host remember."""


class PublisherNamesOfStream(PublisherNames, path="publisher-names/{vhost}/{queue}"):
    """The names of publishers that one stream remembers."""


async def _forget(request: ApiRequest, what: RememberedState, before_ms: int = 0) -> dict[str, Any]:
    is_of_streams = what is not RememberedState.DEDUP_IDS
    records = await _selected_queues(request, is_of_streams=is_of_streams)
    vhost, name = request.path.get("vhost", ""), request.path.get("queue", "")
    kind = "stream" if is_of_streams else "queue"
    place = (f"{kind} {name!r}" if name else f"all {kind}s") + (f" in vhost {vhost!r}" if vhost else "")
    text = f"{place}: forget the {_STATE_LABELS[what]}"
    if is_of_streams:
        text += f" last used before {format_utc_time(before_ms)}"
    replies = await request.node.changes.submit_to_queues(
        request.caller,
        Detail("queue", f"{what.name.lower()}_forgotten", vhost, name, text),
        [record.uid for record in records],
        partial(forget, what=what, before_ms=before_ms),
        at_once=STREAMS_AT_ONCE if is_of_streams else QUEUES_AT_ONCE,
    )
    return {"forgotten": sum([reply for reply in replies if isinstance(reply, int)])}


async def _selected_queues(request: ApiRequest, *, is_of_streams: bool) -> Sequence[QueueRecord]:
    """The queues that the path names. The ids of an exclusive one end with its connection."""

    def is_meant(record: QueueRecord) -> bool:
        return record.settings.is_stream if is_of_streams else not record.exclusive

    if "queue" not in request.path:
        vhost = request.vhost if "vhost" in request.path else None
        return await filter_cooperatively(is_meant, list(request.metadata.topology.queues(vhost)))
    if is_meant(record := find_queue(request)):
        return [record]
    if is_of_streams:
        raise errors.bad_request(f"queue '{record.name}' is not a stream")
    raise ResourceLocked(f"queue '{record.name}' is exclusive: close its connection to free its ids")
