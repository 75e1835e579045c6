"""No client notices that its queue moves to another shard, whatever it holds."""

import pytest

from tests.contract.broker import WITNESS, Broker
from tests.contract.client import DONE, WAITING
from tests.contract.situations import TRANSACTIONAL, forwarding
from tests.node.parts import consumers_of
from tests.sim.cutovers import EACH_HALT, counts_of, cutover


def subscribed_uid(broker: Broker) -> int:
    core = broker.cores[1]
    uids = [each.uid for each in consumers_of(core).by_id.values()]
    if not (uids and core.metadata.moves.is_movable(uids[-1])):
        pytest.skip("the subscription has no queue that can move")
    return uids[-1]


@pytest.mark.each_choice
@EACH_HALT
def test_acks_count_during_a_cutover_and_after_it(start, halt: str) -> None:
    broker = start(shards=2)
    subscriber, publisher = broker.subscriber(), broker.client(WITNESS)
    uid = subscribed_uid(broker)
    publisher.publish(body=b"1")
    with cutover(broker, uid, "before the claim"):
        assert publisher.publish(body=b"2") is WAITING
    with cutover(broker, uid, halt):
        subscriber.ack()
        publisher.publish(body=b"3")
    subscriber.ack()
    broker.wait()
    assert (subscriber.bodies, subscriber.seen, publisher.outcome) == ([b"1", b"2", b"3"], "nothing", DONE)
    assert counts_of(broker, uid) == (0 if broker.dialect.has_topics else 3, 0, 1)


@pytest.mark.each_choice
@TRANSACTIONAL
@pytest.mark.parametrize("is_during", [False, True])
@pytest.mark.parametrize("moved", ["acknowledged", "published"])
def test_open_transaction_follows_its_queues(start, moved: str, is_during: bool) -> None:
    broker = start(shards=2)
    store, worker = broker.add_store(), forwarding(broker)
    with cutover(broker, store.uid if moved == "published" else subscribed_uid(broker), "before the seal"):
        assert not is_during or worker.commit() is WAITING
    assert (worker.outcome if is_during else worker.commit()) is DONE
    assert (counts_of(broker, store.uid)[0], len(worker.messages)) == (1, 1)
    assert moved == "published" or counts_of(broker, subscribed_uid(broker)) == (0, 0, 1)
