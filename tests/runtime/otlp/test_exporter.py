"""The exporter, against receivers on 127.0.0.1 that take spans, refuse them, hang or talk nonsense."""

import asyncio
import logging
import socket
import ssl
from pathlib import Path

import grpc
import pytest
import uvloop
from aiohttp import web

from node import __version__
from node.net.tls.ca import CertificateAuthority
from node.runtime.otlp import exporter
from node.session.tracing.notes import Span, TraceNote
from tests.runtime.otlp.export import EXPIRED, IDS, PARENT_ID, SECRET, TRACE_ID, Export, answer, until
from tests.runtime.otlp.receiver import Answer, Receiver, attributes_of


@pytest.fixture(autouse=True)
def _short_delays(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    monkeypatch.setattr(exporter, "BATCH_DELAY_S", 0)
    monkeypatch.setattr(exporter, "BACKOFF_MS_MIN", 1)
    monkeypatch.setattr(exporter, "RETRY_MS_MAX", 1 + 2 + 4 + 8 + 16)
    caplog.set_level(logging.DEBUG, "node")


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
