"""Messages of a burst become runs, and the answers to the runs become confirms and nacks."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.broker.argument_tables import encode_table
from node.broker.effects import Overflowed, Reply
from node.broker.queues import commands
from node.broker.queues.commands import CommandKind
from node.broker.queues.commands.publishing import decode_enqueue
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from node.session.publishing.receipt import _split_confirms
from tests.session.client import Client, content
from tests.session.loopback import Loopback
from tests.session.ready import declare, publisher

LIMITED = {"x-max-length": 1, "x-overflow": "reject-publish"}


def _held_up(broker: Loopback, client: Client, frames: bytes) -> dict[int, list[int]]:
    """Publish while no group applies; the request ids in each group that await a reply."""
    for group in (1, 2):
        broker.held[group] = None
    broker.commands.clear()
    client.write(frames)
    request_ids: dict[int, list[int]] = {}
    for group, data in broker.commands:
        if data[0] in (CommandKind.ENQUEUE, CommandKind.ENQUEUE_WITH, CommandKind.ENQUEUE_COLUMNS):
            request_id, _, _ = decode_enqueue(data, 5, len(data))
            request_ids.setdefault(group, []).append(request_id)
    for group in (1, 2):
        broker.drop_held(group)
    return request_ids


def _answer(broker: Loopback, group: int, request_id: int, value: object) -> None:
    broker.frontend.on_effects(group, [Reply(request_id, value)])
    broker.run()


def test_refused_messages_are_nacked_and_the_others_confirmed() -> None:
    broker = Loopback()
    client = publisher(broker)
    declare(broker, "full", LIMITED)
    request_ids = _held_up(
        broker, client, b"".join(content(1, "full", b"x", mandatory=True) for _ in range(6))
    )
    ((group, (request_id,)),) = request_ids.items()
    _answer(broker, group, request_id, Overflowed(((1, 2), (4, 5))))
    assert client.take_methods() == [
        m.BasicAck(2, multiple=False),
        m.BasicNack(4, multiple=True),
        m.BasicAck(5, multiple=False),
        m.BasicNack(7, multiple=True),
    ]
    assert broker.frontend.pending_bytes == 0


def test_refusals_count_within_the_messages_of_the_full_queue() -> None:
    """A burst mixes queues: a run that may be refused has a request id of its own, though it shares its group."""
    broker = Loopback()
    client = publisher(broker)
    declare(broker, "small", LIMITED)
    keys = ("q", "small", "q", "small", "small", "q")
    request_ids = _held_up(broker, client, b"".join(content(1, key, b"x") for key in keys))
    ((group, (plain, full)),) = request_ids.items()
    _answer(broker, group, full, Overflowed(((0, 1),)))
    assert client.take_methods() == [
        m.BasicNack(3, multiple=False),
        m.BasicNack(5, multiple=False),
        m.BasicAck(6, multiple=False),
    ]
    _answer(broker, group, plain, 0)
    assert client.take_methods() == [m.BasicAck(7, multiple=True)]


def test_message_that_one_of_its_queues_refused_is_nacked_once_all_have_answered() -> None:
    """RabbitMQ: a message is confirmed when every queue has it."""
    broker = Loopback()
    client = publisher(broker)
    for queue in ("full", "small"):
        declare(broker, queue, LIMITED)
        client.call(m.QueueBind(queue=queue, exchange="amq.fanout"), m.QueueBindOk)
    request_ids = _held_up(
        broker, client, b"".join(content(1, "", b"x", exchange="amq.fanout") for _ in range(4))
    )
    (one, (first,)), (other, (second,)) = request_ids.items()
    _answer(broker, one, first, Overflowed(((1, 1),)))
    assert client.take() == []
    _answer(broker, other, second, Overflowed(((0, 1),)))
    assert client.take_methods() == [m.BasicNack(3, multiple=True), m.BasicAck(5, multiple=True)]


@pytest.mark.parametrize("keys", [("small",) * 3, ("q", "small", "small"), ("small", "small", "q")])
@pytest.mark.parametrize("properties", [BasicProperties(), BasicProperties(expiration="60000")])
def test_all_are_stored_and_confirmed_where_the_node_did_not_know_that_a_queue_refuses(
    keys: tuple[str, ...], properties: BasicProperties
) -> None:
    """x-overflow has changed in the shard, after the node has routed these messages."""
    broker = Loopback()
    client = publisher(broker)
    declare(broker, "small", {})
    small = broker.metadata.topology.queue("/", "small")
    assert small is not None
    broker.submit(small.group, commands.change_queue(0, small.uid, 1, encode_table(LIMITED)))
    client.write(b"".join(content(1, key, b"x", properties=properties) for key in keys))
    assert client.take_methods() == [m.BasicAck(4, multiple=True)]
    declared = client.call(m.QueueDeclare(queue="small", passive=True), m.QueueDeclareOk)
    assert declared.message_count == keys.count("small")


def test_all_are_nacked_where_the_group_does_not_say_which_were_refused() -> None:
    """One reply covers several commands."""
    broker = Loopback()
    client = publisher(broker)
    declare(broker, "small", {})
    request_ids = _held_up(broker, client, b"".join(content(1, key, b"x") for key in ("q", "small")))
    ((group, (_, last)),) = request_ids.items()
    _answer(broker, group, last, Overflowed(()))
    assert client.take_methods() == [m.BasicNack(3, multiple=True)]
    assert broker.frontend.pending_bytes == 0


def test_rejection_without_confirms_is_silent() -> None:
    broker = Loopback()
    declare(broker, "full", LIMITED)
    client = broker.connect().login().open()
    ((group, (request_id,)),) = _held_up(broker, client, content(1, "full", b"x", mandatory=True)).items()
    _answer(broker, group, request_id, Overflowed(((0, 0),)))
    assert client.take() == []
    assert broker.frontend.pending_bytes == 0


RANGES = st.lists(st.tuples(st.integers(1, 4), st.integers(0, 3)), max_size=6)


@given(RANGES, st.lists(st.tuples(st.integers(0, 30), st.integers(0, 6)), max_size=5))
def test_split_confirms_agrees_with_counting(
    gaps: list[tuple[int, int]], refused: list[tuple[int, int]]
) -> None:
    """Each position is one number; the naive model writes them all out."""
    numbers, at = [], 0
    for gap, more in gaps:
        numbers.append((at + gap, at + gap + more))
        at += gap + more
    positions = sorted((first, first + more) for first, more in refused)
    taken, given_back = _split_confirms(numbers, positions)
    flat = [number for first, last in numbers for number in range(first, last + 1)]
    bad = {position for first, last in positions for position in range(first, last + 1)}
    assert _flat(taken) == [number for position, number in enumerate(flat) if position not in bad]
    assert _flat(given_back) == [number for position, number in enumerate(flat) if position in bad]


def _flat(ranges: list[tuple[int, int]]) -> list[int]:
    return [number for first, last in ranges for number in range(first, last + 1)]


def test_priorities_of_a_burst_make_a_run_each_and_keep_their_order() -> None:
    """A queue that distinguishes them needs no order between them; one that does not keeps it."""
    broker = Loopback()
    client = broker.connect().login().open()
    arguments = {"x-max-priority": 2}
    client.call(m.QueueDeclare(queue="q", durable=True, arguments=arguments), m.QueueDeclareOk)
    client.call(m.QueueDeclare(queue="plain", durable=True), m.QueueDeclareOk)

    def publish(queue: str) -> int:
        before = broker.submitted
        client.write(
            b"".join(
                content(1, queue, b"%d" % number, properties=BasicProperties(priority=number % 5))
                for number in range(30)
            )
        )
        return broker.submitted - before

    def taken(queue: str) -> list[int]:
        client.send(1, *[m.BasicGet(queue=queue, no_ack=True)] * 30)
        return [int(item.body or b"") for item in client.take()]

    assert publish("q") == 1 + 3  # with the command that hands the queue to its group
    assert taken("q") == sorted(range(30), key=lambda number: -min(number % 5, 2))
    assert publish("plain") == 1 + 1
    assert taken("plain") == list(range(30))
