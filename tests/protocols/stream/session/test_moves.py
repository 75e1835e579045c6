"""Readers, named publishers and stored offsets follow a stream that moves to another shard."""

import pytest

from tests.contract.broker import VHOST, Broker
from tests.protocols.stream import frames as f
from tests.protocols.stream.session.peer import OK, Peer, message
from tests.protocols.stream.session.test_subscribing import MEMBER, take_turn
from tests.sim.cutovers import EACH_HALT, cutover

pytestmark = EACH_HALT


@pytest.fixture
def broker(start) -> Broker:
    return start(shards=2)


def moving(peer: Peer, halt: str):
    return cutover(peer.broker, peer.broker.cores[1].metadata.topology.queue(VHOST, "s").uid, halt)


@pytest.mark.parametrize("properties", [{}, {"filter.0": "a"}])
def test_chunks_that_wait_for_credit_stay_the_same(peer: Peer, halt: str, properties: dict[str, str]) -> None:
    peer.fill()
    for number, value in enumerate("abaab"):
        peer.send(f.publish(0, [(each, message(10 * number + each), value) for each in range(3)]))
    slow = Peer(peer.broker)
    peer.code(f.subscribe, 0, "s", properties=properties)
    slow.code(f.subscribe, 0, "s", properties=properties, credit=1)
    with moving(peer, halt):
        slow.send(f.credit(0))
    slow.send(f.credit(0, 9))
    assert slow.chunks() == peer.chunks() != []


def test_named_publisher_goes_on_without_duplicates(peer: Peer, halt: str) -> None:
    assert peer.code(f.declare_publisher, 0, "s", "ann") is OK
    peer.publish(1, 2)
    with moving(peer, halt):
        assert peer.publish(2, 3) == []
    assert (peer.publish(4), peer.ask(f.query_publisher_sequence, "ann", "s").value) == ([2, 3, 4], 4)
    assert peer.stored() == list(map(message, range(1, 5)))


def test_next_member_finds_the_offset_that_was_stored_in_the_cutover(peer: Peer, halt: str) -> None:
    peer.fill(range(4))
    second = Peer(peer.broker)
    for each in (peer, second):
        each.code(f.subscribe, 0, "s", properties=MEMBER)
    take_turn(peer)
    with moving(peer, halt):
        peer.send(f.store_offset("group", "s", 1))
        peer.link.hang_up()
        second.send(f.query_offset(7, "group", "s"))
    assert second.take(f.QUERY_OFFSET)[0].value == 1
    assert (take_turn(second, (f.OFFSET, 2)), second.offsets()) == ([True], [2, 3])
    second.send(f.store_offset("group", "s", 3))
    assert second.ask(f.query_offset, "group", "s").value == 3


def test_member_takes_its_turn_in_the_cutover(peer: Peer, halt: str) -> None:
    peer.fill(range(3))
    peer.code(f.subscribe, 0, "s", properties=MEMBER)
    with moving(peer, halt):
        assert take_turn(peer, (f.OFFSET, 1)) == [True]
    assert peer.offsets() == [1, 2]
