"""The read-ahead of fast consumers: sent at once after an ack, and returned when others could have them."""

import pytest

from node.broker.queues.commands import CommandKind
from node.protocols.amqp091.wire import methods as m
from node.session.delivery.read_ahead import AGE_MS_MAX
from tests.session.client import Client
from tests.session.internals import total_read_ahead
from tests.session.loopback import SHARDS, Loopback
from tests.session.ready import ready, ready_count, watched

PREFETCH = 10


def tags_and_bodies(client: Client) -> list[tuple[int, bytes | None, bool]]:
    """What the client was sent, and whether it is marked as redelivered."""
    return [(item.method.delivery_tag, item.body, item.method.redelivered) for item in client.take()]


def _fast(broker: Loopback, published: int) -> Client:
    """A client that has settled its first messages at once, so that others are read ahead for it."""
    client = ready(broker)
    client.call(m.BasicQos(prefetch_count=PREFETCH), m.BasicQosOk)
    client.call(m.BasicConsume(queue="q", consumer_tag="t"), m.BasicConsumeOk)
    client.publish("q", *[b"%d" % number for number in range(published)])
    client.take()
    client.send(1, m.BasicAck(PREFETCH, multiple=True))
    return client


def test_read_ahead_never_passes_the_prefetch() -> None:
    """A group assigns more than the client may hold; the rest waits at the node."""
    client = _fast(Loopback(), 10 * PREFETCH)
    assert [tag for tag, _, _ in tags_and_bodies(client)] == list(range(PREFETCH + 1, 2 * PREFETCH + 1))


def test_an_ack_lets_read_ahead_go_at_once() -> None:
    """Without waiting for the group to commit it; in order, and each message once."""
    broker = Loopback()
    client = _fast(broker, 10 * PREFETCH)
    client.take()
    broker.held[1 + len("/q") % SHARDS] = None  # nothing is applied from here on
    client.send(1, m.BasicAck(PREFETCH + 3, multiple=True))
    assert tags_and_bodies(client) == [
        (2 * PREFETCH + number, b"%d" % (2 * PREFETCH + number - 1), False) for number in range(1, 4)
    ]


def test_read_ahead_goes_back_to_its_place_after_cancel() -> None:
    """It was never sent, so it is not redelivered."""
    client = _fast(Loopback(), 4 * PREFETCH)
    client.take()
    client.call(m.BasicCancel("t"), m.BasicCancelOk)
    client.send(1, m.BasicConsume(queue="q", consumer_tag="u"))
    _, *deliveries = client.take()
    found = [(item.body, item.method.redelivered) for item in deliveries]
    assert found == [(b"%d" % number, False) for number in range(2 * PREFETCH, 3 * PREFETCH)]


def test_a_consumer_that_has_settled_nothing_is_assigned_no_more_than_its_prefetch() -> None:
    """Nobody knows yet how fast it is, and what one consumer is assigned no other gets."""
    broker = Loopback()
    client = ready(broker)
    client.call(m.BasicQos(prefetch_count=PREFETCH), m.BasicQosOk)
    client.call(m.BasicConsume(queue="q"), m.BasicConsumeOk)
    client.publish("q", *[b"x"] * (PREFETCH + 9))
    client.take()
    assert not total_read_ahead(broker)


def test_read_ahead_goes_back_when_the_client_works_for_long() -> None:
    """So others can have it, and it expires and counts like all that waits."""
    broker = Loopback()
    client = _fast(broker, 10 * PREFETCH)
    assert total_read_ahead(broker) == 8 * PREFETCH
    broker.tick(50)
    broker.tick(AGE_MS_MAX)
    assert not total_read_ahead(broker)
    assert ready_count(watched(broker)) == 8 * PREFETCH
    assert len(client.take()) == PREFETCH


def test_read_ahead_goes_to_who_could_have_it_at_once() -> None:
    """A message does not wait behind another while a consumer is idle."""
    broker = Loopback()
    busy = _fast(broker, 3 * PREFETCH)
    assert total_read_ahead(broker) == PREFETCH
    idle = ready(broker)
    idle.send(1, m.BasicConsume(queue="q"))
    assert [item.body for item in idle.take()[1:]] == [
        b"%d" % number for number in range(2 * PREFETCH, 3 * PREFETCH)
    ]
    assert len(busy.take()) == PREFETCH


def test_basic_get_finds_read_ahead_of_others() -> None:
    """A queue is not empty while a message in it was sent to nobody."""
    broker = Loopback()
    _fast(broker, 3 * PREFETCH)
    other = ready(broker)
    got = other.call(m.BasicGet(queue="q"), m.BasicGetOk)
    assert (got.redelivered, got.message_count) == (False, PREFETCH - 1)


def test_read_ahead_comes_after_recover_ok() -> None:
    """A client takes what it gets before the answer for returned."""
    client = _fast(Loopback(), 4 * PREFETCH)
    client.take()
    client.send(1, m.BasicRecover(requeue=True))
    first, *deliveries = client.take()
    assert isinstance(first.method, m.BasicRecoverOk)
    assert len(deliveries) == PREFETCH


@pytest.mark.parametrize("how", ["nack", "recover"])
def test_a_returned_message_comes_again_before_read_ahead(how: str) -> None:
    """Who takes one message at a time relies on it: nothing passes a message that has failed."""
    broker = Loopback()
    client = ready(broker)
    client.call(m.BasicQos(prefetch_count=1), m.BasicQosOk)
    client.call(m.BasicConsume(queue="q"), m.BasicConsumeOk)
    client.publish("q", *[b"%d" % number for number in range(9)])
    client.send(1, m.BasicAck(1))
    assert total_read_ahead(broker)
    shard = broker.place("/", "q")
    broker.held[shard] = None
    client.send(1, m.BasicAck(2))  # the group assigns more for it, which comes before the returned message
    client.take()
    client.send(1, m.BasicNack(3, requeue=True) if how == "nack" else m.BasicRecover(requeue=True))
    del broker.held[shard]
    broker.run()
    found = []
    for tag in range(4, 11):
        found += [(item.body, item.method.redelivered) for item in client.take() if item.body]
        client.send(1, m.BasicAck(tag))
    assert found == [(b"2", True), *[(b"%d" % number, False) for number in range(3, 9)]]


def test_basic_get_finds_what_was_returned_before_read_ahead() -> None:
    broker = Loopback()
    client = ready(broker)
    client.publish("q", *[b"%d" % number for number in range(9)])
    for tag in range(1, 5):
        client.call(m.BasicGet(queue="q"), m.BasicGetOk)
        client.send(1, m.BasicNack(tag, requeue=True) if tag == 3 else m.BasicAck(tag))
    client.send(1, m.BasicGet(queue="q"))
    bodies = [item.body for item in client.take()]
    assert bodies == [b"3"]


def test_single_basic_gets_of_two_clients_take_messages_in_order() -> None:
    """Nothing is read ahead for a client that has not yet shown that it takes one message after the other."""
    broker = Loopback()
    one, other = ready(broker), ready(broker)
    one.publish("q", b"0", b"1", b"2")
    bodies = []
    for client in (one, other):
        client.send(1, m.BasicGet(queue="q"))
        bodies += [item.body for item in client.take() if item.body]
    assert bodies == [b"0", b"1"]


def test_who_takes_one_message_after_the_other_seldom_waits_for_the_group() -> None:
    """Not even if each message was published by itself."""
    broker = Loopback()
    client = ready(broker)
    for _ in range(1000):
        client.publish("q", b"x")
    broker.commands.clear()
    counts = []
    asked = 0
    for tag in range(1, 1001):
        counts.append(client.call(m.BasicGet(queue="q"), m.BasicGetOk).message_count)
        asked += any(command[0] == CommandKind.GET_SOME for _, command in broker.commands)
        broker.commands.clear()
        client.send(1, m.BasicAck(tag))
    assert counts == list(range(999, -1, -1))
    assert asked < 10
