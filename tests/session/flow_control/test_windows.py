"""Consumers and readers do not take long queues into memory, and get all messages in the end."""

from typing import Any

import pytest

from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from node.session.flow_control import windows
from node.session.flow_control.charges import ASSIGNED_RUN
from node.session.flow_control.memory_guard import (
    ACCOUNTS_PER_ROOM,
    HEADROOM_RESERVES,
    UNMEASURED_TICKS,
    Room,
)
from tests.session.client import Client, content
from tests.session.delivery.stream_clients import offsets, reader, writer
from tests.session.loopback import Loopback
from tests.session.ready import ready, ready_count, watched
from tests.session.remote_shards import RemoteShards


@pytest.fixture
def small_bounds(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(windows, "UNSENT_SLICES_MAX", 4)
    monkeypatch.setattr(windows, "CAPPED_WINDOW_MAX", 2)


def _consumer(broker: Loopback) -> Client:
    client = ready(broker)
    client.call(m.BasicConsume(queue="q"), m.BasicConsumeOk)
    return client


def _publish(broker: Loopback, publisher: Client, count: int) -> list[bytes]:
    bodies = [b"%d" % number for number in range(count)]
    for body in bodies:
        publisher.publish("q", body, channel=9)
        broker.tick(50)
    return bodies


@pytest.mark.usefixtures("small_bounds")
def test_messages_stay_in_the_queue_while_many_are_not_sent() -> None:
    """The client gets them all when it reads again, without an ack."""
    broker = Loopback()
    consumer, other = _consumer(broker), watched(broker)
    broker.writable(consumer, is_writable=False)
    bodies = _publish(broker, other, 9)
    assert ready_count(other) == 4
    broker.writable(consumer, is_writable=True)
    broker.tick(50)
    assert [item.body for item in consumer.take()] == bodies


@pytest.mark.usefixtures("small_bounds")
def test_consumer_must_settle_messages_while_memory_is_low() -> None:
    """Consuming goes on, and the end of the alarm lifts the limit."""
    broker = Loopback()
    consumer, other = _consumer(broker), watched(broker)
    other.publish("q", b"a", b"b", b"c", channel=9)
    broker.frontend.set_shortage(None, is_low_on_memory=True)
    broker.tick(50)
    bodies = _publish(broker, other, 5)
    assert len(consumer.take()) == 3
    consumer.send(1, m.BasicAck(3, multiple=True))
    broker.tick(50)
    assert [item.body for item in consumer.take()] == bodies[:2]
    broker.frontend.set_shortage(None)
    broker.tick(50)
    assert [item.body for item in consumer.take()] == bodies[2:]


RESERVE_BYTES = 64 * ASSIGNED_RUN.size_bytes
RUNS = 600


def _room_for(broker: Loopback, runs: int) -> None:
    """So many runs are spare."""
    free_bytes = HEADROOM_RESERVES * RESERVE_BYTES + ACCOUNTS_PER_ROOM * runs * ASSIGNED_RUN.size_bytes
    broker.frontend.set_headroom(Room(free_bytes, RESERVE_BYTES), [])


def _held(broker: Loopback) -> int:
    """Runs, in the replicas."""
    consumers = [
        each for machine in broker.machines.values() for each, _ in machine._engine.consumers.by_key.values()
    ]
    return sum([len(chunk) for each in consumers for chunk in each.chunks.values()])


def _stream_of_single_runs(broker: Loopback) -> None:
    client = writer(broker)
    for _ in range(RUNS):
        client.publish("s", b"m")


@pytest.mark.each_choice
@pytest.mark.parametrize("cluster", [Loopback, RemoteShards])
@pytest.mark.parametrize(
    "options",
    [
        {},
        {"prefetch": 65_535},
        {"prefetch": 500},
        {"no_ack": True},
        {"filter": "x", "match_unfiltered": True},
    ],
    ids=str,
)
def test_slow_readers_together_hold_no_more_than_is_spare(
    cluster: type[Loopback], options: dict[str, Any]
) -> None:
    """They get the whole stream, once and in order, when they read again."""
    broker = cluster()
    _stream_of_single_runs(broker)
    _room_for(broker, 200)
    readers = []
    for _ in range(20):
        readers.append(client := broker.connect().login().open())
        broker.writable(client, is_writable=False)
        table = {
            f"x-stream-{key.replace('_', '-')}": options[key]
            for key in ("filter", "match_unfiltered")
            if key in options
        }
        client.send(1, m.BasicQos(prefetch_count=options.get("prefetch", 0)))
        consume = m.BasicConsume(
            queue="s", no_ack="no_ack" in options, arguments=table | {"x-stream-offset": "first"}
        )
        client.send(1, consume)
    broker.tick(50)
    assert 0 < _held(broker) <= 200 + 20 * windows.CAP_MIN
    _room_for(broker, 1_000_000)
    got: list[int] = []
    broker.writable(readers[0], is_writable=True)
    for _ in range(5):
        broker.tick(50)
        got += (more := offsets(readers[0]))
        if more and "no_ack" not in options:
            readers[0].send(1, m.BasicAck(multiple=True))
    assert got == list(range(RUNS))


def test_reader_that_never_acks_gets_more_only_while_there_is_room() -> None:
    broker = Loopback()
    _stream_of_single_runs(broker)
    _room_for(broker, 0)
    client = reader(broker, offset="first")
    broker.tick(2_000)
    got = offsets(client)
    assert got == list(range(len(got)))
    assert 0 < len(got) < RUNS
    _room_for(broker, 10 * RUNS)
    for _ in range(4):
        broker.tick(50)
    assert got + offsets(client) == list(range(RUNS))


def test_reader_that_acks_reads_the_whole_stream_without_any_room() -> None:
    broker = Loopback()
    _stream_of_single_runs(broker)
    _room_for(broker, 0)
    client, got = reader(broker, offset="first"), []
    while more := offsets(client):
        got += more
        client.send(1, m.BasicAck(multiple=True))
        broker.tick(50)
    assert got == list(range(RUNS))


@pytest.mark.parametrize(
    ("prefetch", "no_ack", "free_runs"), [(0, False, 0), (500, False, -128), (0, True, -128)]
)
def test_consumer_of_a_queue_stops_growing_when_the_room_ends(
    prefetch: int, no_ack: bool, free_runs: int
) -> None:
    """With a usual prefetch, or without acks, it may first use what is left beyond the alarm."""
    broker = Loopback()
    consumer, other = ready(broker), watched(broker)
    consumer.send(1, m.BasicQos(prefetch_count=prefetch), m.BasicConsume(queue="q", no_ack=no_ack))
    broker.writable(consumer, is_writable=False)
    _room_for(broker, free_runs)
    _publish(broker, other, 100)
    assert _held(broker) <= RESERVE_BYTES // ASSIGNED_RUN.size_bytes
    assert ready_count(other) == 100 - _held(broker)


@pytest.mark.parametrize("cluster", [Loopback, RemoteShards])
@pytest.mark.parametrize("arguments", [{}, {"x-fair-by": "header:tenant"}], ids=["expiry times", "keys"])
def test_runs_that_share_a_slice_each_take_room(cluster: type[Loopback], arguments: dict[str, Any]) -> None:
    broker = cluster()
    consumer, publisher = broker.connect().login().open(), broker.connect().login().open()
    consumer.send(1, m.QueueDeclare(queue="q", durable=True, arguments=arguments), m.BasicConsume(queue="q"))
    _room_for(broker, 100)
    unlike = [BasicProperties(headers={"tenant": n}, expiration=str(60_000 + n)) for n in range(50)]
    for _ in range(10):
        publisher.write(b"".join([content(1, "q", b"m", properties=each) for each in unlike]))
        broker.tick(50)
    assert 0 < _held(broker) <= 100 + len(unlike)


def test_usual_prefetch_stays_whole_during_an_alarm() -> None:
    """A client that acks in batches must be able to empty its queue."""
    broker = Loopback()
    consumer, other = ready(broker), watched(broker)
    _publish(broker, other, 100)
    broker.frontend.set_shortage(None, is_low_on_memory=True)
    _room_for(broker, 0)
    consumer.send(1, m.BasicQos(prefetch_count=100), m.BasicConsume(queue="q"))
    assert len([item for item in consumer.take() if item.body]) == 100


def test_cap_of_an_idle_consumer_ends_with_the_shortage() -> None:
    broker = Loopback()
    _room_for(broker, 0)
    consumer, other = _consumer(broker), watched(broker)
    _room_for(broker, 100)
    for _ in range(2 * UNMEASURED_TICKS):
        broker.tick(50)
    other.publish("q", *[b"m"] * 500, channel=9)
    assert len(consumer.take()) == 500


def test_client_that_gets_without_acks_is_closed_when_no_room_is_left() -> None:
    broker = Loopback()
    client, other = ready(broker), watched(broker)
    other.publish("q", *[b"m"] * 100, channel=9)
    client.call(m.BasicGet(queue="q"), m.BasicGetOk)
    broker.frontend.set_headroom(Room(0, RESERVE_BYTES), [])
    client.send(1, *[m.BasicGet(queue="q")] * 99)
    *got, close = client.take_methods()
    assert (1 + len(got), close.reply_code) == (RESERVE_BYTES // ASSIGNED_RUN.size_bytes, 506)


def test_idle_consumer_has_its_cap_before_its_queue_fills() -> None:
    broker = Loopback()
    consumer, other = _consumer(broker), watched(broker)
    _room_for(broker, 0)
    broker.tick(50)
    other.publish("q", *[b"m"] * 500, channel=9)
    assert len(consumer.take()) == RESERVE_BYTES // ASSIGNED_RUN.size_bytes
