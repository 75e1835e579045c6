"""Queries between nodes: authentication, streamed responses and timeouts."""

import asyncio
from collections.abc import AsyncIterator, Callable

import grpc
import pytest

from cluster.transport import query
from cluster.transport.hello import QUERY_METHOD, SERVICE
from cluster.wire import peer_pb2 as pb
from tests.cluster.transport.ends import pair
from tests.net.loops import until

HELD_S = 30.0


async def _answers(question: bytes) -> AsyncIterator[bytes]:
    if question == b"slow":
        await asyncio.sleep(HELD_S)
    if question == b"broken":
        raise ValueError(question)
    for number in range(3):
        yield question + b"%d" % number


def test_peer_answers_in_parts() -> None:
    """The parts come in order, and several queries do not disturb each other."""

    async def run() -> None:
        async with pair(on_query=_answers) as (one, two):
            await until(lambda: bool(one.ups) and bool(two.ups))
            queries = [one.network.query(2, b"a"), one.network.query(2, b"b"), two.network.query(1, b"c")]
            responses = await asyncio.gather(*queries)
            assert responses == [[b"a0", b"a1", b"a2"], [b"b0", b"b1", b"b2"], [b"c0", b"c1", b"c2"]]

    asyncio.run(run())


def test_no_answer_is_none(monkeypatch: pytest.MonkeyPatch) -> None:
    """A node that is slow, fails, sends too much or is down does not block the caller."""

    async def run() -> None:
        async with pair(on_query=_answers) as (one, two):
            await until(lambda: bool(one.ups))
            monkeypatch.setattr(query, "QUERY_TIMEOUT_S", 0.05)
            assert await one.network.query(2, b"slow") is None
            monkeypatch.setattr(query, "QUERY_TIMEOUT_S", HELD_S)
            assert await one.network.query(2, b"broken") is None
            monkeypatch.setattr(query, "RESPONSE_BYTES_MAX", 5)
            assert await one.network.query(2, b"long") is None
            await two.network.close()
            await until(lambda: bool(one.downs))
            assert await one.network.query(2, b"a") is None

    asyncio.run(run())


class _DyingCall:
    """What gRPC does if the peer dies just after it was sent the query."""

    async def write(self, _question: pb.QueryRequest) -> None:
        return

    async def done_writing(self) -> None:
        raise grpc.aio.InternalError

    def cancel(self) -> None:
        return


class _HangingCall(_DyingCall):
    """What gRPC may do instead: it never reports the failure."""

    async def done_writing(self) -> None:
        await asyncio.Event().wait()


class _DyingChannel:
    def __init__(self, call: type[_DyingCall]) -> None:
        self._call = call

    def stream_stream(self, *_: object, **__: object) -> Callable[..., _DyingCall]:
        return lambda **_: self._call()


@pytest.mark.parametrize("call", [_DyingCall, _HangingCall])
def test_peer_that_dies_in_the_middle_of_a_query_does_not_answer(
    call: type[_DyingCall], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(query, "QUERY_TIMEOUT_S", 0.01)

    async def run() -> list[bytes] | None:
        async with asyncio.timeout(HELD_S / 10):
            return await query.query(_DyingChannel(call), b"a")  # type: ignore[arg-type]

    assert asyncio.run(run()) is None


def test_unauthenticated_query_is_not_answered() -> None:
    """Only a connection whose caller has proved to know the secret may query."""

    async def run() -> None:
        async with pair(on_query=_answers) as (one, two):
            await until(lambda: bool(one.ups))
            async with grpc.aio.insecure_channel(f"127.0.0.1:{two.network.port}") as channel:
                assert await query.query(channel, b"a") is None
                call = channel.stream_stream(
                    f"/{SERVICE}/{QUERY_METHOD}", request_serializer=pb.QueryRequest.SerializeToString
                )()
                assert await call.code() is grpc.StatusCode.UNAUTHENTICATED

    asyncio.run(run())
