"""Questions between nodes, for people who look at the whole cluster from one node.

A question travels on the connection of the control lane, where the caller has already proved to know the secret. The
answers go the other way, where no envelopes are, so that no vote waits behind them. An older release does not know
questions, and counts as a node that does not answer.
"""

import asyncio
from collections.abc import AsyncIterator, Callable

import grpc

from cluster.transport.hello import ASK_METHOD, SERVICE
from cluster.wire import peer_pb2 as pb

ASK_S_MAX = 3.0
"""A node whose whole answer is not there by then counts as down."""
ANSWER_BYTES_MAX = 64 << 20
"""A longer answer is given up: it would take the memory that messages need."""

Answers = Callable[[bytes], AsyncIterator[bytes]]
"""Answers a question in parts. Each part is small, so that making it does not hold up the event loop."""


async def no_answers(_question: bytes) -> AsyncIterator[bytes]:
    """For a node that takes part in nothing yet."""
    parts: tuple[bytes, ...] = ()
    for part in parts:
        yield part


async def query(channel: grpc.aio.Channel, question: bytes) -> list[bytes] | None:
    """Ask the peer at the other end of a channel. Returns the parts of its answer; None: there is no whole answer."""
    method = channel.stream_stream(
        f"/{SERVICE}/{ASK_METHOD}",
        request_serializer=pb.Question.SerializeToString,
        response_deserializer=pb.Part.FromString,
    )
    call = method(timeout=ASK_S_MAX)
    parts: list[bytes] = []
    left_bytes = ANSWER_BYTES_MAX
    try:
        # gRPC may never say that the connection broke. Then nothing but this timeout knows who waits.
        async with asyncio.timeout(ASK_S_MAX):
            await call.write(pb.Question(content=question))
            await call.done_writing()
            while isinstance(part := await call.read(), pb.Part):
                parts.append(part.content)
                left_bytes -= len(part.content)
                if left_bytes < 0:
                    return None
            return parts if await call.code() is grpc.StatusCode.OK else None
    except (grpc.aio.AioRpcError, grpc.aio.BaseError, asyncio.InvalidStateError, TimeoutError):
        return None
    finally:
        call.cancel()
