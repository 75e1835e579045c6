"""A peer may use the window that it was promised, also after its buffer has shrunk."""

import socket

import pytest

from node.net.buffers import kernel
from node.net.buffers.kernel import BASE_BYTES
from node.net.buffers.promises import UNREAD_S
from node.net.buffers.socket_buffers import TURN_BYTES_MAX
from node.session.interfaces import PauseReading, ResumeReading
from tests.net.buffers.site import POOL_BYTES, Site, connected
from tests.net.loops import run, until

pytestmark = pytest.mark.skipif(not kernel.limits().can_unlock, reason="it needs Linux 5.14")


async def send_all(site: Site, client: socket.socket, size_bytes: int) -> None:
    end = len(site.frontend.received) + size_bytes
    while (left_bytes := end - len(site.frontend.received)) > 0:
        total = len(site.frontend.received) + client.send(bytes(min(left_bytes, 1 << 20)))
        await until(lambda total=total: len(site.frontend.received) == total)


def unacknowledged_packets(client: socket.socket) -> int:
    return int.from_bytes(client.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 28)[24:], "little")


async def shrink_and_block(site: Site) -> int:
    """Each client is busy, then idle, and then sends while it is blocked. Returns what they have sent in all."""
    budget = site.listener.buffers
    for conn, (client, own) in enumerate(zip(site.clients, budget._sockets, strict=True), 1):
        await send_all(site, client, 4 << 20)
        budget.receiving.resize(own.receiving, BASE_BYTES)
        site.listener.execute([PauseReading(conn)])
    return len(site.frontend.received) + sum(site.fill(each, bytes(4096)) for each in site.clients)


def test_blocked_peer_has_nothing_left_to_send_again() -> None:
    """Otherwise its TCP would wait ever longer between its attempts, also after the block."""

    async def scenario() -> None:
        async with connected(1) as site:
            budget, (client,) = site.listener.buffers, site.clients
            sent_bytes = await shrink_and_block(site)
            assert unacknowledged_packets(client)
            await until(lambda: budget.poll(0) or not unacknowledged_packets(client))
            assert budget.receiving.size_bytes == 0, "the pool is for those that are read"
            site.listener.execute([ResumeReading(1)])
            await until(lambda: len(site.frontend.received) == sent_bytes)
            assert budget.promises.lent_bytes == 0

    run(scenario())


def test_promises_are_kept_only_as_far_as_the_node_has_memory() -> None:
    async def scenario() -> None:
        async with connected(30) as site:
            budget = site.listener.buffers
            await shrink_and_block(site)
            await until(lambda: budget.poll(0) or budget.promises.lent_bytes > POOL_BYTES * 3 // 4)
            budget.poll(0)
            assert (
                sum(kernel.receive_size(each.socket) - BASE_BYTES for each in budget._sockets) <= POOL_BYTES
            )
        await until(lambda: not budget._sockets)
        assert (budget.promises.lent_bytes, budget.promises.promised) == (0, {})

    run(scenario())


def test_client_that_the_last_resort_closes_cannot_fill_its_buffer_again() -> None:
    """The node reads on while it waits for the client's farewell, but the client may not have noticed yet."""

    async def scenario() -> None:
        async with connected(1) as site:
            budget, (client,) = site.listener.buffers, site.clients
            await send_all(site, client, 1 << 20)
            site.listener.execute([PauseReading(1)])
            site.fill(client, bytes(4096))
            assert budget.shed(1) == 1
            site.listener.execute([ResumeReading(1)])
            await until(lambda: not site.held()[0].received)
            (own,) = budget._sockets
            assert kernel.receive_size(own.socket) < BASE_BYTES
            assert len(site.frontend.received) == 1 << 20

    run(scenario())


def test_near_peer_is_promised_no_more_than_a_turn_reads() -> None:
    """Its messages would only wait in the buffer."""

    async def scenario() -> None:
        async with connected(1, 64 << 20) as site:
            site.clients[0].setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 2 << 20)
            await send_all(site, site.clients[0], 32 << 20)
            (own,) = site.listener.buffers._sockets
            assert own.receiving.size_bytes <= TURN_BYTES_MAX * 1.01

    run(scenario())


async def lend_at_once(site: Site, unread_bytes: int) -> None:
    """The only client has a shrunk buffer, and is not read."""
    budget = site.listener.buffers
    (own,) = budget._sockets
    budget.receiving.resize(own.receiving, POOL_BYTES // 2)
    budget.receiving.resize(own.receiving, BASE_BYTES)
    site.listener.execute([PauseReading(1)])
    site.clients[0].send(bytes(unread_bytes))
    await until(own.receiving.held_bytes)
    own.receiving.checked_s -= UNREAD_S
    budget.poll(0)


def test_heartbeat_that_waits_gets_no_loan() -> None:
    async def scenario() -> None:
        async with connected(1) as site:
            await lend_at_once(site, 8)
            assert site.listener.buffers.promises.lent_bytes == 0

    run(scenario())


def test_empty_buffer_returns_its_loan_and_still_owes_its_promise() -> None:
    """Its client may send too little for another check."""

    async def scenario() -> None:
        async with connected(1) as site:
            budget, unread_bytes = site.listener.buffers, BASE_BYTES // 2 - 1
            (own,) = budget._sockets
            await lend_at_once(site, unread_bytes)
            assert budget.promises.lent_bytes
            site.listener.execute([ResumeReading(1)])
            await until(lambda: len(site.frontend.received) == unread_bytes)
            budget.poll(0)
            assert budget.promises.lent_bytes == 0
            assert kernel.receive_size(own.socket) == own.receiving.size_bytes
            assert budget.promises.promised[own.receiving] >= POOL_BYTES // 2

    run(scenario())
