"""The exporter, against receivers on 127.0.0.1 that take spans, refuse them, hang or talk nonsense."""

import asyncio
import logging
import socket
import ssl
from collections.abc import Callable
from pathlib import Path

import grpc
import pytest
import uvloop
from aiohttp import web

from node import __version__
from node.management.metrics.core import SpanCounts
from node.message.ids import MessageIds
from node.net.tls.ca import CertificateAuthority
from node.runtime.otlp import exporter
from node.session.tracing.notes import Span, TraceNote
from tests.runtime.otlp.receiver import Answer, Receiver, attributes_of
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


@pytest.fixture(autouse=True)
def _short_delays(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    monkeypatch.setattr(exporter, "BATCH_DELAY_S", 0)
    monkeypatch.setattr(exporter, "BACKOFF_MS_MIN", 1)
    monkeypatch.setattr(exporter, "RETRY_MS_MAX", 1 + 2 + 4 + 8 + 16)
    caplog.set_level(logging.DEBUG, "node")


class Export:
    def __init__(self, port: int, scheme: str = "http", **otlp: object) -> None:
        given = {
            "ENDPOINT": f"{scheme}://127.0.0.1:{port}",
            "HEADERS": f"Authorization=Bearer%20{SECRET}",
            **otlp,
        }
        variables = {f"OTEL_EXPORTER_OTLP_{name}": str(text) for name, text in given.items()}
        self.tracer, self.counts = Loopback().frontend.context.tracer, SpanCounts()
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


async def hang(_: web.Request) -> web.Response:
    return await asyncio.Future()


async def talk_nonsense(request: web.Request) -> web.Response:
    request.transport.write(b"\0\0\x06\x04" + SECRET.encode() + b"\r\n\r\n")
    return await hang(request)


async def talk_without_end(request: web.Request) -> web.StreamResponse:
    response = web.StreamResponse()
    await response.prepare(request)
    await response.write(b"\xff" * 100_000)
    return await hang(request)


@pytest.mark.parametrize("protocol", ["http/protobuf", "grpc"])
@pytest.mark.parametrize("is_secure", [False, True], ids=["plain", "TLS and gzip"])
def test_sampled_notes_become_spans_under_the_producers(
    protocol: str, is_secure: bool, tmp_path: Path
) -> None:
    receiver, options, tls, credentials = Receiver(), {"PROTOCOL": protocol}, None, None
    if is_secure:
        authority, ca = CertificateAuthority(tmp_path), tmp_path / "authority.pem"
        server, client = authority.make("server", ["127.0.0.1"]), authority.make("client")
        options |= {
            "CERTIFICATE": ca,
            "CLIENT_CERTIFICATE": client[0],
            "CLIENT_KEY": client[1],
            "COMPRESSION": "gzip",
        }
        tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=ca)
        tls.verify_mode = ssl.CERT_REQUIRED
        tls.load_cert_chain(*server)
        pair = (server[1].read_bytes(), server[0].read_bytes())
        credentials = grpc.ssl_server_credentials([pair], ca.read_bytes(), require_client_auth=True)
    unsampled = [
        EXPIRED._replace(ids=IDS._replace(traceparent=each)) for each in ("", IDS.traceparent[:-1] + "2")
    ]
    confirmed = TraceNote("confirmed", 999, IDS, "/", span=Span("publish", b"abcdefgh", 1_000))

    async def scenario() -> None:
        async with receiver.grpc(credentials) if protocol == "grpc" else receiver.http(tls) as port:
            export = Export(port, "https" if is_secure else "http", **options)
            assert await export.finish(*unsampled, EXPIRED, confirmed, count=2) == (2, 0)

    uvloop.run(scenario())
    ((path, headers),), (wait, publish) = receiver.requests, receiver.spans
    assert (path, headers["authorization"]) == (
        "" if protocol == "grpc" else "/v1/traces",
        f"Bearer {SECRET}",
    )
    assert receiver.resource == {
        "service.name": "warren",
        "service.version": __version__,
        "service.instance.id": "n1",
    }
    assert (wait.trace_id.hex(), wait.parent_span_id.hex(), wait.span_id) == (
        TRACE_ID,
        PARENT_ID,
        b"12345678",
    )
    assert (wait.name, wait.start_ns, wait.end_ns, wait.status.code) == ("wait orders", 10**9, 3 * 10**9, 2)
    assert attributes_of(wait) == {
        "messaging.system": "rabbitmq",
        "messaging.operation.name": "wait",
        "messaging.destination.name": "orders",
        "messaging.rabbitmq.destination.routing_key": "Not UTF-8, base64 is: a4A=",
        "messaging.message.id": "m1",
        "warren.dead_lettered": False,
        "warren.attempt": 0,
        "warren.vhost": "/",
        "warren.outcome": "expired",
    }
    assert (publish.name, publish.end_ns - publish.start_ns, publish.status.code) == (
        "publish amq.default",
        0,
        0,
    )


@pytest.mark.parametrize(
    ("answers", "requests", "counts"),
    [
        ([answer(503), answer(429, **{"Retry-After": "never"}), talk_nonsense], 4, (2, 0)),
        ([answer(503)] * 6, 6, (0, 2)),
        ([answer(401)], 1, (0, 2)),
        ([answer(307, Location="/elsewhere")], 1, (0, 2)),
        ([answer(body=b"\x0a\x02\x08\x01")], 1, (1, 1)),
        ([answer(body=b"\x0a\x02\x08\x7f")], 1, (0, 2)),
        ([talk_without_end], 1, (2, 0)),
    ],
    ids=[
        "recovers",
        "stays busy",
        "refuses",
        "redirects",
        "takes a part",
        "rejects too many",
        "endless answer",
    ],
)
def test_each_span_is_counted_once_whatever_the_collector_answers(
    answers: list[Answer], requests: int, counts: tuple[int, int], caplog: pytest.LogCaptureFixture
) -> None:
    receiver = Receiver(*answers)

    async def scenario() -> None:
        async with receiver.http() as port:
            assert await Export(port, TIMEOUT=0).finish(EXPIRED, EXPIRED) == counts

    uvloop.run(scenario())
    warnings = [each for each in caplog.records if each.levelno >= logging.WARNING]
    assert (len(receiver.requests), len(warnings)) == (requests, answers != [talk_without_end])
    assert SECRET not in caplog.text


@pytest.mark.parametrize("protocol", ["http/protobuf", "grpc"])
@pytest.mark.parametrize("is_listening", [False, True], ids=["refuses", "hangs"])
def test_spans_for_a_silent_port_are_dropped_after_some_attempts(protocol: str, is_listening: bool) -> None:
    async def scenario(port: int) -> None:
        assert await Export(port, PROTOCOL=protocol, TIMEOUT=10).finish(EXPIRED) == (0, 1)

    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        if is_listening:
            silent.listen()
        uvloop.run(scenario(silent.getsockname()[1]))


def test_collector_that_hangs_for_ever_holds_neither_memory_nor_the_shutdown(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(exporter, "WAITING_SPANS_MAX", 10)
    receiver = Receiver(hang)

    async def scenario() -> None:
        async with receiver.http() as port:
            export = Export(port, TIMEOUT=0)
            for _ in range(25):
                export.tracer.note(EXPIRED)
            await until(lambda: receiver.requests)
            assert export.counts.dropped == 15
            assert await export.finish() == (0, 25)

    uvloop.run(scenario())


def test_last_spans_are_sent_at_shutdown(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(exporter, "BATCH_DELAY_S", 3600)
    monkeypatch.setattr(exporter, "CLOSE_TIMEOUT_S", 30)

    async def scenario() -> None:
        async with Receiver().http() as port:
            export = Export(port)
            export.tracer.note(EXPIRED)
            assert await export.finish() == (1, 0)

    uvloop.run(scenario())


@pytest.mark.parametrize("protocol", ["http/protobuf", "grpc"])
def test_missing_certificate_switches_the_export_off(
    protocol: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        export = Export(
            unused.getsockname()[1], "https", PROTOCOL=protocol, CERTIFICATE=tmp_path / "none.pem"
        )
    (line,) = caplog.messages
    assert (export.exporter, export.tracer.sampled_below) == (None, 0)
    assert line.startswith("no spans are exported: check the files of OTEL_EXPORTER_OTLP_CERTIFICATE")
    assert "none.pem" in line
