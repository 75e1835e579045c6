"""Credit, drain, the session window, and dispositions of the client."""

from typing import Any

import pytest

from node.errors import ContentTooLarge
from node.message.channel_events import Disposition, Request, Settle
from node.protocols.amqp10.connection.events import CreditChange
from node.protocols.amqp10.wire import performatives as p
from tests.protocols.amqp10.client import WRAP, Link
from tests.protocols.amqp10.connection.peers import Peers, deliver


def receivers(count: int = 1, window: int = 1000, **fields: Any) -> tuple[Peers, list[Link]]:
    peers = Peers().connected(max_frame_size=512)
    session = peers.client.begin(window=window)
    links = [session.receiver(**{"source": "q", "credit": 10, **fields}) for _ in range(count)]
    peers.talk()
    peers.events.clear()
    return peers, links


def settled(peers: Peers) -> list[Any]:
    peers.talk()
    return [(event.outcome, *event.deliveries) for event in peers.take(Settle)]


@pytest.mark.parametrize(("credit", "left"), [(10, 7), (2, 0), (WRAP - 1, WRAP - 4)])
@pytest.mark.parametrize("start", [0, WRAP - 2, WRAP // 2 - 2])
def test_flow_crosses_transfers_while_the_counters_wrap(start: int, credit: int, left: int) -> None:
    peers, (link,) = receivers()
    end, session = peers.end_of(link), link.session
    end.delivery_count = end.windows.next_outgoing_id = end.windows.unsettled.next_tag = start
    link.delivery_count = session.next_incoming_id = session.expected_id = start
    link.flow(10)
    deliver(end, b"a", b"b", b"c")
    link.flow(credit)
    session.settle(start + 1, (start + 2) % WRAP)
    assert settled(peers) == [(Disposition.ACK, (1, 2, 3))]
    assert (end.credit, end.windows.room, end.unsettled_count) == (left, 997, 1)


def test_echo_waits_for_the_attach() -> None:
    peers = Peers().connected()
    peers.client.begin().receiver("q").flow(4, echo=True)
    assert peers.transcript() == "begin attach flow"


@pytest.mark.parametrize("credit", [5, WRAP - 1])
def test_drain_is_answered_once_with_the_credit_used_up(credit: int) -> None:
    peers, (link,) = receivers()
    link.flow(credit, drain=True, echo=True)
    assert peers.transcript() == ""
    deliver(peers.end_of(link), b"a")
    peers.end_of(link).drained()
    assert peers.transcript() == "transfer flow"
    assert [(flow.delivery_count, flow.link_credit, flow.drain) for flow in link.flows] == [(credit, 0, True)]
    link.flow(3)
    peers.talk()
    assert peers.end_of(link).credit == 3


def test_frames_beyond_the_window_wait_and_so_does_the_drain() -> None:
    peers, (link, other) = receivers(2, window=2)
    deliver(peers.end_of(link), bytes(1100))
    peers.end_of(link).drained()
    assert (peers.transcript(), peers.end_of(other).sendable) == ("transfer transfer", 0)
    assert peers.core.held_bytes > 0
    link.session.flow()
    assert (peers.transcript(), peers.core.held_bytes) == ("transfer flow", 0)
    assert link.deliveries[0].message.value == bytes(1100)
    assert peers.take(Request) == [Request(peers.end_of(other), CreditChange.WINDOW)]


def test_detach_with_held_frames_leaves_no_gap_in_the_ids() -> None:
    peers, (link, other) = receivers(2, window=2)
    deliver(peers.end_of(link), bytes(1100), b"never begun")
    link.detach()
    assert (peers.transcript(), peers.core.held_bytes) == ("transfer transfer detach", 0)
    link.session.flow()
    peers.talk()
    deliver(peers.end_of(other), b"next")
    link.session.settle(0, 5)
    assert settled(peers) == [(Disposition.ACK, (2, 1, 1))]
    assert other.deliveries[0].id == 1


def test_delivery_that_has_not_begun_cannot_be_settled() -> None:
    peers, (link,) = receivers(window=2)
    deliver(peers.end_of(link), bytes(600), b"held")
    link.session.settle(0, 100)
    assert settled(peers) == [(Disposition.ACK, (1, 1, 1))]


def test_links_take_turns_in_a_narrow_window() -> None:
    peers, links = receivers(3, window=1)
    first = peers.end_of(links[2])
    for _ in range(6):
        deliver(first, b"m")
        peers.talk()
        links[0].session.flow()
        peers.talk()
        first = peers.take(Request)[0].channel
    assert [len(link.deliveries) for link in links] == [2, 2, 2]


def test_huge_range_is_split_by_link_and_settles_once() -> None:
    peers, (one, two) = receivers(2)
    deliver(peers.end_of(one), b"a", b"b", b"c")
    deliver(peers.end_of(two), b"d")
    one.session.settle(1, outcome=p.RELEASED)
    for _ in range(2):
        one.session.settle(WRAP - 1000, 2_000_000_000)
    assert settled(peers) == [
        (Disposition.RELEASE, (1, 2, 2)),
        (Disposition.ACK, (1, 1, 1), (1, 3, 3)),
        (Disposition.ACK, (2, 1, 1)),
    ]


def test_deliveries_of_ended_links_are_ignored_and_removed_in_few_passes() -> None:
    peers, links = receivers(64)
    unsettled, counts = peers.end_of(links[0]).windows.unsettled, set()
    for link in links:
        deliver(peers.end_of(link), b"m")
    for link in links:
        link.detach()
        peers.talk()
        link.session.settle(0)
        counts.add(unsettled.count)
    assert (settled(peers), unsettled.count) == ([], 0)
    assert len(counts) <= 8


def test_reversed_range_settles_nothing() -> None:
    peers, (link,) = receivers()
    deliver(peers.end_of(link), b"a", b"b")
    link.session.settle(1, 0)
    assert (peers.transcript(), settled(peers)) == ("transfer transfer end(invalid-field)", [])


@pytest.mark.parametrize(
    ("outcome", "default", "effect"),
    [
        (p.Rejected(), None, Disposition.REJECT),
        (p.Modified(delivery_failed=True, undeliverable_here=True), None, Disposition.REJECT),
        (p.Modified(delivery_failed=True), None, Disposition.REQUEUE),
        (p.Modified(), p.ACCEPTED, Disposition.RELEASE),
        (None, None, Disposition.RELEASE),
        (p.Received(0, 0), None, Disposition.RELEASE),
        (None, p.ACCEPTED, Disposition.ACK),
    ],
)
def test_effect_of_an_outcome(outcome: Any, default: Any, effect: Disposition) -> None:
    peers, (link,) = receivers(source=p.Source("q", default_outcome=default))
    deliver(peers.end_of(link), b"a")
    link.session.settle(0, outcome=outcome)
    assert settled(peers) == [(effect, (1, 1, 1))]


def test_unsettled_outcome_is_settled_by_the_server() -> None:
    peers, (link,) = receivers()
    deliver(peers.end_of(link), b"a")
    link.session.write(p.Disposition(p.RECEIVER, 0, state=p.Received(0, 0)))
    link.session.write(p.Disposition(p.SENDER, 0, settled=True, state=p.ACCEPTED))
    assert settled(peers) == []
    link.session.write(p.Disposition(p.RECEIVER, 0, state=p.ACCEPTED))
    assert peers.talk() == [p.Disposition(p.SENDER, 0, settled=True, state=p.ACCEPTED)]
    assert settled(peers) == [(Disposition.ACK, (1, 1, 1))]


def test_message_above_the_clients_limit_is_not_sent() -> None:
    peers, (link,) = receivers(max_message_size=100)
    with pytest.raises(ContentTooLarge):
        deliver(peers.end_of(link), bytes(100))
    assert peers.transcript() == ""
