"""In any protocol, dead letters that have waited go only to queues that last, and only `at-least-once` holds up."""

import pytest

from node.broker.queues.state import waiting_letters
from node.session.publishing.held_queues import HOLD_MS
from tests.contract.broker import Broker
from tests.contract.client import DONE, WAITING
from tests.contract.situations import add_queue

pytestmark = pytest.mark.rotates("dialect", 2)

EXPIRING = {"x-message-ttl": 0, "x-dead-letter-exchange": "amq.topic", "x-dead-letter-routing-key": "dead"}


@pytest.mark.each_choice
@pytest.mark.parametrize(
    "strategy", [{}, {"x-dead-letter-strategy": "at-least-once"}], ids=["dropped", "kept"]
)
def test_subscriber_gets_earlier_letters_only_if_they_wait_and_its_queue_lasts(
    broker: Broker, strategy: dict[str, str]
) -> None:
    broker.require_topics()
    add_queue(broker, "source", "t", EXPIRING | strategy)
    assert broker.client().publish(body=b"early") is DONE
    broker.wait(2_000)
    subscriber = broker.subscriber("dead")
    assert broker.client().publish(body=b"late") is DONE
    broker.wait(2_000)
    dialect = broker.dialect
    has_lasting_queue = dialect.protocol not in ("amqp10", "mqtt", "stomp") or dialect.variant == "durable"
    assert subscriber.bodies == ([b"early", b"late"] if strategy and has_lasting_queue else [b"late"])


def test_bound_holds_up_only_the_publishers_of_its_queue(
    broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker.require_topics()
    monkeypatch.setattr(waiting_letters, "WAITING_MAX", 2)
    add_queue(broker, "source", "t", EXPIRING | {"x-dead-letter-strategy": "at-least-once"})
    add_queue(broker, "other", "u", {})
    publisher, bystander = broker.client(), broker.client()
    assert publisher.publish(count=2) is DONE
    broker.wait(1_000)
    assert (publisher.publish(), bystander.publish("u")) == (WAITING, DONE)
    broker.wait(3 * HOLD_MS)
    assert publisher.outcome is WAITING
    add_queue(broker, "target", "dead", {})
    broker.wait(3 * HOLD_MS)
    assert publisher.outcome is DONE
