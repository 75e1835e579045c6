"""Management over AMQP is no way around a topic permission."""

from typing import Any

import pytest

from node.broker.metadata import changes
from node.protocols.amqp10.wire.types import Symbol
from tests.protocols.amqp10.topology.application import Application

SESSION = "mqtt-subscription-bobqos1"


@pytest.mark.parametrize("pattern", ["^own[.]", ".*"])
@pytest.mark.parametrize(
    "call",
    [
        ("POST", "/bindings", {"source": "amq.fanout", "destination_exchange": "amq.topic"}),
        ("POST", "/bindings", {"source": "amq.fanout", "destination_queue": SESSION}),
        ("PUT", "/queues/q", {"arguments": {"x-dead-letter-exchange": Symbol("amq.topic")}}),
        ("PUT", "/exchanges/x", {"arguments": {"alternate-exchange": "amq.topic"}}),
        ("DELETE", f"/queues/{SESSION}/messages"),
        ("DELETE", f"/queues/{SESSION}"),
    ],
)
def test_only_a_confined_user_is_refused(call: tuple[Any, ...], pattern: str) -> None:
    app = Application()
    app.request("PUT", f"/queues/{SESSION}", {})
    app.broker.submit_elsewhere(0, changes.set_topic_permission(0, "guest", "/", "amq.topic", pattern, ".*"))
    app.broker.run()
    verb, path, body = (*call, None)[:3]
    app.send(app.requests, body, message_id=verb, subject=verb, to=path, reply_to="$me")
    is_done = [each.message.properties.subject[0] for each in app.replies.deliveries] == ["2"]
    assert is_done == (pattern == ".*")
