"""Subscriptions: chunks, credit, and ConsumerUpdate."""

import pytest

from node.message.channel_events import Request
from node.message.properties import BasicProperties
from node.message.records import pack_record
from node.protocols.stream.connection.events import CREDIT_GRANTED, ConsumerUpdateAnswered
from node.protocols.stream.connection.subscription import Subscription
from node.protocols.stream.wire.requests import OffsetKind, OffsetSpec, QueryOffset, StoreOffset
from tests.protocols.stream import frames as f
from tests.protocols.stream.connection.peer import Peer
from tests.protocols.stream.frames import Chunk


def deliver(subscription: Subscription, *bodies: bytes) -> int:
    records = {body: pack_record("", "s", BasicProperties(), body) for body in {*bodies}}
    data = b"..." + b"".join([records[body] for body in bodies])
    built = subscription.build_chunks([data], 3, len(bodies))
    return subscription.send_chunks(built, first_offset=10, time_ms=99, committed_offset=50)


def chunks(peer: Peer) -> list[tuple[int, int]]:
    return [(frame.value.first_offset, len(frame.value.messages)) for frame in peer.take()]


@pytest.mark.parametrize(("version", "committed"), [(1, None), (2, 50)])
def test_a_chunk_has_the_version_that_the_client_knows(version: int, committed: int | None) -> None:
    peer = Peer().open()
    peer.send(f.exchange_command_versions(5, version))
    assert peer.take()[0].value[f.PUBLISH] == (1, 2)
    subscription = peer.subscription(7)
    deliver(subscription, b"a", b"b")
    messages = [f.data_message(b"a"), f.data_message(b"b")]
    assert [frame.value for frame in peer.take()] == [Chunk(7, 10, messages, 99, committed)]
    assert subscription.credit == 9


def test_chunks_fit_the_frame_size_and_wait_for_credit() -> None:
    peer = Peer().open(512)
    subscription = peer.subscription(credit=1)
    size_bytes = deliver(subscription, *[bytes(100)] * 9)
    assert chunks(peer) == [(10, 4)]
    assert (subscription.credit, peer.core.held_bytes) == (0, size_bytes - 57 - 4 * 109)
    assert peer.send(f.credit(1, 3)) == [Request(subscription, CREDIT_GRANTED)]
    assert (chunks(peer), subscription.credit, peer.core.held_bytes) == ([(14, 4), (18, 1)], 1, 0)


def test_a_chunk_has_no_more_messages_than_its_header_can_count() -> None:
    peer = Peer().open()
    deliver(peer.subscription(), *[b""] * 65_536)
    assert chunks(peer) == [(10, 65_535), (65_545, 1)]


def test_a_message_that_fits_no_frame_goes_alone_in_a_larger_one() -> None:
    peer = Peer().open(512)
    largest = bytes(512 - 57 - 4 - 8)
    subscription = peer.subscription()
    deliver(subscription, largest, largest + b"!", b"", b"")
    assert (chunks(peer), subscription.oversized_offset) == ([(10, 1), (11, 1), (12, 2)], 11)


def test_nothing_is_delivered_behind_unsubscribe() -> None:
    peer = Peer().open()
    subscription = peer.subscription(credit=0)
    deliver(subscription, b"held")
    peer.send(f.unsubscribe(5, 1))
    assert deliver(subscription, b"late") == 0
    subscription.finish()
    assert (peer.codes(), peer.core.held_bytes) == ([(f.UNSUBSCRIBE, 1)], 0)


def test_ids_are_checked_by_the_core() -> None:
    peer = Peer().open()
    peer.subscription(1)
    assert peer.send(f.subscribe(1, 1, "t"), f.unsubscribe(2, 9), f.credit(9)) == []
    assert peer.codes() == [(f.SUBSCRIBE, 3), (f.UNSUBSCRIBE, 4), (f.CREDIT, 4)]


@pytest.mark.parametrize(
    ("rest", "start"),
    [
        (f.u16(1) + f.u16(f.OFFSET) + f.u64(7), OffsetSpec(OffsetKind.OFFSET, 7)),
        (f.u16(1) + f.u16(f.NEXT) + f.u64(7), OffsetSpec(OffsetKind.NEXT)),
        (f.u16(1) + f.u16(f.NONE), OffsetSpec(OffsetKind.NONE)),
        (f.u16(15), OffsetSpec(OffsetKind.NONE)),
    ],
)
def test_only_the_first_answer_to_the_latest_update_counts(rest: bytes, start: OffsetSpec) -> None:
    peer = Peer().open()
    subscription = peer.subscription(255)
    subscription.send_consumer_update(False)
    subscription.send_consumer_update(True)
    stale, latest = peer.take()
    assert (stale.value, latest.value) == ((255, False), (255, True))
    answers = [
        f.encode(f.CONSUMER_UPDATE | f.RESPONSE, each.correlation_id, rest)
        for each in (stale, latest, latest)
    ]
    assert peer.send(*answers) == [Request(subscription, ConsumerUpdateAnswered(True, start))]


def test_a_member_that_becomes_inactive_gets_no_held_chunk() -> None:
    peer = Peer().open()
    subscription = peer.subscription(credit=0)
    deliver(subscription, b"held")
    subscription.send_consumer_update(False)
    peer.send(f.credit(1))
    assert peer.codes() == [(f.CONSUMER_UPDATE, None)]


def test_of_offsets_that_are_stored_in_a_row_only_the_last_is_passed_on() -> None:
    row = [f.store_offset("a", "s", offset) for offset in range(1_000)]
    others = f.store_offset("b", "s", 1), f.store_offset("b", "t", 2), f.query_offset(7, "b", "t")
    assert Peer().open().send(b"".join((*row, *others, f.store_offset("b", "t", 3)))) == [
        StoreOffset("a", "s", 999),
        StoreOffset("b", "s", 1),
        StoreOffset("b", "t", 2),
        QueryOffset(7, "b", "t"),
        StoreOffset("b", "t", 3),
    ]
