"""What frameworks and operators ask of a broker at their start, as their sources have it."""

from typing import Any

import pytest

from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import ApiDriver
from tests.node.parts import replica_at
from tests.node.single_node import SHARD
from tests.session.client import Client

QUORUM = {"x-queue-type": "quorum"}


def exchange(client: Client, name: str, kind: str, arguments: dict[str, Any] | None = None) -> None:
    client.call(
        m.ExchangeDeclare(exchange=name, type=kind, durable=True, arguments=arguments or {}),
        m.ExchangeDeclareOk,
    )


def queue(client: Client, name: str, arguments: dict[str, Any], source: str = "", key: str = "") -> int:
    """Declare it and bind it. Returns how many messages it has."""
    declared = client.call(m.QueueDeclare(queue=name, durable=True, arguments=arguments), m.QueueDeclareOk)
    if source:
        client.call(m.QueueBind(queue=name, exchange=source, routing_key=key), m.QueueBindOk)
    return declared.message_count


def test_nservicebus_finds_its_requirements() -> None:
    """Versions 10 and 11 read the answers into classes with required members."""
    api = ApiDriver()
    overview = api("GET", "overview").json
    assert overview["disable_stats"] is False
    assert tuple(map(int, overview["rabbitmq_version"].split("."))) >= (3, 10, 0)
    assert {flag["name"]: flag["state"] for flag in api("GET", "feature-flags").json}[
        "stream_queue"
    ] == "enabled"


def test_nservicebus_probes_for_streams_at_each_start() -> None:
    """Versions 7 to 9 do so in place of reading the feature flags."""
    api = ApiDriver()
    for _ in range(2):
        assert queue(api.connect(), "nsb.v2.verify-stream-flag-enabled", {"x-queue-type": "stream"}) == 0


def test_nservicebus_finds_no_delivery_limit_to_lift() -> None:
    """It waits a minute for a policy definition that is null. With any `delivery_limit`, even "unlimited", it wants
    to set a policy, and stops because the version is below 4.
    """
    api = ApiDriver()
    queue(api.connect(), "Sales", QUORUM)
    shown = api("GET", "queues/%2F/Sales").json
    assert (shown["type"], shown["arguments"], shown["effective_policy_definition"]) == ("quorum", QUORUM, {})
    assert "delivery_limit" not in shown


def test_nservicebus_builds_its_levels_of_delay() -> None:
    """28 queues, whose TTLs double up to four years. A routing key has a bit for each."""
    client, key = ApiDriver().connect(), "0." * 27 + "1.Sales"
    exchange(client, "delivery", "topic")
    below = "delivery"
    for level in range(28):
        name, skipped = f"level-{level}", "*." * (27 - level)
        dead_letters = {"x-dead-letter-exchange": below, "x-dead-letter-strategy": "at-least-once"}
        arguments = {**QUORUM, **dead_letters, "x-overflow": "reject-publish", "x-message-ttl": 1000 << level}
        exchange(client, name, "topic")
        queue(client, name, arguments, name, f"{skipped}1.#")
        client.call(
            m.ExchangeBind(destination=below, source=name, routing_key=f"{skipped}0.#"), m.ExchangeBindOk
        )
        below = name
    client.publish(key, b"later", exchange="level-27")
    assert client.call(m.QueueDeclare(queue="level-0", passive=True), m.QueueDeclareOk).message_count == 1


@pytest.mark.parametrize(
    ("kind", "of_exchange", "of_queue", "of_consumer"),
    [
        pytest.param(
            "x-delayed-message",
            {"x-delayed-type": "fanout"},
            {
                **QUORUM,
                "x-quorum-initial-group-size": 3,
                "x-consumer-timeout": 60_000,
                "x-single-active-consumer": True,
            },
            {"x-priority": 1},
            id="MassTransit",
        ),
        pytest.param(
            "topic",
            {"alternate-exchange": "other"},
            {
                "x-queue-mode": "lazy",
                "x-max-priority": 10,
                "x-expires": 60_000,
                "x-queue-master-locator": "min-masters",
            },
            {"x-priority": 1},
            id="EasyNetQ",
        ),
        pytest.param(
            "direct",
            {},
            {
                "x-message-ttl": 1000,
                "x-expires": 11_000,
                "x-dead-letter-exchange": "",
                "x-dead-letter-routing-key": "",
            },
            {},
            id="Symfony Messenger",
        ),
        pytest.param(
            "topic",
            {},
            {"x-ha-policy": "all", "x-expires": 1_800_000},
            {"x-cancel-on-ha-failover": True},
            id="oslo.messaging, mirrored",
        ),
        pytest.param(
            "topic",
            {},
            {**QUORUM, "x-delivery-limit": 5, "x-max-in-memory-length": 100, "x-max-in-memory-bytes": 10_000},
            {},
            id="oslo.messaging, quorum",
        ),
        pytest.param(
            "fanout",
            {},
            {"x-queue-type": "stream", "x-max-age": "1800s"},
            {"x-stream-offset": "last"},
            id="oslo.messaging, stream fanout",
        ),
    ],
)
def test_framework_declares_its_topology_twice_and_gets_a_message(
    kind: str, of_exchange: dict[str, Any], of_queue: dict[str, Any], of_consumer: dict[str, Any]
) -> None:
    """None of them asks the HTTP API or reads the server's version: they only declare."""
    client = ApiDriver().connect()
    for _ in range(2):
        exchange(client, "events", kind, of_exchange)
        queue(client, "worker", of_queue, "events", "key")
    client.call(m.BasicConsume(queue="worker", arguments=of_consumer), m.BasicConsumeOk)
    client.publish("key", b"hello", exchange="events")
    assert [each.body for each in client.take()] == [b"hello"]


def test_topology_operator_reconciles_its_resources_twice() -> None:
    """The bodies are those of its client, rabbit-hole, which writes empty values out."""
    api = ApiDriver()
    bodies = {
        "vhosts/shop": {"description": "", "tags": None, "default_queue_type": "quorum", "tracing": False},
        "vhost-limits/shop/max-queues": {"value": 10},
        "users/app": {
            "name": "app",
            "tags": "",
            "password_hash": "A" * 91 + "=",
            "hashing_algorithm": "rabbit_password_hashing_sha512",
        },
        "user-limits/app/max-channels": {"value": 10},
        "permissions/shop/app": {"configure": "", "write": ".*", "read": "^((?!dlq).)*$"},
        "exchanges/shop/orders": {"type": "topic", "durable": True, "arguments": {}},
        "topic-permissions/shop/app": {"exchange": "orders", "write": ".*", "read": ""},
        "queues/shop/new": {"type": "quorum", "durable": True, "arguments": QUORUM},
        "policies/shop/p": {
            "vhost": "shop",
            "name": "p",
            "pattern": "^new$",
            "apply-to": "queues",
            "priority": 0,
            "definition": {"max-length": 9},
        },
        "operator-policies/shop/p": {
            "vhost": "shop",
            "name": "p",
            "pattern": ".*",
            "apply-to": "queues",
            "priority": 0,
            "definition": {"max-length": 5},
        },
    }
    binding = {"source": "orders", "vhost": "shop", "destination": "new", "destination_type": "queue"}
    for _ in range(2):
        answers = {path: api("PUT", path, body) for path, body in bodies.items()}
        assert {path: answer.body for path, answer in answers.items() if answer.status >= 300} == {}
        body = {**binding, "routing_key": "a.#", "arguments": {}, "properties_key": ""}
        assert api("POST", "bindings/shop/e/orders/q/new", body).status == 201
    (bound,) = api("GET", "bindings/shop/e/orders/q/new").json
    assert bound["properties_key"] == "a.%23"
    assert api("DELETE", "queues/shop/new?if-empty=true&if-unused=true").status == 204


def test_cluster_operator_probes_without_a_login() -> None:
    """Its other requests are authenticated."""
    api = ApiDriver()
    assert api("GET", "health/checks/reached-target-cluster-size", user=None).json == {"status": "ok"}
    assert api("GET", "health/checks/node-is-quorum-critical").json == {"status": "ok"}


@pytest.mark.parametrize(
    "check",
    ["metadata-store/initialized", "metadata-store/initialized/with-data", "below-node-connection-limit"],
)
def test_health_check_of_rabbitmq_4_passes(check: str) -> None:
    assert ApiDriver()("GET", f"health/checks/{check}").json == {"status": "ok"}


def test_health_check_fails_at_the_limit_of_connections() -> None:
    api = ApiDriver()
    for _ in range(10):
        api.connect()
    assert api("GET", "health/checks/below-node-connection-limit").status == 503


def test_health_check_takes_several_protocols() -> None:
    answer = ApiDriver()("GET", "health/checks/protocol-listener/amqp091,mqtt")
    assert (answer.status, answer.json["missing"]) == (503, ["mqtt"])


def test_health_check_names_queues_without_a_leader() -> None:
    api, check = ApiDriver(), "health/checks/quorum-queues-without-elected-leaders"
    api.alone.declare("jobs")
    assert api("GET", f"{check}/all-vhosts").status == 200
    replica_at(api.core, SHARD).raft.leader = 0
    assert api("GET", f"{check}/vhost/%2F").json["queues"] == [{"name": "jobs", "virtual_host": "/"}]
    assert api("GET", f"{check}/all-vhosts/pattern/other").status == 200


def test_policy_keys_about_placement_are_taken_from_both_kinds_of_policy() -> None:
    """They have no effect here. The operator's value counts where both have one."""
    api = ApiDriver()
    api.alone.declare("jobs")
    for kind, locator in (("policies", "client-local"), ("operator-policies", "min-masters")):
        definition = {"queue-master-locator": locator, "target-group-size": 3}
        assert api("PUT", f"{kind}/%2F/p", {"pattern": "", "definition": definition}).status == 201
    effective = api("GET", "queues/%2F/jobs").json["effective_policy_definition"]
    assert effective == {"queue-master-locator": "min-masters", "target-group-size": 3}
