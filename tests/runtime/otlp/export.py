"""An exporter of spans with its receiver, and a note for it to export."""

import asyncio
from collections.abc import Callable

from aiohttp import web

from node.management.metrics.core import SpanCounts
from node.message.ids import MessageIds
from node.runtime.otlp import exporter
from node.session.tracing.notes import Span, TraceNote
from tests.node.parts import tracer_of
from tests.runtime.otlp.receiver import Answer
from tests.session.loopback import Loopback

TRACE_ID, PARENT_ID = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
IDS = MessageIds("", "k\udc80", "m1", "", f"00-{TRACE_ID}-{PARENT_ID}-01")
EXPIRED = TraceNote(
    "expired",
    3_000,
    IDS,
    "/",
    "orders",
    {"dead_lettered": False, "attempt": 0},
    span=Span("wait", b"12345678", 1_000),
)
SECRET = "hush"


class Export:
    def __init__(self, port: int, scheme: str = "http", **otlp: object) -> None:
        given = {
            "ENDPOINT": f"{scheme}://127.0.0.1:{port}",
            "HEADERS": f"Authorization=Bearer%20{SECRET}",
            **otlp,
        }
        variables = {f"OTEL_EXPORTER_OTLP_{name}": str(text) for name, text in given.items()}
        self.tracer, self.counts = tracer_of(Loopback()), SpanCounts()
        self.exporter = exporter.start_export(variables, self.tracer, self.counts, "n1")

    async def finish(self, *notes: TraceNote, count: int = 0) -> tuple[int, int]:
        """Wait until `count` spans, or one for each note, are counted. Returns the exported and the dropped ones."""
        for note in notes:
            self.tracer.note(note)
        await until(lambda: self.counts.exported + self.counts.dropped >= (count or len(notes)))
        await self.exporter.close()
        return self.counts.exported, self.counts.dropped


async def until(is_reached: Callable[[], object]) -> None:
    async with asyncio.timeout(30):
        while not is_reached():
            await asyncio.sleep(0.001)


def answer(status: int = 200, body: bytes = SECRET.encode(), **headers: str) -> Answer:
    async def respond(_: web.Request) -> web.Response:
        return web.Response(status=status, body=body, headers=headers)

    return respond
