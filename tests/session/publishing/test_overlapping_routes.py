"""A burst whose routes overlap is sorted by queue: here, an audit queue takes what goes to each of the others."""

import pytest

from node.broker.effects import Overflowed, Reply
from node.broker.queues.commands.publishing import decode_enqueue
from node.limits import RUN_BYTES_MAX_DEFAULT
from node.protocols.amqp091.wire import methods as m
from node.session.publishing.bundler import COPIED_BYTES_MAX, OVERLAPS_BEFORE_SORTING
from tests.session.client import Client, content
from tests.session.loopback import Loopback
from tests.session.ready import publisher

NEAR, FAR, AUDIT = "a", "bb", "audit"


def _audited(broker: Loopback) -> Client:
    assert broker.place("/", NEAR) == broker.place("/", AUDIT) != broker.place("/", FAR)
    client = publisher(broker, queues=(NEAR, FAR, AUDIT))
    for queue, key in ((NEAR, f"{NEAR}.*"), (FAR, f"{FAR}.*"), (AUDIT, "#")):
        client.call(m.QueueBind(queue=queue, exchange="amq.topic", routing_key=key), m.QueueBindOk)
    broker.commands.clear()
    return client


def _burst(count: int, size_bytes: int = 0) -> bytes:
    """To NEAR and FAR in turn. After the three messages of `publisher`, the first has the confirm number 4."""
    keys = [f"{(NEAR, FAR)[number % 2]}.{number}" for number in range(count)]
    return b"".join(content(1, key, bytes(size_bytes), exchange="amq.topic") for key in keys)


def _numbers(broker: Loopback, queue: str) -> list[int]:
    client = broker.connect().login().open()
    client.send(1, m.BasicConsume(queue=queue, no_ack=True))
    return [int(each.method.routing_key.partition(".")[2]) for each in client.take()[1:]]


@pytest.mark.parametrize("size_bytes", [0, 2000])
def test_each_queue_gets_its_messages_in_order_and_in_few_commands_of_bounded_size(size_bytes: int) -> None:
    broker = Loopback()
    client = _audited(broker)
    client.write(_burst(200, size_bytes))
    assert client.take_methods() == [m.BasicAck(203, multiple=True)]
    assert len(broker.commands) == 3 + (
        6 if size_bytes else 3
    )  # the first three come before the second overlap
    assert max(len(data) for _, data in broker.commands) < RUN_BYTES_MAX_DEFAULT + 100
    assert broker.frontend.pending_bytes == 0
    numbers = list(range(200))
    assert [_numbers(broker, queue) for queue in (NEAR, FAR, AUDIT)] == [numbers[::2], numbers[1::2], numbers]


def test_large_messages_are_stored_once_in_a_group() -> None:
    broker = Loopback()
    _audited(broker).write(_burst(10, COPIED_BYTES_MAX))
    stored = [data for group, data in broker.commands if group == broker.place("/", AUDIT)]
    assert [decode_enqueue(data, 5, len(data))[1] for data in stored] == [1] * 10


@pytest.mark.parametrize(("stalled", "confirmed"), [(FAR, [4, 6, 8, 10]), (AUDIT, [])])
def test_message_is_confirmed_when_all_of_its_own_groups_have_it(stalled: str, confirmed: list[int]) -> None:
    broker = Loopback()
    client = _audited(broker)
    broker.held[broker.place("/", stalled)] = None
    client.write(_burst(8))
    assert [method.delivery_tag for method in client.take_methods()] == confirmed
    broker.held.clear()
    broker.run()
    assert client.take_methods() == [m.BasicAck(11, multiple=True)]


def test_refusal_that_nobody_expected_nacks_the_messages_of_its_group() -> None:
    broker = Loopback()
    client, group = _audited(broker), broker.place("/", FAR)
    broker.held[group] = None
    client.write(_burst(OVERLAPS_BEFORE_SORTING + 4))
    client.take()
    *_, last = [data for each, data in broker.commands if each == group]
    broker.frontend.on_effects(group, [Reply(decode_enqueue(last, 5, len(last))[0], Overflowed(()))])
    broker.run()
    assert client.take_methods() == [m.BasicNack(tag, multiple=False, requeue=True) for tag in (7, 9)]


def test_end_of_an_epoch_releases_the_bytes() -> None:
    broker = Loopback()
    client, group = _audited(broker), broker.place("/", FAR)
    broker.held[group] = None
    client.write(_burst(8))
    assert broker.frontend.pending_bytes > 0
    broker.drop_held(group)
    broker.frontend.on_group_reset(group)
    assert broker.frontend.pending_bytes == 0
