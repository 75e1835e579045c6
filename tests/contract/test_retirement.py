"""A retired cluster sends its clients on, keeps their acks, and confirms nothing that its successor could lack."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from cluster.replication.envelope import Envelope
from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.control.retiring import ACK_WAIT_MS_MAX
from node.session.pending_requests import Script, Task
from tests.contract.broker import Broker
from tests.contract.client import DONE, REFUSED, WAITING
from tests.node.parts import consumers_of, known_leader, requests_of
from tests.sim.world import SimNode

pytestmark = pytest.mark.rotates("dialect", 1)


def retire(broker: Broker, *, is_final: bool, node: int = 1) -> None:
    """Take a step, and wait for its reply."""
    replies = []

    def ask(task: Task) -> Script:
        replies.append(
            (yield from task.ask(METADATA_GROUP, changes.retire_cluster, "west", is_final=is_final))
        )

    requests_of(broker.cores[node]).run(ask)
    broker.world.wake(broker.world.nodes[node])
    broker.wait_until(lambda: bool(replies))


def bind_durable_queue(broker: Broker) -> Callable[[int], int]:
    """Returns what counts its ready messages at a node."""
    record = broker.add_store()
    return lambda node: broker.cores[node].shards[1].counts(record.uid)[0]


def test_clients_are_closed_as_in_a_stop_and_return_when_it_is_cleared(broker: Broker, sees) -> None:
    client = broker.subscriber()
    retire(broker, is_final=False)
    broker.wait_until(lambda: broker.cores[1].loops.retiring.is_quiet and not client.is_open)
    sees("its cluster is retired", client, is_routine=True)
    retire(broker, is_final=True)
    sees("connecting to a node that is cut off or drained", broker.attempt(), is_routine=True)
    broker.change(changes.clear_retirement(0))
    subscriber = broker.subscriber()
    assert (broker.client().publish(), subscriber.bodies) == (DONE, [b"x"])


def test_consumer_may_ack_what_it_holds_and_gets_nothing_more(broker: Broker) -> None:
    subscriber, publisher = broker.subscriber(), broker.client()
    publisher.publish(body=b"held")
    consumers = [each for each in consumers_of(broker.cores[1]).by_id.values() if not each.no_ack]
    retire(broker, is_final=False)
    assert publisher.publish(body=b"late") is DONE
    if consumers:  # a clean session of MQTT has no queue, and chunks need no acks
        broker.wait(ACK_WAIT_MS_MAX // 2)
        assert (subscriber.is_open, subscriber.bodies) == (True, [b"held"])
        subscriber.ack()
        assert not any(each.limits.unacked for each in consumers)
    broker.wait(300)
    assert (subscriber.is_open, publisher.is_open, broker.cores[1].loops.retiring.is_quiet) == (
        False,
        False,
        True,
    )


def test_consumer_that_never_acks_does_not_hold_it_up(broker: Broker) -> None:
    subscriber = broker.subscriber()
    broker.client().publish()
    retire(broker, is_final=False)
    broker.wait(ACK_WAIT_MS_MAX + 300)
    assert (subscriber.is_open, broker.cores[1].loops.retiring.is_quiet) == (False, True)


def test_clients_stay_if_it_is_cleared_before_they_are_closed(broker: Broker) -> None:
    subscriber = broker.subscriber()
    retire(broker, is_final=False)
    broker.change(changes.clear_retirement(0))
    broker.wait(ACK_WAIT_MS_MAX + 300)
    assert (broker.client().publish(), subscriber.bodies) == (DONE, [b"x"])


def test_node_that_has_missed_it_confirms_no_message_that_is_stored_later(start) -> None:
    """The publish is on its way to the shard's leader until the retirement is answered."""
    broker = start(3)
    count_at = bind_durable_queue(broker)
    leaders = [known_leader(broker.cores[1], group) for group in (METADATA_GROUP, 1)]
    behind = next(node for node in broker.cores if node not in leaders)
    publisher = broker.client(node=behind)
    assert publisher.publish() is DONE
    delayed: list[Envelope] = []

    def hide_metadata(sim: SimNode, envelope: Envelope) -> None:
        if sim.id == behind:
            envelope.messages[:] = [each for each in envelope.messages if each[0] != METADATA_GROUP]

    def delay_batches(_sim: SimNode, envelope: Envelope) -> None:
        if envelope.sender == behind and envelope.batches:
            batches = list(envelope.batches)
            delayed.append(replace(envelope, messages=[], expects=[], peer_messages=[], batches=batches))
            envelope.batches.clear()

    broker.world.on_receive += [hide_metadata, delay_batches]
    assert publisher.publish() is WAITING
    retire(broker, is_final=True, node=leaders[0])
    broker.world.on_receive.remove(delay_batches)
    broker.cores[leaders[1]].receive(delayed[0])
    broker.world.wake(broker.world.nodes[leaders[1]])
    broker.wait_until(lambda: count_at(behind) == 2)
    broker.wait()
    assert (broker.cores[behind].metadata.standbys.retirement, publisher.outcome) == (None, WAITING)
    broker.world.on_receive.remove(hide_metadata)
    broker.wait_until(lambda: broker.cores[behind].metadata.standbys.is_fenced)
    broker.wait()
    assert (publisher.outcome, publisher._awaited) == (REFUSED, 1)
