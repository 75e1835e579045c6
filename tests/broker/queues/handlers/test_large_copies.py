"""The import of a large queue makes no long step, and no large checkpoint."""

import random

import pytest

from cluster.replication.state_machine import ApplyContext
from node.broker.queues import commands
from node.broker.queues.moves import commands as moving
from node.broker.queues.moves import copy_commands, incoming, places
from node.broker.queues.streams import commands as streams
from tests.broker.queues.copying import copy_of
from tests.broker.queues.driver import Driver, config, enqueue
from tests.broker.queues.moved_queue import MOVE, UID, check_restart, moved, numbered, seal
from tests.counting import counted

STREAM = config(x_queue_type="stream")


def with_names(count: int) -> Driver:
    source = Driver()
    source.queue(UID, STREAM)
    for number in range(count):
        name = b"%d" % number
        source.run(streams.store_last_offset(9, UID, name, 0), streams.declare_publisher(9, UID, name))
    return source


def with_runs(count: int, state: str) -> Driver:
    source = Driver()
    source.queue(UID)
    source.run(*[enqueue([UID], 1)] * count)
    if state != "ready":
        source.attach(1)
    if state == "returned":
        source.run(commands.close_session(0, 1))
    return source


def lines_of_import(source: Driver) -> int:
    """With those of the last snapshot, and of the next checkpoint."""
    seal(source)
    target, (*copy, importing) = Driver(), copy_of(source, UID, MOVE)
    target.run(*copy)
    target.checkpoint()
    meta: ApplyContext = target.log[-1][0]
    with counted() as work:
        source.machine.export_rows(UID)
        target.machine.apply(meta._replace(index=meta.index + 1), b"".join(importing), 0)
        target.checkpoint()
    assert target.machine.has_queue(UID)
    return work.lines


def test_cutover_does_no_work_for_each_name(monkeypatch):
    monkeypatch.setattr(incoming, "UNSAVED_ROWS_MAX", 8)
    assert lines_of_import(with_names(500)) < lines_of_import(with_names(20)) + 480


@pytest.mark.parametrize("state", ["held", "returned"])
def test_cutover_only_counts_the_runs_that_are_not_packed(state):
    assert lines_of_import(with_runs(1_100, state)) < lines_of_import(with_runs(100, state)) + 15 * 1_000


@pytest.mark.each_choice
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("event", ["nothing", "created again", "new copy", "returns", "whole checkpoint"])
def test_restart_finds_the_names_while_they_get_their_own_rows(monkeypatch, event, seed):
    monkeypatch.setattr(incoming, "UNSAVED_ROWS_MAX", 3)
    target, chance = Driver(), random.Random(seed)
    target.run(*copy_of(with_names(20), UID, MOVE))
    assert len(target.machine.stream(UID).offsets) == len(target.machine.stream(UID).publishing_ids) == 20
    for number in range(10):
        changed, deleted = (b"%d" % chance.randrange(22) for _ in range(2))
        target.run(streams.store_last_offset(9, UID, changed, number), streams.delete_offset(9, UID, deleted))
        if number == 2 * seed:
            bring_about(event, target)
        check_restart(target)
        if chance.random() < 0.3:
            target.machines[1] = target.restored()
    while target.machine.is_save_due:
        check_restart(target)
    assert target.store == dict(target.machine.checkpoint(full=True))


def bring_about(event: str, target: Driver) -> None:
    if event == "created again":
        target.run(commands.delete_queue(9, UID, if_unused=False, if_empty=False))
        target.queue(UID, STREAM)
    elif event == "new copy":
        *copy, _ = copy_of(with_names(30), UID, MOVE + 1)
        target.run(*copy)
        check_restart(target)
        target.run(copy_commands.drop_copy(0, UID, len(copy)))
    elif event == "returns":
        seal(target, MOVE + 1)
        target.run(*copy_of(with_names(12), UID, MOVE + 2), moving.trim_to_tombstone(0, UID, MOVE + 1))
    elif event == "whole checkpoint":
        target.store = dict(target.machine.checkpoint(full=True))


def test_new_sender_inherits_no_names():
    target = Driver()
    target.run(*copy_of(with_names(5), UID, MOVE)[:-1])
    check_restart(target)
    target.run(*copy_of(with_names(1), UID, MOVE))
    check_restart(target)
    assert list(target.machine.stream(UID).offsets) == [b"0"]


@pytest.mark.parametrize("count", [4, 5])
def test_import_releases_the_pins_of_all_blocks(monkeypatch, count):
    monkeypatch.setattr(places, "BLOCK_RUNS", 2)
    source = Driver()
    source.queue(UID)
    for _ in range(count):
        source.run(enqueue([UID], 1, numbered(1)))
    assert list(moved(source).machine.live().values()) == [1] * count
