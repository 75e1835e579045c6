"""Create, Delete, Metadata and StreamStats, and the renewal of a login."""

import pytest

from node.protocols.stream.wire.codes import Code
from node.session.access.readers import TOKEN_RENEWAL_GRACE_MS
from node.session.interfaces import LocalEnd
from tests.auth.oauth.signer import Signer
from tests.contract.broker import ALL_SCOPES, NONE, PASSWORD, USER, VHOST, Broker
from tests.node.parts import requests_of
from tests.protocols.stream import frames as f
from tests.protocols.stream.session.other_protocols import add_classic_queue
from tests.protocols.stream.session.peer import OK, Peer


def test_create_makes_a_stream_and_tells_an_equal_one_from_another(peer: Peer) -> None:
    arguments = {
        "max-age": "3600s",
        "max-length-bytes": "5000",
        "queue-leader-locator": "least-leaders",
        "a": "b",
    }
    codes = [peer.code(f.create, "t", each) for each in (arguments, arguments, {})]
    assert codes == [OK, Code.STREAM_EXISTS, Code.PRECONDITION_FAILED]
    assert peer.broker.cores[1].metadata.topology.queue(VHOST, "t").arguments == {
        "x-queue-type": "stream",
        "x-max-age": "3600s",
        "x-max-length-bytes": 5000,
        "x-queue-leader-locator": "least-leaders",
    }


def test_size_limit_may_be_any_number_of_64_bits(peer: Peer) -> None:
    codes = [peer.code(f.create, "t", {"max-length-bytes": str(each)}) for each in (2**63, 2**63 - 1)]
    assert codes == [Code.PRECONDITION_FAILED, OK]
    assert (
        peer.broker.cores[1].metadata.topology.queue(VHOST, "t").arguments["x-max-length-bytes"] == 2**63 - 1
    )


def test_wrong_creation_is_refused_and_the_log_says_why(peer: Peer, caplog) -> None:
    wrong = [("", {}), ("amq.s", {}), ("t", {"max-length-bytes": "many"}), ("t", {"max-age": "soon"})]
    assert {peer.code(f.create, *each) for each in wrong} == {Code.PRECONDITION_FAILED}
    assert "does not begin with 'amq.'" in caplog.text


@pytest.mark.parametrize("is_exclusive", [False, True])
def test_queue_of_another_type_is_no_stream(peer: Peer, is_exclusive: bool) -> None:
    add_classic_queue(peer.broker, "q", is_exclusive=is_exclusive)
    asked = [(f.delete, "q"), (f.stream_stats, "q"), (f.declare_publisher, 0, "q"), (f.subscribe, 0, "q")]
    assert {peer.code(*each) for each in asked} == {Code.NO_STREAM}
    assert peer.code(f.create, "q") is Code.PRECONDITION_FAILED
    assert peer.ask(f.metadata, ["q"]).value["q"][0] == Code.NO_STREAM


def test_deletion_tells_each_connection_once_on_every_node(start) -> None:
    broker = start(3)
    owner, publisher, reader, both = (Peer(broker, node=node) for node in (1, 2, 3, 3))
    assert [owner.code(f.create, name) for name in "st"] == [OK, OK]
    for each in (publisher, both):
        assert [each.code(f.declare_publisher, *fields) for fields in enumerate("sst")] == [OK] * 3
    for each in (reader, both):
        assert [each.code(f.subscribe, number, "s") for number in range(2)] == [OK] * 2
    assert [owner.code(f.delete, "s") for _ in range(2)] == [OK, Code.NO_STREAM]
    assert [each.lost_streams() for each in (owner, publisher, reader, both)] == [[], ["s"], ["s"], ["s"]]
    assert (both.publish(1), both.errors(), both.publish(1, publisher=2)) == (
        [],
        [(1, Code.NO_PUBLISHER)],
        [1],
    )
    assert [both.code(f.subscribe, 0, "t"), both.code(f.declare_publisher, 0, "t")] == [OK, OK]


def test_metadata_names_the_address_that_the_client_has_reached(peer: Peer) -> None:
    here = ("127.0.0.1", 1)
    assert peer.opened.value == {"advertised_host": "127.0.0.1", "advertised_port": "1"}
    assert peer.ask(f.metadata, ["s", "t"]).value == {
        "s": (OK, here, [here]),
        "t": (Code.NO_STREAM, None, []),
    }
    (session,) = peer.broker.cores[1].frontend.sessions()
    session.local = LocalEnd(session.local.address._replace(host="::ffff:10.0.0.9"))
    assert session._advertised == ("10.0.0.9", 1)
    session.local = session.local._replace(tls_server_name="mq.example.com")
    assert session._advertised == ("mq.example.com", 1)


def test_all_nodes_name_the_advertised_address(start) -> None:
    broker, there = (
        start(3, stream_advertised_host="lb.example", stream_advertised_port=15552),
        ("lb.example", 15552),
    )
    for peer in [Peer(broker, node=node) for node in (1, 3)]:
        peer.code(f.create, "s")
        assert peer.opened.value == {"advertised_host": "lb.example", "advertised_port": "15552"}
        assert peer.ask(f.metadata, ["s"]).value == {"s": (OK, there, [there])}


def test_stats_have_the_first_and_the_last_offset(peer: Peer) -> None:
    assert set(peer.ask(f.stream_stats, "s").value.values()) == {-1}
    peer.fill(range(3))
    stats = peer.ask(f.stream_stats, "s").value
    assert (stats["first_chunk_id"], stats["committed_chunk_id"], stats["committed_offset"]) == (0, 2, 2)


@pytest.mark.parametrize("first", [1_000, 1 << 60])
def test_stream_begins_at_its_initial_offset(peer: Peer, first: int) -> None:
    peer.code(f.delete, "s")
    assert peer.code(f.create, "s", {"stream-initial-offset": str(first)}) is OK
    peer.code(f.subscribe, 0, "s", f.NEXT, credit=9)
    peer.fill(range(3))
    assert peer.offsets() == [first, first + 1, first + 2]
    peer.code(f.subscribe, 1, "s", (f.OFFSET, first + 2))
    assert peer.offsets() == [first + 2]
    assert peer.ask(f.stream_stats, "s").value["first_chunk_id"] == first
    core = peer.broker.cores[1]
    record = core.metadata.topology.queue(VHOST, "s")
    core.shards[record.group].rolled_back(5_000)
    assert core.shards[record.group].stream(record.uid).next_offset == first + 5_000_000, (
        "no lost one comes again"
    )


NEEDS = {
    "configure": [(f.create, "s"), (f.delete, "s"), (f.delete, "missing")],
    "write": [(f.declare_publisher, 0, "s"), (f.declare_publisher, 0, "missing")],
    "read": [
        (f.subscribe, 0, "s"),
        (f.subscribe, 0, "missing"),
        (f.stream_stats, "s"),
        (f.resolve_offset_spec, "s", f.FIRST),
        (f.query_offset, "name", "s"),
        (f.query_publisher_sequence, "name", "s"),
    ],
}


@pytest.mark.parametrize("action", NEEDS)
def test_request_needs_its_permission(peer: Peer, action: str) -> None:
    peer.broker.permit(**{action: NONE})
    assert {peer.code(*each) for each in NEEDS[action]} == {Code.ACCESS_REFUSED}
    assert peer.ask(f.metadata, ["s"]).value["s"][0] == OK


def test_metadata_does_not_tell_whether_a_forbidden_stream_exists(peer: Peer) -> None:
    peer.broker.permit(configure=NONE, write=NONE, read=NONE)
    assert {each[0] for each in peer.ask(f.metadata, ["s", "t"]).value.values()} == {Code.ACCESS_REFUSED}


def test_renewed_token_keeps_a_subscription_and_that_of_another_user_ends_it(
    oauth_broker: Broker, signer: Signer
) -> None:
    broker = oauth_broker
    peer = Peer(broker, "", signer.token(*ALL_SCOPES, exp=broker.world.now_ms // 1000 + 2))
    assert [peer.code(f.create, "s"), peer.code(f.subscribe, 0, "s")] == [OK, OK]
    assert peer.code(f.authenticate, "", signer.token(*ALL_SCOPES)) is OK
    broker.wait(2_000 + TOKEN_RENEWAL_GRACE_MS)
    peer.fill(range(1))
    assert peer.offsets() == [0]
    assert peer.code(f.authenticate, "", signer.token(*ALL_SCOPES, sub="other")) is not OK
    assert broker.cores[1].frontend.consumer_count == 0


def test_request_that_the_cluster_does_not_answer_closes_the_connection(peer: Peer, monkeypatch) -> None:
    core = peer.broker.cores[1]
    monkeypatch.setattr(requests_of(core), "timeout_ms", 200)
    monkeypatch.setattr(type(requests_of(core)), "answer", lambda *_: None)
    peer.send(f.stream_stats(7, "s"))
    peer.broker.wait(300)
    assert (peer.frames, peer.link.is_open) == ([], False)


@pytest.mark.parametrize(
    ("user", "password", "code"),
    [
        (USER, PASSWORD, OK),
        (USER, "wrong", Code.AUTHENTICATION_FAILURE),
        ("other", PASSWORD, Code.SASL_CANNOT_CHANGE_USER),
    ],
)
def test_password_that_is_shown_again_is_checked(peer: Peer, user: str, password: str, code: Code) -> None:
    assert peer.code(f.authenticate, user, password) is code
    peer.broker.wait(5_000)
    assert peer.link.is_open == (code is OK)
