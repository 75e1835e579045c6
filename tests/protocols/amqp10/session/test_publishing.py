"""Links on which a client publishes."""

import pytest

from cluster.replication.envelope import Health
from node.broker.queues import commands
from node.broker.queues.browse import START_POSITION, MessageState, cursor_after
from node.protocols.amqp10.session import publishing
from node.protocols.amqp10.wire.sections import Header, Properties
from node.protocols.amqp10.wire.types import Ubyte
from node.session.flow_control import backpressure
from tests.node.parts import health_of
from tests.protocols.amqp10.session.simulated import Q, Site, numbered, numbers


@pytest.fixture
def site() -> Site:
    site = Site()
    site.declare()
    return site


@pytest.mark.parametrize("nodes", [1, 4], ids=["replica", "gateway"])
def test_each_message_of_a_burst_has_its_own_outcome(nodes: int) -> None:
    site = Site(nodes)
    site.declare()
    expected = [
        (Properties(to=Q), "accepted"),
        (Properties(to=Q, user_id=b"guest"), "accepted"),
        (Properties(to=Q, user_id=b"other"), "amqp:precondition-failed"),
        (Properties(to=Q, user_id=b"guest"), "accepted"),
        (Properties(to="/queues/none"), "released"),
        (Properties(to="/exchanges/none/key"), "amqp:not-found"),
        (Properties(to="/exchanges/none/key"), "amqp:not-found"),
        (Properties(to=Q), "accepted"),
        (Properties(), "amqp:precondition-failed"),
        (Properties(to=Q), "accepted"),
    ]
    link = site.sender(None)
    messages = [numbered(at, properties=properties) for at, (properties, _) in enumerate(expected)]
    assert site.outcomes(link, *messages, b"\xff") == [*[each for _, each in expected], "amqp:decode-error"]
    assert numbers(site.receiver(99)) == [0, 1, 3, 7, 9]
    assert (link.error, site.core.frontend.pending_bytes) == (None, 0)


def test_outcomes_come_where_delivery_ids_wrap(site: Site) -> None:
    link = site.sender(Q, site.session().client.begin(first_id=(1 << 32) - 2))
    assert site.outcomes(link, *map(numbered, range(4))) == ["accepted"] * 4


def test_full_queue_rejects(site: Site) -> None:
    site.declare({"x-max-length": 1, "x-overflow": "reject-publish"}, name="small")
    outcomes = site.outcomes(site.sender("/queues/small"), numbered(0), numbered(1))
    assert outcomes == ["accepted", "amqp:resource-limit-exceeded"]


@pytest.mark.parametrize(
    "wrong", [b"\xff", numbered(1, properties=Properties(user_id=b"other"))], ids=["bytes", "user"]
)
def test_wrong_presettled_message_ends_the_link_behind_those_before(site: Site, wrong) -> None:
    link = site.sender()
    for message in (numbered(0), wrong, numbered(2)):
        link.send(message, settled=True)
    site.until(lambda: link.error)
    assert (numbers(site.receiver(9, session=link.session)), site.core.frontend.pending_bytes) == ([0], 0)


@pytest.mark.parametrize("is_settled", [False, True])
@pytest.mark.parametrize(
    ("target", "condition"), [(Q, "amqp:resource-deleted"), ("/exchanges/x", "amqp:not-found")]
)
def test_message_to_a_deleted_target_ends_the_link(
    site: Site, target: str, condition: str, is_settled: bool
) -> None:
    site.manage("PUT", "/exchanges/x", {"type": "fanout"})
    link = site.sender(target)
    site.manage("DELETE", target)
    link.send(numbered(0), settled=is_settled)
    site.until(lambda: link.detached)
    assert (link.error.condition, link.session.unsettled) == (condition, {})


def test_detach_is_answered_after_the_outcomes(site: Site) -> None:
    link = site.sender()
    link.send(numbered(0))
    link.detach()
    site.until(lambda: link.detached)
    assert (link.error, len(link.outcomes), site.ready()) == (None, 1, 1)


@pytest.mark.parametrize("is_settled", [False, True])
def test_credit_is_renewed_but_not_during_an_alarm(site: Site, monkeypatch, is_settled: bool) -> None:
    monkeypatch.setattr(publishing, "CREDIT_MAX", 8)
    link = site.sender()
    for shortage, credit in ((Health(0), 8), (Health.LOW_ON_DISK, 0)):
        health_of(site.core).set_shortage(shortage)
        site.wait(200)
        for number in range(8):
            link.send(numbered(number), settled=is_settled)
        site.wait()
        assert link.credit == credit
    health_of(site.core).set_shortage(Health(0))
    site.until(lambda: link.credit == 8)


@pytest.mark.parametrize(("size_bytes", "is_read"), [(1, True), (10_000, False)])
def test_publisher_goes_on_consuming_during_an_alarm_within_a_bound(
    site: Site, monkeypatch, size_bytes: int, is_read: bool
) -> None:
    monkeypatch.setattr(publishing, "CREDIT_MAX", 4)
    monkeypatch.setattr(backpressure, "NEWCOMER_BYTES_MAX", 50_000)
    sender = site.sender()
    receiver = site.receiver(session=sender.session)
    health_of(site.core).set_shortage(Health.LOW_ON_DISK)
    site.wait(200)
    for number in range(4):
        sender.send(numbered(number, size_bytes))
        site.wait()
    later = sender.session.sender(Q)
    receiver.flow(9)
    site.wait()
    [row] = site.core.frontend.sessions()[-1].rows("connections")
    assert (sender.credit, later.credit, row["state"]) == (0, 0, "blocked")
    assert (len(sender.outcomes), len(receiver.deliveries)) == ((4, 4) if is_read else (3, 0))
    health_of(site.core).set_shortage(Health(0))
    site.until(lambda: (sender.credit, later.credit, numbers(receiver)) == (4, 4, [0, 1, 2, 3]))


def test_bare_body_that_an_operator_moves_keeps_the_default_priority(site: Site) -> None:
    site.declare({"x-max-priority": 9}, name="ranked")
    others = [numbered(each, header=Header(priority=Ubyte(each))) for each in (3, 5)]
    site.outcomes(site.sender("/queues/ranked"), *others)
    site.fill(numbered(4))
    source, target = [site.core.metadata.topology.queue("/", name).uid for name in ("q", "ranked")]
    (run,) = [
        run for part in site.core.shards[1].browse(source, MessageState.READY, START_POSITION) for run in part
    ]
    selection = [commands.MessageRange(*cursor_after(run, 0)[3:], 1, 0)]
    site.core.submit(1, commands.message_op(0, source, commands.MessageAction.MOVE, target, selection))
    site.until(lambda: site.ready("ranked") == 3)
    assert numbers(site.receiver(3, "/queues/ranked")) == [5, 4, 3]
