"""A connection decompresses in steps, which obey flow control."""

import pytest

from cluster.replication.envelope import Health
from node.protocols.stream.connection import unpacking
from tests.contract.test_alarms import set_alarm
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


def test_all_is_stored_in_order_and_the_socket_is_read_again(peer: Peer) -> None:
    frontend = peer.broker.cores[1].frontend
    peer.link.send(FRAME + f.publish(0, [(20, b"last")]))
    peer.broker.wait_until(lambda: bool(confirmed(peer)))
    assert len(confirmed(peer)) < len(IDS) and frontend.partial_bytes and frontend.context.pressure.paused
    peer.broker.wait_until(lambda: confirmed(peer) == [*IDS, 20])
    assert peer.stored() == [*BODIES * len(IDS), b"last"]
    assert (frontend.partial_bytes, frontend.pending_bytes) == (0, 0)


def test_an_alarm_stops_the_steps(peer: Peer) -> None:
    set_alarm(peer.broker, Health.LOW_ON_MEMORY)
    peer.send(FRAME)
    peer.broker.wait(3000)
    assert len(confirmed(peer)) <= 1
    set_alarm(peer.broker, Health(0))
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
    peer.broker.wait_until(lambda: bool(confirmed(peer)))
    frontend.close_all("the node stops")
    peer.broker.wait_until(lambda: not frontend.connection_count)
    assert (frontend.partial_bytes, frontend.pending_bytes, frontend.open_requests) == (0, 0, 0)
