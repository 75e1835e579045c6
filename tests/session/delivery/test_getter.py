"""What a client holds by basic.get is not ready, and what was only read ahead for it is."""

import pytest

from node.protocols.amqp091.wire import methods as m
from tests.session.client import Client
from tests.session.loopback import Loopback
from tests.session.ready import ready, ready_count, watched

PUBLISHED = 100
BATCH_SIZES = range(1, 40)
"""Some of these batches end exactly with the read-ahead."""


def _holding(broker: Loopback, count: int, published: int = PUBLISHED) -> Client:
    client = ready(broker)
    client.publish("q", *[b"%d" % number for number in range(published)])
    for _ in range(count):
        client.call(m.BasicGet(queue="q"), m.BasicGetOk)
    return client


def _group_counts(broker: Loopback) -> tuple[int, int]:
    """Ready and unacknowledged, as other nodes, the HTTP API and the metrics learn them."""
    (queue,) = broker.machines[broker.place("/", "q")]._queues.values()
    return queue.kind.counts(queue)


def test_group_learns_by_itself_what_a_client_holds() -> None:
    for size in BATCH_SIZES:
        broker = Loopback()
        _holding(broker, size)
        broker.tick(50)
        broker.tick(50)
        assert _group_counts(broker) == (PUBLISHED - size, size)


def test_declaration_on_another_connection_counts_no_held_message() -> None:
    for size in BATCH_SIZES:
        broker = Loopback()
        _holding(broker, size)
        assert ready_count(watched(broker)) == PUBLISHED - size


@pytest.mark.parametrize("is_same_channel", [True, pytest.param(False, marks=pytest.mark.long)])
def test_purge_counts_no_held_message(*, is_same_channel: bool) -> None:
    for size in BATCH_SIZES:
        broker = Loopback()
        other, holder = ready(broker), _holding(broker, size)
        purger = holder if is_same_channel else other
        assert purger.call(m.QueuePurge(queue="q"), m.QueuePurgeOk).message_count == PUBLISHED - size
        assert _group_counts(broker) == (0, size)


def test_queue_whose_messages_are_all_held_is_empty() -> None:
    for size in BATCH_SIZES:
        broker = Loopback()
        other = ready(broker)
        _holding(broker, size, published=size)
        assert other.call(m.QueueDelete(queue="q", if_empty=True), m.QueueDeleteOk).message_count == 0


def test_acks_of_a_batch_hide_no_ready_message() -> None:
    """Another node could otherwise delete the queue as empty, and a purge would miss these messages."""
    for size in BATCH_SIZES:
        broker = Loopback()
        _holding(broker, size).send(1, m.BasicAck(size, multiple=True))
        broker.tick(50)
        assert _group_counts(broker) == (PUBLISHED - size, 0)
