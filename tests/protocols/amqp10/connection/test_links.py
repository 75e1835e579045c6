"""How sessions and links begin, are refused, and end."""

from typing import Any

import pytest

from node.errors import NotFound
from node.limits import AMQP10_LINKS_MAX, CLOSE_DRAIN_TIMEOUT_MS
from node.message.channel_events import ChannelClosed, ChannelClosing
from node.protocols.amqp10.connection.events import Attached, MemoryGrew
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.errors import Amqp10Error
from tests.protocols.amqp10.connection.peers import Peers


def test_refused_link_has_no_terminus_and_its_frames_are_ignored() -> None:
    peers = Peers().connected()
    peers.unanswered, peers.client.answers_ends = {Attached}, False
    link = peers.client.begin().receiver("q", 5)
    peers.talk()
    peers.end_of(link).fail(NotFound("no queue"))
    link.flow(10, echo=True)
    assert peers.transcript() == "attach detach(not-found)"
    assert link.attached and link.attached.source is None
    link.detach()
    assert peers.transcript() == ""
    link.flow(1)
    assert peers.transcript() == "end(unattached-handle)"


@pytest.mark.parametrize(
    ("fields", "condition"),
    [
        ({"target": p.Coordinator(), "role": p.RECEIVER}, "invalid-field"),
        ({"unsettled": {b"tag": None}}, "not-implemented"),
        ({"incomplete_unsettled": True}, "not-implemented"),
        ({"rcv_settle_mode": p.SETTLE_SECOND}, "not-implemented"),
        ({"snd_settle_mode": 3}, "invalid-field"),
    ],
)
def test_unsupported_attach_ends_only_its_link(fields: dict[str, Any], condition: str) -> None:
    peers = Peers().connected()
    session = peers.client.begin()
    session.sender(**{"target": "q", **fields}).send(b"early")
    session.sender("q", unsettled={})
    assert peers.transcript() == f"begin attach detach({condition}) attach flow"


@pytest.mark.parametrize(
    ("fields", "end"),
    [
        ({"handle": 0}, "close(handle-in-use)"),
        ({"handle": AMQP10_LINKS_MAX}, "close(framing-error)"),
        ({"name": "n" * 500}, "end(frame-size-too-small)"),
    ],
)
def test_attach_that_cannot_be_answered(fields: dict[str, Any], end: str) -> None:
    peers = Peers().connected(max_frame_size=512)
    session = peers.client.begin()
    session.receiver("q")
    session.receiver("q", **fields)
    assert peers.transcript() == f"begin attach {end}"


def test_termini_must_fit_into_the_clients_frames() -> None:
    peers = Peers().connected(max_frame_size=512)
    peers.client.begin().receiver("q" * 500)
    with pytest.raises(Amqp10Error, match="frame-size-too-small"):
        peers.talk()


@pytest.mark.parametrize("closed", [False, True])
def test_detach_is_answered_in_kind(*, closed: bool) -> None:
    peers = Peers().connected()
    peers.client.begin().receiver("q").detach(closed=closed)
    assert peers.talk()[-1] == p.Detach(0, closed)


@pytest.mark.parametrize("same", [{"handle": 0}, {"name": "first"}])
def test_handle_or_name_is_used_again_without_waiting(same: dict[str, Any]) -> None:
    peers = Peers().connected()
    peers.unanswered = {ChannelClosing}
    session = peers.client.begin()
    link = session.receiver("q", name="first")
    peers.talk()
    old = peers.end_of(link)
    link.detach()
    session.receiver("q", **same)
    assert peers.transcript() == "detach attach"
    assert peers.take(ChannelClosed) == [ChannelClosed(old)]
    old.fail(NotFound("late"))
    assert peers.transcript() == ""


def test_channel_is_used_again_without_waiting() -> None:
    peers = Peers().connected()
    session = peers.client.begin(7)
    session.receiver("q")
    peers.talk()
    session.end()
    peers.client.begin(7).receiver("q")
    assert peers.transcript() == "end begin attach"


def test_end_waits_for_the_links_but_not_for_ever() -> None:
    peers = Peers().connected()
    peers.unanswered = {ChannelClosing}
    session = peers.client.begin()
    session.receiver("q")
    session.end()
    assert peers.transcript() == "begin attach"
    peers.wait(CLOSE_DRAIN_TIMEOUT_MS)
    assert peers.transcript() == "end"
    assert peers.take(ChannelClosed)
    assert not peers.core.sessions


def test_failed_session_discards_frames_and_spares_the_others() -> None:
    peers = Peers().connected()
    failing, other = peers.client.begin(), peers.client.begin()
    failing.write(p.Detach(3))
    failing.receiver("q", 1)
    other.flow(echo=True)
    assert peers.transcript() == "begin begin end(unattached-handle) flow"
    assert list(peers.core.sessions) == [other.channel]


def test_memory_is_charged_by_its_peak() -> None:
    peers, charged = Peers().connected(), []
    for _ in range(3):
        session = peers.client.begin()
        session.receiver("q", properties={"junk": [[] for _ in range(1000)]})
        session.sender("q", incomplete_unsettled=True)
        session.end()
        peers.talk()
        charged.append(sum(event.size_bytes for event in peers.take(MemoryGrew)))
    assert charged[0] > 56_000
    assert charged[1:] == [0, 0]
