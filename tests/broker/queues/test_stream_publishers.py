"""Deduplication by publishing id, and the offsets that clients store."""

import pytest

from node.broker.effects import Overflowed, Rejection
from node.broker.queues import commands
from node.broker.queues.checkpoint.machine_rows import DELETED_ROWS_BATCH_MAX
from node.broker.queues.commands import TimeColumns, hollow
from node.broker.queues.commands.due_time import due_ms
from node.broker.queues.commands.forgetting import RememberedState, forget
from node.broker.queues.commands.publishing import PublishingIds
from node.broker.queues.legacy import name_limits
from node.broker.queues.state.books import Exit
from node.broker.queues.state.history import History
from node.broker.queues.streams import commands as streams
from node.broker.queues.streams import publishers
from node.broker.queues.streams.commands import Seek, StreamFacts, Whence
from node.broker.queues.streams.stream import Stream
from node.broker.version import Behaviour
from tests.broker.queues.driver import enqueue_with, replies
from tests.broker.queues.stream_scene import FIRST, UID, Scene, with_saved_names
from tests.broker.queues.whole_state import state_bytes

DAY_MS = 86_400_000


def named(ids, name=b"p", **options):
    """Each body is its id."""
    packed = [each.to_bytes(8) for each in ids]
    records = b"".join([(8).to_bytes(8) + each for each in packed])
    return enqueue_with([UID], len(ids), records, named=PublishingIds(name, b"".join(packed)), **options)


def stored(scene):
    runs = [extent.run for extent in scene.stream.history.extents(0)]
    return [int.from_bytes(body) for run in runs for body in scene.bodies(run)]


def facts(scene, name=b"p", place=streams.NEXT):
    return StreamFacts.unpack(scene.do(streams.query_stream(9, UID, name, place)))


def declared(*names, **arguments):
    scene = Scene(**arguments)
    for name in names:
        assert scene.do(streams.declare_publisher(9, UID, name)) is None
    return scene


@pytest.mark.parametrize(
    ("batches", "kept"),
    [
        ([[0], [0], [1]], [0, 1]),
        ([[1, 2, 3], [2, 3, 4, 5], [1]], [1, 2, 3, 4, 5]),
        ([[10, 70], [20, 70, 71]], [10, 70, 71]),
        ([[3, 3, 3], [3, 3, 3, 6, 6]], [3, 3, 3, 6, 6]),
        ([[2**64 - 1], [0, 2**64 - 1]], [2**64 - 1]),
    ],
    ids=["from 0", "a resent batch", "gaps", "many messages with one id", "the highest id"],
)
def test_ids_up_to_the_last_are_confirmed_and_dropped(batches, kept):
    scene = declared(b"p")
    assert facts(scene).last_id is None
    assert [scene.do(named(ids)) for ids in batches] == [0] * len(batches)
    assert (stored(scene), facts(scene).last_id) == (kept, kept[-1])
    assert scene.machine._queues[UID].books.left[Exit.DUPLICATE] == sum(map(len, batches)) - len(kept)
    assert sum(scene.machine.live().values()) == len(kept)


def test_each_name_has_a_publishing_id_that_outlives_its_messages_and_declarations():
    scene = declared(b"p", b"q")
    scene.do(named([5]))
    scene.do(commands.purge(9, UID))
    scene.do(streams.declare_publisher(9, UID, b"p"))
    scene.do(named([4, 6]) + named([1], b"q"))
    assert stored(scene) == [6, 1]


def test_a_full_table_of_1_0_refuses_new_names_until_one_has_been_unused_for_a_week(monkeypatch):
    monkeypatch.setattr("node.broker.queues.machine.QueueMachine.version", Behaviour.RELEASE_1_0)
    monkeypatch.setattr(name_limits, "NAMES_MAX", 2)
    scene = declared(b"p", b"q")
    scene.wait(7 * DAY_MS - 1)
    scene.do(named([1]))
    assert scene.do(streams.declare_publisher(9, UID, b"r")) is Rejection.TOO_MANY_PUBLISHERS
    scene.wait(1)
    assert scene.do(named([1, 2], b"r")) == Overflowed(((0, 1),))
    assert scene.do(streams.declare_publisher(9, UID, b"r")) is None
    assert scene.do(named([3], b"q")) == Overflowed(((0, 0),))
    assert (set(scene.stream.publishing_ids), stored(scene)) == ({b"p", b"r"}, [1])


def test_a_full_table_is_read_once_a_week_and_not_for_each_new_name(monkeypatch):
    reads = []
    monkeypatch.setattr(name_limits, "NAMES_MAX", 3)
    monkeypatch.setattr(name_limits, "_ts_of", lambda last: reads.append(last) or last.ts)
    stream = Stream(History())
    for day, names, taken, count in (
        (0, "pqr", "pqr", 0),
        (1, "abp", "p", 3),
        (7, "abc", "ab", 3),
        (8, "cd", "c", 6),
    ):
        for name in names:
            has_room = name_limits.make_room_for_publisher(
                stream, name.encode(), day * DAY_MS, Behaviour.RELEASE_1_0
            )
            assert has_room == (name in taken)
            if has_room:
                publishers.declare(stream, name.encode(), day * DAY_MS)
        assert len(reads) == count
    assert set(stream.publishing_ids) == {b"a", b"b", b"c"}


def test_a_deleted_stream_leaves_no_publishing_id_in_the_store():
    scene = declared(b"p")
    scene.do(commands.delete_queue(9, UID, if_unused=False, if_empty=False))
    assert list(scene._store) == [b"0"]
    assert scene.do(streams.query_stream(9, UID, b"p")) is Rejection.NO_QUEUE


def test_a_hollow_entry_keeps_the_times_of_named_messages_but_not_their_ids():
    data = b"".join(named([1, 2, 3], columns=TimeColumns(delays_ms=(0, 5, 9))))
    assert due_ms(data, 0, 2, 100) == 109
    found = hollow.find(hollow.hollowed(data, [(0, 2, 1)], as_of=1), 0, 2, 1)
    assert (found.records[8:], due_ms(*found[:3], 100)) == ((3).to_bytes(8), 109)


def test_an_offset_comes_back_as_it_was_stored_and_a_named_reader_goes_on_behind_it():
    scene = Scene()
    scene.publish(*[4] * 5)
    scene.do(streams.truncate(9, UID, Seek(Whence.OFFSET, 2)))
    assert facts(scene, b"a", FIRST) == StreamFacts(2, 5, None, None, 2)
    for offset in (99, 0, 2):
        assert scene.do(streams.store_last_offset(9, UID, b"a", offset)) is None
        assert facts(scene, b"a").last_offset == offset
    scene.attach(1, name=b"a")
    scene.ack(1, 3, 3)
    assert (scene.got[1], facts(scene, b"a").last_offset) == ([3, 4], 3)


def test_a_named_reader_that_has_settled_nothing_has_no_last_offset(monkeypatch):
    monkeypatch.setattr("node.broker.queues.machine.QueueMachine.version", Behaviour.RELEASE_1_0)
    monkeypatch.setattr(name_limits, "NAMES_MAX", 1)
    scene = Scene()
    scene.attach(1, name=b"a")
    assert facts(scene, b"a").last_offset is None
    assert scene.do(streams.store_last_offset(9, UID, b"b", 1)) is Rejection.TOO_MANY_NAMES


def test_a_group_of_the_last_release_ignores_all_of_it(monkeypatch):
    monkeypatch.setattr("node.broker.queues.machine.QueueMachine.version", Behaviour.RELEASE_0_5)
    scene = Scene()
    before = state_bytes(scene.machine)
    attach = commands.attach(9, 1, 1, UID, prefetch=0, no_ack=True, exclusive=False, priority=0)
    new = (
        *streams.declare_publisher(9, UID, b"p"),
        *named([1]),
        *streams.store_last_offset(9, UID, b"a", 1),
        *streams.query_stream(9, UID, b"a"),
        *streams.attach_reader(attach, FIRST, is_dated=True),
        *streams.attach_reader(attach, FIRST, b"g", partition=-1),
    )
    assert (scene.submit(new), state_bytes(scene.machine)) == ([], before)


def test_forgotten_names_free_their_memory_with_a_checkpoint_that_comes_at_once():
    driver = with_saved_names(100)
    assert replies(driver.run(forget(9, UID, RememberedState.PUBLISHER_NAMES, 1 << 50))) == [100]
    assert driver.machine.is_save_due
    driver.checkpoint()
    assert driver.machine.stream(UID).publishing_ids_bytes == Stream(History()).publishing_ids_bytes
    assert state_bytes(driver.restored()) == state_bytes(driver.machine)


def test_a_deleted_stream_with_many_names_makes_a_checkpoint_due():
    driver = with_saved_names(DELETED_ROWS_BATCH_MAX)
    driver.run(commands.delete_queue(9, UID, if_unused=False, if_empty=False))
    assert driver.machine.is_save_due


def test_a_publisher_whose_name_is_forgotten_is_refused():
    scene = declared(b"p")
    scene.do(forget(9, UID, RememberedState.PUBLISHER_NAMES, 1 << 50))
    assert scene.do(named([1])) == Overflowed(((0, 0),), ((0, 0, 7, True),))
