"""What the kernel holds for the real sockets of a listener."""

import asyncio
import errno
import socket
from functools import partial

import pytest

from node.config.addresses import Address
from node.net.buffers import kernel
from node.net.buffers.budget import POOL_DIVISOR
from node.net.buffers.kernel import BASE_BYTES
from node.net.sockets import listen
from node.session.interfaces import Abort, PauseReading, ResumeReading
from tests.net.buffers.site import POOL_BYTES, connected
from tests.net.loops import LOOPS, run, until

PACKET_BYTES = 68 << 10
"""The kernel may exceed a size by one packet."""

pytestmark = [
    pytest.mark.parametrize("loop", LOOPS),
    pytest.mark.skipif(not kernel.limits().can_unlock, reason="it needs Linux 5.14"),
]


@pytest.mark.parametrize("piece_bytes", [30, 64 << 10])
def test_publishers_that_were_busy_and_are_blocked_stay_within_the_pool(piece_bytes: int, loop: str) -> None:
    async def scenario() -> None:
        async with connected(20) as site:
            conns, sent_bytes = range(1, 21), 0
            for _ in range(4):
                sent_bytes += sum(site.fill(each, bytes(64 << 10)) for each in site.clients)
                await until(lambda total=sent_bytes: len(site.frontend.received) == total)
            site.listener.execute([PauseReading(conn) for conn in conns])
            sent_bytes += sum(site.fill(each, bytes(piece_bytes)) for each in site.clients)
            assert 0 < sum(each.received for each in site.held()) < POOL_BYTES + 20 * 2 * BASE_BYTES
            site.listener.execute([ResumeReading(conn) for conn in conns])
            await until(lambda: len(site.frontend.received) == sent_bytes)

    run(scenario(), loop)


@pytest.mark.parametrize("room_bytes", [0, POOL_BYTES])
def test_input_grows_only_into_the_room_of_the_node(room_bytes: int, loop: str) -> None:
    """Publishers that begin on a full node are read once before they are blocked."""

    async def scenario() -> None:
        async with connected(20) as site:
            site.listener.buffers.follow_memory(POOL_BYTES * POOL_DIVISOR, room_bytes=room_bytes)
            sent_bytes = sum(site.fill(each, bytes(64 << 10)) for each in site.clients)
            await until(lambda: len(site.frontend.received) == sent_bytes)
            site.listener.execute([PauseReading(conn) for conn in range(1, 21)])
            for client in site.clients:
                site.fill(client, bytes(4 << 10))
            has_grown = max(each.received for each in site.held()) > 2 * BASE_BYTES
            assert has_grown == bool(room_bytes)

    run(scenario(), loop)


def test_socket_in_the_backlog_takes_little(loop: str) -> None:
    async def scenario() -> None:
        (listening,) = listen(Address("127.0.0.1", 0), "amqp")
        with listening:
            listening.listen()
            with socket.create_connection(listening.getsockname()) as client:
                client.setblocking(False)
                client.send(bytes(1 << 20))
                with listening.accept()[0] as accepted:
                    assert 0 < kernel.held(accepted).received <= 2 * BASE_BYTES

    run(scenario(), loop)


def test_window_opens_beyond_what_an_option_may_set(loop: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its scale is fixed in the handshake, when the buffer is small. Most machines have this `rmem_max`."""
    limits = kernel.limits()._replace(settable_bytes_max=2 * 212_992)
    monkeypatch.setattr(kernel, "limits", lambda: limits)
    size_bytes = 3 << 20

    async def scenario() -> None:
        async with connected(1) as site:
            (own,) = site.listener.buffers._sockets
            assert kernel.lock_receive_size(own.socket, size_bytes) == pytest.approx(size_bytes, rel=0.01)
            site.listener.execute([PauseReading(1)])
            await until(
                lambda: site.fill(site.clients[0], bytes(64 << 10)) >= 0 and site.held()[0].received > 1 << 20
            )
            scales = site.clients[0].getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 7)[6]
            assert 65535 << (scales & 15) >= size_bytes

    run(scenario(), loop)


@pytest.mark.parametrize("count", [1, 30])
def test_older_kernel_keeps_sizing_the_first_buffers(
    count: int, loop: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    limits = kernel.limits()._replace(can_unlock=False)
    monkeypatch.setattr(kernel, "limits", lambda: limits)

    async def scenario() -> None:
        async with connected(count) as site:
            *_, last = site.listener.buffers._sockets
            assert (kernel.receive_size(last.socket) == BASE_BYTES) == (count > 1)

    run(scenario(), loop)


def test_consumers_that_do_not_read_are_full_until_they_do(loop: str) -> None:
    async def scenario() -> None:
        async with connected(10) as site:
            for conn in range(1, 11):
                written_bytes = await site.write_until_full(conn)
            assert sum(each.sending for each in site.held()) < POOL_BYTES + 10 * PACKET_BYTES
            while written_bytes:
                written_bytes -= len(await asyncio.get_running_loop().sock_recv(site.clients[-1], 1 << 20))
            await until(lambda: not site.frontend.is_full)

    run(scenario(), loop)


def test_consumer_that_is_cut_off_leaves_nothing_in_the_kernel(loop: str) -> None:
    async def scenario() -> None:
        async with connected(1) as site:
            await site.write_until_full(1)
            site.listener.execute([Abort(1, "it does not read")])
            error = partial(site.clients[0].getsockopt, socket.SOL_SOCKET, socket.SO_ERROR)
            await until(lambda: error() == errno.ECONNRESET)
            assert site.listener.buffers.sending.size_bytes == 0

    run(scenario(), loop)


def test_last_resort_closes_only_as_many_as_it_must_and_tells_them(loop: str) -> None:
    async def scenario() -> None:
        async with connected(3) as site:
            budget = site.listener.buffers
            site.listener.execute([PauseReading(conn) for conn in (1, 2, 3)])
            site.clients[0].send(b"few")
            site.fill(site.clients[1], bytes(4096))
            assert budget.shed(1 << 30) == 0, "that would not save the node"
            assert (budget.shed(1), budget.shed(1)) == (1, 0)
            ((_, conn, reason),) = [each for each in site.frontend.calls if each[0] == "close"]
            assert conn == 2
            assert "low on memory" in reason

    run(scenario(), loop)
