"""What the queue machine owes to the nodes and to the log. What it does for clients is in transcripts/."""

from functools import partial

import pytest

from node.broker.effects import Deliver, Rejection, Reply, Slice
from node.broker.errors import UnknownCommand
from node.broker.queues import commands, engine
from node.broker.queues.commands import NO_ACK_WINDOW, QueueConfig
from node.broker.queues.commands.consuming import REQUEUE_STRUCT
from node.broker.queues.commands.framing import U64_PAIR, CommandKind, frame
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state import timer_heap
from node.message import codec
from node.message.properties import BasicProperties
from node.message.records import pack_record
from tests.broker.old_commands import get_one
from tests.broker.queues.driver import (
    CONFIG,
    HEADER_BYTES,
    REQUEST_ID,
    Driver,
    config,
    enqueue,
    enqueue_with,
    records_of,
    replies,
    slices_of,
)
from tests.broker.queues.whole_state import state_bytes

AUTO_DELETE = QueueConfig(auto_delete=True).encode()


@pytest.fixture
def driver() -> Driver:
    """Two replicas with the empty queue 7."""
    driver = Driver()
    driver.queue()
    return driver


def test_enqueue_replies_zero_when_all_queues_took_the_run(driver: Driver) -> None:
    """The confirm follows from the local apply of the enqueue."""
    assert driver.publish(3) == [Reply(REQUEST_ID, 0)]
    assert driver.machine.counts(7) == (3, 0, 0)


def test_enqueue_counts_missing_queues_and_names_a_double_one_once(driver: Driver) -> None:
    """A deleted queue is no error for its publisher."""
    assert replies(driver.publish(3, 7, 8, 9, 7)) == [2]
    assert driver.machine.counts(7) == (3, 0, 0)


def test_effects_go_to_the_origin_only(driver: Driver) -> None:
    """Replies and deliveries are for the node of the session; the state is the same everywhere."""
    driver.attach(1, origin=2)
    data = bytes(HEADER_BYTES) + b"".join(enqueue([7], 1))
    effects = driver.run_everywhere(data, origin=1)
    assert effects[1] == [Reply(REQUEST_ID, 0)]
    assert [type(effect) for effect in effects[2]] == [Deliver]
    assert state_bytes(driver.machines[1]) == state_bytes(driver.machines[2])


def test_slice_names_the_records_in_the_entry(driver: Driver) -> None:
    """A delivery finds its bytes by `enqueue_layout` and `skip`, also in the middle of a run."""
    driver.publish(1)
    records = b"".join(b"\0\0\0\0\0\0\0\1" + bytes([65 + n]) for n in range(5))
    driver.run(
        commands.settle(5, []),
        enqueue([7, 8], 5, records),
    )
    driver.attach(1, prefetch=3)
    slice_, *_ = slices_of(driver.run(commands.settle(1, [(1, 2)])), 1)
    assert (slice_.index, slice_.first_record, slice_.count, slice_.first_id) == (3, 2, 2, 4)
    data = driver.log[slice_.index - 1][1]
    assert data is not None
    start, count = commands.enqueue_layout(data, slice_.command_offset)
    assert count == 5
    start = codec.skip(data, start, slice_.first_record)
    assert data[start : codec.skip(data, start, slice_.count)] == records[18:36]


def test_attach_replies_before_it_delivers(driver: Driver) -> None:
    """consume-ok must reach the client before the first delivery."""
    driver.publish(2)
    assert driver.attach(1) == [Reply(REQUEST_ID, None), Deliver(1, [Slice(2, HEADER_BYTES, 0, 2, 1)])]


def test_no_ack_consumer_has_a_bounded_window(driver: Driver) -> None:
    """The session settles what it has written; its node may ask for a smaller window."""
    driver.publish(NO_ACK_WINDOW + 5)
    assert len(records_of(driver.attach(1, no_ack=True, prefetch=0), 1)) == NO_ACK_WINDOW


def test_duplicate_settle_is_ignored(driver: Driver) -> None:
    """raft.md 2.6: settle is idempotent, unknown ids and consumers are ignored."""
    driver.attach(1)
    driver.publish(4)
    first = commands.settle(1, [(2, 3)])
    driver.run(first)
    state = state_bytes(driver.machine)
    driver.run(first)
    driver.run(commands.settle(1, [(90, 1 << 63), (3, 2), (0, 0)]))
    driver.run(commands.settle(55, [(1, 4)]))
    driver.run(first, origin=2)
    assert state_bytes(driver.machine) == state
    assert dict(driver.machine.live()) == {3: 2}


def test_entry_is_dead_when_its_last_message_is_settled(driver: Driver) -> None:
    """One body for many queues: a reference for each queue and message."""
    driver.queue(8)
    driver.publish(2, 7, 8)
    assert dict(driver.machine.live()) == {3: 4}
    driver.attach(1, 7)
    driver.run(commands.settle(1, [(1, 2)]))
    assert (dict(driver.machine.live()), driver.machine.take_dead()) == ({3: 2}, [])
    driver.run(commands.purge(REQUEST_ID, 8))
    assert (dict(driver.machine.live()), driver.machine.take_dead()) == ({}, [3])
    assert driver.machine.take_dead() == []


def test_entry_that_comes_back_to_life_is_not_dead(driver: Driver) -> None:
    """Enqueue, purge, enqueue in one entry: the second run still needs the data."""
    run = enqueue([7], 1, request_id=0)
    driver.run(run, commands.purge(0, 7), run)
    assert driver.machine.take_dead() == []


def test_return_of_pieces_costs_one_run_again(driver: Driver) -> None:
    """Messages of one run that come back one by one are joined."""
    driver.publish(64)
    driver.attach(1)
    driver.run(commands.detach(0, 1))
    for number in (*range(40, 65), *range(1, 40)):
        driver.run(commands.requeue(1, [(number, number)], failed=False))
    assert [(s.first_record, s.count) for s in slices_of(driver.attach(2), 2)] == [(0, 64)]


def test_get_refuses_the_id_of_a_consumer(driver: Driver) -> None:
    """A holder of basic.get is not a consumer, and neither may hold for another queue."""
    driver.queue(8)
    driver.publish(2, 8)
    driver.attach(1)
    driver.run(get_one(0, 1, 50, 8))
    assert replies(driver.run(get_one(REQUEST_ID, 1, 1, 7))) == [Rejection.DUPLICATE]
    assert replies(driver.run(get_one(REQUEST_ID, 1, 50, 7))) == [Rejection.DUPLICATE]
    assert replies(driver.attach(50)) == [Rejection.DUPLICATE]


def test_commands_on_a_missing_queue_are_refused(driver: Driver) -> None:
    """Expected outcomes are values."""
    missing = [
        get_one(REQUEST_ID, 1, 1, 99),
        commands.purge(REQUEST_ID, 99),
        commands.delete_queue(REQUEST_ID, 99, if_unused=False, if_empty=False),
        commands.attach(REQUEST_ID, 1, 1, 99, prefetch=0, no_ack=False, exclusive=False, priority=0),
    ]
    assert replies(driver.run(*missing)) == [Rejection.NO_QUEUE] * 4


def test_long_assignment_goes_on_in_later_entries(driver: Driver, monkeypatch: pytest.MonkeyPatch) -> None:
    """One attach to a long backlog must not block the node: the rest follows with any entry, here ticks."""
    monkeypatch.setattr(engine, "ASSIGN_SLICES_MAX", 4)
    for _ in range(10):
        driver.publish(1)
    assert len(slices_of(driver.attach(1), 1)) == 4
    assert driver.machine.leader_tasks().unfinished
    assert len(slices_of(driver.run(commands.tick()), 1)) == 4
    assert len(slices_of(driver.run(commands.tick()), 1)) == 2
    assert not driver.machine.leader_tasks().unfinished


def test_timers_of_a_moving_queue_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """A long time to live and much traffic do not fill the heap with stale timers."""
    monkeypatch.setattr(timer_heap, "STALE_TIMERS_MAX", 5)
    driver, settings = Driver(), config(x_message_ttl=3_600_000, x_expires=3_600_000)
    driver.queue(7, settings)
    for uid in range(100, 130):
        driver.publish(1)
        driver.run(get_one(REQUEST_ID, 1, 50, 7))
        driver.run(commands.settle(50, [(1, 1)]))
        driver.queue(uid, settings)
        driver.run(commands.delete_queue(REQUEST_ID, uid, if_unused=False, if_empty=False))
    assert len(driver.machine._engine.timers._heap) <= 8
    driver.wait(3_600_000)
    assert not driver.machine.has_queue(7)


def test_timers_of_one_entry_fire_in_the_order_of_their_queues(driver: Driver) -> None:
    """Replicas differ in their timers, but the queues share one budget and one list of effects."""
    driver.queue(8)
    for uid, delay_ms in ((7, 50), (8, 20)):
        driver.attach(uid, uid)
        driver.run(enqueue_with([uid], 1, delay_ms=delay_ms))
    assert [effect.consumer for effect in driver.wait(100) if isinstance(effect, Deliver)] == [7, 8]


def test_unknown_kind_stops_the_group_before_anything_changed(driver: Driver) -> None:
    """raft.md trap 34: never skipped, never answered ok."""
    state = state_bytes(driver.machine)
    run = b"".join(enqueue([7], 1, request_id=0))
    with pytest.raises(UnknownCommand):
        driver.run((run + b"\xff\0\0\0\0",))
    assert state_bytes(driver.machine) == state


def test_config_round_trip() -> None:
    """The canonical bytes of a configuration say all of it."""
    config = QueueConfig(durable=False, exclusive=True, auto_delete=True, arguments=b"\0\0\0\0")
    assert QueueConfig.decode(config.encode()) == config
    assert QueueConfig.decode(CONFIG) == QueueConfig()


def test_commands_with_damaged_messages_are_not_understood() -> None:
    """Checked before a command is appended to a log: `apply` does not read messages, and would let it pass."""
    machine = QueueMachine(1)
    record = pack_record("", "q", BasicProperties(), b"body")
    for make in (commands.enqueue, partial(commands.enqueue_with, options=commands.MessageOptions())):
        data = b"".join(make(1, commands.pack_targets([7]), 2, [record, record]))
        assert machine.understands(b"head" + data, 4)
        name = data.rindex(record) + 8
        assert not machine.understands(data[:name] + b"\xff" + data[name + 1 :], 0)
    assert not machine.understands(b"\xfa\0\0\0\0", 0)


@pytest.mark.parametrize(("number", "delivery_count"), [(0, 0), (1, 1), (2, None), (3, 1), (4, 1), (255, 1)])
def test_kinds_of_return_keep_their_numbers_and_an_unknown_one_is_a_failure(
    driver: Driver, number: int, delivery_count: int | None
) -> None:
    driver.publish(1)
    driver.attach(1)
    command = frame(CommandKind.REQUEUE, REQUEUE_STRUCT.pack(1, number, 1) + U64_PAIR.pack(1, 1))
    (piece,) = slices_of(driver.run(command), 1)
    assert (piece.redelivery and piece.redelivery.delivery_count) == delivery_count
