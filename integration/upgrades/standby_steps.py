"""Messages for a primary that is upgraded, and the wait until its standby has them."""

import contextlib
import time

import pika

from integration.harness import READY_S_MAX, Node, wait_for
from integration.nothing_lost import connected
from integration.standby.sites import Site

STEP_MESSAGES = 200


def publish(node: Node, confirmed: list[bytes]) -> None:
    with connected(node) as channel:
        channel.queue_declare("orders", durable=True)
        channel.confirm_delivery()
        for _ in range(STEP_MESSAGES):
            body = b"%d" % len(confirmed)
            channel.basic_publish("", "orders", body, pika.BasicProperties(delivery_mode=2))
            confirmed.append(body)


def await_copy_of_now(standby: Site) -> None:
    now_ms = time.time() * 1000

    def is_current() -> bool:
        with contextlib.suppress(OSError):  # a node has just started
            following = standby.nodes[0].api("GET", "standby")["following"]
            return bool(following) and (following["instant_ms"] or 0) > now_ms
        return False

    assert wait_for(is_current, READY_S_MAX), standby.nodes[0].log()
