"""Authorization: each kind of request, by a user of each tag."""

from typing import Any

import pytest

from node.broker.metadata import changes
from tests.management.api.client import ApiDriver

OK = ""
VHOST = "User not authorised to access virtual host"
REFUSED = "Access refused."
MONITORING = "Not monitor user"
ADMINISTRATOR = "Not administrator user"

TAGS = ("management", "policymaker", "monitoring", "administrator")
GET = {"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}
MESSAGE = {"properties": {}, "routing_key": "q", "payload": "", "payload_encoding": "string"}

EVERYBODY = (OK, OK, OK, OK)
NOT_THERE = (VHOST, VHOST, VHOST, OK)
NOT_THERE_WITHOUT_PERMISSION = (VHOST, VHOST, VHOST, REFUSED)
MONITORS = (MONITORING, MONITORING, OK, OK)
ADMINISTRATORS = (ADMINISTRATOR, ADMINISTRATOR, ADMINISTRATOR, OK)

REQUESTS: list[tuple[str, str, Any, tuple[str, ...]]] = [
    ("GET", "overview", None, EVERYBODY),
    ("GET", "whoami", None, EVERYBODY),
    ("GET", "queues", None, EVERYBODY),
    ("GET", "vhosts", None, EVERYBODY),
    ("PUT", "queues/%2F/new", {}, EVERYBODY),
    ("POST", "bindings/%2F/e/amq.fanout/q/q", {}, EVERYBODY),
    ("POST", "exchanges/%2F/amq.fanout/publish", MESSAGE, EVERYBODY),
    ("POST", "queues/%2F/q/get", GET, EVERYBODY),
    ("DELETE", "queues/%2F/q/contents", None, EVERYBODY),
    ("PUT", "queues/%2F/q/pause", None, ADMINISTRATORS),
    ("GET", "queues/%2F/q/move", None, EVERYBODY),
    ("POST", "queues/%2F/q/move", {"with": "q"}, ADMINISTRATORS),
    ("GET", "queues/other", None, NOT_THERE),
    ("GET", "exchanges/other/amq.fanout", None, NOT_THERE),
    ("PUT", "queues/other/q", {}, NOT_THERE_WITHOUT_PERMISSION),
    ("POST", "exchanges/other/amq.fanout/publish", MESSAGE, NOT_THERE_WITHOUT_PERMISSION),
    ("POST", "queues/other/q/get", GET, NOT_THERE_WITHOUT_PERMISSION),
    ("GET", "federation-links", None, MONITORS),
    ("GET", "vhosts/%2F", None, ADMINISTRATORS),
    ("PUT", "vhosts/other", {}, ADMINISTRATORS),
    ("POST", "vhosts/%2F/deletion/protection", None, ADMINISTRATORS),
    ("DELETE", "vhosts/%2F/deletion/protection", None, ADMINISTRATORS),
    ("GET", "users", None, ADMINISTRATORS),
    ("PUT", "users/new", {"tags": ""}, ADMINISTRATORS),
    ("GET", "permissions", None, ADMINISTRATORS),
    ("GET", "topic-permissions", None, ADMINISTRATORS),
    ("GET", "user-limits", None, ADMINISTRATORS),
    ("PUT", "vhost-limits/%2F/max-queues", {"value": -1}, ADMINISTRATORS),
    ("GET", "feature-flags", None, ADMINISTRATORS),
    ("POST", "rebalance/queues", None, ADMINISTRATORS),
]


@pytest.fixture
def api() -> ApiDriver:
    """Each user is called as its tag, and may do everything in `/`."""
    api_client = ApiDriver()
    api_client.alone.declare("q")
    api_client.add_vhost("other")
    queue = changes.declare_queue(
        0, "other", "q", durable=True, exclusive=False, auto_delete=False, arguments={}, group=1, session=1
    )
    api_client.core.submit(0, queue)
    api_client.add_user("nobody", vhost="/")  # this also carries out what was submitted
    for tag in (*TAGS, "impersonator"):
        api_client.add_user(tag, tag, vhost="/")
    return api_client


def refusal(api: ApiDriver, user: str, method: str, path: str, body: Any) -> str:
    """Why the user may not do it; "" if it is done."""
    answer = api(method, path, body, user=user)
    if answer.status < 300:
        return OK
    assert (answer.status, answer.json["error"]) == (401, "not_authorised"), answer
    return str(answer.json["reason"])


@pytest.mark.parametrize(("method", "path", "body", "expected"), REQUESTS)
def test_request_needs_its_tag(
    api: ApiDriver, method: str, path: str, body: Any, expected: tuple[str, ...]
) -> None:
    """An unauthorized user gets 401 with RabbitMQ's text, never 403."""
    assert tuple(refusal(api, tag, method, path, body) for tag in TAGS) == expected
    for user in ("nobody", "impersonator"):
        assert refusal(api, user, method, path, body) == "Not management user"
