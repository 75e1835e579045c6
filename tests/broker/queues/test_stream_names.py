"""A stream takes any number of names, and never reads all of them at once."""

import random
import tracemalloc

import pytest

from cluster.packed_rows import PackedRows
from node.broker.queues import commands
from node.broker.queues.checkpoint import machine_rows
from node.broker.queues.commands.forgetting import RememberedState, forget
from node.broker.queues.legacy import name_limits
from node.broker.queues.machine import QueueMachine
from node.broker.queues.streams import commands as streams
from node.broker.queues.streams import forgetting, names
from node.broker.queues.streams.stream import StoredOffset
from tests.broker.queues.driver import config, replies
from tests.broker.queues.stream_scene import FIRST, UID, Scene, with_saved_names


def test_each_command_takes_a_name_beyond_the_limit_of_1_0(monkeypatch):
    monkeypatch.setattr(name_limits, "NAMES_MAX", 0)
    scene = Scene()
    scene.attach(1, name=b"a")
    scene.do(streams.store_offset(9, UID, b"b", FIRST))
    scene.do(streams.store_last_offset(9, UID, b"c", 0))
    scene.do(streams.declare_publisher(9, UID, b"p"))
    assert (set(scene.stream.offsets), set(scene.stream.publishing_ids)) == ({b"a", b"b", b"c"}, {b"p"})


def test_rows_of_names_are_freed_as_they_are_restored():
    scene = Scene()
    for number in range(2_000):
        scene.stream.offsets.restore(b"%0255d" % number, StoredOffset(number, 0))
    rows, restored = PackedRows.of(scene.machine.checkpoint(full=True)), QueueMachine(1)
    restored.version = scene.machine.version
    tracemalloc.start()
    try:
        restored.restore(rows)
        kept_bytes, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert len(restored.stream(UID).offsets) == 2_000
    assert peak_bytes < 1.3 * kept_bytes


def test_a_reader_uses_its_name_although_it_finds_nothing_to_read():
    scene = Scene()
    scene.do(streams.store_offset(9, UID, b"a", FIRST))
    before = scene.stream.offsets[b"a"]
    scene.wait(1000)
    scene.attach(1, name=b"a")
    assert scene.stream.offsets[b"a"] == (before.offset, before.ts + 1000)


def test_names_are_forgotten_in_steps_that_a_restart_does_not_change(monkeypatch):
    monkeypatch.setattr(names, "PAGE_NAMES_MAX", 4)
    monkeypatch.setattr(forgetting, "NAMES_PER_SCAN", 8)
    scene, reply, left = Scene(), b"", []
    for number in random.Random(1).sample(range(20), 20):
        scene.do(streams.store_last_offset(9, UID, b"%d" % number, 0))
    scene.attach(1, name=b"0")
    while isinstance(reply, bytes):
        reply = scene.do(forget(9, UID, RememberedState.STORED_OFFSETS, 1 << 50, reply))
        left.append(len(scene.stream.offsets))
    assert (reply, left) == (19, [13, 5, 1])


def test_many_unsaved_names_make_a_checkpoint_due_and_a_restart_finds_their_stream(monkeypatch):
    monkeypatch.setattr(names, "SMALL_TABLE_NAMES_MAX", 5)
    monkeypatch.setattr(forgetting, "UNSAVED_NAMES_MAX", 2)
    driver = with_saved_names(6)
    assert list(driver.restored().with_many_names) == [UID]
    for name, is_due in ((b"a", False), (b"b", True)):
        assert replies(driver.run(streams.declare_publisher(9, UID, name))) == [None]
        assert driver.machine.is_save_due == is_due


@pytest.mark.parametrize("seed", range(3))
def test_the_table_agrees_with_a_plain_dict(seed, monkeypatch):
    monkeypatch.setattr(names, "PAGE_NAMES_MAX", 4 << seed)
    monkeypatch.setattr(names, "STALE_PAGES_MAX", 2)
    rng, table, plain = random.Random(seed), names.NameTable(), {}
    for step in range(4000):
        name = b"%d" % rng.randrange(80)
        if rng.random() < (0.3, 1)[step // 500 % 2]:
            assert table.forget(name) == (plain.pop(name, None) is not None)
        else:
            plain[name] = (rng.randrange(200), step)
            table.put(name, plain[name])
        if plain and rng.random() < 0.2:
            numbers = [number for number, _ in plain.values()]
            assert (table.least(), table.total) == (min(numbers), sum(numbers))
            assert list(table.in_order()) == sorted(plain.items())
            assert table.after(name, 9) == sorted(each for each in plain if each > name)[:9]


@pytest.mark.parametrize("then", ["nothing", "restart", "declare"])
def test_the_names_of_a_deleted_stream_leave_the_store_in_steps(then, monkeypatch):
    monkeypatch.setattr(machine_rows, "DELETED_ROWS_BATCH_MAX", 4)
    driver = with_saved_names(20)
    driver.run(commands.delete_queue(9, UID, if_unused=False, if_empty=False))
    driver.checkpoint()
    assert driver.machine.is_save_due
    if then == "declare":
        driver.queue(UID, config(x_queue_type="stream"))
        driver.checkpoint()
        assert not driver.restored().stream(UID).publishing_ids
        return
    machine = driver.restored() if then == "restart" else driver.machine
    assert [len(machine.checkpoint(full=False)) for _ in range(4)] == [4, 4, 4, 0]
    assert not machine.is_save_due
