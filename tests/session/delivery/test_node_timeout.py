"""The consumer timeout of a node counts where neither the consumer, its queue nor a policy has one."""

import pytest

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.protocols.amqp091.wire import methods as m
from tests.session.loopback import Loopback

NODE_TIMEOUT_MS = 2000
TICK_MS = 500


@pytest.mark.parametrize(
    ("of_policy", "of_queue", "of_consumer", "expected_ms"),
    [
        (None, None, None, NODE_TIMEOUT_MS),
        (4000, None, None, 4000),
        (1000, None, None, 1000),
        (None, 4000, None, 4000),
        (None, None, 4000, 4000),
        (0, None, None, 0),
        (None, 0, None, 0),
    ],
)
def test_consumer_is_cancelled_after_the_timeout_that_goes_first(
    of_policy: int | None, of_queue: int | None, of_consumer: int | None, expected_ms: int
) -> None:
    broker = Loopback(consumer_timeout_ms=NODE_TIMEOUT_MS)
    if of_policy is not None:
        policy = changes.set_policy(0, "/", "p", pattern="", definition={"consumer-timeout": of_policy})
        broker.submit_elsewhere(METADATA_GROUP, policy)
    client = broker.connect().login().open()
    client.call(m.QueueDeclare(queue="q", durable=True, arguments=_arguments(of_queue)), m.QueueDeclareOk)
    client.call(m.BasicConsume(queue="q", arguments=_arguments(of_consumer)), m.BasicConsumeOk)
    client.publish("q", b"job")
    held_ms = 0
    while broker.frontend.consumer_count and held_ms < 10_000:
        broker.tick(TICK_MS)
        held_ms += TICK_MS
    assert held_ms == (expected_ms or 10_000)
    if expected_ms:
        assert client.take() and client.call(m.BasicGet(queue="q"), m.BasicGetOk).redelivered


def _arguments(timeout_ms: int | None) -> dict[str, int]:
    return {} if timeout_ms is None else {"x-consumer-timeout": timeout_ms}
