"""All links of a node together hold no more messages than their budget, and than the memory guard can spare."""

import pytest

from node.links.budget import BEGUN_BYTES
from node.links.manager import HELD_BACK, NO_ROOM, LinkManager, ManagerOptions
from node.message.properties import BasicProperties, encode_header
from node.protocols.amqp091.wire.methods import BasicPublish, frame, method_frame
from node.session.flow_control.charges import LINK
from node.session.flow_control.memory_guard import UNMEASURED, Room
from tests.links import pair
from tests.links.managed import Site
from tests.links.mqtt.sites import Sites

MIB = 1 << 20
LINKS = 8
NO_SPARE = Room(4 * MIB, MIB)
FRAME_BYTES = 100_000


@pytest.fixture(autouse=True)
def small_reads(monkeypatch):
    monkeypatch.setattr(pair, "READ_BYTES_MAX", BEGUN_BYTES)


def _site(room=NO_SPARE, **keys):
    """With links from in0, in1 ... at `there` to out0, out1 ..."""
    site = Site()
    site.manager = LinkManager(
        site.here.core, site.here, ManagerOptions("here", held_bytes_max=2 * MIB), site.reports.append
    )
    site.network.tickers[:] = [site.manager]
    site.here.core.frontend.set_rooms(room, [])
    for number in range(LINKS):
        site.shovel(
            f"s{number}",
            seconds=0,
            src_uri="amqp://there",
            src_queue=f"in{number}",
            dest_queue=f"out{number}",
            **keys,
        )
    site.wait(3)
    return site


def _publish(site, queue, size_bytes, count=1):
    head = method_frame(1, BasicPublish(routing_key=queue)) + frame(
        2, 1, encode_header(size_bytes, BasicProperties())
    )
    body = [frame(3, 1, bytes(min(FRAME_BYTES, size_bytes - at))) for at in range(0, size_bytes, FRAME_BYTES)]
    site.there.client().write(b"".join([head, *body]) * count)


def _mute_destinations(site, *, is_mute):
    for wire in site.network.wires:
        wire.is_mute = is_mute and wire.uri.is_local


def _taken_bytes(site):
    """What the links have read from their sources, of all that was sent to them."""
    return sum([wire.read_bytes for wire in site.network.wires if not wire.uri.is_local])


@pytest.mark.parametrize(("count", "size_bytes"), [(2, MIB), (20, 50_000)], ids=["large", "small"])
def test_links_leave_messages_at_their_sources_while_their_budget_is_used_up(count, size_bytes):
    site = _site()
    _mute_destinations(site, is_mute=True)
    for number in range(LINKS):
        _publish(site, f"in{number}", size_bytes, count)
    site.wait(11)
    assert _taken_bytes(site) < 3 * MIB + 2 * BEGUN_BYTES
    assert any("links wait for memory" in report.text for report in site.reports)
    _mute_destinations(site, is_mute=False)
    site.wait(3)
    assert [site.here.counts(f"out{number}")[0] for number in range(LINKS)] == [count] * LINKS
    assert site.manager.budget.held_bytes == 0


def test_message_that_is_larger_than_the_budget_passes_alone():
    site = _site()
    for number in range(2):
        _publish(site, f"in{number}", 4 * MIB)
    site.wait(2)
    assert [site.here.counts(f"out{number}")[0] for number in range(2)] == [1, 1]


def test_blocked_links_hold_up_no_other_while_the_node_has_room():
    site = _site(UNMEASURED)
    _mute_destinations(site, is_mute=True)
    site.network.wire_to("").is_mute = False
    for number in range(LINKS):
        _publish(site, f"in{number}", MIB)
    site.wait(2)
    assert sum([site.here.counts(f"out{number}")[0] for number in range(LINKS)]) == 1


def test_link_that_ends_in_mid_message_returns_its_room():
    site = _site()
    _publish(site, "in0", MIB)
    site.network.step()
    assert site.manager.budget.held_bytes == MIB
    site.manager.abort()
    assert (site.manager.budget.held_bytes, site.manager.budget.intakes) == (0, {})


def test_without_room_only_as_many_links_start_as_the_reserve_covers():
    site = _site(Room(12 * LINK.size_bytes, 3 * LINK.size_bytes))
    assert [row["reason"] for row in site.manager.rows()].count(NO_ROOM) == LINKS - 3
    site.here.core.frontend.set_rooms(UNMEASURED, [])
    site.wait(2)
    assert {row["state"] for row in site.manager.rows()} == {"running"}


def test_links_wait_while_the_guard_holds_back():
    site = Site()
    guard = site.here.core.frontend.context.memory
    guard.is_holding_back = True
    site.here.queue("in", b"1")
    site.shovel()
    assert (site.row["reason"], site.network.wires) == (HELD_BACK, [])
    guard.is_holding_back = False
    site.wait(2)
    assert site.here.bodies("out") == [b"1"]


def test_bridge_reads_a_large_message_when_it_has_its_room():
    sites = Sites()
    budget = sites.context.budget
    budget.bytes_max, budget._borrow = MIB, lambda _: False
    sites.start()
    budget.held_bytes += MIB // 2  # of other links
    sites.far.publish("t", bytes(MIB))
    sites.wait(2)
    assert sites.wire_to("b").read_bytes < 2 * BEGUN_BYTES
    budget.held_bytes -= MIB // 2
    budget.tick()
    sites.wait(1)
    assert sites.near.payloads == [bytes(MIB)]
