"""Readers, named publishers and stored offsets follow a stream that moves to another shard."""

import pytest

from cluster.replication.envelope import Health
from node.broker.metadata.records import MoveReason
from node.core import NodeCore
from tests.contract.broker import VHOST, Broker
from tests.contract.situations import set_alarm
from tests.protocols.stream import frames as f
from tests.protocols.stream.session.groups import MEMBER, try_admit_in_order
from tests.protocols.stream.session.peer import OK, Peer, message
from tests.sim.cluster import WatchedFrontend, divert_effects
from tests.sim.cutovers import EACH_HALT, cutover


@pytest.fixture
def broker(start) -> Broker:
    return start(shards=2)


def moving(peer: Peer, halt: str):
    return cutover(peer.broker, peer.broker.cores[1].metadata.topology.queue(VHOST, "s").uid, halt)


@pytest.mark.each_choice
@EACH_HALT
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


@EACH_HALT
def test_named_publisher_goes_on_without_duplicates(peer: Peer, halt: str) -> None:
    assert peer.code(f.declare_publisher, 0, "s", "ann") is OK
    peer.publish(1, 2)
    with moving(peer, halt):
        assert peer.publish(2, 3) == []
    assert (peer.publish(4), peer.ask(f.query_publisher_sequence, "ann", "s").value) == ([2, 3, 4], 4)
    assert peer.stored() == list(map(message, range(1, 5)))


@EACH_HALT
def test_next_member_finds_the_offset_that_was_stored_in_the_cutover(peer: Peer, halt: str) -> None:
    peer.fill(range(4))
    second = Peer(peer.broker)
    for each in (peer, second):
        each.code(f.subscribe, 0, "s", properties=MEMBER)
    try_admit_in_order(peer)
    with moving(peer, halt):
        peer.send(f.store_offset("group", "s", 1))
        peer.link.hang_up()
        second.send(f.query_offset(7, "group", "s"))
    assert second.take(f.QUERY_OFFSET)[0].value == 1
    assert (try_admit_in_order(second, (f.OFFSET, 2)), second.offsets()) == ([True], [2, 3])
    second.send(f.store_offset("group", "s", 3))
    assert second.ask(f.query_offset, "group", "s").value == 3


@EACH_HALT
def test_known_name_takes_the_offset_of_a_client_that_leaves_in_a_cutover_during_an_alarm(
    peer: Peer, halt: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    peer.send(f.store_offset("old", "s", 1))
    assert peer.code(f.subscribe, 0, "s") is OK
    second = Peer(peer.broker)
    monkeypatch.setattr(NodeCore, "knows_name", lambda *_, **__: False)  # as without a replica
    with moving(peer, halt):
        set_alarm(peer.broker, Health.LOW_ON_MEMORY)
        peer.send(f.store_offset("old", "s", 2))
        peer.link.hang_up()
        peer.broker.wait()
    assert second.ask(f.query_offset, "old", "s").value == 2


@EACH_HALT
def test_member_takes_its_turn_in_the_cutover(peer: Peer, halt: str) -> None:
    peer.fill(range(3))
    peer.code(f.subscribe, 0, "s", properties=MEMBER)
    with moving(peer, halt):
        assert try_admit_in_order(peer, (f.OFFSET, 1)) == [True]
    assert peer.offsets() == [1, 2]


@pytest.mark.parametrize("is_attached", [True, False])
def test_member_gets_its_turn_although_its_node_lags_in_the_source(start, is_attached) -> None:
    broker, late = start(3, shards=2), []
    first = Peer(broker)
    first.code(f.create, "s")
    first.fill(range(2))
    first.code(f.subscribe, 0, "s", properties=MEMBER)
    try_admit_in_order(first)
    record = broker.cores[1].metadata.topology.queue(VHOST, "s")
    uid, source = record.uid, record.group
    core = next(broker.cores[node] for node in (3, 2) if not broker.cores[node].leads(source))
    second = Peer(broker, node=core.node_id)
    if is_attached:
        second.code(f.subscribe, 0, "s", properties=MEMBER)
    divert_effects(core, source, late)
    if not is_attached:
        second.send(f.subscribe(7, 0, "s", properties=MEMBER))
    broker.cores[1].loops.moves.coordinator.begin(
        uid, source=source, target=3 - source, reason=MoveReason.OPERATOR
    )
    broker.wait_until(lambda: core.frontend.moves.is_moving(uid))
    broker.wait(300)
    first.link.hang_up()
    broker.wait(200)
    core.frontend.__class__ = WatchedFrontend
    core.frontend.on_effects(source, late)
    broker.wait_until(lambda: not core.frontend.moves.is_moving(uid))
    broker.wait()
    assert core.metadata.topology.queue(VHOST, "s").group != source
    assert (try_admit_in_order(second, (f.OFFSET, 1)), second.offsets()) == ([True], [1])
