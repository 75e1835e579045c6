"""Streams, replay and order by key in the management page, in a real Chromium."""

from pathlib import Path
from urllib.parse import quote

import pika
import pytest

from integration.harness import Cluster
from integration.nothing_lost import connected
from integration.page.browser import needs_browser, run_scenario

ODD = "<img src=x onerror=alert(1)> 주문/#?%" + "long" * 10


@needs_browser
@pytest.mark.long
def test_streams(tmp_path: Path) -> None:
    with Cluster(tmp_path, nodes=1) as cluster, connected(node := cluster.nodes[0]) as channel:
        channel.queue_declare("events", durable=True, arguments={"x-queue-type": "stream", "x-max-age": "7D"})
        channel.queue_declare("orders", durable=True, arguments={"x-retain-acked": "24h"})
        for number in range(1200):
            channel.basic_publish("", "events", b'{"sold": "cup", "order": %d}' % number)
        for number in range(30):
            channel.basic_publish("", "orders", b"order %d" % number)
            channel.basic_ack(channel.basic_get("orders")[0].delivery_tag)
        for reader, offset in (("audit", 40), ("billing", 1188), (ODD, 700)):
            node.api("PUT", f"queues/%2F/events/readers/{quote(reader, safe='')}", {"offset": offset})
        for _ in range(2):
            channel.basic_consume("events", lambda *_: None, arguments={"x-stream-consumer": "billing"})
        retry = {"x-delayed-retry-type": "all", "x-delayed-retry-min": 3_600_000}
        channel.queue_declare("payments", durable=True, arguments={"x-order-by": "header:user", **retry})
        for number, user in enumerate(["ben", *["anna"] * 4, "ben", ODD]):
            properties = pika.BasicProperties(headers={"user": user})
            channel.basic_publish("", "payments", b"payment %d" % number, properties)
        channel.basic_reject(channel.basic_get("payments")[0].delivery_tag)
        channel.basic_consume("payments", lambda *_: None, consumer_tag="cashier")
        fair = {"x-fair-by": "header:user", "x-key-max-unacked": 2, "x-dedup-window": "10m", "x-dedup-max": 1}
        channel.queue_declare("imports", durable=True, arguments=fair | {"x-message-deduplication": True})
        for number, user in enumerate([*["anna"] * 602, *["ben"] * 5, ODD, ""]):
            headers = {"user": user, "x-dedup-id": str(number), "x-deduplication-header": str(number)}
            channel.basic_publish("", "imports", b"row", pika.BasicProperties(headers=headers))
        channel.basic_consume("imports", lambda *_: None)
        policy = {"pattern": "^events$", "apply-to": "streams", "definition": {"max-age": "7D"}}
        node.api("PUT", "policies/%2F/week", policy)
        run_scenario("streams", node, ODD=ODD)
        assert node.api("GET", "queues/%2F/clicks")["arguments"] == {
            "x-queue-type": "stream",
            "x-max-age": "7D",
        }
