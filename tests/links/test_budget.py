"""All links of a node together hold no more messages than their budget, and than the memory guard can spare."""

import pytest

from node.links.amqp import client
from node.links.budget import FIRST_READ_BYTES
from node.links.link import SHED_BLOCKED_MS
from node.links.manager import HELD_BACK_REASON, LOW_MEMORY_REASON, LinkManager, ManagerOptions
from node.message.properties import BasicProperties, encode_header
from node.protocols.amqp091.wire.methods import (
    BasicPublish,
    ConnectionBlocked,
    QueueDeclare,
    QueueDeclareOk,
    frame,
    method_frame,
)
from node.session.flow_control.charges import LINK
from node.session.flow_control.memory_guard import UNMEASURED_ROOM, Room
from node.session.flow_control.output_budget import STALL_TIMEOUT_MS
from tests.links import pair
from tests.links.amqp10.ends import PUSH
from tests.links.managed import Site
from tests.links.mqtt.sites import Sites
from tests.node.parts import memory_guard_of

MIB = 1 << 20
LINKS = 8
NO_SPARE = Room(4 * MIB, MIB)
FRAME_BYTES = 100_000


@pytest.fixture(autouse=True)
def small_reads(monkeypatch):
    monkeypatch.setattr(pair, "READ_BYTES_MAX", FIRST_READ_BYTES)


def _site(room=NO_SPARE, site=None, **keys):
    """With links from in0, in1 ... at `there` to out0, out1 ..."""
    site = site or Site()
    site.manager = LinkManager(
        site.here.core, site.here, ManagerOptions("here", held_bytes_max=2 * MIB), site.reports.append
    )
    site.network.tickers[:] = [site.manager]
    site.here.core.frontend.set_headroom(room, [])
    for number in range(LINKS):
        site.shovel(
            f"s{number}",
            seconds=0,
            src_queue=f"in{number}",
            dest_queue=f"out{number}",
            **{"src_uri": "amqp://there"} | keys,
        )
    site.wait(3)
    return site


def _publish(site, queue, size_bytes, count=1, *, broker=None):
    head = method_frame(1, BasicPublish(routing_key=queue)) + frame(
        2, 1, encode_header(size_bytes, BasicProperties())
    )
    body = [frame(3, 1, bytes(min(FRAME_BYTES, size_bytes - at))) for at in range(0, size_bytes, FRAME_BYTES)]
    (broker or site.there).client().write(b"".join([head, *body]) * count)


def _mute_destinations(site, *, is_mute):
    for wire in site.network.wires:
        wire.is_mute = is_mute and wire.uri.is_local


def _destination(site, number):
    wires = [wire for wire in site.network.wires if wire.uri.is_local]
    return next(wire for wire in wires if wire.receiver._receiver.context.title.endswith(f" s{number}"))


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
    assert _taken_bytes(site) < 3 * MIB + 2 * FIRST_READ_BYTES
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
    site = _site(UNMEASURED_ROOM)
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
    assert [row["reason"] for row in site.manager.rows()].count(LOW_MEMORY_REASON) == LINKS - 3
    site.here.core.frontend.set_headroom(UNMEASURED_ROOM, [])
    site.wait(2)
    assert {row["state"] for row in site.manager.rows()} == {"running"}


def test_links_wait_while_the_guard_holds_back():
    site = Site()
    guard = memory_guard_of(site.here.core)
    guard.is_recovering_from_oom = True
    site.here.queue("in", b"1")
    site.shovel()
    assert (site.row["reason"], site.network.wires) == (HELD_BACK_REASON, [])
    guard.is_recovering_from_oom = False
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
    assert sites.wire_to("b").read_bytes < 2 * FIRST_READ_BYTES
    budget.held_bytes -= MIB // 2
    budget.tick()
    sites.wait(1)
    assert sites.near.payloads == [bytes(MIB)]


def _blocked_site(room=NO_SPARE, *, auto_delete=False, **keys):
    """The queues out1, out2 ... are full, and the messages of their links are more than the budget."""
    site = Site()
    for number in range(1, LINKS):
        site.here.queue(f"out{number}", b"fills it", max_length=1, overflow="reject-publish")
        declare = QueueDeclare(queue=f"in{number}", durable=True, auto_delete=auto_delete)
        site.there.client().call(declare, QueueDeclareOk)
    site = _site(room, site, **keys)
    for number in range(1, LINKS):
        _publish(site, f"in{number}", MIB)
    site.wait(1)
    return site


@pytest.mark.parametrize("auto_delete", [pytest.param(False, marks=pytest.mark.long), True])
def test_blocked_links_give_their_memory_to_a_healthy_one_and_lose_nothing(auto_delete):
    site = _blocked_site(auto_delete=auto_delete)
    _publish(site, "in0", MIB, 2)
    site.wait(12)
    assert site.here.counts("out0")[0] == 2
    assert sorted(row["state"] for row in site.manager.rows()) == ["blocked"] * (LINKS - 1) + ["running"]
    for number in range(1, LINKS):
        assert site.here.bodies(f"out{number}", 1) == [b"fills it"]
    site.wait(25)
    assert [site.here.counts(f"out{number}")[0] for number in range(1, LINKS)] == [1] * (LINKS - 1)
    assert [site.there.counts(f"in{number}") for number in range(LINKS)] == [(0, 0, 1)] * LINKS
    assert (site.manager.budget.held_bytes, len(site.manager.budget.intakes)) == (0, 2 * LINKS)


def test_links_whose_destination_blocks_them_give_their_memory_to_a_healthy_one():
    site = _site()
    for wire in (_destination(site, 1), _destination(site, 2)):
        wire.is_mute = True
        wire.feed([method_frame(0, ConnectionBlocked("low on memory"))])
    for number in (1, 2):
        _publish(site, f"in{number}", MIB)
    site.wait(1)
    _publish(site, "in0", MIB)
    site.wait(SHED_BLOCKED_MS // 1000 - 2)
    assert site.here.counts("out0")[0] == 0
    site.wait(3)
    assert site.here.counts("out0")[0] == 1
    _mute_destinations(site, is_mute=False)  # what was under way arrives too
    site.wait(5)
    assert [site.here.counts(f"out{number}")[0] for number in range(3)] == [1, 1, 1]


def test_blocked_link_keeps_the_messages_of_another_broker(monkeypatch):
    """Each return would count towards their delivery limit."""
    monkeypatch.setattr(client, "CAPABILITY", "unknown")
    site = _blocked_site()
    wires = list(site.network.wires)
    site.wait(12)
    assert site.network.wires == wires


@pytest.mark.parametrize("source", ["amqp://there", "amqp://"])
def test_link_that_ends_with_its_backlog_waits_for_memory_and_does_not_end(source):
    site = _site()
    _mute_destinations(site, is_mute=True)
    _publish(site, "in0", 2 * MIB)
    _publish(site, "in1", MIB)
    broker = site.here if source == "amqp://" else site.there
    broker.queue("once")
    _publish(site, "once", MIB, broker=broker)
    site.shovel("once", src_uri=source, src_queue="once", dest_queue="moved", src_delete_after="queue-length")
    site.wait(15)
    _mute_destinations(site, is_mute=False)
    site.wait(3)
    assert site.here.counts("moved")[0] == 1


class _Backlogs:
    """Tells a node what its links have not read, as their sockets do."""

    def __init__(self, site):
        self._site, self.peak_bytes = site, 0
        self._carry_out = site.here.carry_out
        site.here.carry_out = self.carry_out

    def carry_out(self, outputs):
        self._carry_out(outputs)
        frontend = self._site.here.core.frontend
        for wire in self._site.network.wires:
            if wire.uri.is_local and wire.conn:
                frontend.unread(wire.conn, sum(map(len, wire.incoming)))
        self.peak_bytes = max(self.peak_bytes, frontend.unread_bytes)


def test_links_that_wait_for_memory_are_not_cut_off_and_leave_further_messages_in_the_log():
    site = _site(src_uri="amqp://", dest_uri="amqp://there")
    backlogs, wires = _Backlogs(site), list(site.network.wires)
    for wire in wires:
        wire.is_mute = not wire.uri.is_local
    for number in range(LINKS):
        _publish(site, f"in{number}", 2 * MIB, broker=site.here)
        site.network.step()
    site.wait(2 * STALL_TIMEOUT_MS // 1000 - 5)
    assert site.network.wires == wires
    assert backlogs.peak_bytes < 2.1 * MIB
    for wire in wires:
        wire.is_mute = False
    site.wait(10)
    assert [site.there.counts(f"out{number}")[0] for number in range(LINKS)] == [1] * LINKS


def test_destination_is_given_views_of_a_large_body():
    site = _site(UNMEASURED_ROOM)
    wire = _destination(site, 0)
    wire.is_mute = True
    _publish(site, "in0", 3 * MIB)
    site.wait(1)
    assert (
        wire.written_bytes > 3 * MIB
        and sum(len(each) for each in wire.outgoing if type(each) is bytes) < 1_000
    )
    wire.is_mute = False
    site.wait(1)
    assert site.here.bodies("out0") == [bytes(3 * MIB)]


@pytest.mark.parametrize("is_aborted", [False, True])
def test_frames_of_a_large_message_count_until_an_amqp10_destination_has_it(is_aborted):
    site = Site()
    site.shovel(**PUSH)
    wire = site.network.wire_to("there")
    wire.is_mute = True
    _publish(site, "in", 3 * MIB, broker=site.here)
    site.wait(1)
    assert site.manager.budget.held_bytes // MIB == 6
    if is_aborted:
        site.manager.abort()
    wire.is_mute = False
    site.wait(1)
    assert site.manager.budget.held_bytes == 0
