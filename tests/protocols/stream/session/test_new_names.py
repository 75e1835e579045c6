"""A new name of a stored offset or a publisher is growth. A name that the stream has works during an alarm."""

import logging

import pytest

from cluster.replication.envelope import Health
from node.core import NodeCore
from node.protocols.stream.wire.codes import Code
from node.session.flow_control.memory_guard import Room
from node.session.flow_control.stream_names import LOOKUPS_MAX, TOO_MANY_WAITING_TEXT
from tests.contract.broker import VHOST, Broker
from tests.contract.situations import set_alarm
from tests.node.parts import pressure_of
from tests.protocols.stream import frames as f
from tests.protocols.stream.session.other_protocols import amqp091_reader, stomp_reader
from tests.protocols.stream.session.peer import OK, Peer


@pytest.fixture(params=["with a replica", "without"])
def _anywhere(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """A node without a replica of the stream knows no name."""
    if request.param == "without":
        monkeypatch.setattr(NodeCore, "knows_name", lambda *_, **__: False)


def offsets(broker: Broker) -> dict[bytes, int]:
    core = broker.cores[1]
    record = core.metadata.topology.queue(VHOST, "s")
    return {
        name: each.offset - 1 for name, each in core.shards[record.group].stream(record.uid).offsets.items()
    }


@pytest.mark.usefixtures("_anywhere")
def test_offset_with_a_new_name_waits_for_the_end_of_the_alarm_and_holds_up_no_other(peer: Peer) -> None:
    peer.send(f.store_offset("old", "s", 1))
    set_alarm(peer.broker, Health.LOW_ON_MEMORY)
    stores = [f.store_offset(*each) for each in (("new", "s", 5), ("old", "s", 2), ("new", "s", 4))]
    peer.send(*stores, f.query_offset(1, "old", "s"), f.query_offset(2, "new", "s"))
    assert [each[2:] for each in peer.take(f.QUERY_OFFSET)] == [(OK, 2), (Code.NO_OFFSET, 0)]
    assert offsets(peer.broker) == {b"old": 2}
    set_alarm(peer.broker, Health(0))
    assert offsets(peer.broker) == {b"old": 2, b"new": 4}
    assert peer.broker.cores[1].frontend.open_requests == 0


@pytest.mark.usefixtures("_anywhere")
def test_known_name_takes_the_last_offset_of_a_client_that_has_gone_during_an_alarm(peer: Peer) -> None:
    peer.send(f.store_offset("old", "s", 1))
    set_alarm(peer.broker, Health.LOW_ON_MEMORY)
    frontend = peer.broker.cores[1].frontend
    (session,) = frontend.sessions()
    frontend.receive(session.conn, f.query_offset(2, "old", "s") + f.store_offset("old", "s", 2))
    frontend.disconnect(session.conn)
    peer.broker.change()
    assert offsets(peer.broker) == {b"old": 2}


@pytest.mark.each_choice
@pytest.mark.usefixtures("_anywhere")
@pytest.mark.parametrize("is_subscribed", [True, False])
@pytest.mark.parametrize("farewell", [f.close(1), b""], ids=["Close", "none"])
def test_many_known_names_take_their_offsets_when_a_client_leaves_during_an_alarm(
    peer: Peer, farewell: bytes, is_subscribed: bool
) -> None:
    names = [f"r{number}" for number in range(100)]
    peer.send(*[f.store_offset(name, "s", 1) for name in names])
    if is_subscribed:
        assert peer.code(f.subscribe, 0, "s") is OK
    set_alarm(peer.broker, Health.LOW_ON_MEMORY)
    peer.link.send(b"".join([f.store_offset(name, "s", 2) for name in ("new", *names)]) + farewell)
    peer.link.hang_up()
    peer.broker.wait(1_000)
    assert offsets(peer.broker) == {name.encode(): 2 for name in names}
    assert peer.broker.cores[1].frontend.open_requests == 0


@pytest.mark.parametrize("is_subscribed", [True, False])
def test_burst_of_offsets_has_few_lookups_at_once(peer: Peer, is_subscribed: bool) -> None:
    if is_subscribed:
        assert peer.code(f.subscribe, 0, "s") is OK
    set_alarm(peer.broker, Health.LOW_ON_MEMORY)
    frontend = peer.broker.cores[1].frontend
    (session,) = frontend.sessions()
    frontend.receive(session.conn, b"".join([f.store_offset(f"r{number}", "s", 7) for number in range(100)]))
    assert frontend.open_requests == LOOKUPS_MAX + 1


def test_log_names_the_offset_with_a_new_name_whose_client_has_left(
    peer: Peer, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    set_alarm(peer.broker, Health.LOW_ON_MEMORY)
    peer.send(f.store_offset("new", "s", 7))
    peer.link.hang_up()
    peer.broker.wait()
    assert f"has ended: 7 in queue 's' in vhost '{VHOST}', for 'new'" in caplog.text


def test_connection_with_too_many_waiting_offsets_is_closed_and_the_log_names_each(
    peer: Peer, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    frontend = peer.broker.cores[1].frontend
    set_alarm(peer.broker, Health.LOW_ON_MEMORY)
    peer.send(*[f.store_offset(f"r{number}", "s", 7) for number in range(100)])
    assert (frontend.connection_count, frontend.open_requests, frontend.pending_bytes) == (0, 0, 0)
    assert TOO_MANY_WAITING_TEXT in caplog.text
    assert f"has ended: 7 in queue 's' in vhost '{VHOST}', for 'r0'" in caplog.text
    set_alarm(peer.broker, Health(0))
    assert offsets(peer.broker) == {}


def test_offsets_with_new_names_are_read_no_faster_than_memory_is_measured(peer: Peer) -> None:
    frontend = peer.broker.cores[1].frontend
    frontend.set_headroom(Room(20_000, 0), [])
    peer.send(*[f.store_offset(f"r{number}", "s", 7) for number in range(100)])
    assert frontend.open_requests == 1, "one script holds the socket"
    peer.send(f.store_offset("later", "s", 7))
    assert len(offsets(peer.broker)) == 100
    peer.broker.wait_until(lambda: b"later" in offsets(peer.broker))


@pytest.mark.usefixtures("_anywhere")
def test_publisher_needs_a_known_name_during_an_alarm(peer: Peer) -> None:
    peer.send(f.store_offset("reader", "s", 1))
    assert [peer.code(f.declare_publisher, 0, "s", "old"), peer.code(f.delete_publisher, 0)] == [OK, OK]
    set_alarm(peer.broker, Health.LOW_ON_MEMORY)
    codes = [peer.code(f.declare_publisher, 1, "s", name) for name in ("new", "reader", "old")]
    assert codes == [Code.UNAVAILABLE, Code.UNAVAILABLE, OK]


@pytest.mark.usefixtures("_anywhere")
@pytest.mark.parametrize("reader", [amqp091_reader, stomp_reader])
def test_reader_needs_a_known_name_during_an_alarm(peer: Peer, reader) -> None:
    broker = peer.broker
    reader(broker, "old").ack()
    set_alarm(broker, Health.LOW_ON_MEMORY)
    for name in ("new", "old"):
        reader(broker, name).ack()
    assert (list(offsets(broker)), broker.cores[1].frontend.consumer_count) == ([b"old"], 2)


def test_reader_that_stores_too_fast_is_read_again_during_an_alarm(peer: Peer) -> None:
    pressure_of(peer.broker.cores[1])._connection_bytes_max = 10_000
    peer.send(*[f.store_offset(name, "s", 0) for name in "ab"])
    set_alarm(peer.broker, Health.LOW_ON_MEMORY)
    peer.send(*[f.store_offset(name, "s", offset) for offset in range(50) for name in "ab"])
    peer.send(f.store_offset("a", "s", 100))
    assert offsets(peer.broker) == {b"a": 100, b"b": 49}
