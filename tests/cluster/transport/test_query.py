"""Questions between nodes: who is answered, and what becomes of a question without an answer."""

import asyncio
from collections.abc import AsyncIterator, Callable

import grpc
import pytest

from cluster.transport import query
from cluster.transport.hello import ASK_METHOD, SERVICE
from cluster.wire import peer_pb2 as pb
from tests.cluster.transport.test_network import pair, until

HELD_S = 30.0


async def _answers(question: bytes) -> AsyncIterator[bytes]:
    if question == b"slow":
        await asyncio.sleep(HELD_S)
    if question == b"broken":
        raise ValueError(question)
    for number in range(3):
        yield question + b"%d" % number


def test_peer_answers_in_parts() -> None:
    """The parts come in order, and several questions do not disturb each other."""

    async def run() -> None:
        async with pair(answers=_answers) as (one, two):
            await until(lambda: bool(one.ups) and bool(two.ups))
            asked = [one.network.query(2, b"a"), one.network.query(2, b"b"), two.network.query(1, b"c")]
            found = await asyncio.gather(*asked)
            assert found == [[b"a0", b"a1", b"a2"], [b"b0", b"b1", b"b2"], [b"c0", b"c1", b"c2"]]

    asyncio.run(run())


def test_no_answer_is_none(monkeypatch: pytest.MonkeyPatch) -> None:
    """A node that is slow, fails, says too much or is down does not hold up whoever asks."""

    async def run() -> None:
        async with pair(answers=_answers) as (one, two):
            await until(lambda: bool(one.ups))
            monkeypatch.setattr(query, "ASK_S_MAX", 0.05)
            assert await one.network.query(2, b"slow") is None
            monkeypatch.setattr(query, "ASK_S_MAX", HELD_S)
            assert await one.network.query(2, b"broken") is None
            monkeypatch.setattr(query, "ANSWER_BYTES_MAX", 5)
            assert await one.network.query(2, b"long") is None
            await two.network.close()
            await until(lambda: bool(one.downs))
            assert await one.network.query(2, b"a") is None

    asyncio.run(run())


class _DyingCall:
    """What gRPC does if the peer dies just after it was sent the question."""

    async def write(self, _question: pb.Question) -> None:
        return

    async def done_writing(self) -> None:
        raise grpc.aio.InternalError

    def cancel(self) -> None:
        return


class _ForgottenCall(_DyingCall):
    """What gRPC may do instead: it never tells."""

    async def done_writing(self) -> None:
        await asyncio.Event().wait()


class _DyingChannel:
    def __init__(self, call: type[_DyingCall]) -> None:
        self._call = call

    def stream_stream(self, *_: object, **__: object) -> Callable[..., _DyingCall]:
        return lambda **_: self._call()


@pytest.mark.parametrize("call", [_DyingCall, _ForgottenCall])
def test_peer_that_dies_in_the_middle_of_a_question_does_not_answer(
    call: type[_DyingCall], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(query, "ASK_S_MAX", 0.01)

    async def run() -> list[bytes] | None:
        async with asyncio.timeout(HELD_S / 10):
            return await query.query(_DyingChannel(call), b"a")  # type: ignore[arg-type]

    assert asyncio.run(run()) is None


def test_stranger_is_not_answered() -> None:
    """Only a connection whose caller has proved to know the secret may ask."""

    async def run() -> None:
        async with pair(answers=_answers) as (one, two):
            await until(lambda: bool(one.ups))
            async with grpc.aio.insecure_channel(f"127.0.0.1:{two.network.port}") as channel:
                assert await query.query(channel, b"a") is None
                call = channel.stream_stream(
                    f"/{SERVICE}/{ASK_METHOD}", request_serializer=pb.Question.SerializeToString
                )()
                assert await call.code() is grpc.StatusCode.UNAUTHENTICATED

    asyncio.run(run())
