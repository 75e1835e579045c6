"""The live view of the management page, in a real Chromium against three nodes."""

from collections.abc import Iterable

import pika

from integration.harness import Cluster
from integration.nothing_lost import connected
from integration.page.browser import needs_browser, run_scenario

SCRIPT = "<img src=x onerror=alert(4)>"
SOME = [("order.new", b'{"order": 1}'), (SCRIPT, SCRIPT.encode()), ("camera", b"\xff" * 500_000)]
FLOOD = [*[("hay.stalk", b"x")] * 5000, ("hay.needle", b"x")]


@needs_browser
def test_an_exchange_is_watched_and_its_queue_gets_everything(cluster: Cluster) -> None:
    first, second, third = cluster.nodes
    first.api("PUT", "queues/%2F/watched", {"durable": True})
    first.api("POST", "bindings/%2F/e/amq.fanout/q/watched", {})

    def publish(messages: Iterable[tuple[str, bytes]]) -> None:
        with pika.Connection(pika.URLParameters(second.url)) as client:
            channel = client.channel()
            for key, body in messages:
                channel.basic_publish("amq.fanout", key, body, pika.BasicProperties(headers={"key": key}))

    commands = {
        "publish some": lambda: publish(SOME),
        "flood": lambda: publish(FLOOD),
        "kill": third.kill,
        "start": lambda: cluster.restart(third),
    }
    run_scenario("live", first, commands)
    with connected(first) as channel:
        assert channel.queue_declare("watched", passive=True).method.message_count == 3 + 2 * len(FLOOD)
