"""A reader beyond the end of its stream needs attention, until the stream has reached it."""

from typing import Any

import pytest

from node.cli.commands.connections import _stuck_text
from node.session.delivery import start_check
from tests.contract.broker import VHOST
from tests.management.api.simulated import apis_of
from tests.protocols.stream import frames as f
from tests.protocols.stream.session.other_protocols import amqp091_reader, stomp_reader
from tests.protocols.stream.session.peer import Peer


@pytest.fixture
def stuck(peer: Peer, monkeypatch: pytest.MonkeyPatch):
    """Lists the stuck consumers of the overview. The stream has three messages."""
    monkeypatch.setattr(start_check, "RECHECK_MS", start_check.FIRST_CHECK_MS)
    broker = peer.broker
    api, listener = apis_of(broker)[1], broker.shells[1].listener
    api.here.socket_stats_of, api.here.name_of = listener.socket_stats, listener.name_of
    peer.fill(range(3))

    def ask() -> list[dict[str, Any]]:
        broker.wait(2 * start_check.FIRST_CHECK_MS)
        return broker.loop.run_until_complete(api.request("GET", "overview")).json["stuck_consumers"]["worst"]

    return ask


@pytest.mark.parametrize("more", [(3, 4), (3, 4, 5)])
def test_subscription_is_stuck_until_the_stream_has_reached_it(peer: Peer, stuck, more) -> None:
    for offset in (2, 3, 5):
        peer.code(f.subscribe, offset, "s", (f.OFFSET, offset))
    (row,) = stuck()
    assert (row["state_reason"], row["beyond_end"]) == ("beyond_end", {"offset": 5, "next_offset": 3})
    assert "waits for offset 5 of stream s, whose next offset is 3" in _stuck_text(row, {})
    peer.publish(*more)
    assert stuck() == []


@pytest.mark.parametrize("reader", [amqp091_reader, stomp_reader])
def test_named_reader_is_stuck_at_a_stored_offset_beyond_the_end(peer: Peer, stuck, reader) -> None:
    for name, offset in (("at the end", 2), ("beyond", 3)):
        peer.send(f.store_offset(name, "s", offset))
        reader(peer.broker, name).ack()
    assert [row["beyond_end"]["offset"] for row in stuck()] == [4]


def test_reader_at_an_offset_that_a_restore_has_lost_skips_nothing(peer: Peer, stuck) -> None:
    core = peer.broker.cores[1]
    record = core.metadata.topology.queue(VHOST, "s")
    core.shards[record.group].stream(record.uid).skip_lost_offsets(core.cluster_ms(), 0)
    peer.code(f.subscribe, 0, "s", (f.OFFSET, 9))
    assert stuck() == []
