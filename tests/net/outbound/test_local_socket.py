"""The connection of a link to its own node's listener."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from node.net.client_socket import READ_BYTES_MAX, WRITE_HIGH_WATER_BYTES
from node.net.outbound import local_socket
from node.net.outbound.local_socket import LocalSocket
from node.protocols.amqp091.session.session import AmqpSession
from node.session.interfaces import Close, PauseReading, ResumeReading, Write
from tests.leftovers import no_cycles
from tests.net.loops import run
from tests.net.outbound.events import Events, passes, until
from tests.net.recording_server import Server


def play(scenario: Callable[[Server, LocalSocket, Events], Awaitable[None]]) -> None:
    async def main() -> None:
        node, events = Server(), Events()
        node.socket.close()
        await scenario(
            node, LocalSocket(node.listener.accept(AmqpSession), events, node.listener.pacer), events
        )

    run(main())


def test_neither_side_runs_inside_the_other() -> None:
    async def scenario(node: Server, socket: LocalSocket, events: Events) -> None:
        socket.write(b"ask")
        node.listener.execute([Write(1, [b"ans", b"wer"])])
        assert node.frontend.received == events.data == b""
        await passes()
        assert (bytes(node.frontend.received), bytes(events.data)) == (b"ask", b"answer")

    play(scenario)


def test_link_waits_behind_other_clients_and_reads_a_bounded_part_in_each_step() -> None:
    async def scenario(node: Server, _socket: LocalSocket, events: Events) -> None:
        await passes()
        pacer, seen = node.listener.pacer, list[int]()
        pacer.left_s = 0
        node.listener.execute([Write(1, [bytes(3 * READ_BYTES_MAX)]), Close(1)])
        pacer.defer(lambda: seen.append(len(events.data)))
        while not events.reasons:
            await asyncio.sleep(0)
            seen.append(len(events.data))
        assert sorted(set(seen)) == [step * READ_BYTES_MAX for step in range(4)]

    play(scenario)


def test_paused_node_gets_the_last_bytes_of_a_closed_link_later() -> None:
    async def scenario(node: Server, socket: LocalSocket, events: Events) -> None:
        data = bytes(range(256)) * (READ_BYTES_MAX // 64)
        node.listener.execute([PauseReading(1), Write(1, [b"late"])])
        socket.write(data)
        socket.close()
        await passes()
        node.listener.execute([ResumeReading(1)])
        assert not node.frontend.received
        await until(lambda: ("disconnect", 1) in node.frontend.calls)
        assert node.frontend.received == data
        assert not events.data and not events.reasons

    play(scenario)


def test_closed_link_does_not_wait_for_ever(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(node: Server, socket: LocalSocket, _events: Events) -> None:
        node.listener.execute([PauseReading(1)])
        socket.write(b"never read")
        socket.close()
        await until(lambda: ("disconnect", 1) in node.frontend.calls)

    monkeypatch.setattr(local_socket, "LINGER_S", 0.01)
    play(scenario)


def test_link_that_does_not_read_is_a_slow_client() -> None:
    async def scenario(node: Server, socket: LocalSocket, events: Events) -> None:
        socket.set_reading(is_reading=False)
        node.listener.execute([Write(1, [bytes(WRITE_HIGH_WATER_BYTES + 1)])])
        await passes()
        assert node.frontend.unread_bytes[-1] == WRITE_HIGH_WATER_BYTES + 1
        socket.set_reading(is_reading=True)
        assert not events.data
        await passes()
        assert (len(events.data), node.frontend.unread_bytes[-1]) == (WRITE_HIGH_WATER_BYTES + 1, 0)

    play(scenario)


def test_node_learns_of_unread_output_before_it_writes_more() -> None:
    async def scenario(node: Server, _socket: LocalSocket, _events: Events) -> None:
        node.listener.execute([Write(1, [bytes(WRITE_HIGH_WATER_BYTES + 1)])])
        assert node.frontend.unread_bytes[-1:] == [WRITE_HIGH_WATER_BYTES + 1]

    play(scenario)


def test_last_words_of_the_node_come_before_the_loss() -> None:
    async def scenario(node: Server, socket: LocalSocket, events: Events) -> None:
        socket.set_reading(is_reading=False)
        node.listener.execute([Write(1, [b"why"]), Close(1)])
        await passes()
        assert (bytes(events.data), events.reasons) == (b"why", ["this node has closed the connection"])

    play(scenario)


def test_fault_of_a_receiver_ends_only_its_socket() -> None:
    async def scenario(node: Server, _socket: LocalSocket, events: Events) -> None:
        LocalSocket(node.listener.accept(AmqpSession), other := Events(), node.listener.pacer)
        node.listener.execute([Write(1, [b"poison"]), Write(2, [b"fine"])])
        await passes()
        assert events.reasons == ["unexpected KeyError: see the log of the link's node"]
        assert [call for call in node.frontend.calls if call[0] == "disconnect"] == [("disconnect", 1)]
        assert other.data == b"fine"

    play(scenario)


def test_closed_socket_leaves_nothing_to_the_collector() -> None:
    async def scenario(node: Server, _socket: LocalSocket, events: Events) -> None:
        with no_cycles():
            LocalSocket(node.listener.accept(AmqpSession), events, node.listener.pacer).close()
            await until(lambda: ("disconnect", 2) in node.frontend.calls)
            await passes()

    play(scenario)
