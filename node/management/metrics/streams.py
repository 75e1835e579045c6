"""The metrics of streams. Only its leader exports a stream, so sums over all nodes are correct."""

from typing import Final, NamedTuple

from node.broker.queues.machine import QueueMachine
from node.broker.queues.state.history import History
from node.control.name_eviction import STATE_LABELS
from node.management.interfaces import Metric, samples_by_label
from node.management.metrics import queues
from node.management.metrics.exposition import Column, Parts, label, series
from node.management.stats.shard_levels import GroupLevels
from node.management.stats.streams import ReaderStats, consumer_lag_max, lag_max, read_readers
from node.management.stats.totals import select_queues
from node.management.view.node import NodeView
from node.system.cooperative import map_cooperatively, yield_if_due

READERS_MAX: Final = 100
"""Clients choose the names. Only so many of a stream have series: the first by name, so that they stay the same."""


class _Row(NamedTuple):
    """The lags take a pass over all readers, so they are read one stream at a time, before any series is written."""

    history: History
    names: int
    lag_max: int
    consumer_lag_max: int


_STREAM_COLUMNS: Final[tuple[Column[_Row], ...]] = (
    Column("messages", "Messages that the stream stores.", lambda each: each.history.count),
    Column("bytes", "Bytes of their bodies.", lambda each: each.history.size_bytes),
    Column(
        "first_offset", "Offset of the oldest message, or else the next.", lambda each: each.history.start
    ),
    Column("next_offset", "Offset of the next message to come.", lambda each: each.history.end),
    Column(
        "first_timestamp_seconds",
        "When the oldest was stored, or 0.",
        lambda each: each.history.first_ts / 1000,
    ),
    Column(
        "last_timestamp_seconds",
        "When the newest was stored, or 0.",
        lambda each: each.history.last_ts / 1000,
    ),
    Column("named_readers", "Readers with a stored offset.", lambda each: each.names),
    Column("max_lag_messages", "The highest lag of a named reader.", lambda each: each.lag_max),
    Column(
        "max_consumer_lag_messages",
        "The highest lag of an attached reader, with or without a name.",
        lambda each: each.consumer_lag_max,
    ),
)
_READER_COLUMNS: Final[tuple[Column[ReaderStats], ...]] = (
    Column("offset", "Stored offset of a named reader.", lambda each: each.offset),
    Column("lag_messages", "Stored messages from its offset on.", lambda each: each.lag),
    Column("consumers", "Consumers that are attached under its name.", lambda each: each.consumers),
)


async def totals(view: NodeView, led: GroupLevels) -> list[Metric]:
    """They name no stream, because /metrics needs no login."""
    special = select_queues(view, led, lambda levels: levels.special)
    streams = list(filter(None, await map_cooperatively(lambda queue: queue[0].stream(queue[1]), special)))
    messages = sum([each.history.count for each in streams])
    size_bytes = sum([each.history.size_bytes for each in streams])
    lag = max(await map_cooperatively(lag_max, streams, at_once=1), default=0)
    return [
        Metric.gauge("streams_messages", "Messages in the streams that this node leads.", messages),
        Metric.gauge("streams_bytes", "Bytes of the bodies in the streams that this node leads.", size_bytes),
        Metric.gauge("streams_max_lag_messages", "The highest lag of a named reader of these streams.", lag),
        Metric.counter(
            "streams_names_evicted",
            "Unused names that this node has made streams forget, for lack of memory.",
            samples_by_label("kind", {what.name.lower(): view.evicted_names[what] for what in STATE_LABELS}),
        ),
    ]


async def per_stream_series(view: NodeView, selection: queues.Selection) -> Parts:
    """The series of each stream that this node leads in `selection`, and of its readers."""
    streams: list[tuple[str, _Row]] = []
    readers: list[tuple[str, ReaderStats]] = []
    for labels, (machine, uid) in await queues.rows(view, selection, _stream_or_none):
        if (stream := machine.stream(uid)) is not None:
            row = _Row(stream.history, len(stream.offsets), lag_max(stream), consumer_lag_max(machine, uid))
            streams.append((labels, row))
            named = read_readers(machine, uid, stream.offsets.after(b"", READERS_MAX))
            readers += [(f"{labels},{label('reader', each.name)}", each) for each in named]
        await yield_if_due()
    yield series("warren_stream_", _STREAM_COLUMNS, streams)
    yield series("warren_stream_reader_", _READER_COLUMNS, readers)


def _stream_or_none(machine: QueueMachine, uid: int) -> tuple[QueueMachine, int] | None:
    return None if machine.stream(uid) is None else (machine, uid)
