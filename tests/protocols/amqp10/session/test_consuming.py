"""Links on which a client consumes, through a node with a replica and through one without."""

from itertools import count

import pytest

from node.broker.queues import engine
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.sections import Header
from node.protocols.amqp10.wire.types import Described, Symbol, Ubyte
from node.session.delivery import client_credit
from node.session.delivery.read_ahead import UNSENT_MS_MAX
from tests.node.parts import known_leader
from tests.protocols.amqp10.client import Link
from tests.protocols.amqp10.session.simulated import Q, Site, numbered, numbers
from tests.sim.cutovers import EACH_HALT, cutover

pytestmark = pytest.mark.rotates("site", 1)

WINDOW_CLOSED_MS = 4 * client_credit.POLL_MS
QUORUM = {"x-queue-type": "quorum"}
STREAM = {"x-queue-type": "stream"}


@pytest.fixture(params=[1, 4], ids=["replica", "gateway"])
def site(request: pytest.FixtureRequest) -> Site:
    return Site(request.param)


def from_first(**filters: object) -> p.Source:
    named = {f"rabbitmq:stream-{name}": value for name, value in {"offset-spec": "first", **filters}.items()}
    return p.Source(Q, filter={Symbol(name): Described(Symbol(name), value) for name, value in named.items()})


def work_one_by_one(site: Site, link: Link, *, total: int, is_apart: bool = False) -> None:
    """`is_apart`: the outcome and the new credit come in two reads."""
    peer = site.peer_of(link)

    def react() -> None:
        if not link.credit and link.deliveries:
            link.session.settle(link.deliveries[-1].id)
            if is_apart:
                peer.flush()
        if not link.credit and len(link.deliveries) < total:
            link.flow(1)

    peer.react = react
    react()
    site.until(lambda: len(link.deliveries) == total)


# Credit


def test_credit_counts_deliveries_whatever_is_settled(site: Site) -> None:
    site.declare(count=10)
    link = site.receiver(2)
    link.flow(3)
    site.wait()
    assert numbers(link) == [0, 1, 2, 3, 4]
    link.session.settle(0, 4)
    site.wait(WINDOW_CLOSED_MS)
    assert (len(link.deliveries), site.ready()) == (5, 5)


def test_link_that_never_had_credit_takes_nothing(site: Site) -> None:
    site.declare(count=3)
    site.receiver()
    other = site.receiver(10)
    assert numbers(other) == [0, 1, 2]
    assert all(each.message.header.first_acquirer for each in other.deliveries)


def test_link_that_takes_its_credit_back_is_passed_over_at_once(site: Site) -> None:
    site.declare()
    paused, other = site.receiver(100), site.receiver(100)
    paused.flow(0, echo=True)
    site.until(lambda: paused.flows)
    site.fill(*map(numbered, range(4)))
    site.wait()
    assert sorted(numbers(other)) == [0, 1, 2, 3]


@pytest.mark.parametrize(
    ("mode", "is_apart"), [(p.SEND_MIXED, False), (p.SEND_MIXED, True), (p.SEND_SETTLED, False)]
)
def test_credit_of_one_needs_few_rounds_and_keeps_nothing_afterwards(
    site: Site, mode: int, is_apart: bool
) -> None:
    site.declare(count=400)
    link, group = site.receiver(snd_settle_mode=mode), next(iter(site.replicas(1).values()))
    before = group.applied
    work_one_by_one(site, link, total=300, is_apart=is_apart)
    assert numbers(link) == list(range(300))
    assert group.applied - before < 50
    site.wait(WINDOW_CLOSED_MS)
    assert numbers(site.receiver(500)) == list(range(300, 400))


def test_window_shrinks_with_the_credit() -> None:
    site = Site()
    site.declare({"x-max-length": 1000}, count=300)
    link = site.receiver(100)
    for _ in range(10):
        link.session.settle(0, link.deliveries[-1].id)
        link.flow(1)
        site.wait(50)
    assert (len(link.deliveries), site.ready()) == (110, 190)


def test_huge_credit_is_served_in_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client_credit, "ASSIGNED_MAX", 10)
    site = Site()
    site.declare(count=45)
    link = site.receiver()
    site.peer_of(link).set_writable(is_writable=False)
    link.flow(p.UINT_MAX)
    site.wait()
    assert site.ready() == 35
    site.peer_of(link).set_writable(is_writable=True)
    site.until(lambda: numbers(link) == list(range(45)))


def test_presettled_deliveries_leave_the_queue_within_the_credit(site: Site) -> None:
    site.declare(count=5)
    link = site.receiver(2, snd_settle_mode=p.SEND_SETTLED)
    assert [each.is_settled for each in link.deliveries] == [True, True]
    site.peer_of(link).drop()
    assert numbers(site.receiver(9)) == [2, 3, 4]


@pytest.mark.parametrize("outcome", [p.RELEASED, p.Modified(delivery_failed=True)])
def test_message_that_is_returned_without_credit_comes_next(site: Site, outcome: p.Outcome) -> None:
    site.declare({"x-max-length": 100}, count=6)
    link = site.receiver(3)
    link.session.settle(0)
    site.wait(20)
    link.session.settle(1, outcome=outcome)
    site.drain(link, 2)
    assert numbers(link) == [0, 1, 2, 1, 3]


def test_message_that_is_returned_without_credit_is_free_at_once(site: Site) -> None:
    site.declare(count=1)
    other, link = site.receiver(), site.receiver(1)
    link.session.settle(0, outcome=p.RELEASED)
    site.wait(20)
    site.drain(other, 1)
    assert numbers(other) == [0]


# Drain


def test_drain_brings_what_another_node_has_just_confirmed(site: Site) -> None:
    site.declare()
    link = site.receiver()
    site.drain(link, 5)
    for number, credit in enumerate((5, 1, 2)):
        site.fill(numbered(number))
        site.drain(link, credit)
        assert numbers(link) == list(range(number + 1))
    site.drain(link, 0)
    site.fill(numbered(3))
    assert site.ready() == 1


@pytest.mark.parametrize("is_draining", [False, True])
def test_what_a_stalled_socket_has_not_taken_is_ready_and_comes_later(site: Site, is_draining: bool) -> None:
    site.declare()
    link = site.receiver()
    conn = site.peer_of(link).conn
    site.core.frontend.unread(conn, 0, is_full=True)
    site.fill(*map(numbered, range(200)))
    link.flow(1_000_000, drain=is_draining)
    site.wait(3 * UNSENT_MS_MAX)
    assert (site.ready(), link.credit) == (200, 1_000_000)
    site.core.frontend.unread(conn, 0)
    site.until(lambda: len(link.deliveries) == 200 and not (is_draining and link.credit))
    assert numbers(link) == list(range(200))


def test_drain_goes_on_over_several_entries(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(engine, "ASSIGN_SLICES_MAX", 1)
    site.declare()
    for number in range(12):
        site.fill(numbered(number))
    link = site.receiver()
    site.drain(link, 100)
    assert numbers(link) == list(range(12))


@pytest.mark.parametrize(
    "arguments", [{}, STREAM, {"x-order-by": "routing-key"}, {"x-single-active-consumer": True}]
)
def test_drain_waits_for_a_backlog_of_any_length_in_its_shard(site: Site, monkeypatch, arguments) -> None:
    monkeypatch.setattr(client_credit, "DRAIN_POLLS_MAX", 0)
    site.declare(name="busy")  # the older queue is served first
    site.declare(arguments, count=1)
    sender, link = site.sender("/queues/busy"), site.receiver(0, from_first() if arguments is STREAM else Q)
    for number in range(20):
        site.outcomes(sender, numbered(number))
    busy = site.receiver(0, "/queues/busy", link.session)
    monkeypatch.setattr(engine, "ASSIGN_SLICES_MAX", 1)
    busy.flow(20)
    site.drain(link, 5)
    assert numbers(link) == [0]


@pytest.mark.parametrize("arguments", [{"x-order-by": "routing-key"}, {"x-single-active-consumer": True}])
def test_drain_does_not_wait_for_messages_that_are_another_consumers(site: Site, arguments) -> None:
    site.declare(arguments, count=3)
    first, link = site.receiver(1), site.receiver()
    began_ms = site.world.now_ms
    site.drain(link, 5)
    assert (numbers(first), numbers(link)) == ([0], [])
    assert site.world.now_ms - began_ms < client_credit.POLL_MS


@pytest.mark.parametrize("arguments", [{}, {"x-max-priority": 3}, {"x-single-active-consumer": True}])
def test_drain_waits_while_other_queues_fill_the_entries(site: Site, monkeypatch, arguments) -> None:
    site.declare(arguments, count=1)
    site.declare(name="busy")
    sender, link = site.sender("/queues/busy"), site.receiver()
    for number in range(20):
        site.outcomes(sender, numbered(number))
    busy = site.receiver(0, "/queues/busy", link.session)
    monkeypatch.setattr(engine, "ASSIGN_SLICES_MAX", 1)
    busy.flow(20)
    site.drain(link, 5)
    assert numbers(link) == [0]


def test_drain_brings_a_message_that_was_released_just_before(site: Site) -> None:
    site.declare(count=1)
    link = site.receiver(1)
    link.session.settle(0, outcome=p.RELEASED)
    site.drain(link, 2)
    assert numbers(link) == [0, 0]


def test_drain_searches_a_filtered_stream_to_its_end(site: Site) -> None:
    site.declare(STREAM)
    kinds = ["hit" if number in (150, 299) else "miss" for number in range(350)]
    site.fill(
        *[numbered(at, annotations={Symbol("x-stream-filter-value"): kind}) for at, kind in enumerate(kinds)]
    )
    link = site.receiver(0, from_first(filter="hit"))
    for expected in ([150], [150, 299], [150, 299]):
        site.drain(link, 1)
        assert numbers(link) == expected


def test_drain_ends_in_a_queue_that_is_never_idle(site: Site) -> None:
    site.declare()
    link, sender, sent = site.receiver(), site.sender(), count()
    link.flow(1_000_000, drain=True)
    while not link.flows:
        assert sender.send(numbered(next(sent))) < 300
        site.wait(1)


def test_drain_brings_what_another_link_has_read_ahead(site: Site) -> None:
    site.declare(count=60)
    draining, fast = site.receiver(), site.receiver()
    work_one_by_one(site, fast, total=50)
    site.drain(draining, 5)
    assert len(draining.deliveries) == 5


# Outcomes and the end of a link


def test_each_outcome_has_its_effect(site: Site) -> None:
    site.declare(name="dead")
    site.declare(QUORUM | {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}, count=6)
    link = site.receiver(6)
    failed, elsewhere = p.Modified(delivery_failed=True), p.Modified(undeliverable_here=True)
    for at, outcome in enumerate((p.ACCEPTED, p.Rejected(), elsewhere, p.RELEASED, p.Modified(), failed)):
        link.session.settle(at, outcome=outcome)
    site.drain(link, 9)
    again = [each.message for each in link.deliveries[6:]]
    assert [(int(each.value), each.header.delivery_count or 0) for each in again] == [(3, 0), (4, 0), (5, 1)]
    site.until(lambda: site.ready("dead") == 2)


@pytest.mark.parametrize(
    ("how", "failures"), [("detach", 0), ("end", 0), ("close", 0), ("drop", 1), ("default", 1)]
)
def test_end_of_a_link_requeues_what_is_unsettled(how: str, failures: int) -> None:
    site = Site()
    site.declare(QUORUM, count=3)
    default = p.Modified(delivery_failed=True) if how == "default" else None
    link = site.receiver(2, p.Source(Q, default_outcome=default))
    link.session.settle(0)
    site.wait(2)
    ends = {"end": link.session.end, "close": link.session.client.close, "drop": site.peer_of(link).drop}
    ends.get(how, link.detach)()
    again = [each.message for each in site.receiver(9).deliveries]
    assert [(int(each.value), each.header.delivery_count or 0) for each in again] == [(1, failures), (2, 0)]
    assert site.core.frontend.consumer_count == 1


def test_deleted_queue_ends_only_its_link(site: Site) -> None:
    site.declare(count=1)
    link = site.receiver(1)
    site.manage("DELETE", Q)
    site.until(lambda: link.detached)
    assert link.error.condition == "amqp:resource-deleted"
    assert site.receiver(1, session=link.session).error.condition == "amqp:not-found"
    assert link.session.ended is None


def test_consumer_timeout_detaches_and_requeues(site: Site) -> None:
    site.declare({"x-consumer-timeout": 1000}, count=1)
    link = site.receiver(1)
    site.until(lambda: link.detached, step_ms=50)
    assert (link.error.condition, site.ready()) == ("amqp:link:detach-forced", 1)


@pytest.mark.each_choice
@pytest.mark.parametrize(("mode", "left"), [(p.SEND_MIXED, [0, 1, 2, 3]), (p.SEND_SETTLED, [2, 3])])
@pytest.mark.parametrize("is_fair", [False, True])
def test_message_above_the_clients_size_ends_the_link_and_stays(
    site: Site, mode: int, left: list[int], is_fair: bool
) -> None:
    site.declare({"x-fair-by": "routing-key"} if is_fair else None)
    site.fill(numbered(0))
    site.fill(numbered(1), numbered(2, 2000), numbered(3))
    link = site.receiver(9, max_message_size=1000, snd_settle_mode=mode)
    assert (numbers(link), link.error.condition) == ([0, 1], "amqp:link:message-size-exceeded")
    assert numbers(site.receiver(9)) == left


# The session window


def test_link_behind_a_closed_window_gives_way_and_goes_on_later(site: Site) -> None:
    site.declare()
    site.declare(name="other")
    link = site.receiver(9, session=site.session(window=1))
    site.receiver(9, "/queues/other", link.session)
    site.outcomes(site.sender("/queues/other"), numbered(9))
    site.fill(numbered(0), numbered(1))
    site.wait(WINDOW_CLOSED_MS)
    assert (numbers(link), site.ready()) == ([], 2)
    link.session.flow()
    site.until(lambda: numbers(link) == [0])


def test_frames_behind_a_closed_window_count_as_unread() -> None:
    site = Site()
    site.declare()
    site.fill(numbered(0, 2 << 20), numbered(1))
    link = site.receiver(9, session=site.session(window=1))
    site.until(lambda: site.core.frontend.unread_bytes > 1 << 20)
    link.session.window = 100
    site.drain(link, 9)
    assert (numbers(link), site.core.frontend.unread_bytes) == ([0, 1], 0)


def test_largest_message_passes_a_narrow_window() -> None:
    site = Site()
    site.declare()
    site.fill(numbered(0, 15 << 20))
    link = site.receiver(1, session=site.session(window=8))
    site.peer_of(link).react = link.session.flow
    link.session.flow()
    site.until(lambda: link.deliveries, step_ms=50)
    assert (site.core.frontend.unread_bytes, site.core.frontend.pending_bytes) == (0, 0)


# Kinds of queue


def test_single_active_consumer_hands_over_in_order(site: Site) -> None:
    site.declare({"x-single-active-consumer": True}, count=4)
    first, second = site.receiver(2), site.receiver()
    site.drain(second, 9)
    assert (numbers(first), numbers(second)) == ([0, 1], [])
    second.flow(9)
    first.session.settle(0)
    first.detach()
    site.until(lambda: numbers(second) == [1, 2, 3])


def test_link_with_a_higher_priority_is_served_while_it_has_credit(site: Site) -> None:
    site.declare()
    low, high = site.receiver(9), site.receiver(2, properties={"rabbitmq:priority": 5})
    site.fill(*map(numbered, range(3)))
    site.wait()
    assert (numbers(high), numbers(low)) == ([0, 1], [2])


def test_urgent_message_overtakes_while_there_is_no_credit() -> None:
    site = Site()
    site.declare({"x-max-priority": 9}, count=2)
    link = site.receiver(1)
    link.session.settle(0)
    site.wait(WINDOW_CLOSED_MS)
    site.fill(numbered(2, header=Header(priority=Ubyte(9))))
    site.drain(link, 2)
    assert numbers(link) == [0, 2, 1]


def test_stream_is_read_without_gaps_across_pauses(site: Site) -> None:
    site.declare(STREAM, count=80)
    link = site.receiver(0, from_first())
    for total in (40, 80):
        work_one_by_one(site, link, total=total)
        site.wait(WINDOW_CLOSED_MS)
    assert [each.message.annotations["x-stream-offset"] for each in link.deliveries] == list(range(80))


def test_ordered_queue_gives_one_message_of_a_key_at_a_time(site: Site) -> None:
    site.declare({"x-order-by": "header:key"})
    site.fill(*[numbered(at, application_properties={"key": key}) for at, key in enumerate("aab")])
    link = site.receiver()
    site.drain(link, 9)
    assert numbers(link) == [0, 2]
    link.session.settle(0)
    site.drain(link, 9)
    assert numbers(link) == [0, 2, 1]


def test_links_follow_a_queue_that_moves() -> None:
    site = Site(1, shards=2)
    site.declare()
    eager, idle = site.receiver(1), site.receiver()
    record = site.core.metadata.topology.queue("/", "q")
    site.core.loops.moves.coordinator.begin(record.uid, source=record.group, target=3 - record.group)
    site.until(lambda: site.core.metadata.topology.queue("/", "q").group != record.group)
    site.fill(*map(numbered, range(3)))
    site.drain(idle, 9)
    assert (numbers(eager), numbers(idle)) == ([0], [1, 2])


@EACH_HALT
def test_drain_in_a_cutover_gets_the_backlog(halt: str) -> None:
    site = Site(1, shards=2)
    site.declare(count=4)
    link = site.receiver(1)
    with cutover(site, site.core.metadata.topology.queue("/", "q").uid, halt):
        link.flow(9, drain=True)
        site.wait(300)
        assert link.credit == 9
    site.wait(300)
    assert (numbers(link), link.credit) == ([0, 1, 2, 3], 0)


def test_drain_outlasts_the_death_of_the_leader() -> None:
    site = Site(4)
    site.declare(count=3)
    link = site.receiver(1)
    site.world.crash(known_leader(site.core, 1))
    site.drain(link, 9)
    assert numbers(link) == [0, 1, 2]
