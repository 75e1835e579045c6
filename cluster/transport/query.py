"""Queries between nodes, for the cluster-wide views of the management API.

A query uses the connection of the control lane, which is already authenticated. Responses flow against the direction
of the envelopes, so no vote waits behind them.
"""

import asyncio
from collections.abc import AsyncIterator, Callable

import grpc

from cluster.transport.hello import QUERY_METHOD, SERVICE
from cluster.wire import peer_pb2 as pb

QUERY_TIMEOUT_S = 3.0
"""For each part of the response. After it, the node counts as down."""
RESPONSE_S_MAX = 300.0
RESPONSE_BYTES_MAX = 64 << 20
"""A longer response is dropped: it would take the memory that messages need."""

QueryHandler = Callable[[bytes], AsyncIterator[bytes]]
"""Streams the response to a query in small parts, so that none blocks the event loop."""


async def ignore_query(_request: bytes) -> AsyncIterator[bytes]:
    """For a node that is still in discovery."""
    parts: tuple[bytes, ...] = ()
    for part in parts:
        yield part


async def query(channel: grpc.aio.Channel, request: bytes) -> list[bytes] | None:
    """Returns the parts of the peer's response; None if it is incomplete."""
    method = channel.stream_stream(
        f"/{SERVICE}/{QUERY_METHOD}",
        request_serializer=pb.QueryRequest.SerializeToString,
        response_deserializer=pb.QueryResponse.FromString,
    )
    call = method(timeout=RESPONSE_S_MAX)
    parts: list[bytes] = []
    left_bytes = RESPONSE_BYTES_MAX
    try:
        # gRPC may never report a broken connection. Then only this timeout ends the wait.
        async with asyncio.timeout(QUERY_TIMEOUT_S) as silence:
            await call.write(pb.QueryRequest(content=request))
            await call.done_writing()
            while isinstance(part := await call.read(), pb.QueryResponse):
                silence.reschedule(asyncio.get_running_loop().time() + QUERY_TIMEOUT_S)
                parts.append(part.content)
                left_bytes -= len(part.content)
                if left_bytes < 0:
                    return None
            return parts if await call.code() is grpc.StatusCode.OK else None
    except grpc.aio.AioRpcError, grpc.aio.BaseError, asyncio.InvalidStateError, TimeoutError:
        return None
    finally:
        call.cancel()
