"""A small shop that uses the cluster: for pictures of the management page, and for whoever wants to see it at work."""

import contextlib
import itertools
import json
import math
import threading
from collections.abc import Iterator
from typing import Any, Final

import pika

from integration.harness import HOST, Node
from integration.mqtt.device import Device

Client = pika.Connection

DEFINITIONS: Final[dict[str, Any]] = {
    "vhosts": [
        {"name": "/", "description": "The shop"},
        {"name": "staging", "description": "To try out new versions"},
    ],
    "users": [
        {"name": "anna", "password": "anna", "tags": ["administrator"]},
        {"name": "billing", "password": "billing", "tags": []},
        {"name": "reports", "password": "reports", "tags": ["monitoring"]},
    ],
    "permissions": [
        {"user": "billing", "vhost": "/", "configure": "", "write": "^shop$", "read": "^(invoices|emails)$"},
        {"user": "anna", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"},
        {"user": "anna", "vhost": "staging", "configure": ".*", "write": ".*", "read": ".*"},
    ],
    "policies": [
        {
            "vhost": "/",
            "name": "dead-letters",
            "pattern": "^(orders|stock)",
            "apply-to": "queues",
            "definition": {"dead-letter-exchange": "dead-letters", "delivery-limit": 5},
            "priority": 1,
        },
        {
            "vhost": "/",
            "name": "short",
            "pattern": "^audit$",
            "apply-to": "queues",
            "definition": {"max-length": 1000, "overflow": "drop-head"},
            "priority": 2,
        },
    ],
    "exchanges": [
        {"vhost": "/", "name": name, "type": kind, "durable": True, "auto_delete": False, "arguments": {}}
        for name, kind in (("shop", "topic"), ("dead-letters", "fanout"), ("later", "x-delayed-message"))
    ],
    "queues": [
        {"vhost": "/", "name": name, "durable": True, "auto_delete": False, "arguments": {}}
        for name in (
            "audit",
            "emails",
            "invoices",
            "dead-letters",
            "orders",
            "reviews",
            "stock",
            "thumbnails",
        )
    ],
    "bindings": [
        {
            "vhost": "/",
            "source": source,
            "destination": queue,
            "destination_type": "queue",
            "routing_key": key,
            "arguments": {},
        }
        for source, queue, key in (
            ("shop", "orders", "order.new"),
            ("shop", "invoices", "order.paid"),
            ("shop", "emails", "order.*"),
            ("shop", "stock", "stock.#"),
            ("shop", "audit", "#"),
            ("dead-letters", "dead-letters", ""),
        )
    ],
}
DEFINITIONS["exchanges"][2]["arguments"] = {"x-delayed-type": "direct"}
DEFINITIONS["queues"][1]["arguments"] = {"x-max-priority": 5}
DEFINITIONS["queues"][7]["arguments"] = {"x-message-ttl": 3_600_000}

EVENTS: Final = (
    ("order.new", {"order": 4711, "customer": "anna", "items": [{"name": "cup", "count": 2}]}),
    ("order.new", {"order": 4712, "customer": "ben", "items": [{"name": "pot", "count": 1}]}),
    ("order.paid", {"order": 4711, "amount": "24.00"}),
    ("stock.low", {"item": "cup", "left": 3}),
)
READINGS: Final = (
    ("store/fridge/temperature", {"celsius": 4.2}),
    ("store/door/visitors", {"in": 12, "out": 9}),
    ("store/till/2/state", {"open": True, "waiting": 3}),
)


@contextlib.contextmanager
def running(nodes: list[Node]) -> Iterator[None]:
    """Set the shop up, and let its programs work. The nodes must serve MQTT."""
    nodes[0].api("POST", "definitions", DEFINITIONS)
    _cause_incidents(nodes[1])
    stopped = threading.Event()
    thread = threading.Thread(target=_publish_events, args=(nodes[0], stopped))
    with contextlib.ExitStack() as stack:
        with Device(nodes[0], "van-7", is_persistent=True) as van:  # it is away, so that its backlog grows
            van.subscribe("store/fridge/#")
        stack.enter_context(Device(nodes[1], "wall-display", is_persistent=True)).subscribe("store/#")
        # None at the third node, which the gallery kills.
        programs = {"billing": "invoices", "mailer": "emails", "warehouse": "orders"}
        for node, (program, queue) in zip(itertools.cycle(nodes[:2]), programs.items()):
            channel = stack.enter_context(_connected(node, program)).channel()
            if program == "warehouse":  # it never acks, so that there are unacked messages
                channel.basic_qos(prefetch_count=3)
            channel.basic_consume(
                queue, lambda *_: None, auto_ack=program != "warehouse", consumer_tag=program
            )
        thread.start()
        try:
            yield
        finally:
            stopped.set()
            thread.join()


def hasten_stuck_warning(node: Node) -> None:
    """The warehouse then counts as stuck after ten seconds instead of a minute."""
    node.change_queue("orders", {"x-stuck-after": 10_000})


def _cause_incidents(node: Node) -> None:
    """Three dead letters, of which one is followed; a review that expires; and a queue that anna deletes."""
    with _connected(node, "deploy", "anna") as client:
        channel = client.channel()
        for number, name in enumerate(("orders", "orders", "stock"), 4700):
            headers = {"x-trace": True} if number == 4700 else {}
            properties = pika.BasicProperties(message_id=f"{name}-{number}", headers=headers)
            channel.basic_publish("", name, json.dumps({"order": number}).encode(), properties)
            channel.basic_reject(channel.basic_get(name)[0].delivery_tag, requeue=False)
        channel.basic_publish(
            "", "reviews", b"{}", pika.BasicProperties(message_id="review-17", expiration="1")
        )
        channel.queue_declare("coupons", durable=True, arguments={"x-max-length": 500})
        channel.basic_publish("", "coupons", b"{}")
        channel.queue_delete("coupons")


def _connected(node: Node, program: str, user: str = "guest") -> Client:
    properties = {"connection_name": program, "product": "shop", "version": "2.1"}
    credentials = pika.PlainCredentials(user, user)
    return Client(
        pika.ConnectionParameters(HOST, node.amqp, credentials=credentials, client_properties=properties)
    )


def _publish_events(node: Node, stopped: threading.Event) -> None:
    """Publish the shop's events at a varying rate, and the readings of its sensors."""
    with _connected(node, "web shop") as client, Device(node, "sensors") as sensors:
        channel = client.channel()
        for number, (key, event) in enumerate(itertools.cycle(EVENTS)):
            properties = pika.BasicProperties(
                content_type="application/json",
                message_id=f"event-{number}",
                headers={"customer": event.get("customer", "")},
            )
            channel.basic_publish("shop", key, json.dumps(event).encode(), properties)
            if number % 10 == 0:
                topic, reading = READINGS[number // 10 % len(READINGS)]
                sensors.publish(topic, json.dumps(reading).encode(), retain=True)
            if stopped.wait(0.03 + 0.02 * math.sin(number / 80)):
                return
