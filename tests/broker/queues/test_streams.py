"""Streams in the queue machine, on replicas of which one restarts before each entry."""

import random

import pytest

from node.broker.argument_tables import encode_table
from node.broker.effects import Recall, Rejection
from node.broker.queues import commands, engine, retention
from node.broker.queues.commands import links
from node.broker.queues.legacy import name_limits
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state import history
from node.broker.queues.streams import commands as streams
from node.broker.queues.streams import merging, overtaking
from node.broker.queues.streams.commands import Seek, Whence
from node.broker.version import NEWEST, Behaviour
from tests.broker.queues.driver import enqueue_with
from tests.broker.queues.replicas import START_MS
from tests.broker.queues.stream_scene import FIRST, UID, Scene
from tests.sweeps import sweep


@pytest.fixture(autouse=True)
def small_limits(monkeypatch):
    monkeypatch.setattr(history, "BLOCK_RUNS", 3)
    monkeypatch.setattr(merging, "WINDOW_WEIGHT", 6 * merging.EXTENT_WEIGHT)
    monkeypatch.setattr(merging, "COMMANDS_MIN", 3)


@pytest.mark.parametrize(
    ("start", "first"),
    [
        (Seek(), 6),
        (FIRST, 0),
        (Seek(Whence.LAST), 5),
        (Seek(Whence.OFFSET, 3), 3),
        (Seek(Whence.OFFSET, 7), 7),
        (Seek(Whence.TIME, START_MS + 1000), 2),
        (Seek(Whence.TIME, START_MS + 1001), 4),
        (Seek(Whence.AGE, 1000), 4),
    ],
)
def test_a_reader_begins_where_it_asks(start, first):
    scene = Scene()
    for _ in range(3):
        scene.publish(4, 4)
        scene.wait(1000)
    scene.attach(1, start)
    scene.publish(4, 4)
    assert scene.got[1] == list(range(first, 8))


@pytest.mark.parametrize(("sizes", "kept"), [([100] * 200, 10), ([300, 500, 400, 100, 450], 3), ([1001], 0)])
def test_the_size_limit_is_exact_within_a_command(sizes, kept):
    scene = Scene(x_max_length_bytes=1000)
    scene.attach(1)
    scene.publish(*sizes)
    assert scene.machine.counts(UID) == (kept, 0, 1)
    assert scene.machine.stored_bytes(UID) == sum(sizes[len(sizes) - kept :])
    assert len(scene.got[1]) == len(sizes)


def test_messages_age_in_an_idle_stream_but_not_under_a_reader():
    scene = Scene(x_max_age="5s", x_expires=1, x_message_ttl=1)
    scene.publish(4, 4, ttl_ms=1)
    scene.attach(1, prefetch=1)
    scene.wait(4999)
    assert scene.stream.history.count == 2
    scene.wait(1)
    assert (scene.stream.history.count, sum(scene.machine.live().values())) == (0, 1)
    scene.publish(4)
    scene.ack(1, 0, 0)
    assert scene.got[1] == [0, 2]
    assert not scene.machine.is_drained(UID)


@pytest.mark.parametrize("limit", [{"x_max_length_bytes": 8}, {"x_max_age": "1s"}, {}])
def test_readers_that_hang_keep_nothing_that_was_dropped(limit, monkeypatch):
    monkeypatch.setattr(overtaking, "RELEASED_RUNS_MAX", 3)
    scene = Scene(**limit)
    for number in (1, 2, 3):
        scene.attach(number, prefetch=5)
        for _ in range(3):
            scene.publish(4, 4)
    if not limit:
        scene.do(streams.truncate(9, UID, Seek(Whence.OFFSET, 16)))
    effects = scene.wait(1000 + 2 * overtaking.GRACE_MS)
    assert {effect.consumer for _, effect in effects if isinstance(effect, Recall) and effect.is_all} == {
        1,
        2,
        3,
    }
    assert sum(scene.machine.live().values()) == scene.stream.history.count
    assert sum(scene.machine.live_snapshot().uses()) == scene.stream.history.count
    assert scene.machine.due_ts == 0
    scene.do(commands.close_session(9, 1) + commands.delete_queue(9, UID, if_unused=False, if_empty=False))
    assert not scene.machine.live()


def test_an_overtaken_reader_keeps_its_credit_and_its_stored_offset():
    scene = Scene(x_max_length_bytes=16)
    scene.attach(1, name=b"a", prefetch=4)
    scene.publish(4, 4, 4, 4, 4, 4)
    scene.ack(1, 1, 1)
    scene.note(scene.wait(overtaking.GRACE_MS))
    assert (scene.got[1], scene.stream.offsets[b"a"].offset) == ([0, 1, 2, 3, 4], 0)
    assert sum(scene.machine.live().values()) == 4 + 3
    scene.ack(1, 0, 2)
    assert (scene.got[1][5:], scene.stream.offsets[b"a"].offset) == ([5], 3)


def test_a_reader_that_hung_before_the_upgrade_lets_go_after_it(monkeypatch):
    monkeypatch.setattr(QueueMachine, "version", Behaviour.RELEASE_0_5)
    scene = Scene(x_max_length_bytes=4)
    scene.attach(1, prefetch=3)
    scene.publish(4, 4, 4, 4)
    scene.wait(3 * overtaking.GRACE_MS)
    assert sum(scene.machine.live().values()) == 4
    monkeypatch.setattr(QueueMachine, "version", NEWEST)
    scene.publish(4)
    scene.wait(overtaking.GRACE_MS)
    assert sum(scene.machine.live().values()) == 1


def test_the_size_limit_removes_no_message_that_is_within_it():
    limit = 20 * retention.SIZE_LIMIT_DIVISOR
    scene = Scene(x_max_length_bytes=limit)
    scene.publish(4, 6, 10)
    scene.publish(limit - 16)
    assert scene.stream.history.start == 0
    scene.publish(16)
    assert (scene.stream.history.start, scene.stream.history.size_bytes) == (3, limit)


def test_a_lowered_size_limit_keeps_the_batch_that_it_cuts():
    scene = Scene()
    scene.publish(5, 9)
    scene.publish(30, 20, 10)
    arguments = encode_table({"x-queue-type": "stream", "x-max-length-bytes": 35})
    scene.do(commands.change_queue(0, UID, 1, arguments))
    scene.attach(1)
    assert scene.got[1] == [2, 3, 4]
    scene.publish(35)
    assert scene.stream.history.start == 5


def publish_heads(scene, count, body_bytes=0, **options):
    """Each takes 100 bytes beside its body."""
    record = (92 << 32 | body_bytes).to_bytes(8) + bytes(92 + body_bytes)
    scene.do(enqueue_with([UID], count, record * count, **options))


@pytest.mark.parametrize(("bytes_max", "kept"), [(1000, 10), (10, 5)])
@pytest.mark.parametrize("delay_ms", [0, 100])
def test_the_size_limit_bounds_the_headers_too(bytes_max, kept, delay_ms, monkeypatch):
    monkeypatch.setattr(retention, "HEADER_BUDGET_BYTES_MIN", 500)
    scene = Scene(x_max_length_bytes=bytes_max)
    for count in (1, 1, 1, 1, 1, 1, 1, 30, 1, 2):
        publish_heads(scene, count, delay_ms=delay_ms)
        scene.wait(delay_ms)
        for command in scene.merges():
            scene.do(command)
    assert (scene.stream.history.count, scene.stream.history.head_bytes) == (kept, 100 * kept)
    assert scene.machine.message_bytes(UID) == (0, 0, 0)


def test_an_upgrade_drops_nothing_for_the_headers_of_older_messages(monkeypatch):
    monkeypatch.setattr(retention, "HEADER_BUDGET_BYTES_MIN", 500)
    monkeypatch.setattr(QueueMachine, "version", Behaviour.RELEASE_0_5)
    scene = Scene(x_max_length_bytes=1000)
    for _ in range(5):
        publish_heads(scene, 10, 1)
    monkeypatch.setattr(QueueMachine, "version", NEWEST)
    publish_heads(scene, 10, 1)
    assert scene.stream.history.count == 60
    publish_heads(scene, 1, 1)
    assert scene.stream.history.count == 10


def test_a_delayed_message_gets_its_offset_when_it_is_due():
    scene = Scene()
    scene.attach(1)
    scene.publish(4, 5, delay_ms=100)
    assert (scene.got[1], scene.machine.stored_bytes(UID)) == ([], 9)
    scene.note(scene.wait(100))
    assert (scene.got[1], scene.machine.stored_bytes(UID)) == ([0, 1], 9)


def test_a_standby_goes_on_at_the_first_unacked_message():
    scene = Scene()
    scene.publish(4, 4, 4, 4)
    scene.attach(1, name=b"a")
    scene.attach(2, Seek(), name=b"a")
    scene.ack(1, 0, 0)
    scene.ack(1, 2, 3)
    assert scene.got[2] == []
    assert scene.do(streams.store_offset(9, UID, b"a", FIRST)) is Rejection.IN_USE
    scene.do(commands.detach(0, 1))
    scene.ack(1, 1, 1)
    assert (scene.got[2], scene.stream.offsets[b"a"].offset) == ([1, 2, 3], 1)


def test_the_stored_offset_passes_a_rejected_message_but_no_returned_one():
    scene = Scene()
    scene.publish(4, 4, 4)
    scene.attach(1, name=b"a")
    scene.do(commands.discard(1, [(1, 1)]))
    scene.do(commands.requeue(1, [(2, 2)], failed=True))
    scene.ack(1, 2, 2)
    assert (scene.got[1], scene.stream.offsets[b"a"].offset) == ([0, 1, 2], 1)


def test_names_are_limited_until_one_is_deleted(monkeypatch):
    monkeypatch.setattr("node.broker.queues.machine.QueueMachine.version", Behaviour.RELEASE_1_0)
    monkeypatch.setattr(name_limits, "NAMES_MAX", 1)
    scene = Scene()
    assert scene.do(streams.store_offset(9, UID, b"a", Seek(Whence.OFFSET, 5))) == 5
    assert scene.attach(1, name=b"b") is Rejection.TOO_MANY_NAMES
    assert scene.do(streams.delete_offset(9, UID, b"a")) == 1
    assert scene.attach(1, name=b"b") is None


def test_merging_frees_entries_and_keeps_the_seconds():
    scene = Scene()
    for _ in range(41):
        scene.publish(4)
        scene.wait(250)
        for command in scene.merges():
            scene.do(command)
    assert len(scene.machine.live()) == 40 // 5 + 1
    for second in range(10):
        scene.attach(1 + second, Seek(Whence.TIME, START_MS + 1000 * second))
        assert scene.got[1 + second] == list(range(4 * second, 41))


@pytest.mark.parametrize("seed", sweep(range(6), sample=[0]))
def test_random_commands_keep_offsets_and_references_right(seed, monkeypatch):
    monkeypatch.setattr(engine, "ASSIGN_SLICES_MAX", 5)
    rng = random.Random(seed)
    scene = Scene(**[{}, {"x_max_length_bytes": 200}, {"x_max_age": "4s"}][seed % 3])
    proposed = [commands.tick()]
    for step in range(1, 200):
        number, end = rng.choice([*scene.got][-3:] or [0]), len(scene.published)
        offset = rng.choice(scene.got.get(number, [])[-5:] or [0])
        match rng.randrange(14):
            case 0:
                scene.attach(
                    step, Seek(Whence.OFFSET, rng.randint(0, end)), rng.choice([b"", b"a"]), rng.randrange(6)
                )
            case 1:
                scene.do(rng.choice([commands.close_session, commands.detach])(0, number))
            case 2:
                scene.do(
                    rng.choice([commands.rewind(number, offset + 1), commands.set_read_ahead(number, 3)])
                )
            case 3 | 4:
                scene.ack(number, rng.choice([0, offset]), offset)
            case 5:
                scene.note(scene.wait(rng.randrange(1500)))
            case 6:
                scene.do(streams.truncate(0, UID, Seek(Whence.OFFSET, rng.randint(0, end))))
            case 7 | 8:  # also late ones, and twice
                proposed += scene.merges()
                scene.do(rng.choice(proposed[-2:]))
            case _:
                scene.publish(*[rng.choice([4, 4, 9]) for _ in range(rng.randint(1, 3))])
    scene.attach(999)
    while scene.machine.leader_tasks().unfinished:
        scene.do(commands.tick())
    assert scene.got[999] == list(range(scene.stream.history.start, len(scene.published)))
    scene.do(commands.delete_queue(0, UID, if_unused=False, if_empty=False))
    assert not scene.machine.live()


def test_stream_reserves_nothing_for_a_link():
    attach = links.attach_link(1, 1, 1, UID, prefetch=3, priority=0, link=7, sequence=1)
    assert Scene().do(attach) is Rejection.NO_QUEUE
