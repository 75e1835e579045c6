"""A connection decompresses in steps, which obey flow control."""

from collections.abc import Callable

import pytest

from cluster.replication.envelope import Health
from node.broker.metadata.records import Scope
from node.protocols.stream.connection import unpacking
from node.session.flow_control.publish_rate_limit import CHUNK_BYTES
from tests.contract.situations import set_alarm
from tests.node.parts import context_of
from tests.protocols.stream import frames as f
from tests.protocols.stream.session.peer import OK, Peer

IDS = list(range(20))
BODIES = [f.data_message(bytes(5000))] * 2
FRAME = f.publish(0, [(number, f.sub_entry(BODIES, "zstd")) for number in IDS])


@pytest.fixture(autouse=True)
def small_steps(peer: Peer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(unpacking, "STEP_BYTES", 20_000)
    assert peer.code(f.declare_publisher, 0, "s", "name") is OK


def confirmed(peer: Peer) -> list[int]:
    return [number for frame in peer.frames if frame.key == f.PUBLISH_CONFIRM for number in frame.value[1]]


def run_until(peer: Peer, is_reached: Callable[[], bool]) -> None:
    """Steps follow each other within a millisecond."""

    async def run() -> None:
        for _ in range(1000):
            if is_reached():
                return
            peer.broker.world.run(steps=1)
        raise AssertionError

    peer.broker.loop.run_until_complete(run())


def test_all_is_stored_in_order_and_the_socket_is_read_again(peer: Peer) -> None:
    frontend = peer.broker.cores[1].frontend
    peer.link.send(FRAME + f.publish(0, [(20, b"last")]))
    run_until(peer, lambda: frontend.pending_bytes > 0)
    assert len(confirmed(peer)) < len(IDS) and frontend.partial_bytes and context_of(frontend).gate.paused
    peer.broker.wait_until(lambda: confirmed(peer) == [*IDS, 20])
    assert peer.stored() == [*BODIES * len(IDS), b"last"]
    assert (frontend.partial_bytes, frontend.pending_bytes) == (0, 0)


def test_the_socket_is_read_again_if_more_bytes_have_come_before_the_last_step(
    peer: Peer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One turn may have several reads of a socket: with TLS, or with a publish rate limit."""
    monkeypatch.setattr(unpacking, "PIECE_BYTES", 1)
    monkeypatch.setattr(unpacking, "STEP_BYTES", 12_000)
    peer.broker.limit(Scope.USER, "max-publish-rate", 1000)
    batch = f.publish(0, [(0, f.sub_entry(BODIES, "zstd"))])
    peer.send(batch, f.publish(0, [(1, f.data_message(bytes(CHUNK_BYTES)))]))
    peer.broker.wait_until(lambda: confirmed(peer) == [0, 1])
    peer.send(f.publish(0, [(2, b"later")]))
    assert confirmed(peer) == [0, 1, 2]


def test_an_alarm_stops_the_steps(peer: Peer) -> None:
    set_alarm(peer.broker, Health.LOW_ON_MEMORY)
    peer.send(FRAME)
    peer.broker.wait(3000)
    assert len(confirmed(peer)) <= 1
    set_alarm(peer.broker, Health(0))
    peer.broker.wait_until(lambda: confirmed(peer) == IDS)


def test_an_alarm_lets_only_the_batch_under_way_end(peer: Peer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(unpacking, "PIECE_BYTES", 1)
    monkeypatch.setattr(unpacking, "STEP_BYTES", 12_000)
    set_alarm(peer.broker, Health.LOW_ON_MEMORY)
    peer.send(FRAME)
    peer.broker.wait(500)
    assert (confirmed(peer), peer.broker.cores[1].frontend.pending_bytes) == ([0], 0)


def test_the_publish_rate_paces_the_steps(peer: Peer) -> None:
    peer.broker.limit(Scope.USER, "max-publish-rate", 10)
    peer.send(FRAME)
    assert 5 <= len(confirmed(peer)) <= 8
    peer.broker.wait_until(lambda: confirmed(peer) == IDS)


def test_what_a_client_has_sent_before_it_hung_up_is_stored(peer: Peer) -> None:
    frontend = peer.broker.cores[1].frontend
    (session,) = frontend.sessions()
    frontend.receive(session.conn, FRAME)
    assert frontend.hang_up(session.conn), "the session stays"
    peer.broker.wait_until(lambda: not frontend.connection_count)
    assert Peer(peer.broker).stored() == BODIES * len(IDS)


def test_a_closed_connection_leaves_nothing_behind(peer: Peer) -> None:
    frontend = peer.broker.cores[1].frontend
    peer.link.send(FRAME)
    run_until(peer, lambda: frontend.pending_bytes > 0)
    assert frontend.partial_bytes
    frontend.close_all("the node stops")
    peer.broker.wait_until(lambda: not frontend.connection_count)
    assert (frontend.partial_bytes, frontend.pending_bytes, frontend.open_requests) == (0, 0, 0)
