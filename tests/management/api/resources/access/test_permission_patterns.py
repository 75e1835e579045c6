"""Permission patterns are accepted as in RabbitMQ 4.2."""

import pytest

from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import ApiDriver

NO_DLQ = "^((?!dlq).)*$"


@pytest.mark.parametrize(
    "pattern", [NO_DLQ, "^(" + "|".join(f"jobs{number or ''}" for number in range(100)) + ")$"]
)
def test_permission_with_a_lookahead_is_enforced(pattern: str) -> None:
    """So is one of more than 255 characters."""
    api = ApiDriver()
    api.add_user("app")
    assert api("PUT", "permissions/%2F/app", {"configure": pattern, "write": "", "read": ""}).status == 201
    client = api.connect("app")
    client.call(m.QueueDeclare(queue="jobs"), m.QueueDeclareOk)
    assert client.call(m.QueueDeclare(queue="jobs.dlq"), m.ChannelClose).reply_code == 403
