"""Clients of a node that has no time for them yet, on real sockets."""

import asyncio
import contextlib
import socket
import struct
from collections.abc import AsyncIterator

import pytest

from node.auth.failed_logins import RejectionLog
from node.connection.lifecycle import OPEN
from node.net import admission, paced_input, unfinished_handshakes
from node.net.buffers import kernel
from node.net.layer import Layer
from node.net.websocket.transport import WebSocketTransport
from node.protocols.mqtt.connection.connection import Connection as MqttConnection
from node.protocols.stomp.connection.connection import Connection as StompConnection
from tests.net.loops import run
from tests.net.recording_server import Server


@pytest.fixture(autouse=True)
def _two_slots(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in {"SLOTS_MIN": 2, "SLOTS_MAX": 2, "SLOT_HOLD_S": 1_000}.items():
        monkeypatch.setattr(admission, name, value)


class Crowd(Server):
    def __init__(self) -> None:
        super().__init__()
        self.pacing = self.listener._pacing
        self.clients: list[socket.socket] = []

    async def arrive(self, *hellos: bytes) -> None:
        for hello in hellos:
            self.clients.append(socket.create_connection(("127.0.0.1", self.port)))
            await self.send(hello)

    async def send(self, data: bytes) -> None:
        """From the last client. Returns when the node has read it."""
        wanted = self._read_bytes() + len(data)
        self.clients[-1].sendall(data)
        await self.until(lambda: self._read_bytes() == wanted)

    def _read_bytes(self) -> int:
        return len(self.frontend.received) + self.pacing.kept_bytes

    def end_last(self, *, is_reset: bool) -> None:
        self.clients[-1].setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", is_reset, 0))
        self.clients[-1].close()


@contextlib.asynccontextmanager
async def serving(wrap: object = None) -> AsyncIterator[Crowd]:
    crowd = Crowd()
    await crowd.start([crowd.socket], wrap)
    try:
        yield crowd
    finally:
        for client in crowd.clients:
            client.close()
        crowd.listener.close()


def test_logins_begin_as_others_end_and_the_newest_first() -> None:
    async def scenario() -> None:
        async with serving() as crowd:
            await crowd.arrive(b"", b"a", b"b", b"c", b"d")
            assert crowd.frontend.received == b"ab", "a silent socket has no slot"
            assert [crowd.frontend.has_unread(conn) for conn in (1, 2, 4)] == [False, False, True]
            crowd.frontend.states[2] = OPEN
            await crowd.until(lambda: crowd.frontend.received == b"abd")
            assert ("admit", 5) in crowd.frontend.calls
            crowd.end_last(is_reset=False)
            await crowd.until(lambda: crowd.frontend.received == b"abdc")

    run(scenario())


def test_logins_that_do_not_end_keep_nobody_out(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        async with serving() as crowd:
            await crowd.arrive(b"a", b"b", b"c")
            monkeypatch.setattr(admission, "SLOT_HOLD_S", 0)
            await crowd.until(lambda: crowd.frontend.received == b"abc")

    run(scenario())


@pytest.mark.parametrize("is_reset", [False, True])
@pytest.mark.parametrize("has_given_up", [False, True])
def test_client_that_closes_while_it_waits(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, has_given_up: bool, is_reset: bool
) -> None:
    monkeypatch.setattr(paced_input, "ABANDONED_AFTER_S", 0 if has_given_up else 1_000)

    async def scenario() -> None:
        async with serving() as crowd:
            await crowd.arrive(b"a", b"b", b"c")
            crowd.end_last(is_reset=is_reset)
            await crowd.until(lambda: ("disconnect", 3) in crowd.frontend.calls)
            assert crowd.frontend.received == (b"ab" if has_given_up else b"abc")
            assert (paced_input.ABANDONED_LOGIN_TEXT in caplog.text) == has_given_up
            assert crowd.pacing.kept_bytes == 0

    run(scenario())


@pytest.mark.parametrize("is_reset", [False, True])
def test_what_follows_a_handshake_counts_however_long_its_client_has_waited(
    monkeypatch: pytest.MonkeyPatch, is_reset: bool
) -> None:
    monkeypatch.setattr(paced_input, "ABANDONED_AFTER_S", 0)

    async def scenario() -> None:
        async with serving() as crowd:
            await crowd.arrive(b"a", b"b", b"c")
            await crowd.send(b"message")
            crowd.end_last(is_reset=is_reset)
            await crowd.until(lambda: ("disconnect", 3) in crowd.frontend.calls)
            assert crowd.frontend.received == b"abcmessage"

    run(scenario())


@pytest.mark.parametrize(
    ("kind", "handshake", "more"),
    [
        (MqttConnection, b"\x10\x80\x01" + bytes(128), b"\x30\x03\0\x01t"),
        (StompConnection, b"\nCONNECT\nhost:/\n\n\0\r\n", b"SEND\ndestination:q\n\n\0"),
        (WebSocketTransport, b"GET /mqtt HTTP/1.1\r\nHost: h\r\n\r\n", b"\x82\x80\0\0\0\0"),
    ],
    ids=["MQTT", "STOMP", "WebSocket"],
)
def test_handshake_is_bare_up_to_its_last_byte(kind: type, handshake: bytes, more: bytes) -> None:
    reader, data = kind.__new__(kind), handshake + more
    for size in range(1, len(data) + 1):
        assert reader.is_bare_handshake(data[:size]) == (size <= len(handshake))


@pytest.mark.parametrize(("room_bytes", "is_served"), [(0, True), (1 << 30, False)])
def test_node_without_room_keeps_little_input_from_back_pressure(room_bytes: int, is_served: bool) -> None:
    async def scenario() -> None:
        async with serving() as crowd:
            kernel.begin_small(crowd.socket)
            crowd.pacing.buffers.follow_memory(1 << 30, room_bytes=room_bytes)
            await crowd.arrive(b"a")
            crowd.pacing.pacer.left_s, crowd.pacing.pacer.is_catching_up = 0, True
            await crowd.send(bytes(9 << 10))
            assert (crowd.frontend.received != b"a") == is_served

    run(scenario())


def test_input_waits_in_order_and_within_its_bound(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(paced_input, "BUFFERED_BYTES_MAX", 3)

    async def scenario() -> None:
        async with serving() as crowd:
            await crowd.arrive(b"a")
            crowd.pacing.pacer.left_s, crowd.pacing.pacer.is_catching_up = 0, True
            await crowd.send(b"bcd")
            assert crowd.frontend.received == b"a"
            await crowd.send(b"e")
            assert crowd.frontend.received == b"abcde"

    run(scenario())


def test_handshake_that_waits_for_the_node_is_not_evicted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(unfinished_handshakes, "WAITING_MAX", 1)
    monkeypatch.setattr(admission.LoginAdmission, "_poll", lambda _: None)
    monkeypatch.setattr(admission.LoginAdmission, "try_admit", lambda *_: False)
    unfinished = unfinished_handshakes.UnfinishedHandshakes(RejectionLog("clients"), evicted="", late="")

    async def scenario() -> None:
        async with serving(lambda factory: lambda: Layer(factory, unfinished)) as crowd:
            await crowd.arrive(b"a", b"b", b"c")
            await asyncio.sleep(0)
            assert crowd.pacing.kept_bytes == 3
            unfinished.close()

    run(scenario())


def test_cohort_keeps_its_order() -> None:
    async def scenario() -> None:
        async with serving() as crowd:
            await crowd.arrive(b"a", b"b", b"c", b"d")
            crowd.frontend.states = {1: OPEN, 2: OPEN}
            await crowd.until(lambda: len(crowd.frontend.received) == 4)
            assert crowd.frontend.received == b"abcd"

    run(scenario())
