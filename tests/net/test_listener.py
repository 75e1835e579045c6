"""Client sockets: bytes in, bytes out, back-pressure both ways, and orderly ends."""

import asyncio
import contextlib
import errno
import fcntl
import logging
import socket
import sys
from collections.abc import Awaitable, Callable
from itertools import count, pairwise

import pytest

from node.config.addresses import Address
from node.errors import InternalError
from node.net import acceptor
from node.net.buffers import kernel
from node.net.client_socket import READ_BYTES_MAX, WRITE_HIGH_WATER_BYTES, ClientSocket
from node.net.listener import OVERDRAFT_PER_PAUSE_BYTES, OVERFULL_PAUSE_S, TURN_READ_S_MAX
from node.net.sockets import listen
from node.session.flow_control.unread_deliveries import SocketBacklog
from node.session.interfaces import (
    Abort,
    CheckLogin,
    Close,
    Fault,
    PauseReading,
    ResumeReading,
    StepBacklog,
    Write,
)
from node.system.file_descriptors import DescriptorShares
from tests.leftovers import nothing_left_of
from tests.net.loops import LOOPS, run
from tests.net.recording_server import Server


@pytest.fixture(autouse=True)
def _patient_closes(monkeypatch: pytest.MonkeyPatch) -> None:
    """No close runs out of time, unless its scenario says so."""
    for name in ("CLOSE_GRACE_S", "LINGER_S"):
        monkeypatch.setattr(f"node.net.client_socket.{name}", 3600)


async def _bytes_go_both_ways() -> None:
    server = Server()
    await server.start([server.socket])
    reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
    writer.write(b"hello")
    await server.until(lambda: server.frontend.received == b"hello")
    assert server.frontend.calls == [("connect", 1, "127.0.0.1", True)]
    assert server.wakes > 0
    login = CheckLogin(1, "PLAIN", "guest", "guest", "127.0.0.1")
    server.listener.execute([Write(1, [b"a"]), Write(1, [b"b", b"c"]), login, Write(99, [b"nobody"])])
    assert await reader.readexactly(3) == b"abc"
    assert server.logins == [login]
    server.listener.execute([Write(1, [b"bye"]), Close(1)])
    assert await reader.read() == b"bye"
    writer.close()
    await server.until(lambda: ("disconnect", 1) in server.frontend.calls)
    server.listener.close()


async def _a_ping_is_answered_without_a_turn() -> None:
    server = Server()
    await server.start([server.socket])
    reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
    writer.write(b"pi")
    assert await reader.readexactly(4) == b"pong"
    assert (server.wakes, server.frontend.received) == (0, b"")
    writer.write(b"no")
    await server.until(lambda: server.frontend.received == b"no")
    writer.close()
    await server.until(lambda: ("disconnect", 1) in server.frontend.calls)
    server.listener.close()


async def _client_closes_first_after_close_ok() -> None:
    """amqp091-go reports error 501 if the end of the stream is there before it has closed the socket."""
    server = Server()
    await server.start([server.socket])
    with socket.create_connection(("127.0.0.1", server.port)) as client:
        await server.until(lambda: bool(server.frontend.calls))
        server.listener.execute([Write(1, [b"close-ok"]), Close(1, client_first=True), Write(1, [b"no"])])
        assert await asyncio.to_thread(client.recv, 100) == b"close-ok"
        with pytest.raises(BlockingIOError):
            client.recv(1, socket.MSG_DONTWAIT)
    await server.until(lambda: ("disconnect", 1) in server.frontend.calls)
    server.listener.close()


async def _grace_period_after_close_ok_ends() -> None:
    """A client that never closes sees the end of the stream, and then loses its socket."""
    server = Server()
    await server.start([server.socket])
    reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
    await server.until(lambda: bool(server.frontend.calls))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("node.net.client_socket.CLOSE_GRACE_S", 0.01)
        patch.setattr("node.net.client_socket.LINGER_S", 0.01)
        server.listener.execute([Write(1, [b"close-ok"]), Close(1, client_first=True)])
        assert await reader.read() == b"close-ok"
        await server.until(lambda: ("disconnect", 1) in server.frontend.calls)
    writer.close()
    server.listener.close()


async def _evicted_client_that_reads_late_still_gets_the_reason() -> None:
    server = Server()
    await server.start([server.socket])
    reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
    await server.until(lambda: bool(server.frontend.calls))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("node.net.client_socket.LINGER_S", 0.01)
        server.listener.execute([Write(1, [bytes(16 << 20), b"reason"]), Close(1, awaits_reader=True)])
        await asyncio.sleep(0.05)  # its timer comes after that of the linger
    assert (await reader.readexactly((16 << 20) + len(b"reason"))).endswith(b"reason")
    writer.close()
    server.listener.close()


async def _frames_behind_the_close_reset_nothing() -> None:
    """A client may have more to send than its connection.close; it still reads the answer and a clean end."""
    server = Server()
    await server.start([server.socket])
    reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
    writer.write(b"close")
    await server.until(lambda: server.frontend.received == b"close")
    server.listener.execute(
        [PauseReading(1), Write(1, [b"close-ok"]), Close(1), PauseReading(1), Write(1, [b"no"])]
    )
    await asyncio.sleep(0.05)
    for _ in range(64):
        writer.write(b"x" * 65536)
        await writer.drain()
    assert await reader.read() == b"close-ok"
    assert server.frontend.received == b"close"
    assert ("disconnect", 1) not in server.frontend.calls
    writer.close()
    await server.until(lambda: ("disconnect", 1) in server.frontend.calls)
    server.listener.close()


async def _slow_readers_are_reported() -> None:
    server = Server()
    await server.start([server.socket])
    reader, writer = await asyncio.open_connection("127.0.0.1", server.port, limit=1 << 16)
    await server.until(lambda: bool(server.frontend.calls))
    size = 16 << 20
    server.listener.execute([Write(1, [b"x" * size]), Write(1, [b"x" * size])])
    reported = server.frontend.unread_bytes
    await server.until(lambda: bool(reported) and reported[-1] > size)
    assert reported[-1] + server.frontend.pinned_bytes == 2 * size
    assert len(await reader.readexactly(size)) == size
    server.listener.poll()
    assert WRITE_HIGH_WATER_BYTES < reported[-1] < size
    assert reported[-1] + server.frontend.pinned_bytes == size
    assert server.frontend.is_full
    assert len(await reader.readexactly(size)) == size
    await server.until(lambda: reported[-1] == 0)
    assert (server.frontend.pinned_bytes, server.frontend.is_full) == (0, False)
    writer.close()
    await server.until(lambda: ("disconnect", 1) in server.frontend.calls)
    server.listener.close()


async def _abort_closes_a_client_that_does_not_read() -> None:
    """It reads nothing, so neither a connection.close nor what it was sent can reach it."""
    server = Server()
    await server.start([server.socket])
    with socket.create_connection(("127.0.0.1", server.port)):
        await server.until(lambda: bool(server.frontend.calls))
        server.listener.execute([Write(1, [bytes(16 << 20)]), Abort(1, "it does not read")])
        await server.until(lambda: ("disconnect", 1) in server.frontend.calls)
    server.listener.close()


async def _paused_reading_holds_bytes_back() -> None:
    server = Server()
    await server.start([server.socket])
    _, writer = await asyncio.open_connection("127.0.0.1", server.port)
    await server.until(lambda: bool(server.frontend.calls))
    server.listener.execute([PauseReading(1), PauseReading(1)])
    writer.write(b"later")
    await asyncio.sleep(0.05)
    assert server.frontend.received == b""
    server.listener.execute([ResumeReading(1), ResumeReading(1)])
    await server.until(lambda: server.frontend.received == b"later")
    writer.close()
    server.listener.close()


async def _busy_node_takes_the_step_of_a_backlog_later() -> None:
    server, reads = Server(), []
    server.frontend.receive = lambda _, data: reads.append(data)
    await server.start([server.socket])
    _, writer = await asyncio.open_connection("127.0.0.1", server.port)
    await server.until(lambda: bool(server.frontend.calls))
    server.listener._pacing.pacer.left_s = 0
    server.listener.execute([PauseReading(1), StepBacklog(1)])
    writer.write(b"not read")
    assert reads == []
    await server.until(lambda: bool(reads))
    assert reads == [b""]
    writer.close()
    server.listener.close()


async def _connections_are_bounded() -> None:
    server = Server(connections_max=1)
    await server.start([server.socket])
    _, first = await asyncio.open_connection("127.0.0.1", server.port)
    await server.until(lambda: bool(server.frontend.calls))
    reader, second = await asyncio.open_connection("127.0.0.1", server.port)
    with contextlib.suppress(ConnectionResetError):
        assert await reader.read() == b""
    assert server.frontend.calls == [("connect", 1, "127.0.0.1", True)]
    first.close()
    second.close()
    await server.until(lambda: ("disconnect", 1) in server.frontend.calls)
    server.listener.close()


async def _reserve_is_kept_from_clients() -> None:
    """Above the share of clients one is refused at once, and let in again when another one has gone."""
    lowest = 900  # among the low descriptors, the garbage collector and other threads open gaps at any time

    class High(socket.socket):
        def accept(self) -> tuple[socket.socket, object]:
            client, peer = super().accept()
            with client:
                return socket.socket(fileno=fcntl.fcntl(client, fcntl.F_DUPFD_CLOEXEC, lowest)), peer

    server = Server()
    await server.start([High(fileno=server.socket.detach())])
    first, second, third = [socket.socket() for _ in range(3)]
    shares = DescriptorShares(999, 8, 8, reserve_from=lowest + 1)
    with first, second, third, pytest.MonkeyPatch.context() as patch:
        patch.setattr(acceptor, "budget", lambda: shares)
        first.connect(("127.0.0.1", server.port))
        await server.until(lambda: bool(server.frontend.calls))
        assert server.listener.alarm() is None
        second.connect(("127.0.0.1", server.port))
        second.setblocking(False)
        assert await asyncio.get_running_loop().sock_recv(second, 1) == b""
        assert "999 file descriptors" in (server.listener.alarm() or "")
        first.shutdown(socket.SHUT_RDWR)
        await server.until(lambda: ("disconnect", 1) in server.frontend.calls)
        third.connect(("127.0.0.1", server.port))
        await server.until(lambda: ("connect", 2, "127.0.0.1", True) in server.frontend.calls)
    server.listener.close()


async def _node_that_is_cut_off_closes_a_client_in_the_pass_that_accepts_it() -> None:
    """It needs no turn, and does not wait for other work: a starved node takes seconds for each pass."""
    server = Server()
    await server.start([server.socket])
    pacer, server.frontend.is_cut_off = server.listener.pacer, True
    pacer.is_catching_up = True
    pacer.defer(lambda: None)
    with socket.create_connection(("127.0.0.1", server.port), timeout=30) as client:
        client.sendall(b"hello")
        for _ in range(2):
            await asyncio.sleep(0)
        assert client.recv(1) == b""
    assert (server.frontend.calls, server.wakes, len(pacer.waiting)) == ([], 0, 1)
    pacer.waiting.clear()
    server.frontend.is_cut_off = False
    with socket.create_connection(("127.0.0.1", server.port)):
        await server.until(lambda: bool(server.frontend.calls))
    server.listener.close()


async def _client_waits_while_the_system_cannot_accept_it() -> None:
    """As when the whole machine is out of descriptors. The listener goes on afterwards."""

    class Failing(socket.socket):
        is_failing = True

        def accept(self) -> tuple[socket.socket, object]:
            if self.is_failing:
                raise OSError(errno.ENFILE, "Too many open files in system")
            return super().accept()

    server = Server()
    failing = Failing(fileno=server.socket.detach())
    await server.start([failing])
    with socket.create_connection(("127.0.0.1", server.port)):
        await server.until(lambda: "Too many open files" in (server.listener.alarm() or ""))
        failing.is_failing = False
        await server.until(lambda: bool(server.frontend.calls))
    server.listener.close()


async def _flooding_client_yields_to_the_loop() -> None:
    """However fast a client sends, the loop goes on after `READ_BYTES_MAX`, and nothing is lost."""
    server = Server()
    await server.start([server.socket])
    size, read_max = 64 * READ_BYTES_MAX, 256 << 10  # of either loop, in one call
    seen = [0]

    async def note() -> None:
        while True:
            seen.append(len(server.frontend.received))
            await asyncio.sleep(0)

    def flood() -> None:
        with socket.create_connection(("127.0.0.1", server.port)) as client:
            client.sendall(bytes(size))

    noting = asyncio.create_task(note())
    await asyncio.to_thread(flood)
    await server.until(lambda: ("disconnect", 1) in server.frontend.calls)
    noting.cancel()
    received = len(server.frontend.received)
    most = max(after - before for before, after in pairwise(seen))
    server.listener.close()
    assert (received, most < READ_BYTES_MAX + read_max) == (size, True)


async def _overfull_node_stops_reading_all_sockets() -> None:
    """Also those that have sent nothing yet, and within the same pass of the loop."""
    server = Server()
    server.frontend.overdraft_bytes = 1
    await server.start([server.socket])
    with contextlib.ExitStack() as stack, pytest.MonkeyPatch.context() as patch:
        patch.setattr("node.net.listener.READ_BYTES_MAX", 10)
        patch.setattr("node.net.listener.OVERFULL_PAUSE_S", 3600)
        clients = [
            stack.enter_context(socket.create_connection(("127.0.0.1", server.port))) for _ in range(3)
        ]
        await server.until(lambda: len(server.frontend.calls) == 3)
        for client in clients:
            client.sendall(bytes(10))
        await server.until(lambda: bool(server.frontend.received))
        assert len(server.frontend.received) == 10
        server.listener.close()


async def _user_beyond_its_share_pauses_longer_the_fuller_the_node_is() -> None:
    server, pauses = Server(), dict[int, float]()
    server.frontend.overdraft_bytes, server.frontend.modest = 3 * OVERDRAFT_PER_PAUSE_BYTES, {2}
    await server.start([server.socket])
    with contextlib.ExitStack() as stack, pytest.MonkeyPatch.context() as patch:
        patch.setattr(
            ClientSocket, "pause_for", lambda client, pause_s: pauses.update({client.conn: pause_s})
        )
        for _ in range(2):
            stack.enter_context(socket.create_connection(("127.0.0.1", server.port)))
        await server.until(lambda: len(server.frontend.calls) == 2)
        server.listener.received(1, bytes(READ_BYTES_MAX))
        assert pauses == {1: 4 * OVERFULL_PAUSE_S, 2: OVERFULL_PAUSE_S}
        server.listener.close()


async def _hold_takes_effect_before_the_next_turn() -> None:
    """With over 1,024 readable sockets, the event loop would read a held client 48 times more."""
    server = Server()
    server.frontend.holds_publishers = True
    await server.start([server.socket])
    with socket.create_connection(("127.0.0.1", server.port)) as client:
        client.sendall(b"publish")
        await server.until(lambda: bool(server.frontend.received))
        client.sendall(b" more")
        await server.until(lambda: server.frontend.has_unread(1) or len(server.frontend.received) > 7)
        for _ in range(10):
            await asyncio.sleep(0)
        assert server.frontend.received == b"publish"
        server.listener.close()


async def _long_reads_give_way_to_the_next_turn() -> None:
    server, paused = Server(), list[int]()
    await server.start([server.socket])
    with contextlib.ExitStack() as stack, pytest.MonkeyPatch.context() as patch:
        patch.setattr(ClientSocket, "pause_for", lambda client, _pause_s: paused.append(client.conn))
        for _ in range(2):
            stack.enter_context(socket.create_connection(("127.0.0.1", server.port)))
        await server.until(lambda: len(server.frontend.calls) == 2)
        for read_s in (0.0, TURN_READ_S_MAX / 2, 2 * TURN_READ_S_MAX):
            server.listener.received(1, bytes(READ_BYTES_MAX), read_s)
        assert paused == [2, 1]
        await asyncio.sleep(0)
        server.listener.received(1, bytes(READ_BYTES_MAX), 4 * TURN_READ_S_MAX)
        assert paused == [2, 1]
        server.listener.close()


async def _ended_connections_leave_nothing() -> None:
    """Not even for as long as a client may take to close: that would be 5 s of connections."""
    kernel.limits()  # it stays in its cache
    server = Server()
    await server.start([server.socket])
    with nothing_left_of("node.net"):
        for conn in (1, 2, 3):
            with socket.create_connection(("127.0.0.1", server.port)) as client:
                client.sendall(b"close")
                await server.until(lambda: bool(server.frontend.received))
                server.listener.execute([Write(conn, [b"close-ok"]), Close(conn)])
            await server.until(lambda: server.frontend.calls[-1][0] == "disconnect")
            server.frontend.calls.clear()
            server.frontend.received.clear()
    server.listener.close()


async def _connection_that_ends_in_its_pause_leaves_nothing() -> None:
    """After a read that took long, a client is not read for as long again."""
    server = Server()
    await server.start([server.socket])
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("node.net.client_socket.perf_counter", count(0, 3600).__next__)
        with nothing_left_of("node.net"), socket.create_connection(("127.0.0.1", server.port)) as client:
            client.sendall(b"slow")
            await server.until(lambda: bool(server.frontend.received))
            server.listener.execute([Abort(1, "it is slow")])
            await server.until(lambda: ("disconnect", 1) in server.frontend.calls)
    server.listener.close()


SCENARIOS = [
    _ended_connections_leave_nothing,
    _connection_that_ends_in_its_pause_leaves_nothing,
    _bytes_go_both_ways,
    _a_ping_is_answered_without_a_turn,
    _client_closes_first_after_close_ok,
    _evicted_client_that_reads_late_still_gets_the_reason,
    _grace_period_after_close_ok_ends,
    _frames_behind_the_close_reset_nothing,
    _slow_readers_are_reported,
    _abort_closes_a_client_that_does_not_read,
    _paused_reading_holds_bytes_back,
    _busy_node_takes_the_step_of_a_backlog_later,
    _flooding_client_yields_to_the_loop,
    _overfull_node_stops_reading_all_sockets,
    _user_beyond_its_share_pauses_longer_the_fuller_the_node_is,
    _hold_takes_effect_before_the_next_turn,
    _long_reads_give_way_to_the_next_turn,
    _connections_are_bounded,
    _reserve_is_kept_from_clients,
    _node_that_is_cut_off_closes_a_client_in_the_pass_that_accepts_it,
    _client_waits_while_the_system_cannot_accept_it,
]


@pytest.mark.each_choice
@pytest.mark.parametrize("loop", LOOPS)
@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.__name__.strip("_"))
def test_sockets(scenario: Callable[[], Awaitable[None]], loop: str) -> None:
    """Each scenario on both event loops: uvloop's transports are not asyncio's."""
    run(scenario(), loop)


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells what it has not sent")
@pytest.mark.parametrize("loop", LOOPS)
def test_what_the_kernel_keeps_for_a_client_counts_as_waiting(loop: str) -> None:
    size_bytes = 1 << 20

    async def scenario() -> None:
        server = Server()
        await server.start([server.socket])
        with socket.socket() as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            client.connect(("127.0.0.1", server.port))
            client.setblocking(False)
            await server.until(lambda: bool(server.frontend.calls))
            server.listener.execute([Write(1, [bytes(size_bytes)])])
            await asyncio.sleep(0)
            assert size_bytes - (64 << 10) < server.frontend.backlog_of(1).waiting_bytes <= size_bytes
            left_bytes = size_bytes
            while left_bytes:
                left_bytes -= len(await asyncio.get_running_loop().sock_recv(client, left_bytes))
            assert server.frontend.backlog_of(1) == SocketBacklog(size_bytes, 0)
        assert server.frontend.backlog_of(99) == SocketBacklog()
        server.listener.close()

    run(scenario(), loop)


def test_fault_of_the_node_goes_to_the_log(caplog: pytest.LogCaptureFixture) -> None:
    """Once, however many clients meet it, and also when they have gone meanwhile."""
    error = InternalError("entry 7 is missing")
    error.__cause__ = KeyError(7)
    error.add_note("client 10.0.0.1:4242")
    server = Server()
    with server.socket, caplog.at_level(logging.ERROR):
        server.listener.execute([Fault("connection", "KeyError in locate", error)] * 3)
    assert len(caplog.records) == 1
    for fact in (
        "a client's connection ends",
        "KeyError in locate",
        "entry 7 is missing",
        "KeyError: 7",
        "client 10.0.0.1:4242",
    ):
        assert fact in caplog.text


def _has_ipv6() -> bool:
    with contextlib.suppress(OSError), socket.create_server(("::1", 0), family=socket.AF_INET6):
        return True
    return False


@pytest.mark.skipif(not _has_ipv6(), reason="this machine has no IPv6")
@pytest.mark.parametrize("host", ["0.0.0.0", "::"])
@pytest.mark.parametrize(("caller", "shown"), [("127.0.0.1", "127.0.0.1"), ("::1", "[::1]")])
def test_every_address_means_both_families(host: str, caller: str, shown: str) -> None:
    """A client of IPv4 has its own address, and no mapped one."""

    async def scenario(port: int) -> None:
        server = Server()
        server.socket.close()
        await server.start(listen(Address(host, port), "amqp"))
        with socket.create_connection((caller, port)):
            await server.until(lambda: bool(server.frontend.calls))
        assert server.frontend.calls == [("connect", 1, shown, True)]
        server.listener.close()

    with socket.socket(socket.AF_INET6) as reserved:  # a port that is free in both families, and stays so
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        reserved.bind(("::", 0))
        run(scenario(reserved.getsockname()[1]))


@pytest.mark.parametrize("host", ["0.0.0.0", "::"])
def test_every_address_is_ipv4_on_a_kernel_without_ipv6(host: str, monkeypatch: pytest.MonkeyPatch) -> None:
    class OnlyIpv4(socket.socket):
        def __init__(self, family: int, kind: int) -> None:
            if family == socket.AF_INET6:
                raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")
            super().__init__(family, kind)

    monkeypatch.setattr(socket, "socket", OnlyIpv4)
    (opened,) = listen(Address(host, 0), "amqp")
    with opened:
        assert opened.family == socket.AF_INET
