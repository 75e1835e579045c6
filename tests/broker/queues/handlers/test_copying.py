"""A queue is copied into another shard, where its messages have other places."""

import pytest

from node.broker.queues import commands
from node.broker.queues.commands import QueueConfig, hollow
from node.broker.queues.commands.due_time import due_ms
from node.broker.queues.moves import commands as moving
from node.broker.queues.moves import copy_commands
from node.broker.queues.moves.states import MoveStates
from node.broker.queues.replay import commands as replay
from node.broker.queues.state.books import Exit
from tests.broker.queues.copying import small_copy
from tests.broker.queues.driver import (
    CONFIG,
    HEADER_BYTES,
    Driver,
    config,
    enqueue,
    enqueue_with,
    replies,
    slices_of,
)
from tests.broker.queues.moved_queue import (
    MOVE,
    UID,
    check_restart,
    moved,
    numbered,
    numbers_of,
    seal,
    with_six,
)


def test_source_keeps_its_entries_until_the_trim_and_books_no_loss():
    source, exits = with_six(config(x_message_ttl=1_000)), []
    source.machine.watch_exits(lambda *each: exits.append(each), list(Exit))
    seal(source)
    source.wait(5_000)
    assert source.machine.counts(UID)[0] == sum(source.machine.live().values()) == 6
    source.run(moving.trim_to_tombstone(0, UID, MOVE))
    check_restart(source)
    assert not source.machine.live() and not exits


def test_queue_returns_before_its_old_shard_has_dropped_it():
    source = with_six()
    moved(moved(source), source, MOVE + 1)
    source.run(moving.trim_to_tombstone(0, UID, MOVE))
    assert numbers_of(source, slices_of(source.attach(1), 1)) == [0, 1, 2, 3, 4, 5]


def test_returned_messages_and_dead_letters_keep_their_order_counts_and_numbers():
    source = with_six(config(x_dead_letter_exchange="dead", x_delivery_limit=5))
    source.attach(1, prefetch=5)
    source.run(commands.resize_window(1, 0), commands.settle(1, [(1, 1)]), commands.discard(1, [(3, 3)]))
    source.run(commands.close_session(0, 1))
    target = moved(source)
    ((number, dead_letter),) = target.machine.dead_letters(UID)
    assert (number, numbers_of(target, [dead_letter.run])) == (1, [2])
    assert list(target.machine.with_dead_letters) == [UID] and not source.machine.with_dead_letters
    pieces = slices_of(target.attach(1), 1)
    assert [
        (numbers_of(target, [each]), each.redelivery.attempts if each.redelivery else 0) for each in pieces
    ] == [
        ([1], 1),
        ([3, 4], 1),
        ([5], 0),
    ]


def test_replayed_messages_keep_their_ranks():
    source = with_six(config(x_retain_acked="1h"))
    source.attach(1)
    source.run(commands.discard(1, [(1, 2)]), commands.settle(1, [(3, 6)]))
    source.run(replay.start_replay(1, UID, replay.Period()))
    source.run(commands.settle(1, [(9, 10)]), commands.settle(1, [(7, 8)]), commands.close_session(0, 1))
    ranks = [each.rank for each in source.machine.history(UID).extents(0)]
    assert ranks == [2, 0] == [each.rank for each in moved(source).machine.history(UID).extents(0)]


def test_later_time_to_live_counts_from_the_first_arrival():
    source = with_six()
    source.wait(10_000)
    source.run(enqueue([UID], 1, numbered(6)))
    target = moved(moved(source), move=MOVE + 1)
    target.run(commands.change_queue(0, UID, 1, QueueConfig.decode(config(x_message_ttl=5_000)).arguments))
    target.run(target.backfill_command(UID, 10))
    assert target.machine.counts(UID)[0] == 1


def test_queue_is_not_sealed_during_a_backfill():
    source = with_six()
    source.run(commands.change_queue(0, UID, 1, QueueConfig.decode(config(x_message_ttl=5_000)).arguments))
    seal(source)
    assert source.machine.has_queue(UID)


@pytest.mark.parametrize("options", [{}, {"delay_ms": 50, "bcc": b"keys", "source_uid": 3}])
def test_copy_keeps_its_time_and_options_through_hollow_entries(options):
    command = (enqueue_with if options else enqueue)([UID], 6, numbered(*range(6)), **options)
    for ts, count in ((1_000, 3), (2_000, 2)):
        data = hollow.hollowed(bytes(HEADER_BYTES) + b"".join(command), [(HEADER_BYTES, 1, count)], as_of=1)
        assert hollow.is_valid(data)
        ((_, command),) = hollow.copy_commands(
            data, [(HEADER_BYTES, 0, 6)], ts, generation=ts // 1_000, index=ts
        )
    data = b"".join(command)
    assert hollow.find(data, 0, 0, 2).records == numbered(2, 3)
    assert hollow.find(data, 0, 1, 1).provenance == (1, 1_000, HEADER_BYTES, 3)
    assert due_ms(data, 0, 0, 3_000) == 1_000 + options.get("delay_ms", 0)
    assert commands.publishing.options_of(data, 0) == commands.MessageOptions(**options)
    assert commands.is_dead_letter(data, 0) == bool(options)


def test_messages_are_acked_before_the_blocks_of_the_import_are_counted():
    target = Driver()
    target.run(*small_copy(UID))
    index = target.index
    target.attach(1)
    target.run(commands.settle(1, [(1, 2)]))
    assert target.machine.is_counting
    assert not target.machine.live() and target.machine.take_dead() == [index]


@pytest.mark.parametrize("lost", range(3))
def test_nothing_is_imported_after_a_lost_command(lost):
    target = Driver()
    target.run(*[command for at, command in enumerate(small_copy(UID)) if at != lost])
    assert not target.machine.has_queue(UID)


def test_queue_whose_messages_were_not_copied_is_not_imported():
    target, exported = Driver(), with_six().machine.export_rows(UID)
    target.run(copy_commands.begin_copy(0, UID, 1, 1), copy_commands.copy_rows(0, UID, 1, exported.items()))
    assert replies(target.run(moving.import_copy(1, UID, MOVE, 2))) == [0]


def test_new_sender_keeps_the_messages_and_ends_the_old_sender():
    target, (*copy, importing) = Driver(), small_copy(UID)
    target.run(*copy)
    (reply,) = replies(target.run(copy_commands.begin_copy(1, UID, 50, 1)))
    assert copy_commands.ResumePoint.decode(reply).end == (2, HEADER_BYTES, 2)
    assert replies(target.run(importing, copy_commands.drop_copy(1, UID, 3))) == [0, 0]
    target.run(copy_commands.begin_copy(1, UID, 60, 2))
    check_restart(target)
    assert not target.machine.live() and target.machine.state_of(MoveStates).incoming.pinned_count == 0


def test_queues_of_one_seal_are_all_sealed_or_none():
    source, other = with_six(), UID + 1
    source.queue(other, CONFIG)
    both = moving.seal_backlog(0, UID, MOVE, 2, [(other, MOVE + 1)])
    source.run(moving.stop_publishing(0, UID, MOVE), both)
    assert not any(map(source.machine.is_sealed, (UID, other)))
    source.run(moving.stop_publishing(0, other, MOVE + 1), both)
    assert all(map(source.machine.is_sealed, (UID, other)))
