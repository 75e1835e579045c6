"""Transfers from the client, and their outcomes."""

from typing import Any

import pytest

from node.limits import AMQP10_WINDOW_FRAMES, ASSEMBLY_MESSAGES_MAX
from node.protocols.amqp10.connection.events import Transfers
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.sections import Message, data_body, encode_message
from tests.protocols.amqp10.client import WRAP, Link, data_message
from tests.protocols.amqp10.connection.peers import CREDIT, Peers


def senders(count: int = 1, first_id: int = 0, **options: Any) -> tuple[Peers, list[Link]]:
    peers = Peers(**options).connected()
    session = peers.client.begin(first_id=first_id)
    links = [session.sender("q", initial_delivery_count=first_id) for _ in range(count)]
    peers.talk()
    return peers, links


def bursts(peers: Peers) -> list[tuple[int, list[bytes]]]:
    peers.talk()
    return [(event.first_seq, event.messages) for event in peers.take(Transfers)]


def test_outcomes_are_joined_across_links() -> None:
    peers, (one, two) = senders(2)
    for link in one, one, two, two:
        link.send(b"m")
    one.send(b"s", settled=True)
    assert bursts(peers) == [(1, [b"m", b"m"]), (3, [b"m", b"m"]), (0, [b"s"])]
    peers.end_of(two).settle(4, 4, p.RELEASED)
    peers.end_of(two).confirm([(3, 3)])
    peers.end_of(one).confirm([(1, 2)])
    assert [(body.first, body.last, body.state) for body in peers.talk()] == [
        (0, 2, p.ACCEPTED),
        (3, 3, p.RELEASED),
    ]


def test_counters_of_a_sender_wrap() -> None:
    peers, (link,) = senders(first_id=WRAP - 2)
    ids = [link.send(b"m") for _ in range(5)]
    peers.end_of(link).confirm([(first, first + len(messages) - 1) for first, messages in bursts(peers)])
    peers.end_of(link).grant(CREDIT)
    peers.talk()
    assert link.outcomes == dict.fromkeys(ids, p.ACCEPTED)
    assert (link.flows[-1].next_incoming_id, link.flows[-1].delivery_count, link.credit) == (3, 3, CREDIT)


def test_frames_of_links_interleave_and_are_all_reserved() -> None:
    peers, (one, two) = senders(2)
    message = encode_message(Message(application_properties={"a": 1}, body=data_body(bytes(5000))))
    one.start(message[:100], more=True)
    two.start(message[:200], more=True)
    assert (bursts(peers), peers.core.partial_bytes) == ([], 2 * len(message))
    two.transfer(message[200:], settled=True)
    one.transfer(message[100:])
    assert (bursts(peers), peers.core.partial_bytes) == ([(0, [message]), (1, [message])], 0)


def test_last_frame_may_repeat_the_id_and_tag() -> None:
    peers, (link,) = senders()
    link.start(b"a", more=True)
    link.transfer(b"b", delivery_id=0, delivery_tag=b"0", message_format=0)
    link.send(b"c")
    assert bursts(peers) == [(1, [b"ab"]), (2, [b"c"])]


def test_aborted_delivery_frees_its_memory_and_credit() -> None:
    peers, (link,) = senders()
    link.start(b"a", more=True)
    link.transfer(b"b", aborted=True, more=True)
    assert (bursts(peers), peers.core.partial_bytes, link.credit) == ([], 0, CREDIT)
    link.send(b"c")
    assert bursts(peers) == [(2, [b"c"])]


def test_new_delivery_inside_another_ends_the_link() -> None:
    peers, (link,) = senders()
    link.start(b"a", more=True)
    link.send(b"b")
    assert (peers.transcript(), bursts(peers), peers.core.partial_bytes) == ("detach(invalid-field)", [], 0)


@pytest.mark.parametrize("piece_bytes", [0, 30])
def test_large_message_ends_the_link_after_those_before_it(piece_bytes: int) -> None:
    peers, (link,) = senders(message_size_bytes_max=100)
    for size in 100, 101, 1:
        link.send(bytes(size), piece_bytes=piece_bytes)
    assert peers.transcript() == "detach(message-size-exceeded)"
    assert (bursts(peers), peers.core.partial_bytes) == ([(1, [bytes(100)])], 0)


def test_transfer_beyond_the_credit_ends_the_link() -> None:
    peers, (link,) = senders()
    for _ in range(CREDIT + 1):
        link.send(b"m")
    assert peers.transcript() == "detach(transfer-limit-exceeded)"
    assert bursts(peers) == [(1, [b"m"] * CREDIT)]


def test_unfinished_messages_of_a_connection_are_bounded() -> None:
    peers, links = senders(ASSEMBLY_MESSAGES_MAX + 1, message_size_bytes_max=1000)
    for link in links:
        link.start(data_message(bytes(990))[:20], more=True)
    assert (peers.transcript(), peers.core.partial_bytes) == ("close(resource-limit-exceeded)", 0)


@pytest.mark.parametrize(
    ("fields", "condition"),
    [
        ({"resume": True}, "not-implemented"),
        ({"state": p.TransactionalState(b"t"), "settled": True}, "unknown-id"),
        ({"message_format": 0x80013700}, "not-implemented"),
        ({"rcv_settle_mode": p.SETTLE_SECOND}, "invalid-field"),
        ({"delivery_id": None}, "invalid-field"),
        ({"delivery_tag": bytes(33)}, "invalid-field"),
    ],
)
def test_unsupported_transfer_ends_the_link(fields: dict[str, Any], condition: str) -> None:
    peers, (link,) = senders()
    link.start(b"m", **fields)
    assert (peers.transcript(), bursts(peers)) == (f"detach({condition})", [])


def test_window_is_renewed_inside_a_message() -> None:
    peers, (link,) = senders()
    link.start(b"m", more=True)
    peers.talk()
    link.transfer(b"m", more=True)
    peers.client.output *= AMQP10_WINDOW_FRAMES // 2
    (flow,) = peers.talk()
    assert (flow.next_incoming_id, flow.incoming_window) == (AMQP10_WINDOW_FRAMES // 2, AMQP10_WINDOW_FRAMES)
