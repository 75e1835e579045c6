"""Messages that a client does not take go back to their queue, and a slow client does not make that a habit."""

from random import Random
from typing import Any

import pytest

from cluster.cluster_time import TICK_MS
from cluster.interfaces import RepairPending
from node.broker.queues.commands import CommandKind
from node.broker.queues.commands.framing import frames
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from node.session.delivery.read_ahead import UNSENT_MS_MAX
from node.session.delivery.slow_start import CAUGHT_UP_MS
from node.session.topology import direct_reply
from tests.node.parts import context_of
from tests.session.client import Client
from tests.session.loopback import Loopback
from tests.session.ready import declare, ready_count, watched
from tests.sweeps import sweep

RETURN_MS = UNSENT_MS_MAX + 2 * TICK_MS
WAYS: dict[str, dict[str, Any]] = {
    "acks": {},
    "automatic acks": {"no_ack": True},
    "prefetch": {"prefetch": 5_000},
    "shared prefetch": {"prefetch": 5_000, "is_shared": True},
}
each_way = pytest.mark.parametrize("way", WAYS.values(), ids=WAYS)


def _consumer(
    broker: Loopback, *queues: str, no_ack: bool = False, prefetch: int = 0, is_shared: bool = False
) -> Client:
    client = broker.connect().login().open()
    client.call(m.BasicQos(prefetch_count=prefetch, global_=is_shared), m.BasicQosOk)
    client.send(1, *[m.BasicConsume(queue=queue, no_ack=no_ack) for queue in queues or ["q"]])
    return client


def _stalled(arguments: dict[str, Any], **way: Any) -> tuple[Loopback, Client]:
    broker = Loopback()
    declare(broker, "q", arguments)
    client = _consumer(broker, **way)
    broker.writable(client, is_writable=False)
    return broker, client


def _publish(broker: Loopback, numbers: range, queue: str = "q", **options: Any) -> None:
    broker.connect().login().open().publish(queue, *[b"%04d" % each for each in numbers], **options)


def _numbers(client: Client) -> list[int]:
    """Of its new deliveries, none of which may be marked as a second one."""
    deliveries = [each for each in client.take() if isinstance(each.method, m.BasicDeliver)]
    assert not any(each.method.redelivered or each.properties.headers for each in deliveries)
    return [int(each.body or b"") for each in deliveries]


def _wait(broker: Loopback, time_ms: int) -> None:
    for _ in range(time_ms // TICK_MS):
        broker.tick(TICK_MS)


def _count(broker: Loopback, kind: CommandKind) -> int:
    return sum([each[0] == kind for group, data in broker.commands if group for each in frames(data, 0)])


def _assigned_ever(broker: Loopback) -> int:
    return sum([each.read_ahead.end_id - 1 for each in context_of(broker.frontend).consumers.by_id.values()])


@each_way
def test_they_are_ready_again_and_come_later_in_order_as_first_deliveries(way) -> None:
    broker, client = _stalled({"x-queue-type": "quorum", "x-delivery-limit": 0}, **way)
    _publish(broker, range(50))
    _wait(broker, RETURN_MS)
    _publish(broker, range(50, 100))
    assert ready_count(watched(broker)) == 100
    broker.writable(client, is_writable=True)
    assert _numbers(client) == list(range(100))


@each_way
@pytest.mark.parametrize(
    ("arguments", "left"),
    [
        ({"x-message-ttl": 300}, []),
        ({"x-max-length": 3}, [47, 48, 49]),
        ({"x-max-length-bytes": 8}, [48, 49]),
    ],
    ids=["ttl", "length", "bytes"],
)
def test_rules_of_their_queue_hold_for_them(way, arguments, left) -> None:
    broker, client = _stalled(arguments, **way)
    _publish(broker, range(50))
    _wait(broker, RETURN_MS)
    broker.writable(client, is_writable=True)
    assert _numbers(client) == left


def test_limit_of_an_exclusive_queue_holds_for_them() -> None:
    broker = Loopback()
    client = broker.connect().login().open()
    client.send(1, m.QueueDeclare(queue="own", exclusive=True, arguments={"x-max-length-bytes": 8}))
    client.send(1, m.BasicConsume(queue="own", no_ack=True))
    broker.writable(client, is_writable=False)
    _publish(broker, range(50), "own")
    _wait(broker, RETURN_MS)
    broker.writable(client, is_writable=True)
    assert _numbers(client) == [48, 49]


def test_direct_replies_expire_and_later_ones_do_not_overtake() -> None:
    broker = Loopback()
    declare(broker, "q", {})
    server, caller = _consumer(broker), _consumer(broker, direct_reply.QUEUE, no_ack=True)
    caller.publish("q", b"", properties=BasicProperties(reply_to=direct_reply.QUEUE))
    address = server.take()[-1].properties.reply_to
    broker.writable(caller, is_writable=False)
    _publish(broker, range(5), address, properties=BasicProperties(expiration="300"))
    _publish(broker, range(5, 10), address)
    _wait(broker, RETURN_MS)
    broker.writable(caller, is_writable=True)
    _publish(broker, range(10, 15), address)
    assert _numbers(caller) == list(range(5, 15))


@each_way
def test_another_consumer_gets_them(way) -> None:
    broker, _ = _stalled({}, **way)
    _publish(broker, range(50))
    other = _consumer(broker)
    _wait(broker, RETURN_MS)
    assert _numbers(other) == list(range(50))


@each_way
def test_short_pause_costs_no_command(way) -> None:
    broker, client = _stalled({"x-max-length": 1}, **way)
    for start in range(0, 50, 10):
        _publish(broker, range(start, start + 10))
        _wait(broker, UNSENT_MS_MAX - TICK_MS)
        broker.writable(client, is_writable=True)
        broker.writable(client, is_writable=False)
    assert (_numbers(client), _count(broker, CommandKind.RESIZE)) == (list(range(50)), 0)


@each_way
def test_long_stall_costs_one_rewind_and_lets_the_node_sleep(way) -> None:
    broker, _ = _stalled({}, **way)
    for number in range(10):
        _publish(broker, range(number, number + 1))
        _wait(broker, RETURN_MS)
    assert (_count(broker, CommandKind.REQUEUE), _count(broker, CommandKind.RESIZE)) == (1, 1)
    assert not context_of(broker.frontend).consumers.is_busy


def _read(broker: Loopback, client: Client, count: int) -> list[int]:
    """The socket takes one write after the other, until it has got so many messages."""
    feed = client.feed

    def feed_until_full(chunks: list[bytes]) -> None:
        feed(chunks)
        broker.frontend.unread(client.conn, 0, is_full=len(client.received) >= count)

    client.take()
    client.feed = feed_until_full  # type: ignore[method-assign]
    broker.writable(client, is_writable=True)
    del client.feed
    broker.writable(client, is_writable=False)
    return _numbers(client)


@pytest.mark.each_choice
@each_way
@pytest.mark.parametrize(("count", "pause_ms", "rewinds_max"), [(5, TICK_MS, 1), (100, 2_000, 6)], ids=str)
def test_slow_reader_returns_its_backlog_only_once(way, count, pause_ms, rewinds_max) -> None:
    """A steady one then returns nothing. One that pauses for long returns about as much as it reads in a burst."""
    broker, got = Loopback(output_bytes_max=1), list[int]()
    declare(broker, "q", {})
    client = _consumer(broker, **way)
    broker.writable(client, is_writable=False)
    publisher = broker.connect().login().open()
    for number in range(1_500):
        publisher.publish("q", b"%d" % number, properties=BasicProperties(expiration=str(10**6 + number)))
    _wait(broker, RETURN_MS)
    for _ in range(500 // count):
        got += _read(broker, client, count)
        _wait(broker, pause_ms)
    assert got == list(range(max(len(got), 500)))
    assert _count(broker, CommandKind.REQUEUE) <= rewinds_max
    assert _assigned_ever(broker) <= 1_500 + 3 * len(got)


@each_way
def test_consumer_that_has_caught_up_takes_a_burst_again(way) -> None:
    broker, client = _stalled({"x-max-length": 3}, **way)
    _publish(broker, range(10))
    _wait(broker, RETURN_MS)
    broker.writable(client, is_writable=True)
    _wait(broker, CAUGHT_UP_MS + TICK_MS)
    assert not context_of(broker.frontend).consumers.is_busy
    _publish(broker, range(10, 1_000))
    assert _numbers(client) == list(range(7, 1_000))


def test_no_message_waits_for_long_behind_a_shared_prefetch_that_moves_slowly() -> None:
    broker = Loopback()
    for queue in "ab":
        declare(broker, queue, {"x-message-ttl": 2_000})
    client = _consumer(broker, "a", "b", prefetch=50, is_shared=True)
    _publish(broker, range(50), "a")
    _publish(broker, range(50), "b")
    for tag in range(1, 21):
        if tag * 250 == 3_500:
            client.take()
        _wait(broker, 250)
        client.send(1, m.BasicAck(tag))
    assert _numbers(client) == []


def test_short_consumer_timeout_does_not_blame_a_message_that_was_never_sent() -> None:
    broker, client = _stalled({"x-consumer-timeout": UNSENT_MS_MAX // 2})
    _publish(broker, range(3))
    _wait(broker, RETURN_MS)
    broker.writable(client, is_writable=True)
    assert _numbers(client) == [0, 1, 2]


@pytest.mark.parametrize("seed", sweep(range(30), sample=range(3)))
def test_client_that_stalls_at_random_gets_messages_in_order_and_in_time(seed: int) -> None:
    """Only expired ones are missing, and it gets all of the last ones once it keeps up."""
    broker, chance, ttl_ms = Loopback(output_bytes_max=200), Random(seed), 1_500
    for queue in "ab":
        declare(broker, queue, {"x-message-ttl": ttl_ms})
    no_ack, is_shared = chance.random() < 0.3, chance.random() < 0.5
    client = _consumer(
        broker, "a", "b", no_ack=no_ack, prefetch=chance.choice((0, 3, 30)), is_shared=is_shared
    )
    published_ms: list[int] = []
    got: list[int] = []
    acked = 0

    def look(*, acks: bool) -> None:
        nonlocal acked
        new = _numbers(client)
        assert all(broker.now_ms() <= published_ms[each] + ttl_ms + RETURN_MS for each in new)
        got.extend(new)
        if acks and acked < len(got) and not no_ack:
            acked = chance.randint(acked + 1, len(got))
            client.send(1, m.BasicAck(acked, multiple=True))
            look(acks=False)

    def publish(count: int) -> range:
        numbers = range(len(published_ms), len(published_ms) + 2 * count)
        published_ms.extend([broker.now_ms()] * len(numbers))
        _publish(broker, numbers[::2], "a")
        _publish(broker, numbers[1::2], "b")
        return numbers

    for _ in range(40):
        publish(chance.randint(1, 20))
        broker.writable(client, is_writable=chance.random() < 0.6)
        ack_chance = chance.choice((0, 0.1, 1))
        for _ in range(chance.choice((1, 5, 30))):
            look(acks=chance.random() < ack_chance)
            broker.tick(TICK_MS)
        look(acks=False)
    broker.writable(client, is_writable=True)
    for _ in range(3):
        last = publish(3)
        for _ in range(40):
            look(acks=True)
            broker.tick(TICK_MS)
    assert set(last) <= set(got)
    for parity in (0, 1):
        own = [each for each in got if each % 2 == parity]
        assert own == sorted(set(own))


def test_messages_stay_while_their_entry_must_come_from_another_node() -> None:
    """A fetch that takes longer than they may wait would otherwise never be of use."""
    broker = Loopback()
    declare(broker, "q", {})
    _publish(broker, range(5))
    broker.damaged[broker.place("/", "q")] = RepairPending
    client = _consumer(broker)
    _wait(broker, 2 * RETURN_MS)
    broker.damaged.clear()
    _wait(broker, TICK_MS)
    assert (_numbers(client), _count(broker, CommandKind.REQUEUE)) == (list(range(5)), 0)
