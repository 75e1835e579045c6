"""What polled calls assume of the private API of grpcio (ADR 62)."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import grpc
import pytest

from cluster.transport.polled import IS_GRPCIO_SUPPORTED, PolledCall, PolledChannel
from tests.net.loops import until

if_used = pytest.mark.skipif(
    not IS_GRPCIO_SUPPORTED, reason="this grpcio is used through its public API alone"
)

WINDOW_BYTES = 64 << 10
OPTIONS = [("grpc.http2.bdp_probe", 0), ("grpc.http2.lookahead_bytes", WINDOW_BYTES)]


class Reader:
    """Greets, reads while it may, and ends the call at the message `end`."""

    def __init__(self) -> None:
        self.may_read = asyncio.Event()
        self.received: list[bytes] = []
        self.has_ended = False

    async def serve(self, _requests: object, context: grpc.aio.ServicerContext[bytes, bytes]) -> None:
        try:
            await context.send_initial_metadata(
                (("key-bin", dict(context.invocation_metadata() or ())["key-bin"]),)
            )
            await context.write(b"hello")
            await self.may_read.wait()
            while isinstance(message := await context.read(), bytes) and message != b"end":
                self.received.append(message)
            await context.abort(grpc.StatusCode.DATA_LOSS, "enough", (("why-bin", b"\0"),))
        finally:
            self.has_ended = True


@asynccontextmanager
async def connected() -> AsyncIterator[tuple[Reader, PolledChannel, PolledCall[bytes]]]:
    reader, server = Reader(), grpc.aio.server(options=OPTIONS)
    handler: grpc.RpcMethodHandler[bytes, bytes] = grpc.stream_stream_rpc_method_handler(reader.serve)
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler("test", {"Read": handler}),))
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    channel = PolledChannel(grpc.insecure_channel(f"127.0.0.1:{port}"))
    try:
        call = channel.stream_stream("/test/Read", bytes)(metadata=(("key-bin", b"\1"),))
        assert await call.read() == b"hello"
        yield reader, channel, call
    finally:
        await channel.close()
        await server.stop(None)


async def fill_window(call: PolledCall[bytes]) -> int:
    """Write until the peer's window is full. Returns how many messages that took."""
    for count in range(1, 100):
        call.begin_write(bytes(16 * WINDOW_BYTES))
        try:
            await asyncio.wait_for(call.writable(), 0.1)
        except TimeoutError:
            return count
    raise AssertionError("there is no flow control")


@if_used
def test_headers_messages_and_status_arrive() -> None:
    async def run() -> None:
        async with connected() as (reader, _, call):
            assert (await call.initial_metadata())["key-bin"] == b"\1"
            reader.may_read.set()
            await call.write(b"one")
            await call.write(b"end")
            assert (await call.code(), await call.details()) == (grpc.StatusCode.DATA_LOSS, "enough")
            assert (await call.trailing_metadata())["why-bin"] == b"\0"
            assert (reader.received, await call.read()) == ([b"one"], None)
            with pytest.raises(ConnectionResetError, match="enough"):
                call.begin_write(b"late")

    asyncio.run(run())


@if_used
def test_a_peer_that_does_not_read_never_blocks_the_loop() -> None:
    """The peer shares this loop, so a poll that waited for the write would wait for ever."""

    async def run() -> None:
        async with connected() as (reader, _, call):
            count = await fill_window(call)
            assert not call.is_writable()
            reader.may_read.set()
            await call.writable()
            await until(lambda: len(reader.received) == count)

    asyncio.run(run())


@if_used
def test_close_ends_a_call_whose_write_is_stuck() -> None:
    async def run() -> None:
        async with connected() as (reader, channel, call):
            await fill_window(call)
            ends: list[ConnectionError] = []
            call.on_end = ends.append
            await channel.close()
            await until(lambda: reader.has_ended and len(ends) == 1 and call.is_writable())

    asyncio.run(run())


@if_used
def test_a_write_is_collected_after_the_turn_by_one_poll(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        async with connected() as (reader, _, call):
            reader.may_read.set()
            poll, polls = call._poll, []
            monkeypatch.setattr(call, "_poll", lambda: polls.append(poll()))
            call.begin_write(b"one")
            assert (len(polls), call.is_writing) == (0, True)
            await until(lambda: reader.received == [b"one"])
            assert len(polls) == 1

    asyncio.run(run())
