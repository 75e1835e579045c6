"""The handshake, heartbeats, other requests, and the end of a connection."""

import pytest

from node.connection.lifecycle import ConnectionClosed, ConnectionClosing, Login
from node.errors import AccessRefused, AmqpError, ConnectionForced, NotAllowed, ResourceError
from node.limits import HANDSHAKE_TIMEOUT_MS, INITIAL_FRAME_MAX_BYTES, STREAM_ITEMS_MAX
from node.protocols.stream.connection.events import RenewLogin
from node.protocols.stream.wire import requests
from node.protocols.stream.wire.codes import Code, FrameTooLarge
from node.protocols.stream.wire.requests import OffsetKind, OffsetSpec
from tests.protocols.stream import frames as f
from tests.protocols.stream.connection.peer import Peer
from tests.protocols.stream.frames import Frame


def test_the_handshake_works_byte_by_byte() -> None:
    peer, events = Peer(server_properties={"version": "3.13.7"}), []
    for byte in f.login_frames("ann", "secret", "v", frame_max=4096, heartbeat_s=5, properties={"a": "b"}):
        events += peer.send(bytes([byte]))
    assert events == [Login("PLAIN", "ann", "secret")]
    peer.core.accept_login()
    assert peer.send() == [requests.Open(4, "v")]
    peer.core.accept_open("host", 7)
    assert peer.take() == [
        Frame(f.PEER_PROPERTIES, 1, 1, {"version": "3.13.7"}),
        Frame(f.SASL_HANDSHAKE, 2, 1, ["PLAIN"]),
        Frame(f.SASL_AUTHENTICATE, 3, 1),
        Frame(f.TUNE, None, None, (1 << 20, 60)),
        Frame(f.OPEN, 4, 1, {"advertised_host": "host", "advertised_port": "7"}),
    ]
    assert (peer.core.client_properties, peer.core.frame_max, peer.core.heartbeat_s) == ({"a": "b"}, 4096, 5)


@pytest.mark.parametrize("asked", [0, 1 << 30])
def test_a_client_gets_no_larger_frames_than_were_offered(asked: int) -> None:
    assert Peer().open(asked).core.frame_max == 1 << 20


def test_external_names_the_user_of_the_certificate() -> None:
    peer = Peer(logs_in_by_certificate=True, takes_passwords=False)
    peer.core.certified_user = "ann"
    events = peer.send(
        f.encode(f.SASL_HANDSHAKE, 1), f.encode(f.SASL_AUTHENTICATE, 2, "EXTERNAL", b"\xff" * 4)
    )
    assert (events, peer.take()[0].value) == ([Login("EXTERNAL", "ann", "")], ["EXTERNAL"])


@pytest.mark.parametrize(
    ("data", "answer"),
    [
        (f.authenticate(1, "ann", "x", "EXTERNAL"), (f.SASL_AUTHENTICATE, 7)),
        (f.authenticate(1, "ann", "x\0y"), (f.SASL_AUTHENTICATE, 9)),
        (f.encode(f.OPEN, 1, "/"), (f.CLOSE, 13)),
        (f.create(1, "s"), (f.CLOSE, 13)),
        (f.encode(f.SASL_HANDSHAKE, 1) * 2, (f.CLOSE, 13)),
        (f.u32(INITIAL_FRAME_MAX_BYTES + 1), (f.CLOSE, 14)),
        (b"AMQP\0\0\x09\x01", (f.CLOSE, 14)),
    ],
)
def test_a_wrong_handshake_ends_with_its_code(data: bytes, answer: tuple[int, int]) -> None:
    peer = Peer()
    assert [type(event) for event in peer.send(data)] == [ConnectionClosed]
    assert peer.codes()[-1] == answer and peer.core.closing


@pytest.mark.parametrize("frame_max", [1, 100, 256])
def test_client_that_asks_for_tiny_frames_gets_its_answers(frame_max: int) -> None:
    peer = Peer().open(frame_max)
    peer.send(f.exchange_command_versions(5))
    assert (peer.core.frame_max, [code for _, code in peer.codes()]) == (256, [1])


@pytest.mark.parametrize(
    ("error", "is_logged_in", "answer"),
    [
        (AccessRefused("no"), False, (f.SASL_AUTHENTICATE, 8)),
        (ResourceError("later"), False, (f.SASL_AUTHENTICATE, 6)),
        (NotAllowed("no"), True, (f.OPEN, 12)),
        (ConnectionForced("later"), True, (f.OPEN, 6)),
    ],
)
def test_a_refusal_is_the_answer_to_its_step(error: AmqpError, is_logged_in: bool, answer: object) -> None:
    peer = Peer()
    peer.send(f.login_frames())
    if is_logged_in:
        peer.core.accept_login()
        peer.send()
    peer.core.fail(error)
    assert peer.codes()[-1] == answer and peer.core.closing


def test_heartbeats_do_not_prolong_the_handshake() -> None:
    peer = Peer()
    assert peer.core.receive_data(f.encode(f.HEARTBEAT), HANDSHAKE_TIMEOUT_MS - 1) == []
    assert peer.core.tick(HANDSHAKE_TIMEOUT_MS) == [ConnectionClosed("handshake_timeout")]


def test_heartbeats_are_sent_and_expected() -> None:
    peer = Peer().open(heartbeat_s=2)
    assert peer.core.tick(1000) == [] and peer.codes() == [(f.HEARTBEAT, None)]
    peer.core.receive_data(f.encode(f.HEARTBEAT), 2000)
    assert [bool(peer.core.tick(now_ms)) for now_ms in (3000, 4000, 5000, 6000)] == [False] * 3 + [True]


def test_a_token_is_renewed_by_the_same_mechanism() -> None:
    peer = Peer().open()
    assert peer.send(f.authenticate(7, "", "token")) == [RenewLogin(7, Login("PLAIN", "", "token"))]
    peer.core.answer_renewal(RenewLogin(7, Login("PLAIN", "", "token")), None)
    peer.core.answer_renewal(RenewLogin(8, Login("PLAIN", "", "token")), AccessRefused("no"))
    peer.send(f.authenticate(9, "", "", "EXTERNAL"))
    assert [code for _, code in peer.codes()] == [1, 8, 20, 20]


@pytest.mark.parametrize(
    ("data", "parsed", "value"),
    [
        (f.create(5, "s", {"max-age": "1s"}), requests.Create(5, "s", {"max-age": "1s"}), None),
        (f.delete(5, "é"), requests.Delete(5, "é"), None),
        (f.query_offset(5, "r", "s"), requests.QueryOffset(5, "r", "s"), (1 << 64) - 1),
        (f.query_publisher_sequence(5, "r", "s"), requests.QueryPublisherSequence(5, "r", "s"), 7),
        (f.stream_stats(5, "s"), requests.StreamStats(5, "s"), {"first_chunk_id": -1}),
        (f.route(5, "k", "x"), requests.Route(5, "k", "x"), ["x-0"]),
        (f.partitions(5, "x"), requests.Partitions(5, "x"), ["x-0", "x-1"]),
        (
            f.create_super_stream(5, "x", ["a"], ["0"]),
            requests.CreateSuperStream(5, "x", ["a"], ["0"], {}),
            None,
        ),
        (f.delete_super_stream(5, "x"), requests.DeleteSuperStream(5, "x"), None),
        (
            f.resolve_offset_spec(5, "s", (f.TIMESTAMP, -1)),
            requests.ResolveOffsetSpec(5, "s", OffsetSpec(OffsetKind.TIMESTAMP, -1), {}),
            3,
        ),
    ],
)
def test_a_request_becomes_an_event_and_gets_its_answer(data: bytes, parsed: object, value: object) -> None:
    peer = Peer().open()
    (event,) = peer.send(data)
    assert (type(event), event) == (type(parsed), parsed)
    peer.core.answer(event, Code.OK, value)
    peer.core.answer(event, Code.NO_STREAM)
    answer, refusal = peer.take()
    assert answer == Frame(int.from_bytes(data[4:6]), 5, 1, value)
    assert refusal.code == 2 and not refusal.value


def test_metadata_names_one_broker_as_leader_and_replica() -> None:
    peer = Peer().open(512)
    (request,) = peer.send(f.metadata(5, ["a", "b"]))
    peer.core.answer_metadata(request, "h", 7, {"a": Code.OK, "b": Code.NO_STREAM})
    assert peer.take()[0].value == {"a": (1, ("h", 7), [("h", 7)]), "b": (2, None, [])}


def test_no_answer_exceeds_the_frame_size() -> None:
    peer, names = Peer().open(512), [f"stream-{number}" for number in range(100)]
    peer.core.answer(requests.Partitions(5, "x"), Code.OK, names)
    peer.core.answer_metadata(requests.Metadata(6, names), "h", 7, dict.fromkeys(names, Code.OK))
    assert [type(event) for event in peer.core.take_events()] == [ConnectionClosing]
    peer.core.finish()
    assert peer.codes() == [(f.PARTITIONS, 14), (f.CLOSE, 14)]


def test_a_long_name_refuses_only_its_request() -> None:
    peer = Peer().open()
    assert peer.send(f.create(1, "é" * 128), f.declare_publisher(2, 1, "s", "r" * 256)) == []
    assert peer.codes() == [(f.CREATE, 17), (f.DECLARE_PUBLISHER, 17)]
    assert len(peer.send(f.create(3, "s" * 255))) == 1


@pytest.mark.parametrize(
    ("data", "code"),
    [
        (f.encode(99), 13),
        (f.encode(f.DELETE, 1, "s", version=2), 13),
        (f.encode(f.DELETE, 1, "s", b"!"), 13),
        (f.encode(f.DELETE, 1, "\udcff"), 13),
        (f.encode(f.DELETE, 1, f.u16(9)), 13),
        (f.encode(f.PUBLISH, f.u8(1), 1, f.u64(1), 5), 13),
        (f.subscribe(1, 1, "s", 6), 13),
        (f.subscribe(1, 1, "s", f.NONE), 13),
        (f.tune(), 13),
        (f.u32(3), 13),
        (f.u32(f.FRAME_MAX + 1), 14),
        (f.store_offset("r" * 256, "s", 1), 17),
        (f.metadata(1, ["s"] * (STREAM_ITEMS_MAX + 1)), 17),
    ],
    ids=range(13),
)
def test_a_bad_frame_closes_with_its_code_behind_the_earlier_requests(data: bytes, code: int) -> None:
    peer = Peer().open()
    events = peer.send(f.delete(1, "s"), data, f.delete(2, "s"))
    assert [type(event) for event in events] == [requests.Delete, ConnectionClosed]
    assert peer.codes() == [(f.CLOSE, code)]


def test_an_unfinished_frame_reserves_its_whole_size() -> None:
    peer = Peer().open()
    peer.send(f.u32(100_000), bytes(10))
    assert (peer.core.partial_bytes, peer.core.arrived_bytes) == (100_004, 14)


def test_the_answer_to_close_comes_behind_the_confirms() -> None:
    peer = Peer().open()
    publisher = peer.publisher()
    _, closing = peer.send(f.publish(1, [(7, b"m")]), f.close(8), f.delete(9, "s"))
    assert closing == ConnectionClosing(None) and peer.take() == []
    publisher.confirm([(1, 1)])
    peer.core.finish()
    assert peer.take() == [Frame(f.PUBLISH_CONFIRM, None, None, (1, [7])), Frame(f.CLOSE, 8, 1)]
    assert peer.core.closing and peer.core.client_closes_first


def test_the_socket_closes_when_the_client_answers_close() -> None:
    peer = Peer().open()
    peer.core.fail(FrameTooLarge("offset 7"))
    assert peer.take() == [Frame(f.CLOSE, 1, 14, "FRAME_ERROR - offset 7")]
    assert peer.send(f.delete(1, "s")) == [] and not peer.core.closing
    peer.send(f.encode(f.CLOSE | f.RESPONSE, 1, f.u16(1)))
    assert peer.core.closing


def test_a_client_that_should_reconnect_gets_no_close() -> None:
    peer = Peer().open()
    peer.core.fail(ConnectionForced("the node stops"))
    assert peer.take() == [] and peer.core.closing
