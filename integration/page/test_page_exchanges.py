"""Exchanges, bindings and connections in the management page, in a real Chromium against three nodes."""

from urllib.parse import quote

import pika
import pytest
from pika.exceptions import ConnectionClosedByBroker

from integration.harness import HOST, Cluster
from integration.page.browser import needs_browser, run_scenario

SCRIPT = "<img src=x onerror=alert(1)>"
BINDINGS = 200
"""More than the page draws."""


@needs_browser
def test_exchanges_and_bindings(cluster: Cluster) -> None:
    """They make an exchange, bind a queue by a header, publish, and take it all back."""
    cluster.nodes[0].api("PUT", f"queues/%2F/{quote(SCRIPT)}", {"durable": True})
    run_scenario("exchanges", cluster.nodes[0])


@needs_browser
def test_route_of_a_message_is_traced(cluster: Cluster) -> None:
    """Also where the graph is truncated. Nothing is published."""
    node = cluster.nodes[0]
    for queue in ("many", SCRIPT, "shop letters"):
        node.api("PUT", f"queues/%2F/{quote(queue)}", {"durable": True})
    client = pika.Connection(pika.URLParameters(node.url))
    channel = client.channel()
    for number in range(BINDINGS):
        channel.queue_bind("many", "amq.topic", f"number.{number}")
    client.close()
    node.api("PUT", "exchanges/%2F/shop", {"type": "topic", "durable": True})
    node.api("PUT", "exchanges/%2F/shop%20by%20kind", {"type": "headers", "durable": True})
    node.api("POST", "bindings/%2F/e/shop/e/shop%20by%20kind", {"routing_key": "order.#"})
    node.api("POST", "bindings/%2F/e/shop/q/shop%20letters", {"routing_key": "letter.#"})
    node.api("POST", f"bindings/%2F/e/shop%20by%20kind/q/{quote(SCRIPT)}", {"arguments": {"kind": 1}})
    before = sum([queue["messages"] for queue in node.api("GET", "queues")])
    run_scenario("topology", node)
    assert sum([queue["messages"] for queue in node.api("GET", "queues")]) == before


@needs_browser
def test_connections_and_escaping_of_names(cluster: Cluster) -> None:
    """Everything that a client can name is a script: the page shows it as text, wherever it stands."""
    node = cluster.nodes[0]
    name = SCRIPT.replace("1", "2")  # other tests leave queues with the other name
    path = quote(name)
    node.api("PUT", f"vhosts/{path}")
    node.api("PUT", f"users/{path}", {"password": "x", "tags": ""})
    node.api("PUT", f"permissions/{path}/{path}", {"configure": ".*", "write": ".*", "read": ".*"})
    properties = {"connection_name": name, "product": name, "version": name}
    client = pika.Connection(
        pika.ConnectionParameters(
            HOST,
            cluster.nodes[1].amqp,
            name,
            pika.PlainCredentials(name, "x"),
            client_properties=properties,
        )
    )
    channel = client.channel()
    channel.exchange_declare(name, "topic", durable=True)
    channel.queue_declare(name, durable=True)
    channel.queue_bind(name, name, name, {name: name})
    for _ in range(3):
        channel.basic_publish(name, name, name.encode(), pika.BasicProperties(headers={name: name}))
    channel.basic_qos(prefetch_count=2)
    channel.basic_consume(name, lambda *_: None, consumer_tag=name)
    run_scenario("connections", node)
    with pytest.raises(ConnectionClosedByBroker):
        client.channel()
    assert node.api("GET", f"queues/{path}") == []
