"""Two queues, and the requests that fill them, show them and change their messages."""

from collections import Counter
from collections.abc import Callable
from typing import Any

import pytest

from tests.management.api.client import ApiDriver

MESSAGES = "queues/%2F/jobs/messages"


@pytest.fixture
def api() -> ApiDriver:
    """Two queues; the dead letters of `jobs` go to `dead`."""
    api_client = ApiDriver()
    for name, arguments in (
        ("jobs", {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}),
        ("dead", {}),
    ):
        api_client("PUT", f"queues/%2F/{name}", {"durable": True, "arguments": arguments})
    return api_client


def publish(api: ApiDriver, *texts: str, queue: str = "jobs", **headers: Any) -> None:
    for text in texts:
        body = {
            "properties": {"headers": headers},
            "routing_key": queue,
            "payload": text,
            "payload_encoding": "string",
        }
        assert api("POST", "exchanges/%2F/amq.default/publish", body).json["routed"] is True


def reject(api: ApiDriver, count: int, queue: str = "jobs") -> None:
    """Messages of the queue become dead letters."""
    asked = {"count": count, "ackmode": "reject_requeue_false", "encoding": "auto"}
    assert len(api("POST", f"queues/%2F/{queue}/get", asked).json) == count
    api.alone.wait(3)


def browse(api: ApiDriver, queue: str = "jobs") -> list[dict[str, Any]]:
    messages: list[dict[str, Any]] = api("GET", f"queues/%2F/{queue}/messages").json["messages"]
    return messages


def texts(api: ApiDriver, queue: str = "jobs") -> list[str]:
    return [message["payload"] for message in browse(api, queue)]


def operate(
    api: ApiDriver, action: str, body: dict[str, Any], queue: str = "jobs", user: str = "guest"
) -> Any:
    answer = api("POST", f"queues/%2F/{queue}/messages/{action}", body, user=user)
    api.alone.wait(3)
    return answer.json if answer.status == 200 else answer.status


def in_pages(
    api: ApiDriver,
    action: str,
    body: dict[str, Any],
    between: Callable[[], object] = int,
    queue: str = "jobs",
) -> Counter[str]:
    totals, body = Counter[str](), {"all": True, "limit": 3, **body}
    while True:
        answer = operate(api, action, body, queue)
        body["from"] = answer.pop("next")
        totals.update(answer)
        if body["from"] is None:
            return +totals
        between()
