"""Which queues spare nacks: by argument, policy, retry type, or the version that has exported them."""

from typing import Any

import pytest

from node.protocols.amqp091.wire import methods
from tests.management.api.client import ApiDriver

QUEUE = "queues/%2F/q"
QUORUM = {"x-queue-type": "quorum"}
RETURNED = {"x-delayed-retry-type": "returned"}
RETURNED_POLICY = {"vhost": "/", "name": "p", "pattern": "", "definition": {"delayed-retry-type": "returned"}}
SPARED, COUNTED = {"x-acquired-count": 2, "x-delivery-count": 1}, {"x-delivery-count": 2}
RELEASE_1_0 = {"product_name": "Warren", "product_version": "1.0.0"}


def counts_after_a_nack_and_a_reject(api: ApiDriver) -> dict[str, int]:
    client = api.connect()
    client.publish("q", b"job")
    got = client.call(methods.BasicGet(queue="q"), methods.BasicGetOk)
    client.send(1, methods.BasicNack(got.delivery_tag, requeue=True))
    for mode in ("reject_requeue_true", "ack_requeue_false"):
        (message,) = api("POST", f"{QUEUE}/get", {"count": 1, "ackmode": mode, "encoding": "auto"}).json
    return message["properties"]["headers"]


@pytest.mark.parametrize(
    ("header", "arguments", "counts"),
    [
        ({"rabbitmq_version": "4.2.5"}, {}, COUNTED),
        ({"rabbitmq_version": "4.3.0"}, {}, SPARED),
        ({"rabbitmq_version": "4.4.1"}, {"x-unlimited-returns": False}, COUNTED),
        ({}, RETURNED, SPARED),
        ({}, RETURNED | {"x-unlimited-returns": False}, COUNTED),
        ({"policies": [RETURNED_POLICY]}, {}, SPARED),
        (RELEASE_1_0, RETURNED, COUNTED),
        (RELEASE_1_0 | {"policies": [RETURNED_POLICY]}, {}, COUNTED),
    ],
)
def test_import_and_export_keep_the_rule_of_the_source(header: Any, arguments: Any, counts: Any) -> None:
    api, declared = ApiDriver(), {"durable": True, "arguments": QUORUM | arguments}
    for _ in range(2):
        file = header | {"queues": [{"vhost": "/", "name": "q", **declared}]}
        assert not api("POST", "definitions?remarks=true", file).json["left_out"]
    assert api("PUT", QUEUE, declared).status == 204
    assert counts_after_a_nack_and_a_reject(api) == counts
    for path in ("definitions", "definitions/%2F"):
        exported = api("GET", path).json
        api("DELETE", QUEUE)
        api("POST", path, exported)
        assert counts_after_a_nack_and_a_reject(api) == counts


@pytest.mark.parametrize("definition", [{"unlimited-returns": True}, RETURNED_POLICY["definition"]])
def test_operator_policy_reaches_queues_that_follow_another_policy(definition: Any) -> None:
    api = ApiDriver()
    api("PUT", "policies/%2F/own", {"pattern": "", "definition": {"delivery-limit": 1}})
    api("PUT", "operator-policies/%2F/all", {"pattern": "", "definition": definition})
    api("PUT", QUEUE, {"durable": True, "arguments": QUORUM})
    assert counts_after_a_nack_and_a_reject(api) == SPARED
