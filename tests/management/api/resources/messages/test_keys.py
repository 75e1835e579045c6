"""An ordered queue with clients, and its keys in the HTTP API and in the metrics."""

import asyncio

import pytest

from node.broker.queues.machine import QueueMachine
from node.management.metrics.exposition import flatten
from node.management.metrics.queues import ORDERED_QUEUE_COLUMNS, lines
from node.protocols.amqp091.wire import methods
from tests.management.api.client import ApiDriver

JOBS = "queues/%2F/jobs"


@pytest.fixture
def api() -> ApiDriver:
    """`jobs` is ordered by a policy, and has three messages of `ann` and one without a key."""
    api = ApiDriver()
    definition = {"order-by": "header:user", "delayed-retry-type": "all", "delayed-retry-min": 60_000}
    assert api("PUT", "policies/%2F/p", {"pattern": "^jobs$", "definition": definition}).status == 201
    api("PUT", JOBS)
    api.connect().publish("jobs", b"1", b"2", b"3", headers={"user": "ann"})
    api.connect().publish("jobs", b"4")
    return api


def test_stuck_key_is_shown_with_its_holder_and_keeps_its_time_through_a_retry(api: ApiDriver) -> None:
    client = api.connect()
    client.send(1, methods.BasicConsume(queue="jobs", consumer_tag="worker"))
    ann, keyless = api("GET", f"{JOBS}/keys").json
    assert (ann["key"], ann["messages_waiting"], ann["holder"]["consumer_tag"]) == ("ann", 2, "worker")
    assert keyless["key"] == ""
    api.alone.now_ms += 5_000
    client.send(1, methods.BasicNack(delivery_tag=1, requeue=True), methods.BasicAck(delivery_tag=2))
    (retry,) = api("GET", f"{JOBS}/keys").json
    assert (retry["state"], retry["returns"], retry["since_ms"]) == ("delayed", 1, ann["since_ms"])
    assert retry["busy_ms"] >= 5_000
    assert api("GET", f"{JOBS}/messages/{retry['message_id']}/payload").body == b"1"
    totals = {"busy_keys": 1, "messages_waiting": 2, "oldest_since_ms": ann["since_ms"], "rekeying": False}
    assert api("GET", JOBS).json["order"] == {"by": "header:user", **totals}

    async def scrape() -> bytes:
        return b"".join(
            [
                part
                async for part in flatten(
                    lines(api.view, "warren_", ORDERED_QUEUE_COLUMNS, read=QueueMachine.order)
                )
            ]
        )

    assert b'warren_queue_messages_waiting_for_key{vhost="/",queue="jobs"} 2\n' in asyncio.run(scrape())


def test_queue_without_an_order_has_no_keys(api: ApiDriver) -> None:
    api("DELETE", "policies/%2F/p")
    assert api("GET", f"{JOBS}/keys").status == 400
    assert "order" not in api("GET", JOBS).json


@pytest.mark.parametrize("is_exclusive", [False, True])
@pytest.mark.parametrize("no_ack", [False, True])
def test_next_message_of_a_key_waits_for_no_tick(api: ApiDriver, is_exclusive: bool, no_ack: bool) -> None:
    client = api.connect()
    client.send(
        1, methods.QueueDeclare(queue="q", exclusive=is_exclusive, arguments={"x-order-by": "routing-key"})
    )
    client.send(1, methods.BasicConsume(queue="q", no_ack=no_ack))
    client.take()
    client.publish("q", b"1", b"2", b"3")
    if not no_ack:
        client.send(1, methods.BasicAck(delivery_tag=1))
    assert b"".join([each.body for each in client.take()]) == (b"123" if no_ack else b"12")


def test_policy_orders_the_backlog_of_an_exclusive_queue(api: ApiDriver) -> None:
    client = api.connect()
    client.send(1, methods.QueueDeclare(queue="q", exclusive=True, arguments={"x-message-ttl": 60_000}))
    for user in ("a", "a", "b"):
        client.publish("q", user.encode(), headers={"user": user})
    api("PUT", "policies/%2F/all", {"pattern": ".*", "definition": {"order-by": "header:user"}})
    api.alone.wait(25)
    client.take()
    client.send(1, methods.BasicConsume(queue="q"))
    assert b"".join([each.body or b"" for each in client.take()]) == b"ab"
