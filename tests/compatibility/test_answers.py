"""Details of answers that scripts rely on, and that the recorded surface does not show."""

import csv
import io

from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import ApiDriver

QUEUE_COLUMNS = [
    "name", "vhost", "type", "durable", "auto_delete", "exclusive", "internal", "arguments", "state",
    "messages", "messages_details", "messages_ready", "messages_ready_details", "messages_unacknowledged",
    "messages_unacknowledged_details", "message_bytes", "head_message_timestamp", "consumers",
    "message_stats", "policy", "operator_policy", "effective_policy_definition", "node", "leader", "shard",
    "members", "online",
]  # fmt: skip


def test_csv_columns_of_queues_keep_their_places() -> None:
    """A new column goes behind them."""
    api = ApiDriver()
    api.connect().send(1, m.QueueDeclare(queue="jobs", durable=True))
    header = next(csv.reader(io.StringIO(api("GET", "queues?format=csv").body.decode())))
    assert header[: len(QUEUE_COLUMNS)] == QUEUE_COLUMNS


def test_the_first_of_a_doubled_key_counts_in_an_import() -> None:
    api = ApiDriver()
    queue = b'{"vhost": "/", "name": "jobs", "durable": true, "arguments": {"x-max-length": 1, "x-max-length": 2}}'
    answer = api("POST", "definitions", b'{"queues": [%s]}' % queue)
    assert [each["name"] for each in answer.json["left_out"]] == ["x-max-length"]
    assert api("GET", "queues/%2F/jobs").json["arguments"] == {"x-max-length": 1}


def test_a_waiting_message_shows_its_delay_negated() -> None:
    api = ApiDriver()
    api("PUT", "queues/%2F/jobs", {"durable": True})
    message = {"routing_key": "jobs", "payload": "later", "payload_encoding": "string"}
    api(
        "POST",
        "exchanges/%2F/amq.default/publish",
        message | {"properties": {"headers": {"x-delay": 60_000}}},
    )
    (shown,) = api("GET", "queues/%2F/jobs/messages").json["messages"]
    assert (shown["state"], shown["properties"]["headers"]) == ("delayed", {"x-delay": -60_000})
