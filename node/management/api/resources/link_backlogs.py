"""Counts what waits for links in this cluster's queues. A link itself knows that only while it is connected."""

from typing import Any

from node.broker.metadata.records import QueueRecord
from node.management.api.request import ApiRequest, Tag
from node.management.stats.queue_reader import QueueStatsReader, read_queues
from node.system.cooperative import map_cooperatively

Row = dict[str, Any]


async def with_backlogs(request: ApiRequest, links: list[Row]) -> list[Row]:
    """Give each buffer its `messages`, and a link that does not run its `backlog` and `lag`, if they are known."""
    records = [_record_of(request, place) for link in links for place in _places_of(link)]
    reader = await read_queues(request.node.stats, list(filter(None, records)))

    def complete(link: Row) -> Row:
        buffers = [each | {"messages": _count(request, reader, each)} for each in link.get("buffers", ())]
        link = link | {"buffers": buffers}
        if link["backlog"] is None and link["state"] != "running":
            counts = [_count(request, reader, place) for place in _places_of(link)]
            if counts and None not in counts:
                backlog = sum(filter(None, counts))
                link |= {"backlog": backlog, "lag": max(backlog, link["lag"])}
        return link

    return await map_cooperatively(complete, links)


def _places_of(link: Row) -> list[Row]:
    return list(filter(None, [*link.get("buffers", ()), link.get("source_queue")]))


def _record_of(request: ApiRequest, place: Row) -> QueueRecord | None:
    if place["vhost"] is None:
        return None
    return request.metadata.topology.queue(place["vhost"], place["queue"])


def _count(request: ApiRequest, reader: QueueStatsReader, place: Row) -> int | None:
    """None: it is at another broker or out of reach, the caller may not see it, or it keeps what has been read."""
    vhost = place["vhost"]
    if vhost is None or not (request.has_tag(Tag.MONITORING) or request.may_enter(vhost)):
        return None
    if (record := _record_of(request, place)) is None:
        return 0
    if record.settings.type == "stream" or (counts := reader.counts(record)) is None:
        return None
    ready, unacked, _ = counts
    return ready + unacked + reader.delayed_or_outgoing(record)
