"""The cluster at a glance, and whether it is well."""

import pytest

from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import Asking


@pytest.fixture
def ask() -> Asking:
    asking = Asking()
    asking.alone.declare("jobs")
    return asking


def test_overview_has_what_tools_cannot_do_without(ask: Asking) -> None:
    """Telegraf takes a missing object for a failed login, and others read the version as a number."""
    overview = ask("GET", "overview").json
    for part in ("message_stats", "object_totals", "queue_totals"):
        assert isinstance(overview[part], dict)
    assert overview["object_totals"]["queues"] == 1
    assert overview["rabbitmq_version"].startswith("3.")
    assert len(overview["exchange_types"]) >= 4
    (listener,) = overview["listeners"]
    assert (listener["protocol"], listener["port"]) == ("amqp", 5672)


def test_overview_hides_the_machines_from_who_is_not_monitoring(ask: Asking) -> None:
    ask.add_user("mia", "management")
    overview = ask("GET", "overview", user="mia").json
    assert not {"node", "listeners", "contexts"} & set(overview)
    assert overview["object_totals"]["queues"] == 0


@pytest.mark.parametrize(
    ("check", "status"),
    [
        ("virtual-hosts", 200),
        ("node-is-quorum-critical", 200),
        ("node-is-mirror-sync-critical", 200),
        ("is-in-service", 200),
        ("ready-to-serve-clients", 200),
        ("port-listener/5672", 200),
        ("port-listener/1", 503),
        ("port-listener/x", 400),
        ("certificate-expiration/1/months", 200),
        ("certificate-expiration/6/weeks", 503),
        ("certificate-expiration/1/fortnights", 400),
        ("certificate-expiration/x/days", 400),
        ("protocol-listener/amqp091", 200),
        ("protocol-listener/mqtt", 503),
        ("alarms", 503),
        ("local-alarms", 503),
    ],
)
def test_check_is_a_status(ask: Asking, check: str, status: int) -> None:
    """The made-up node is short of disk."""
    answer = ask("GET", f"health/checks/{check}")
    assert answer.status == status
    assert status == 400 or answer.json["status"] == ("ok" if status == 200 else "failed")


def test_message_goes_in_and_out_if_the_node_is_alive(ask: Asking) -> None:
    for _ in range(2):
        answer = ask("GET", "aliveness-test/%2F")
        assert (answer.status, answer.json) == (200, {"status": "ok"})
    assert ask("GET", "queues/%2F/aliveness-test").json["messages"] == 0


@pytest.mark.parametrize(
    "path",
    [
        "extensions", "shovels", "shovels/%2F", "federation-links", "federation-links/%2F",
        "deprecated-features", "deprecated-features/used", "stream/connections", "stream/connections/%2F",
        "stream/publishers", "stream/publishers/%2F", "stream/consumers", "stream/consumers/%2F",
    ],
)  # fmt: skip
def test_what_is_not_here_is_an_empty_list(ask: Asking, path: str) -> None:
    """No 404: tools that ask all the time would log it each time."""
    assert ask("GET", path).json == []


def test_cluster_is_called_as_people_want(ask: Asking) -> None:
    """A global parameter has the name, as in RabbitMQ. One that is no text counts for nothing."""
    assert ask("GET", "cluster-name").json == {"name": "warren"}
    assert ask("PUT", "cluster-name", {"name": "warren@home"}).status == 204
    assert ask("GET", "cluster-name").json == {"name": "warren@home"}
    assert ask("GET", "overview").json["cluster_name"] == "warren@home"
    assert ask("PUT", "global-parameters/cluster_name", {"value": 5}).status == 204
    assert ask("GET", "cluster-name").json == {"name": "warren"}
    assert ask("PUT", "cluster-name", {"name": 5}).status == 400


def test_old_check_says_what_is_wrong_with_a_node() -> None:
    asking = Asking("n2")
    assert [asking("GET", f"healthchecks/node{name}").json for name in ("", "/n1", "/n2")] == [
        {"status": "ok"},
        {"status": "ok"},
        {"status": "failed", "reason": "node n2 does not answer"},
    ]
    assert asking("GET", "healthchecks/node/n3").status == 404


def test_messages_are_counted_where_they_went(ask: Asking) -> None:
    """Queue, exchange, vhost and the whole tell the same; a rate is a number beside each count."""
    client = ask.connect()
    client.publish("jobs", b"a", b"b")
    client.send(1, m.BasicGet(queue="jobs", no_ack=True))
    ask.alone.wait(1)
    queue = ask("GET", "queues/%2F/jobs").json
    assert (queue["messages"], queue["message_stats"]["publish"]) == (1, 2)
    exchange = ask("GET", "exchanges/%2F/amq.default").json
    assert (exchange["message_stats"]["publish_in"], exchange["message_stats"]["publish_out"]) == (2, 2)
    overview, vhost = ask("GET", "overview").json, ask("GET", "vhosts/%2F").json
    assert (vhost["messages"], vhost["message_stats"]["publish"]) == (1, 2)
    assert ask("GET", "vhosts").json == [vhost]
    stats = overview["message_stats"]
    assert (stats["publish"], stats["get_no_ack"], stats["deliver_get"], stats["ack"]) == (2, 1, 1, 0)
    assert stats["publish_details"]["rate"] > 0
    assert overview["churn_rates"]["channel_created"] == 1
    assert overview["object_totals"]["channels"] == 1


def test_exclusive_queue_tells_what_is_in_it(ask: Asking) -> None:
    client = ask.connect()
    client.send(1, m.QueueDeclare(queue="mine", exclusive=True))
    client.publish("mine", b"a", b"b")
    assert ask("GET", "queues/%2F/mine").json["messages_ready"] == 2
    assert ask("GET", "overview").json["queue_totals"]["messages"] == 2


def test_queues_count_as_deleted_however_they_end(ask: Asking) -> None:
    """One is deleted by a client, one is no longer used, and one ends with its connection."""
    client = ask.connect()
    client.send(1, m.QueueDeclare(queue="deleted"), m.QueueDelete(queue="deleted"))
    client.send(
        1, m.QueueDeclare(queue="unused", auto_delete=True), m.BasicConsume(queue="unused", consumer_tag="c")
    )
    client.send(1, m.BasicCancel(consumer_tag="c"))
    client.send(1, m.QueueDeclare(queue="mine", exclusive=True))
    client.send(0, m.ConnectionClose(reply_code=200))
    ask.alone.wait(2)
    churn = ask("GET", "overview").json["churn_rates"]
    assert (churn["queue_created"], churn["queue_deleted"]) == (3, 3)
