"""The overview and the health checks."""

import pytest

from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import ApiDriver


@pytest.fixture
def api() -> ApiDriver:
    api_client = ApiDriver()
    api_client.alone.declare("jobs")
    return api_client


def test_overview_has_what_tools_cannot_do_without(api: ApiDriver) -> None:
    """Telegraf takes a missing object for a failed login, and others read the version as a number."""
    overview = api("GET", "overview").json
    for part in ("message_stats", "object_totals", "queue_totals"):
        assert isinstance(overview[part], dict)
    assert overview["object_totals"]["queues"] == 1
    assert overview["rabbitmq_version"].startswith("3.")
    assert len(overview["exchange_types"]) >= 4
    (listener,) = overview["listeners"]
    assert (listener["protocol"], listener["port"]) == ("amqp", 5672)


def test_overview_hides_listeners_without_the_monitoring_tag(api: ApiDriver) -> None:
    api.add_user("mia", "management")
    overview = api("GET", "overview", user="mia").json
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
        ("protocol-listener/amqp10", 200),
        ("protocol-listener/web-stomp", 503),
        ("protocol-listener/mqtt", 503),
        ("alarms", 503),
        ("local-alarms", 503),
    ],
)
def test_health_check_result_is_the_status_code(api: ApiDriver, check: str, status: int) -> None:
    """The made-up node is short of disk."""
    answer = api("GET", f"health/checks/{check}")
    assert answer.status == status
    assert status == 400 or answer.json["status"] == ("ok" if status == 200 else "failed")


def test_aliveness_test_round_trips_a_message(api: ApiDriver) -> None:
    for _ in range(2):
        answer = api("GET", "aliveness-test/%2F")
        assert (answer.status, answer.json) == (200, {"status": "ok"})
    assert api("GET", "queues/%2F/aliveness-test").json["messages"] == 0


@pytest.mark.parametrize(
    "path",
    [
        "extensions", "shovels", "shovels/%2F", "federation-links", "federation-links/%2F",
        "deprecated-features", "deprecated-features/used",
    ],
)  # fmt: skip
def test_unsupported_features_are_empty_lists(api: ApiDriver, path: str) -> None:
    """No 404: tools that ask all the time would log it each time."""
    assert api("GET", path).json == []


def test_cluster_display_name_can_be_set(api: ApiDriver) -> None:
    """A global parameter has the name, as in RabbitMQ. One that is no text counts for nothing."""
    assert api("GET", "cluster-name").json == {"name": "warren"}
    assert api("PUT", "cluster-name", {"name": "warren@home"}).status == 204
    assert api("GET", "cluster-name").json == {"name": "warren@home"}
    assert api("GET", "overview").json["cluster_name"] == "warren@home"
    assert api("PUT", "global-parameters/cluster_name", {"value": 5}).status == 204
    assert api("GET", "cluster-name").json == {"name": "warren"}
    assert api("PUT", "cluster-name", {"name": 5}).status == 400


def test_legacy_health_check_gives_the_reason() -> None:
    api_client = ApiDriver("n2")
    assert [api_client("GET", f"healthchecks/node{name}").json for name in ("", "/n1", "/n2")] == [
        {"status": "ok"},
        {"status": "ok"},
        {"status": "failed", "reason": "node n2 does not answer"},
    ]
    assert api_client("GET", "healthchecks/node/n3").status == 404


def test_messages_are_counted_where_they_went(api: ApiDriver) -> None:
    """Queue, exchange, vhost and the overview agree; a rate is a number beside each count."""
    client = api.connect()
    client.publish("jobs", b"a", b"b")
    client.send(1, m.BasicGet(queue="jobs", no_ack=True))
    api.alone.wait(2)  # an ack that nobody waits for takes two ticks
    queue = api("GET", "queues/%2F/jobs").json
    assert (queue["messages"], queue["message_stats"]["publish"]) == (1, 2)
    exchange = api("GET", "exchanges/%2F/amq.default").json
    assert (exchange["message_stats"]["publish_in"], exchange["message_stats"]["publish_out"]) == (2, 2)
    overview, vhost = api("GET", "overview").json, api("GET", "vhosts/%2F").json
    assert (vhost["messages"], vhost["message_stats"]["publish"]) == (1, 2)
    assert api("GET", "vhosts").json == [vhost]
    stats = overview["message_stats"]
    assert (stats["publish"], stats["get_no_ack"], stats["deliver_get"], stats["ack"]) == (2, 1, 1, 0)
    assert stats["publish_details"]["rate"] > 0
    assert overview["churn_rates"]["channel_created"] == 1
    assert overview["object_totals"]["channels"] == 1


def test_exclusive_queue_reports_its_counts(api: ApiDriver) -> None:
    client = api.connect()
    client.send(1, m.QueueDeclare(queue="mine", exclusive=True))
    client.publish("mine", b"a", b"b")
    assert api("GET", "queues/%2F/mine").json["messages_ready"] == 2
    assert api("GET", "overview").json["queue_totals"]["messages"] == 2


def test_queues_count_as_deleted_however_they_end(api: ApiDriver) -> None:
    """One is deleted by a client, one is no longer used, and one ends with its connection."""
    client = api.connect()
    client.send(1, m.QueueDeclare(queue="deleted"), m.QueueDelete(queue="deleted"))
    client.send(
        1, m.QueueDeclare(queue="unused", auto_delete=True), m.BasicConsume(queue="unused", consumer_tag="c")
    )
    client.send(1, m.BasicCancel(consumer_tag="c"))
    client.send(1, m.QueueDeclare(queue="mine", exclusive=True))
    client.send(0, m.ConnectionClose(reply_code=200))
    api.alone.wait(2)
    churn = api("GET", "overview").json["churn_rates"]
    assert (churn["queue_created"], churn["queue_deleted"]) == (3, 3)
