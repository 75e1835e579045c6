"""Dead letters that wait for their targets, as a release leaves them in a store or a backup, and their check.

Golden files hold what `leave` made, so `check` must keep accepting that.
"""

from typing import Any

import pika

from integration.clients.blocking import Channel
from integration.harness import READY_S_MAX, Node, wait_for
from integration.nothing_lost import connected

RELEASES_WITHOUT = ("0.1.0", "0.3.0", "0.4.0", "0.5.0", "1.0.0", "1.1.0", "1.2.0")
UNBOUND_EXCHANGE, MISSING_QUEUE, FULL_QUEUE = "refunds.failures", "offers.expired", "exports.failed"
LATE_QUEUE = "refunds.failed"
SOURCES: dict[str, dict[str, Any]] = {
    "refunds": {"x-dead-letter-exchange": UNBOUND_EXCHANGE},
    "exports": {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": FULL_QUEUE},
    "offers": {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": MISSING_QUEUE, "x-message-ttl": 0},
}
_PERSISTENT = pika.BasicProperties(delivery_mode=2)


def leave(node: Node, number: int) -> None:
    """Call it with 0, 1 and so on."""
    with connected(node) as channel:
        channel.confirm_delivery()
        channel.exchange_declare(UNBOUND_EXCHANGE, "fanout", durable=True)
        channel.queue_declare(
            FULL_QUEUE, durable=True, arguments={"x-max-length": 1, "x-overflow": "reject-publish"}
        )
        if number == 0:
            channel.basic_publish("", FULL_QUEUE, b"first", _PERSISTENT)
        for queue, arguments in SOURCES.items():
            channel.queue_declare(queue, durable=True, arguments=arguments)
            channel.basic_publish("", queue, b"%d" % number, _PERSISTENT)
        for queue in ("refunds", "exports"):
            channel.basic_reject(channel.basic_get(queue)[0].delivery_tag, requeue=False)
    assert wait_for(lambda: _waiting_counts(node) == [number + 1] * len(SOURCES), READY_S_MAX)


def check(node: Node, count: int) -> None:
    """Assert that all is there of `count` calls of `leave`. This uses the state up.

    Call it before other checks: the letters raise an alarm, and an expired one is dropped a minute after an upgrade.
    """
    bodies = [b"%d" % number for number in range(count)]
    with connected(node) as channel:
        for queue in (LATE_QUEUE, MISSING_QUEUE):
            channel.queue_declare(queue, durable=True)
        channel.queue_bind(LATE_QUEUE, UNBOUND_EXCHANGE)
        assert _take(channel, LATE_QUEUE, count) == bodies
        assert _take(channel, MISSING_QUEUE, count) == bodies
        assert _take(channel, FULL_QUEUE, count + 1) == [b"first", *bodies]


def _waiting_counts(node: Node) -> list[int]:
    waiting = [node.api("GET", f"queues/%2F/{queue}").get("waiting_dead_letters", {}) for queue in SOURCES]
    return [sum(cause["messages"] for cause in each.get("causes", ())) for each in waiting]


def _take(channel: Channel, queue: str, count: int) -> list[bytes]:
    return [wait_for(lambda: channel.basic_get(queue, auto_ack=True)[2], READY_S_MAX) for _ in range(count)]
