"""A commit publishes nothing without its acks, and acknowledges nothing without its messages."""

from node.broker.metadata import changes
from tests.contract.broker import VHOST, Broker
from tests.contract.client import REFUSED
from tests.contract.situations import TRANSACTIONAL, forwarding
from tests.node.parts import context_of

TIMEOUT_MS = 2_000


def set_policy(broker: Broker, pattern: str, definition: dict[str, object]) -> None:
    broker.change(changes.set_policy(0, VHOST, "p", pattern=pattern, definition=definition))


def acks(broker: Broker) -> int:
    return context_of(broker.cores[1]).counters.vhost(VHOST).ack


@TRANSACTIONAL
def test_commit_after_a_consumer_timeout_publishes_nothing(broker: Broker, sees) -> None:
    set_policy(broker, "", {"consumer-timeout": TIMEOUT_MS})
    store = broker.add_store()
    worker = forwarding(broker)
    broker.wait(TIMEOUT_MS)
    assert worker.commit() is REFUSED
    sees("a consumer timeout has taken back a delivery", worker)
    assert broker.cores[1].shards[1].counts(store.uid)[0] == 0


@TRANSACTIONAL
def test_commit_acknowledges_nothing_if_a_queue_refuses(broker: Broker, sees) -> None:
    set_policy(broker, "^store$", {"max-length": 0, "overflow": "reject-publish"})
    broker.add_store()
    worker = forwarding(broker)
    assert worker.commit() is REFUSED
    sees("a full queue refuses a message", worker)
    assert acks(broker) == 0
