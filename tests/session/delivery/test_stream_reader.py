"""Reading a stream over AMQP 0-9-1, on a node with a replica and on one without."""

from collections.abc import Iterable
from random import Random
from typing import Any

import pytest

from cluster.interfaces import LostEntry, RepairPending
from node.broker.metadata import changes
from node.broker.queues.streams import overtaking
from node.message.field_types import Timestamp
from node.protocols.amqp091.wire import methods as m
from node.session.topology.queue_creation import arguments_command
from tests.node.parts import consumers_of
from tests.session.client import Client, content
from tests.session.delivery.stream_clients import offsets, reader, writer
from tests.session.loopback import Loopback
from tests.session.remote_shards import RemoteShards
from tests.sweeps import sweep


@pytest.fixture(params=[Loopback, RemoteShards])
def broker(request: pytest.FixtureRequest) -> Any:
    return request.param()


@pytest.mark.parametrize(
    ("start", "first"),
    [("first", 0), ("last", 3), ("next", 4), (1, 1), (-7, 0), (5, 5), (2**63 - 1, 6), ("3s", 2), ("1Y", 0),
     ("3 seconds", 2), ("1h30m", 0)],
)  # fmt: skip
def test_reader_begins_at_its_offset(broker: Loopback, start: Any, first: int) -> None:
    client = writer(broker, 2)
    broker.tick(5000)
    client.publish("s", b"m", b"m")
    reading = reader(broker, offset=start)
    client.publish("s", b"m", b"m")
    assert offsets(reading) == list(range(first, 6))


def test_reader_begins_at_a_timestamp(broker: Loopback) -> None:
    client = writer(broker, 2)
    broker.tick(5000)
    client.publish("s", b"m")
    assert offsets(reader(broker, offset=Timestamp(broker.now_ms() // 1000))) == [2]
    assert offsets(reader(broker, offset=Timestamp(2**64 - 1))) == []


def test_named_reader_goes_on_at_its_first_unacked_message(broker: Loopback) -> None:
    writer(broker, 4)
    first, standby = [reader(broker, offset="first", consumer="n") for _ in range(2)]
    first.send(1, m.BasicAck(delivery_tag=1), m.BasicAck(delivery_tag=3))
    assert offsets(standby) == []
    broker.lose(first)
    assert offsets(standby) == [1, 2, 3]


def drain(broker: Loopback, client: Client, work_ms: int = 0) -> list[int]:
    """Ack what comes, until nothing does."""
    got: list[int] = []
    while more := offsets(client):
        got += more
        for _ in range(0, work_ms, 400):
            broker.tick(400)
        client.send(1, m.BasicAck(multiple=True))
    return got


def publish_values(client: Client, values: Iterable[str | None], body: bytes = b"m") -> None:
    tables = [None if value is None else {"x-stream-filter-value": value} for value in values]
    client.write(b"".join([content(1, "s", body, headers=table) for table in tables]))


def test_reader_without_an_offset_gets_only_new_messages(broker: Loopback) -> None:
    client = writer(broker, 2)
    reading = reader(broker)
    client.publish("s", b"m", headers={"x-stream-offset": "forged"})
    assert offsets(reading) == [2]


def test_stored_offset_of_a_reader_that_got_nothing_is_where_it_began(broker: Loopback) -> None:
    client = writer(broker, 2)
    broker.tick(5000)
    broker.lose(reader(broker, offset="1s", consumer="n"))
    client.publish("s", b"m")
    assert offsets(reader(broker, offset="next", consumer="n")) == [2]


@pytest.mark.parametrize(
    "method",
    [m.BasicNack(delivery_tag=1, requeue=True), m.BasicRecover(requeue=True)],
    ids=["nack", "recover"],
)
def test_requeued_message_comes_again_only_to_the_next_reader_of_the_name(
    broker: Loopback, method: Any
) -> None:
    writer(broker, 30)
    first = reader(broker, 1, offset=5, consumer="n")
    first.send(1, method)
    assert drain(broker, first) == list(range(5, 30))
    broker.lose(first)
    assert offsets(reader(broker, 1, consumer="n")) == [5]


def test_acks_of_a_transaction_move_the_stored_offset_at_its_commit(broker: Loopback) -> None:
    writer(broker, 3)
    first = reader(broker, offset="first", consumer="n")
    first.send(1, m.TxSelect(), m.BasicAck(delivery_tag=1), m.TxCommit(), m.BasicAck(delivery_tag=2))
    broker.lose(first)
    assert offsets(reader(broker, consumer="n")) == [1, 2]


def test_readers_go_on_behind_a_purge_and_offsets_are_not_reused(broker: Loopback) -> None:
    client = writer(broker, 5)
    broker.lose(reader(broker, 1, offset="first", consumer="away"))
    slow = reader(broker, 1, offset="first")
    assert client.call(m.QueuePurge(queue="s"), m.QueuePurgeOk).message_count == 5
    client.publish("s", b"m")
    assert drain(broker, slow) == [0, 5]
    assert offsets(reader(broker, consumer="away")) == [5]


def test_stream_that_is_declared_anew_has_no_stored_offsets(broker: Loopback) -> None:
    client = writer(broker, 5)
    named = [reader(broker, consumer="n") for _ in range(2)]
    client.call(m.QueueDelete(queue="s"), m.QueueDeleteOk)
    assert [type(each.take_methods()[-1]) for each in named] == [m.BasicCancel] * 2
    writer(broker, 1)
    assert offsets(reader(broker, offset="first", consumer="n")) == [0]


def test_standby_takes_over_from_a_reader_that_times_out(broker: Loopback) -> None:
    writer(broker, 2, **{"x-consumer-timeout": 5000})
    stuck, standby = [reader(broker, offset="first", consumer="n") for _ in range(2)]
    broker.tick(5000)
    assert type(stuck.take_methods()[-1]) is m.BasicCancel
    assert offsets(standby) == [0, 1]


def test_timeout_of_a_reader_may_have_a_unit(broker: Loopback) -> None:
    writer(broker, 1)
    client = broker.connect().login(capabilities=("consumer_cancel_notify",)).open()
    client.call(m.BasicQos(prefetch_count=1), m.BasicQosOk)
    client.send(
        1, m.BasicConsume(queue="s", arguments={"x-stream-offset": "first", "x-consumer-timeout": "5s"})
    )
    broker.tick(4000)
    assert offsets(client) == [0]
    broker.tick(1000)
    assert type(client.take_methods()[-1]) is m.BasicCancel


def test_offset_never_makes_a_frame_too_large(broker: Loopback) -> None:
    client, room = writer(broker), 131_072 - 8 - 14 - 11
    for size in (room - 25, room - 24):
        client.publish("s", b"m", headers={"h": "x" * size})
    assert offsets(reader(broker, offset="first")) == [0, None]


@pytest.mark.parametrize(
    "arguments",
    [
        *[{"offset": value} for value in ("soon", "0s", "", True, None, 1.5, b"\xff")],
        *[{"consumer": value} for value in ("", "é" * 128, 7)],
        *[{"filter": value} for value in (7, [], ["a", ["b"]])],
        {"filter": "a", "match_unfiltered": "yes"},
    ],
)
def test_wrong_argument_is_refused(arguments: dict[str, Any]) -> None:
    writer(broker := Loopback())
    (close,) = reader(broker, **arguments).take_methods()
    assert close.reply_code == 406
    assert f"invalid arg 'x-stream-{[*arguments][-1].replace('_', '-')}'" in close.reply_text


def test_priority_and_get_are_refused() -> None:
    broker = Loopback()
    consume = m.BasicConsume(queue="s", arguments={"x-priority": 0})
    assert writer(broker).call(consume, m.ChannelClose).reply_code == 406
    assert writer(broker).call(m.BasicGet(queue="s"), m.ConnectionClose).reply_code == 540


@pytest.mark.parametrize(
    ("arguments", "wanted"),
    [
        ({"filter": "a"}, [0, 4]),
        ({"filter": ["b", "a"]}, [0, 1, 4]),
        ({"filter": "b", "match_unfiltered": True}, [1, 2, 5]),
        ({"filter": "c"}, []),
        ({"match_unfiltered": True}, [0, 1, 2, 3, 4, 5]),
    ],
)
def test_filter_is_exact(broker: Loopback, arguments: dict[str, Any], wanted: list[int]) -> None:
    publish_values(writer(broker), ["a", "b", None, "ab", "a", ""])
    assert drain(broker, reader(broker, 1, offset="first", **arguments)) == wanted
    assert offsets(reader(broker, no_ack=True, offset="first", **arguments)) == wanted


@pytest.mark.parametrize("work_ms", [0, 1200])
@pytest.mark.parametrize("timeout_ms", [0, 30_000])
def test_rare_matches_cost_few_commands_with_a_prefetch_of_one(work_ms: int, timeout_ms: int) -> None:
    broker = Loopback()
    publish_values(writer(broker, **{"x-consumer-timeout": timeout_ms}), ([None] * 999 + ["a"]) * 5)
    before = broker.submitted
    assert drain(broker, reader(broker, 1, offset="first", filter="a"), work_ms) == list(
        range(999, 5000, 1000)
    )
    assert broker.submitted - before < 100


def test_filter_tests_a_bounded_number_of_bytes_in_a_turn() -> None:
    broker = Loopback(output_bytes_max=50_000)
    client = writer(broker)
    for value in "b" * 40 + "a":
        publish_values(client, value, bytes(10_000))
    broker.damaged = dict.fromkeys(broker.machines, RepairPending)
    reader(broker, offset="first", filter="a")
    broker.damaged.clear()
    broker.frontend.tick()
    (consumer,) = consumers_of(broker).by_id.values()
    assert consumer.read_ahead.count == 36
    broker.run()
    assert (consumer.read_ahead.count, consumer.limits.unacked) == (0, 1)


def test_filter_passes_over_lost_messages() -> None:
    broker = Loopback()
    publish_values(client := writer(broker), "ab")
    broker.damaged = dict.fromkeys(broker.machines, LostEntry)
    reading = reader(broker, 1, offset="first", filter="a")
    broker.damaged.clear()
    publish_values(client, "ba")
    assert offsets(reading) == [3]


@pytest.mark.parametrize("seed", sweep(range(12), sample=range(2)))
def test_named_reader_gets_each_match_once_through_rewinds_and_restarts(broker: Loopback, seed: int) -> None:
    rng, client, values, got = Random(seed), writer(broker, 7), "", []
    no_ack, wanted = seed % 4 == 0, ["a"] if seed % 3 else None
    reading = reader(broker, rng.choice([0, 1, 5]), no_ack=no_ack, consumer="n", filter=wanted)
    arguments: Any = {"x-stream-consumer": "n", "x-stream-filter": wanted}
    ack = m.BasicAck(multiple=True)
    for _ in range(150):
        match rng.randrange(10):
            case 0:
                values += (more := "".join(rng.choices("ab", (1, rng.choice([1, 30])), k=rng.randint(1, 80))))
                publish_values(client, more)
            case 1 | 2:
                broker.tick(rng.choice([50, 800]))
            case 3:
                broker.writable(reading, is_writable=rng.random() < 0.7)
            case 4:
                reading.send(1, m.BasicQos(prefetch_count=rng.choice([0, 1, 3]), global_=True))
            case 5:
                broker.held = {} if broker.held else dict.fromkeys(broker.machines)
            case 6 if not broker.held:
                reading.send(1, m.BasicCancel(consumer_tag="t"))
                reading.send(
                    1, ack, m.BasicConsume(queue="s", consumer_tag="t", no_ack=no_ack, arguments=arguments)
                )
            case _:
                reading.send(1, ack)
    broker.held = {}
    broker.writable(reading, is_writable=True)
    for _ in range(3):
        broker.tick(50)
        got += drain(broker, reading)
    assert got == [7 + at for at, value in enumerate(values) if not wanted or value in wanted]


def test_exclusive_reader_and_if_empty_work_as_on_a_queue() -> None:
    broker = Loopback()
    writer(broker, 2).call(m.BasicConsume(queue="s", exclusive=True), m.BasicConsumeOk)
    assert reader(broker).take_methods()[0].reply_code == 403
    assert writer(broker).call(m.QueueDelete(queue="s", if_empty=True), m.ChannelClose).reply_code == 406
    assert writer(broker).call(m.QueueDelete(queue="s"), m.QueueDeleteOk).message_count == 2


def test_size_policy_cuts_a_stream_and_a_filtered_reader_gets_the_rest(broker: Loopback) -> None:
    publish_values(writer(broker), "abbaba")
    slow = reader(broker, 1, offset="first", filter="a")
    broker.submit(0, changes.set_policy(0, "/", "p", pattern="", definition={"max-length-bytes": 3}))
    broker.run()
    (record,) = broker.metadata.topology.queues("/")
    broker.submit(record.group, arguments_command(broker.metadata, record.uid, 0))
    assert offsets(reader(broker, offset="first")) == [3, 4, 5]
    assert drain(broker, slow) == [0, 3, 5]


@pytest.mark.parametrize("arguments", [{}, {"filter": "any", "match_unfiltered": True}])
def test_reader_that_hangs_keeps_no_dropped_message_and_goes_on_at_the_oldest(
    broker: Loopback, arguments: dict[str, Any]
) -> None:
    client = writer(broker, 2, **{"x-max-length-bytes": 3})
    reading = reader(broker, 100, offset="first", **arguments)
    assert offsets(reading) == [0, 1]
    broker.writable(reading, is_writable=False)
    for _ in range(10):
        client.publish("s", b"m")
    for _ in range(3):
        broker.tick(overtaking.GRACE_MS)
    held = [index for machine in broker.machines.values() for index in machine.live()]
    broker.writable(reading, is_writable=True)
    broker.tick(100)
    assert (len(held), offsets(reading)) == (3, [9, 10, 11])
