"""Empty values that RabbitMQ 4.2 takes, and that clients send."""

from tests.management.api.client import ApiDriver


def test_an_empty_list_stands_for_no_headers() -> None:
    api = ApiDriver()
    api.alone.declare("jobs")
    message = {
        "properties": {"headers": []},
        "routing_key": "jobs",
        "payload": "",
        "payload_encoding": "string",
    }
    assert api("POST", "exchanges/%2F/amq.default/publish", message).json["routed"] is True
    get = {"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"}
    assert api("POST", "queues/%2F/jobs/get", get).json[0]["properties"] == {"headers": {}}


def test_a_topic_permission_may_name_the_default_exchange() -> None:
    """RabbitMQ's page offers it first, so many set-ups have one."""
    api = ApiDriver()
    permission = {"exchange": "", "write": ".*", "read": ".*"}
    assert api("PUT", "topic-permissions/%2F/guest", permission).status == 201
    assert api("GET", "topic-permissions/%2F/guest").json == [{"user": "guest", "vhost": "/", **permission}]
    assert api("DELETE", "topic-permissions/%2F/guest").status == 204
    assert api("GET", "topic-permissions").json == []


def test_null_stands_for_no_description_and_no_tags() -> None:
    api = ApiDriver()
    assert api("PUT", "vhosts/shop", {"description": "orders", "tags": None}).status == 201
    assert api("PUT", "vhosts/shop", {"description": None, "tags": ["a"]}).status == 204
    shown = api("GET", "vhosts/shop").json
    assert (shown["description"], shown["tags"]) == ("", ["a"])
