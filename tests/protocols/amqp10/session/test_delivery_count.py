"""The `delivery-count` of a message counts its failures in every queue, and never a mere prefetch."""

from typing import Any

import pytest

from node.errors import ConnectionForced
from node.protocols.amqp10.wire import performatives as p
from tests.protocols.amqp10.client import Link
from tests.protocols.amqp10.session.outcomes import FAILED, GATEWAY, answer, counts
from tests.protocols.amqp10.session.simulated import Q, Site, numbered, numbers

QUORUM = {"x-queue-type": "quorum"}


def jms_receiver(site: Site, credit: int, node: int = 0, **fields: Any) -> Link:
    session = site.session(node, properties={"product": "QpidJMS"})
    return site.receiver(credit, p.Source(Q, default_outcome=FAILED), session, **fields)


@pytest.mark.each_choice
@pytest.mark.parametrize("nodes", [1, GATEWAY])
@pytest.mark.parametrize("arguments", [{}, QUORUM, {"x-max-priority": 9}, {"x-order-by": "routing-key"}])
def test_only_failures_count(nodes: int, arguments: dict[str, Any]) -> None:
    site = Site(nodes)
    site.declare(arguments, count=1)
    link = jms_receiver(site, 9)
    answer(site, link, p.RELEASED, p.Modified(), FAILED, FAILED, p.RELEASED, FAILED)
    assert counts(link) == [0, 0, 0, 1, 2, 2, 3]
    assert ("x-delivery-count" in link.deliveries[-1].message.annotations) == (arguments is QUORUM)


def test_exclusive_queue_counts() -> None:
    site = Site()
    link = site.receiver(9, p.Source("/topic/news", default_outcome=FAILED))
    site.outcomes(site.sender("/topic/news"), numbered(0))
    site.until(lambda: link.deliveries)
    answer(site, link, p.RELEASED, FAILED, FAILED)
    assert counts(link) == [0, 0, 1, 2]


@pytest.mark.parametrize(
    ("how", "count"),
    [("detach", 0), ("end", 0), ("close", 0), ("drop", 1), ("error", 1), ("forced", 1), ("too large", 1)],
)
def test_prefetch_of_qpid_jms_fails_only_if_the_client_could_not_settle(how: str, count: int) -> None:
    site = Site()
    site.declare(count=2)
    link = jms_receiver(site, 9, max_message_size=500)
    link.session.settle(0, outcome=FAILED)
    site.wait()
    *_, served = site.core.frontend.sessions()
    ends = {
        "detach": link.detach,
        "end": link.session.end,
        "close": link.session.client.close,
        "drop": site.peer_of(link).drop,
        "error": lambda: link.session.client.write(p.Close(p.Error("amqp:resource-limit-exceeded"))),
        "forced": lambda: served.fail(ConnectionForced("by an operator")),
        "too large": lambda: site.fill(numbered(2, 1000)),
    }
    ends[how]()
    site.wait()
    assert counts(jms_receiver(site, 2)) == [1 + count, count]


@pytest.mark.parametrize("arguments", [{}, QUORUM])
def test_counts_outlast_the_leader_and_what_its_client_held_may_be_a_duplicate(arguments: Any) -> None:
    site = Site(GATEWAY)
    site.declare(arguments, count=1)
    leader = next(node for node, group in site.replicas(1).items() if group.raft.leader == node)
    link = jms_receiver(site, 5, leader)
    answer(site, link, FAILED, FAILED)
    site.fill(numbered(1), numbered(2))
    site.until(lambda: not link.credit)
    link.session.settle(link.deliveries[-1].id, outcome=p.RELEASED)
    site.wait(1000)
    site.crash(leader)
    link = jms_receiver(site, 9)
    site.until(lambda: len(link.deliveries) == 3, step_ms=50)
    assert dict(zip(numbers(link), counts(link), strict=True)) == {0: 2, 1: 1, 2: 0}


def test_consumer_timeout_leaves_the_later_delivery_a_possible_duplicate_but_no_failure() -> None:
    site = Site()
    retries = {"x-delayed-retry-type": "returned", "x-delayed-retry-min": 10, "x-delayed-retry-max": 600_000}
    site.declare({"x-consumer-timeout": 1000, "x-delivery-limit": 0, **retries}, count=2)
    slow = jms_receiver(site, 2)
    site.until(lambda: slow.detached, step_ms=50)
    link = jms_receiver(site, 9)
    site.until(lambda: link.deliveries)
    answer(site, link, p.RELEASED)
    assert (numbers(link), counts(link)) == ([1, 1], [1, 1])
