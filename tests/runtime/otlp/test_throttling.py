"""A collector that says "later" gets the same spans again, after the delay that it names."""

import asyncio

import pytest
import uvloop
from google.protobuf.any_pb2 import Any
from google.protobuf.duration_pb2 import Duration

from node.runtime.otlp import exporter
from tests.runtime.otlp.export import EXPIRED, Export, answer
from tests.runtime.otlp.receiver import Receiver

NOON = "Fri, 01 Jan 1999 12:00:00 GMT"


@pytest.fixture
def delays(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """The exporter's delays in seconds. They pass at once."""
    asked, sleep = [], asyncio.sleep

    async def skip(seconds: float) -> None:
        if seconds > 0.1:
            asked.append(seconds)
        await sleep(0)

    monkeypatch.setattr(exporter, "BATCH_DELAY_S", 0)
    monkeypatch.setattr(asyncio, "sleep", skip)
    return asked


def detail(name: str, seconds: int) -> bytes:
    delay = Duration(seconds=seconds).SerializeToString()
    packed = Any(type_url=f"type.googleapis.com/google.rpc.{name}", value=b"\x0a%c%b" % (len(delay), delay))
    return b"\x1a%c%b" % (packed.ByteSize(), packed.SerializeToString())


def export(receiver: Receiver, count: int = 1) -> tuple[int, int]:
    async def scenario() -> tuple[int, int]:
        protocol = "grpc" if receiver.statuses else "http/protobuf"
        async with receiver.grpc() if receiver.statuses else receiver.http() as port:
            return await Export(port, PROTOCOL=protocol).finish(*[EXPIRED] * count)

    return uvloop.run(scenario())


def minutes(delays: list[float]) -> list[int]:
    return [round(each / 60) for each in delays]


@pytest.mark.parametrize(
    ("code", "status", "expected"),
    [
        ("RESOURCE_EXHAUSTED", b"\x08\x08" + detail("QuotaFailure", 1) + detail("RetryInfo", 120), [2]),
        ("RESOURCE_EXHAUSTED", detail("RetryInfo", 0), [0]),
        ("RESOURCE_EXHAUSTED", detail("RetryInfo", -120), [0]),
        ("RESOURCE_EXHAUSTED", detail("QuotaFailure", 1), []),
        ("RESOURCE_EXHAUSTED", b"", []),
        ("UNAVAILABLE", detail("RetryInfo", 1 << 60), [60]),
        ("UNAVAILABLE", b"\xff", [0]),
        ("INVALID_ARGUMENT", detail("RetryInfo", 1), []),
    ],
    ids=["later", "at once", "negative", "other detail", "no status", "for ever", "malformed", "permanent"],
)
def test_retry_info(delays: list[float], code: str, status: bytes, expected: list[int]) -> None:
    receiver = Receiver()
    receiver.statuses.append((code, status))
    assert (export(receiver), minutes(delays)) == ((1, 0) if expected else (0, 1), expected)


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("120", 2),
        ("9" * 30, 60),
        ("Fri, 01 Jan 1999 12:03:00 GMT", 3),
        ("Fri Jan  1 12:03:00 1999", 3),
        ("Fri, 01 Jan 1999 11:00:00 GMT", 0),
        ("Fri, 99 Jan 1999 12:03:00 GMT", 0),
    ],
)
def test_retry_after(delays: list[float], value: str, expected: int) -> None:
    receiver = Receiver(answer(429, **{"Retry-After": value, "Date": NOON}))
    assert (export(receiver), minutes(delays)) == ((1, 0), [expected])


def test_spans_outlast_five_minutes_of_throttling(delays: list[float]) -> None:
    assert export(Receiver(*[answer(429)] * 24)) == (1, 0)
    assert sum(delays) >= 300


def test_the_delay_holds_for_the_batch_after_a_dropped_one(delays: list[float]) -> None:
    receiver = Receiver(*[answer(503, **{"Retry-After": "900"})] * 2)
    assert (export(receiver, exporter.BATCH_MAX + 1), minutes(delays)) == ((1, exporter.BATCH_MAX), [15, 15])
