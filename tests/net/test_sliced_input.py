"""During an alarm, a client gets only a slice through before it is blocked, whatever layers its port has."""

import asyncio
import contextlib
import socket
import struct
from collections.abc import AsyncIterator, Callable
from functools import partial
from pathlib import Path

import pytest

from node.net.layer import ProtocolFactory
from node.net.sliced_input import SLICE_BYTES
from node.net.websocket.transport import WebSockets
from node.session.interfaces import ResumeReading
from tests.net.loops import LOOPS, run, until
from tests.net.recording_server import Server
from tests.net.tls import echo_server
from tests.net.websocket.samples import endpoint, frame, request

MESSAGES = b"".join(b"publish %d" % number for number in range(1_000))

pytestmark = [
    pytest.mark.parametrize("loop", LOOPS),
    pytest.mark.parametrize("layers", ["tcp", "tls", "websocket", "websocket tls"]),
]


class Site(Server):
    """It has one client."""

    writer: asyncio.StreamWriter
    encode: Callable[[bytes], bytes]

    def send(self, data: bytes) -> None:
        self.writer.write(self.encode(data))

    async def publish_until_blocked(self, data: bytes = MESSAGES) -> None:
        self.send(data)
        await until(lambda: self.listener._sockets[1].is_paused)

    def unblock(self) -> None:
        self.frontend.holds_publishers = False
        self.listener.execute([ResumeReading(1)])


@contextlib.asynccontextmanager
async def alarmed(layers: str, directory: Path) -> AsyncIterator[Site]:
    site, tls = Site(), echo_server.Server(directory)

    def wrap(factory: ProtocolFactory) -> ProtocolFactory:
        if "websocket" in layers:
            factory = WebSockets().wrap(factory, endpoint())
        return tls.contexts.wrap_for_clients(factory) if "tls" in layers else factory

    await site.start([site.socket], wrap)
    context = tls.context() if "tls" in layers else None
    reader, site.writer = await asyncio.open_connection(echo_server.HOST, site.port, ssl=context)
    site.encode = frame if "websocket" in layers else bytes
    if "websocket" in layers:
        site.writer.write(request())
        await reader.readuntil(b"\r\n\r\n")
    await until(lambda: bool(site.frontend.calls))
    site.frontend.holds_publishers = True
    site.frontend.on_alarm(is_on=True)
    await until(lambda: not site.listener.pacer.waiting)
    try:
        yield site
    finally:
        site.writer.transport.abort()
        site.listener.close()
        tls.contexts.close()


@pytest.mark.parametrize("has_alarm_ended", [False, True])
def test_publisher_gets_one_slice_through_and_later_the_rest(
    has_alarm_ended: bool, layers: str, loop: str, tmp_path: Path
) -> None:
    async def scenario() -> None:
        async with alarmed(layers, tmp_path) as site:
            await site.publish_until_blocked()
            assert 0 < len(site.frontend.received) <= SLICE_BYTES
            site.frontend.on_alarm(is_on=not has_alarm_ended)
            site.unblock()
            await until(lambda: site.frontend.received == MESSAGES)
            site.send(MESSAGES)
            await until(lambda: site.frontend.received == 2 * MESSAGES)

    run(scenario(), loop)


def test_consumer_is_read_on(layers: str, loop: str, tmp_path: Path) -> None:
    acks = b"".join(b"ack %d" % number for number in range(20_000))

    async def scenario() -> None:
        async with alarmed(layers, tmp_path) as site:
            site.send(acks)
            await until(lambda: site.frontend.received == acks)

    run(scenario(), loop)


def test_large_message_is_followed_by_one_slice(layers: str, loop: str, tmp_path: Path) -> None:
    async def scenario() -> None:
        async with alarmed(layers, tmp_path) as site:
            site.frontend.message_bytes = 100_000
            await site.publish_until_blocked(bytes(100_000) + MESSAGES)
            assert len(site.frontend.received) <= 100_000 + 2 * SLICE_BYTES

    run(scenario(), loop)


def test_reads_are_whole_again_after_the_alarm(layers: str, loop: str, tmp_path: Path) -> None:
    async def scenario() -> None:
        async with alarmed(layers, tmp_path) as site:
            site.frontend.on_alarm(is_on=False)
            site.unblock()
            site.send(MESSAGES)
            await until(lambda: site.frontend.received == MESSAGES)
            assert site.listener._sockets[1]._received.count < len(MESSAGES) // SLICE_BYTES // 2

    run(scenario(), loop)


@pytest.mark.parametrize("is_reset", [False, True])
def test_all_counts_that_a_blocked_client_has_sent_before_it_left(
    is_reset: bool, layers: str, loop: str, tmp_path: Path
) -> None:
    async def scenario() -> None:
        async with alarmed(layers, tmp_path) as site:
            await site.publish_until_blocked()
            linger = partial(site.writer.get_extra_info("socket").setsockopt, socket.SOL_SOCKET)
            linger(socket.SO_LINGER, struct.pack("ii", is_reset, 0))
            site.writer.transport.abort()
            await asyncio.sleep(0)
            site.unblock()
            await until(lambda: ("disconnect", 1) in site.frontend.calls)
            assert site.frontend.received == MESSAGES

    run(scenario(), loop)
