"""Sends spans to the collector in batches, one request at a time.

Nobody waits for the collector: a turn only appends a note to a bounded queue. Invariant: each sampled span is counted
once, as exported or as dropped, unless it still waits.
"""

import asyncio
import logging
import random
from collections import deque
from collections.abc import Mapping
from itertools import islice
from typing import Final

from cluster.backoff import Backoff
from node import __version__
from node.management.metrics.core import SpanCounts
from node.runtime.discovery import pause
from node.runtime.otlp.answers import rejected_count
from node.runtime.otlp.settings import OtlpSettings, UnusableSettings, read_settings
from node.runtime.otlp.spans import encode_request, is_sampled
from node.runtime.otlp.transports import ExportFailed, GrpcTransport, HttpTransport
from node.session.tracing.notes import TraceNote
from node.session.tracing.tracer import Tracer

logger = logging.getLogger(__name__)

WAITING_SPANS_MAX = 8192
"""Spans that wait for the collector. Further ones are dropped."""
BATCH_MAX: Final = 128
"""A request is encoded within one turn."""
BATCH_DELAY_S = 1.0
"""So long a batch may fill."""
RETRY_MS_MAX = 600_000
"""A batch is dropped if it still fails after delays of this sum. Jitter takes up to half of it away."""
THROTTLE_MS_MAX: Final = 3_600_000
"""The longest delay that a collector can ask for."""
BACKOFF_MS_MIN = 1_000
BACKOFF_MS_MAX: Final = 30_000
CLOSE_TIMEOUT_S = 0.5
"""At shutdown, the longest wait for the last spans."""
WARNING_INTERVAL_S: Final = 60
"""Between two warnings."""


def start_export(
    environment: Mapping[str, str], tracer: Tracer, counts: SpanCounts, node_name: str
) -> Exporter | None:
    """None: the variables switch the export off, or cannot be used. The log says which."""
    try:
        settings = read_settings(environment)
        if settings is None:
            logger.info("no spans are exported: the variables OTEL_* switch that off")
            return None
        return Exporter(settings, tracer, counts, node_name)
    except UnusableSettings as error:
        logger.warning("no spans are exported: %s", error)
        return None


class Exporter:
    """It runs from its creation until `close`."""

    def __init__(self, settings: OtlpSettings, tracer: Tracer, counts: SpanCounts, node_name: str) -> None:
        self._settings = settings
        self._counts = counts
        self._transport = GrpcTransport(settings) if settings.is_grpc else HttpTransport(settings)
        own = {"service.name": "warren", "service.version": __version__, "service.instance.id": node_name}
        self._resource = own | settings.resource
        self._unexported_spans: deque[TraceNote] = deque()  # a span stays here until its request has ended
        self._has_work, self._closing = asyncio.Event(), asyncio.Event()
        self._backoff = Backoff(BACKOFF_MS_MIN, BACKOFF_MS_MAX)
        self._throttled_until_s = self._next_warning_s = 0.0
        self._has_warned = False
        self._task = asyncio.create_task(self._run())
        tracer.subscribe(self._add, settings.share)
        logger.info(
            "spans are exported to %s over %s", settings.address, "gRPC" if settings.is_grpc else "HTTP"
        )

    async def close(self) -> None:
        """Try once to send what waits, unless the collector is known to fail."""
        self._closing.set()
        self._has_work.set()
        if not self._backoff.delay_ms:
            await asyncio.wait([self._task], timeout=CLOSE_TIMEOUT_S)
        self._task.cancel()
        await asyncio.wait([self._task])
        await self._transport.close()
        if self._unexported_spans:
            self._counts.dropped += len(self._unexported_spans)
            logger.warning(
                "%d spans are dropped: the node stops before the collector has them",
                len(self._unexported_spans),
            )

    def _add(self, note: TraceNote) -> None:
        if not is_sampled(note):
            return
        if len(self._unexported_spans) < WAITING_SPANS_MAX:
            self._unexported_spans.append(note)
            self._has_work.set()
        else:
            self._counts.dropped += 1
            self._warn("it takes them too slowly")

    async def _run(self) -> None:
        waiting = self._unexported_spans
        while waiting or not self._closing.is_set():
            await self._has_work.wait()
            if len(waiting) < BATCH_MAX:
                await pause(self._closing, BATCH_DELAY_S)
            batch = list(islice(waiting, BATCH_MAX))
            try:
                taken = await self._export(batch) if batch else 0
            except Exception:
                logger.exception("%d spans are dropped", len(batch))
                taken = 0
            self._counts.exported += taken
            self._counts.dropped += len(batch) - taken
            for _ in batch:
                waiting.popleft()
            if not (waiting or self._closing.is_set()):
                self._has_work.clear()

    async def _export(self, batch: list[TraceNote]) -> int:
        """Returns how many spans the collector has taken. A repeated request has the same ids."""
        request, loop, waited_ms = encode_request(self._resource, batch), self._task.get_loop(), 0.0
        while waited_ms < RETRY_MS_MAX:
            throttle_ms, backoff_ms = 1000 * (self._throttled_until_s - loop.time()), self._backoff.delay_ms
            waited_ms += max(throttle_ms, backoff_ms)
            await asyncio.sleep(max(throttle_ms, backoff_ms * random.uniform(0.5, 1)) / 1000)  # noqa: S311 - jitter
            try:
                rejected = min(rejected_count(await self._send(request)), len(batch))
            except ExportFailed as failure:
                self._warn(str(failure))
                self._backoff.grow()
                if not failure.is_transient:
                    break
                self._throttled_until_s = loop.time() + min(failure.after_ms, THROTTLE_MS_MAX) / 1000
                continue
            self._backoff.reset()
            if rejected:
                self._warn(f"it has rejected {rejected} of {len(batch)}; see its log")
            elif self._has_warned:
                self._has_warned = False
                logger.info("the collector at %s takes spans again", self._settings.address)
            return len(batch) - rejected
        return 0

    async def _send(self, request: bytes) -> bytes:
        timeout_ms = self._settings.timeout_ms
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                return await self._transport.send(request)
        except TimeoutError:
            raise ExportFailed(f"it does not answer in {timeout_ms} ms", is_transient=True) from None

    def _warn(self, reason: str) -> None:
        now_s = self._task.get_loop().time()
        if now_s >= self._next_warning_s:
            self._next_warning_s, self._has_warned = now_s + WARNING_INTERVAL_S, True
            logger.warning(
                "the collector at %s does not take all spans (%d dropped so far): %s",
                self._settings.address,
                self._counts.dropped,
                reason,
            )
