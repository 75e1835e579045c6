"""A request must get an answer, so a publish over HTTP does not wait for the end of a memory alarm."""

from typing import Any

import pytest

from tests.management.api.client import ApiDriver

PUBLISH = {"properties": {}, "routing_key": "jobs", "payload": "hi", "payload_encoding": "string"}


def stored(api: ApiDriver) -> int:
    return len(api("GET", "queues/%2F/a/messages").json["messages"])


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("exchanges/%2F/amq.topic/publish", PUBLISH),
        *[("mqtt/publish/%2F", {"topic": "jobs", "payload": "on", "qos": qos}) for qos in range(3)],
    ],
)
def test_publish_to_a_fanout_is_refused_without_room(path: str, body: dict[str, Any]) -> None:
    api = ApiDriver()
    for name in "abcd":
        api("PUT", f"queues/%2F/{name}", {"durable": True, "arguments": {"x-fair-by": "routing-key"}})
        api("POST", f"bindings/%2F/e/amq.topic/q/{name}", {"routing_key": "jobs"})
    api.core.memory_reports.report(0, 1 << 20)
    answer = api("POST", path, body)
    assert (answer.status, stored(api)) == (503, 0), answer.json
    assert "low on memory" in answer.json["reason"]
    api.core.memory_reports.report(1 << 30, 1 << 20)
    assert (api("POST", path, body).status, stored(api)) == (200, 1)
