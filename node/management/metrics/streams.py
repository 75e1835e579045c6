"""The metrics of streams. Only its leader exports a stream, so sums over all nodes are correct."""

from collections.abc import AsyncIterator, Callable, Collection
from heapq import nsmallest
from typing import Final, TypeVar

from node.broker.queues.machine import QueueMachine
from node.broker.queues.streams.stream import Stream
from node.core import NodeCore
from node.management.interfaces import Metric
from node.management.metrics.queues import BATCH_LINES, LABEL_ESCAPES, labels_of
from node.management.stats.streams import ReaderStats, consumer_lag_max, lag_max, read_readers
from node.management.stats.totals import led_queues
from node.system.cooperative import filter_cooperatively, map_cooperatively, yield_if_due

T = TypeVar("T")

READERS_MAX: Final = 100
"""Clients choose the names. Only so many of a stream have series: the first by name, so that they stay the same."""

_OF_STREAMS: Final[tuple[tuple[str, str, Callable[[Stream], float]], ...]] = (
    ("messages", "Messages that the stream stores.", lambda each: each.history.count),
    ("bytes", "Bytes of their bodies.", lambda each: each.history.size_bytes),
    ("first_offset", "Offset of the oldest message, or else the next.", lambda each: each.history.start),
    ("next_offset", "Offset of the next message to come.", lambda each: each.history.end),
    (
        "first_timestamp_seconds",
        "When the oldest was stored, or 0.",
        lambda each: each.history.first_ts / 1000,
    ),
    ("last_timestamp_seconds", "When the newest was stored, or 0.", lambda each: each.history.last_ts / 1000),
    ("named_readers", "Readers with a stored offset.", lambda each: len(each.offsets)),
    ("max_lag_messages", "The highest lag of a named reader.", lag_max),
)
_OF_READERS: Final[tuple[tuple[str, str, Callable[[ReaderStats], float]], ...]] = (
    ("offset", "Stored offset of a named reader.", lambda each: each.offset),
    ("lag_messages", "Stored messages from its offset on.", lambda each: each.lag),
    ("consumers", "Consumers that are attached under its name.", lambda each: each.consumers),
)


async def totals(core: NodeCore) -> list[Metric]:
    """They name no stream, because /metrics needs no login."""
    messages = size_bytes = lag = 0
    async for _, _, stream in _led_streams(core):
        messages += stream.history.count
        size_bytes += stream.history.size_bytes
        lag = max(lag, lag_max(stream))
    return [
        Metric.gauge("streams_messages", "Messages in the streams that this node leads.", messages),
        Metric.gauge("streams_bytes", "Bytes of the bodies in the streams that this node leads.", size_bytes),
        Metric.gauge("streams_max_lag_messages", "The highest lag of a named reader of these streams.", lag),
    ]


async def lines(core: NodeCore, vhosts: Collection[str] | None) -> AsyncIterator[bytes]:
    """The exposition text for each stream that this node leads in `vhosts` (None: all), and for its readers."""
    streams: list[tuple[str, Stream]] = []
    readers: list[tuple[str, ReaderStats]] = []
    lags: list[tuple[str, int]] = []
    async for machine, uid, stream in _led_streams(core):
        if labels := labels_of(core, uid, vhosts):
            streams.append((labels, stream))
            lags.append((labels, consumer_lag_max(machine, uid)))
            for reader in read_readers(machine, uid, nsmallest(READERS_MAX, stream.offsets)):
                escaped = reader.name.translate(LABEL_ESCAPES)
                readers.append((f'{labels[:-1]},reader="{escaped}"}}', reader))
    for name, text, of_stream in _OF_STREAMS:
        async for part in gauge(f"warren_stream_{name}", text, streams, of_stream):
            yield part
    text = "The highest lag of an attached reader, with or without a name."
    async for part in gauge("warren_stream_max_consumer_lag_messages", text, lags, int):
        yield part
    for name, text, of_reader in _OF_READERS:
        async for part in gauge(f"warren_stream_reader_{name}", text, readers, of_reader):
            yield part


async def gauge(
    name: str, text: str, rows: list[tuple[str, T]], read: Callable[[T], float]
) -> AsyncIterator[bytes]:
    yield f"# HELP {name} {text}\n# TYPE {name} gauge\n".encode()
    for start in range(0, len(rows), BATCH_LINES):
        samples = await map_cooperatively(
            lambda row: f"{name}{row[0]} {read(row[1])}\n", rows[start : start + BATCH_LINES], at_once=1
        )
        yield "".join(samples).encode()


async def _led_streams(core: NodeCore) -> AsyncIterator[tuple[QueueMachine, int, Stream]]:
    for machine, uid in await filter_cooperatively(
        lambda each: bool(each[0].stream(each[1])), led_queues(core)
    ):
        if (stream := machine.stream(uid)) is not None:
            yield machine, uid, stream
        await yield_if_due()
