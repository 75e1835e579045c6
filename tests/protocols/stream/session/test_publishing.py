"""Publishers, with and without a name."""

import pytest

from node.broker.queues import commands
from node.limits import STREAM_SUB_ENTRY_BYTES_MAX
from node.protocols.stream.wire.codes import Code
from node.session.flow_control import charges
from node.session.flow_control.memory_guard import Room
from tests.contract.broker import NONE, VHOST, Broker
from tests.contract.drivers import amqp091
from tests.node.parts import context_of, requests_of
from tests.protocols.stream import frames as f
from tests.protocols.stream.session.peer import OK, Peer, message

NAMES = pytest.mark.parametrize("name", ["", "name"], ids=["unnamed", "named"])


def test_without_a_name_each_message_is_stored(peer: Peer) -> None:
    peer.fill(range(2), range(2))
    assert peer.stored() == [message(each) for each in (0, 1, 0, 1)]


def test_named_publisher_goes_on_through_another_node_without_duplicates(start) -> None:
    broker = start(3)
    first, second = Peer(broker), Peer(broker, node=3)
    assert (first.code(f.create, "s"), first.ask(f.query_publisher_sequence, "name", "s")[2:]) == (
        OK,
        (OK, 0),
    )
    assert (first.code(f.declare_publisher, 0, "s", "name"), first.publish(0, 1, 5)) == (OK, [0, 1, 5])
    assert second.ask(f.query_publisher_sequence, "name", "s").value == 5
    assert (second.code(f.declare_publisher, 0, "s", "name"), second.publish(1, 4, 5, 6)) == (
        OK,
        [1, 4, 5, 6],
    )
    assert second.stored() == [message(each) for each in (0, 1, 5, 6)]


def test_sub_entry_is_deduplicated_as_a_whole(peer: Peer) -> None:
    entry = f.publish(0, [(7, f.sub_entry([message(1), message(2)], "gzip"))])
    peer.send(f.declare_publisher(6, 0, "s", "name"), entry, entry)
    assert [each for frame in peer.take(f.PUBLISH_CONFIRM) for each in frame.value[1]] == [7, 7]
    assert peer.stored() == [message(1), message(2)]


def test_connection_has_a_name_once_in_each_stream(peer: Peer) -> None:
    peer.code(f.create, "t")
    codes = [peer.code(f.declare_publisher, number, stream, "name") for number, stream in enumerate("sst")]
    assert codes == [OK, Code.PRECONDITION_FAILED, OK]
    assert [peer.code(f.delete_publisher, 0), peer.code(f.declare_publisher, 1, "s", "name")] == [OK, OK]


@NAMES
def test_requests_need_not_wait_for_their_answers(broker: Broker, name: str) -> None:
    peer, entries = Peer(broker), [(1, message(1))]
    peer.send(
        f.create(6, "s"),
        f.declare_publisher(7, 0, "s", name),
        f.publish(0, entries),
        f.delete_publisher(8, 0),
    )
    assert [each.key for each in peer.frames] == [
        f.CREATE,
        f.DECLARE_PUBLISHER,
        f.PUBLISH_CONFIRM,
        f.DELETE_PUBLISHER,
    ]
    assert peer.stored() == [message(1)]


@NAMES
def test_right_to_the_stream_is_enough_and_its_end_ends_the_publisher(peer: Peer, name: str) -> None:
    peer.broker.permit(write="^s$")
    assert (peer.code(f.declare_publisher, 0, "s", name), peer.publish(1)) == (OK, [1])
    peer.broker.permit(write="^amq.default$")
    assert (peer.publish(2, 3), peer.errors()) == ([], [(2, Code.ACCESS_REFUSED), (3, Code.ACCESS_REFUSED)])
    assert peer.lost_streams() == ["s"]
    peer.broker.permit()
    assert (peer.code(f.declare_publisher, 0, "s", name), peer.publish(2)) == (OK, [2])
    assert peer.stored() == [message(1), message(2)]


def test_its_cached_route_lends_no_right_to_another_protocol(peer: Peer) -> None:
    peer.broker.permit(write="^s$", read=NONE)
    peer.fill(range(1))
    other = peer.broker.client(dialect=amqp091.DIALECTS[0])
    other.driver._amqp.publish(amqp091.CONFIRMED, "", "s", b"x", mandatory=True)
    other.ack()
    assert other.seen == "channel.close 403"


def test_named_publisher_gets_no_confirm_from_a_stream_that_only_the_metadata_still_has(peer: Peer) -> None:
    assert peer.code(f.declare_publisher, 0, "s", "name") is OK
    core = peer.broker.cores[1]
    record = core.metadata.topology.queue(VHOST, "s")
    core.submit(record.group, commands.delete_queue(0, record.uid, if_unused=False, if_empty=False))
    assert (peer.publish(1), peer.errors(), peer.lost_streams()) == ([], [(1, Code.NO_STREAM)], ["s"])


def test_publishers_that_wait_for_their_turn_count_for_back_pressure(peer: Peer, monkeypatch) -> None:
    frontend = peer.broker.cores[1].frontend
    with monkeypatch.context() as patch:
        patch.setattr(type(requests_of(frontend)), "answer", lambda *_: None)
        peer.send(f.create(6, "t"), (f.declare_publisher(7, 0, "t") + f.delete_publisher(8, 0)) * 100)
    assert frontend.pending_bytes >= 100 * charges.PUBLISHER.size_bytes
    frontend.close_all("shutdown")
    peer.broker.change()
    assert frontend.pending_bytes == 0


def test_lack_of_memory_refuses_one_request_and_the_others_go_on(peer: Peer) -> None:
    peer.fill()
    peer.broker.cores[1].frontend.set_headroom(Room(0, 0), [])
    assert {peer.code(f.declare_publisher, 1, "s"), peer.code(f.subscribe, 1, "s")} == {Code.UNAVAILABLE}
    assert peer.publish(1) == [1]


def test_connection_with_all_ids_in_use_leaves_nothing_behind(peer: Peer) -> None:
    frontend = peer.broker.cores[1].frontend
    peer.send(
        *[
            f.declare_publisher(each, each, "s", f"n{each}") + f.subscribe(each, each, "s")
            for each in range(256)
        ]
    )
    assert peer.publish(1, publisher=255) == [1]
    (session,) = frontend.sessions()
    assert (len(peer.chunks()), len(session.publisher_rows()), len(session.subscription_rows())) == (
        256,
        256,
        256,
    )
    assert peer.code(f.close) is OK
    peer.link.hang_up()
    peer.broker.wait()
    assert (frontend.consumer_count, frontend.open_requests, frontend.pending_bytes) == (0, 0, 0)
    assert not context_of(frontend).queue_watchers._by_uid


def test_named_publisher_stores_no_id_behind_an_entry_that_is_refused(peer: Peer, caplog) -> None:
    """Or the retry in smaller batches would be confirmed as a duplicate, and be lost."""
    peer.code(f.declare_publisher, 0, "s", "name")
    large = f.sub_entry([bytes(STREAM_SUB_ENTRY_BYTES_MAX // 8)] * 9, "zstd")
    peer.send(f.publish(0, [(1, message(1)), (2, large), (3, message(3))]), f.publish(0, [(4, message(4))]))
    assert [each for frame in peer.take(f.PUBLISH_CONFIRM) for each in frame.value[1]] == [1]
    assert peer.errors() == [
        (2, Code.FRAME_TOO_LARGE),
        *[(each, Code.PRECONDITION_FAILED) for each in (3, 4)],
    ]
    assert (peer.lost_streams(), "a sub-entry has more than" in caplog.text) == (["s"], True)
    assert (peer.code(f.declare_publisher, 0, "s", "name"), peer.publish(2, 3, 4)) == (OK, [2, 3, 4])
    assert peer.stored() == [message(each) for each in (1, 2, 3, 4)]


def test_client_that_asks_for_larger_frames_writes_and_reads_larger_messages(peer: Peer) -> None:
    large, other = f.data_message(bytes(9 << 20)), Peer(peer.broker, frame_max=1 << 30)
    for each in (peer, other):
        each.fill()
        each.send(f.publish(0, [(1, large)]))
    assert (peer.errors(), other.errors()) == ([(1, Code.FRAME_TOO_LARGE)], [])
    assert other.stored() == [large]


def test_batch_may_exceed_the_frame_size_that_its_client_has_asked_for(peer: Peer) -> None:
    messages = [f.data_message(bytes([each]) * 500_000) for each in range(3)]
    peer.fill()
    peer.send(f.publish(0, list(enumerate(messages))))
    assert peer.stored() == messages
