"""Super streams are declarations."""

import pytest

from node.broker.metadata import changes
from node.protocols.stream.wire.codes import Code
from tests.contract.broker import VHOST, Broker
from tests.protocols.stream import frames as f
from tests.protocols.stream.session.other_protocols import add_classic_queue
from tests.protocols.stream.session.peer import OK, Peer

STREAMS, KEYS = ["o-west", "o-east", "o-north"], ["w", "e", "n"]


def queues(broker: Broker) -> set[str]:
    return {each.name for each in broker.cores[1].metadata.topology.queues(VHOST)} - {"s"}


def test_it_is_created_routed_and_deleted(peer: Peer) -> None:
    assert [peer.code(f.create_super_stream, "o", STREAMS, KEYS) for _ in range(2)] == [
        OK,
        Code.STREAM_EXISTS,
    ]
    assert peer.ask(f.partitions, "o")[2:] == (OK, STREAMS)
    assert [peer.ask(f.route, key, "o")[2:] for key in "ex"] == [(OK, ["o-east"]), (OK, [])]
    assert (peer.code(f.subscribe, 0, "o-east"), peer.code(f.delete_super_stream, "o")) == (OK, OK)
    assert (peer.lost_streams(), queues(peer.broker)) == (["o-east"], set())
    gone = [(f.partitions, "o"), (f.route, "e", "o"), (f.delete_super_stream, "o"), (f.partitions, "")]
    assert {peer.code(*each) for each in gone} == {Code.NO_STREAM}


def test_creation_that_was_cut_short_anywhere_is_completed(peer: Peer) -> None:
    broker, made = peer.broker, set[tuple[int, int]]()
    for delay_ms in range(100):
        name, hasty = f"o{delay_ms}", Peer(broker)
        streams = [f"{name}-{key}" for key in "ba"]
        session = broker.cores[1].frontend.sessions()[-1]
        broker.world.after(delay_ms, session._abandon)
        hasty.send(f.create_super_stream(9, name, streams, ["1", "2"]))
        bound = len(broker.cores[1].metadata.topology.bindings_from(VHOST, name))
        made.add((len(queues(broker) & {*streams}), bound))
        code = peer.code(f.create_super_stream, name, streams, ["1", "2"])
        assert (code, peer.ask(f.partitions, name).value) == (
            OK if bound < 2 else Code.STREAM_EXISTS,
            streams,
        )
        if bound == 2:
            break
    assert {(1, 0), (2, 0), (2, 1), (2, 2)} <= made


@pytest.mark.parametrize("count", [1, 3])
def test_number_of_its_partitions_never_changes(peer: Peer, count: int) -> None:
    assert peer.code(f.create_super_stream, "o", STREAMS[:2], KEYS[:2]) is OK
    assert peer.code(f.create_super_stream, "o", STREAMS[:count], KEYS[:count]) is Code.STREAM_EXISTS
    assert queues(peer.broker) == set(STREAMS[:2])


def test_refused_creation_makes_nothing(peer: Peer) -> None:
    add_classic_queue(peer.broker, "q")
    wrong = [
        (STREAMS, KEYS[:2]),
        (["a", "a"], KEYS[:2]),
        (["a", "amq.b"], KEYS[:2]),
        ([], []),
        (["a", "q"], KEYS[:2]),
    ]
    assert {peer.code(f.create_super_stream, "o", *each) for each in wrong} == {Code.PRECONDITION_FAILED}
    for permissions in ({"configure": "^o$|west"}, {"configure": "-"}, {"write": "west"}, {"read": "-"}):
        peer.broker.permit(**permissions)
        assert peer.code(f.create_super_stream, "o", STREAMS, KEYS) is Code.ACCESS_REFUSED
    assert (queues(peer.broker), peer.broker.cores[1].metadata.topology.exchange(VHOST, "o")) == ({"q"}, None)


def test_permissions_to_the_exchange_alone_reveal_and_delete_no_partition(peer: Peer) -> None:
    assert peer.code(f.create_super_stream, "o", STREAMS, KEYS) is OK
    peer.broker.permit(configure="^o$", write="^o$", read="^o$")
    asked = [(f.partitions, "o"), (f.route, "e", "o"), (f.delete_super_stream, "o")]
    assert ({peer.code(*each) for each in asked}, queues(peer.broker)) == (
        {Code.ACCESS_REFUSED},
        set(STREAMS),
    )


def test_one_that_was_made_over_amqp_has_its_streams_in_their_order(peer: Peer) -> None:
    add_classic_queue(peer.broker, "q")
    for name, order in {"a": None, "b": "10", "c": 9, "q": 0}.items():
        peer.code(f.create, name)
        arguments = {} if order is None else {"x-stream-partition-order": order}
        peer.broker.change(changes.bind_queue(0, VHOST, name, "amq.direct", "k", arguments, session=0))
    assert peer.ask(f.partitions, "amq.direct").value == ["c", "b", "a"]
    assert peer.code(f.delete_super_stream, "amq.direct") is Code.PRECONDITION_FAILED
    assert peer.ask(f.route, "k", "amq.direct").value == ["a", "b", "c"]
