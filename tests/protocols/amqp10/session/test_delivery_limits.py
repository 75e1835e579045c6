"""A limited queue assigns nothing beyond a link's credit: a message that went back unsent would use up its turn."""

import pytest

from node.protocols.amqp10.wire import performatives as p
from tests.node.parts import context_of
from tests.protocols.amqp10.session.controller import Controller
from tests.protocols.amqp10.session.simulated import Site, numbered, numbers

pytestmark = pytest.mark.rotates("site", 1)


@pytest.fixture(params=[1, 4], ids=["replica", "gateway"])
def site(request: pytest.FixtureRequest) -> Site:
    return Site(request.param)


def test_link_without_credit_uses_up_nothing(site: Site) -> None:
    site.declare({"x-delivery-rate": "1/h"}, count=2)
    link = site.receiver()
    site.drain(link, 5)
    assert numbers(link) == [0]


@pytest.mark.parametrize("fields", [{}, {"snd_settle_mode": p.SEND_SETTLED}], ids=["acks", "presettled"])
def test_settlement_makes_no_room_beyond_the_credit(site: Site, fields) -> None:
    site.declare({"x-fair-by": "header:key", "x-key-delivery-rate": "1/h"})
    messages = [numbered(at, application_properties={"key": at}) for at in range(8)]
    link = site.receiver(3, **fields)
    for batch in (messages[:2], messages[2:]):
        site.fill(*batch)
        site.wait()
        if not fields:
            link.session.settle(0, link.deliveries[-1].id)
        site.wait(500)
    assert len(link.deliveries) == 3
    site.drain(link, 9)
    assert sorted(numbers(link)) == list(range(8))


def test_client_that_polls_by_drains_gets_the_whole_rate(site: Site) -> None:
    site.declare({"x-delivery-rate": "10/s"}, count=30)
    link, end_ms = site.receiver(), site.world.now_ms + 2_000
    while site.world.now_ms < end_ms:
        site.drain(link, 1)
    assert numbers(link) in (list(range(22)), list(range(23)))


def test_commit_makes_no_room_beyond_the_credit(site: Site) -> None:
    site.declare({"x-fair-by": "header:key", "x-key-delivery-rate": "1/h"})
    messages = [numbered(at, application_properties={"key": at}) for at in range(8)]
    site.fill(*messages[:2])
    controller = Controller(site=site)
    link, txn = controller.receiver(3), controller.declare()
    link.session.settle(0, 1, p.TransactionalState(txn, p.ACCEPTED))
    assert controller.discharge(txn) == "accepted"
    site.wait()
    site.fill(*messages[2:])
    site.wait()
    site.drain(link, 9)
    assert sorted(numbers(link)) == list(range(8))


def test_presettled_messages_that_are_written_together_count_as_such(site: Site) -> None:
    site.declare({"x-max-unacked": 100})
    for at in range(3):
        site.fill(numbered(at))
    site.drain(site.receiver(snd_settle_mode=p.SEND_SETTLED), 9)
    traffic = context_of(site.core).counters.queue(site.core.metadata.topology.queue("/", "q").uid)
    assert (traffic.deliver, traffic.deliver_no_ack) == (0, 3)
