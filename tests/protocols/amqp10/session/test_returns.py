"""Returns by the rule of RabbitMQ 4.3, and the time of the next delivery in a `modified` outcome."""

from typing import Any

import pytest

from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.types import Timestamp, Ulong
from tests.protocols.amqp10.session.controller import Controller
from tests.protocols.amqp10.session.outcomes import FAILED, GATEWAY, answer, counts
from tests.protocols.amqp10.session.simulated import Site, numbers

KINDS = [{}, {"x-order-by": "routing-key"}, {"x-fair-by": "routing-key"}]
SLOW = {"x-delayed-retry-type": "all", "x-delayed-retry-min": 3_600_000}


def modified(time: object, *, has_failed: bool = False) -> p.Modified:
    return p.Modified(has_failed, message_annotations={"x-opt-delivery-time": time})


def after(site: Site, ms: int) -> Timestamp:
    return Timestamp(site.core.now_ms() + ms)


@pytest.mark.parametrize(("nodes", "arguments"), [(GATEWAY, {}), *[(1, each) for each in KINDS]])
def test_each_delivery_is_an_acquisition(nodes: int, arguments: dict[str, Any]) -> None:
    site = Site(nodes)
    site.declare({"x-unlimited-returns": True, **arguments}, count=1)
    link = site.receiver(9)
    answer(site, link, p.RELEASED, p.Modified(), FAILED, p.RELEASED)
    messages = [each.message for each in link.deliveries]
    assert counts(link) == [0, 0, 0, 1, 1]
    assert [each.annotations.get("x-acquired-count") for each in messages] == [None, 1, 2, 3, 4]
    assert [each.header.first_acquirer for each in messages] == [True, False, False, False, False]


@pytest.mark.parametrize("arguments", [*KINDS, SLOW], ids=str)
def test_message_comes_again_at_its_delivery_time(arguments: dict[str, Any]) -> None:
    site = Site()
    site.declare(arguments, count=2)
    link = site.receiver(9)
    link.session.settle(link.deliveries[0].id, outcome=modified(after(site, 1_000), has_failed=True))
    site.wait(900)
    before = [0] if "x-order-by" in arguments else [0, 1]
    assert numbers(link) == before
    site.wait(300)
    assert (numbers(link), counts(link)[-1]) == ([*before, 0], 1)


@pytest.mark.parametrize(("time", "count"), [(-1, 2), (Timestamp(1), 2), ("soon", 2), (Ulong(2**64 - 1), 1)])
def test_only_a_future_time_delays(time: object, count: int) -> None:
    site = Site()
    site.declare(count=1)
    link = site.receiver(9)
    link.session.settle(link.deliveries[0].id, outcome=modified(time))
    site.wait()
    assert (len(link.deliveries), link.error) == (count, None)


@pytest.mark.parametrize("is_settled", [True, False])
def test_transaction_keeps_the_time_of_each_message(is_settled: bool) -> None:
    client = Controller(2)
    link, txn = client.receiver(9), client.declare()
    for delivery, ms in zip(link.deliveries, (2_000, 1_000), strict=True):
        state = p.TransactionalState(txn, modified(after(client.site, ms)))
        client.session.write(p.Disposition(p.RECEIVER, delivery.id, None, is_settled, state))
    assert client.discharge(txn) == "accepted"
    client.site.wait(2_200)
    assert numbers(link) == [0, 1, 1, 0]
