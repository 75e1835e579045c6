"""The loads in which brokers are compared. Each needs a fresh broker, and leaves its queues and sessions behind."""

import selectors
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial

from pika import spec

from bench.clusters import private_bytes
from bench.generator import Figures
from bench.wide import amqp, mqtt
from bench.wide.devices import Count
from bench.wide.fleet import Fleet
from bench.wide.servers import Servers
from bench.wide.steps import wait_for
from bench.wide.watchers import bystander

CONNECT_WINDOW, RECONNECT_WINDOW = 200, 1000
CONSUMER_CONNECTIONS = 21
IN_TURN, AT_ONCE = 20, 50
FANOUT = "amq.fanout"


def devices(hosts: list[str], pids: list[int], count: int, pause_s: float) -> Figures:
    """Devices subscribe, get messages for all, and reconnect. The bystander publishes to a session that is away."""
    figures: Figures = {}
    with closing(Fleet(hosts, count)) as fleet, closing(mqtt.Publisher(hosts[0], "bystander")) as other:
        fleet.visit(range(count, count + 1), 1)
        growth_kib = _growth_kib(pids)
        with bystander(figures, partial(other.publish, f"fleet/{count}/x")):
            figures["connect_s"] = fleet.connect(CONNECT_WINDOW)
            for figure, messages in (("one_s", 1), ("five_s", 5)):
                time.sleep(pause_s)
                figures[figure] = fleet.reach_all(hosts[0], messages)
            time.sleep(pause_s)
            figures["session_kib"] = growth_kib() / count
            fleet.hang_up()
            figures["reconnect_s"] = fleet.connect(RECONNECT_WINDOW)
        fleet.check()
        figures["closed"] = sum(fleet.count(Count.CLOSED + node) for node in range(len(hosts)))
    return figures


def _growth_kib(pids: list[int]) -> Callable[[], float]:
    """Of the mean node, from now on."""
    before = sum(map(private_bytes, pids))
    return lambda: (sum(map(private_bytes, pids)) - before) / max(len(pids), 1) / 1024


def queues(hosts: list[str], count: int, pause_s: float) -> Figures:
    """Queues of the default type are declared, bound to a fanout and consumed. Then all get the same messages."""
    figures: Figures = {}
    with ThreadPoolExecutor(CONSUMER_CONNECTIONS) as pool, ExitStack() as stack:

        def connect(clients: int) -> list[amqp.Client]:
            return [
                stack.enter_context(closing(amqp.confirming(hosts[n % len(hosts)]))) for n in range(clients)
            ]

        consumers, publishers, (other,) = connect(CONSUMER_CONNECTIONS), connect(AT_ONCE), connect(1)
        other.call(spec.Queue.Declare(queue="bystander", durable=True, arguments={"x-max-length": 10}))
        began_s = time.monotonic()
        list(
            pool.map(_subscribe, consumers, [range(n, count, len(consumers)) for n in range(len(consumers))])
        )
        figures["declare_s"] = time.monotonic() - began_s
        time.sleep(pause_s)
        with bystander(figures, partial(other.publish_in_turn, "", "bystander")):
            sending = pool.submit(publishers[0].publish_in_turn, FANOUT, times=IN_TURN)
            figures["in_turn_s"] = _consume(consumers, IN_TURN * count)
            sending.result()
            time.sleep(pause_s)
            began_s = time.monotonic()
            for publisher in publishers:
                publisher.publish(FANOUT)
            _consume(consumers, AT_ONCE * count)
            figures["at_once_s"] = time.monotonic() - began_s
            for publisher in publishers:
                publisher.await_confirm()
    return figures


def _subscribe(client: amqp.Client, numbers: range) -> None:
    for name in map("wide-{}".format, numbers):
        client.call(spec.Queue.Declare(queue=name, durable=True))
        client.call(spec.Queue.Bind(queue=name, exchange=FANOUT))
        client.call(spec.Basic.Consume(queue=name, consumer_tag=name))


def _consume(consumers: list[amqp.Client], goal: int) -> float:
    received = 0

    def count() -> int:
        nonlocal received
        received += sum(key.data.ack_deliveries() for key, _ in selector.select(1))
        return received

    with selectors.DefaultSelector() as selector:
        for client in consumers:
            selector.register(client.socket, selectors.EVENT_READ, client)
        return wait_for("deliveries", count, goal, pause_s=0)


def import_queues(servers: Servers, count: int, vhosts: list[str], exchange: str = "amq.topic") -> None:
    places = [(f"wide-{number}", vhosts[number % len(vhosts)]) for number in range(count)]
    binding = {"source": exchange, "destination_type": "queue", "arguments": {}}
    permissions = {"user": "guest", "configure": ".*", "write": ".*", "read": ".*"}
    document = {
        "vhosts": [{"name": vhost} for vhost in vhosts],
        "permissions": [{**permissions, "vhost": vhost} for vhost in vhosts],
        "queues": [
            {"name": name, "vhost": vhost, "durable": True, "auto_delete": False, "arguments": {}}
            for name, vhost in places
        ],
        "bindings": [
            {**binding, "vhost": vhost, "destination": name, "routing_key": f"to.{name}.#"}
            for name, vhost in places
        ],
    }
    servers.request("definitions", document)
