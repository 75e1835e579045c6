"""A queue leaves one shard and enters another."""

import pytest

from node.broker.effects import Cancelled, Overflowed, Rejection
from node.broker.queues import commands
from node.broker.queues.commands import QueueConfig
from node.broker.queues.moves import commands as moving
from node.broker.queues.moves.states import MoveStates, Stage
from tests.broker.queues.copying import seal_queue
from tests.broker.queues.driver import CONFIG, Driver, config, enqueue_with, records_of, replies
from tests.broker.queues.whole_state import state_bytes

UID, MOVE = 7, 100


def seal(source: Driver, move: int = MOVE) -> Stage:
    for node in (1, 2):
        source.run(moving.stop_publishing(0, UID, move), origin=node)
    source.run(seal_queue(0, UID, move, 2))
    return source.machine.state_of(MoveStates).get(UID).stage


def moved(source: Driver, target: Driver | None = None, move: int = MOVE) -> Driver:
    target = target or Driver()
    for each in (source, target):
        each.checkpoint()
    assert seal(source, move) is Stage.SEALED
    target.run(moving.import_queue(0, UID, move, source.machine.state_of(MoveStates).get(UID).exported))
    for each in (source, target):
        each.checkpoint()
        assert state_bytes(each.restored()) == state_bytes(each.machine) == state_bytes(each.machines[2])
    return target


def with_queue(configuration: bytes = CONFIG) -> Driver:
    source = Driver()
    source.queue(UID, configuration)
    return source


@pytest.mark.parametrize("kept", ["ready", "unacked", "delayed", "dead letter"])
def test_queue_with_a_message_is_not_sealed(kept):
    source = with_queue(config(x_dead_letter_exchange="dead"))
    if kept in ("unacked", "dead letter"):
        source.attach(1)
    source.run(enqueue_with([UID], 1, delay_ms=10_000 if kept == "delayed" else 0))
    if kept == "dead letter":
        source.run(commands.discard(1, [(1, 1)]))
    assert seal(source) is Stage.STOPPING and source.machine.has_queue(UID)


def test_queue_is_not_sealed_before_the_nodes_of_its_consumers_have_stopped():
    source = with_queue()
    source.attach(1, origin=2)
    source.run(moving.stop_publishing(0, UID, MOVE), seal_queue(0, UID, MOVE, 2))
    assert source.machine.has_queue(UID)


def test_first_of_seal_and_abort_counts():
    source = with_queue()
    source.run(moving.keep_queue(0, UID, MOVE))
    assert seal(source) is Stage.STAYING
    assert seal(source, MOVE + 1) is Stage.SEALED
    source.run(moving.keep_queue(0, UID, MOVE + 1))
    assert source.machine.state_of(MoveStates).get(UID).stage is Stage.SEALED


def test_tombstone_takes_nothing_and_is_not_mistaken_for_a_deleted_queue():
    source = with_queue()
    moved(source)
    source.run(moving.trim_to_tombstone(0, UID, MOVE))
    source.queue(UID)
    assert not source.machine.has_queue(UID)
    assert replies(source.publish(3)) == [Overflowed(((0, 2),), ((0, 2, 7, False),))]
    assert replies(source.run(enqueue_with([UID], 1, source_uid=3, source_seq=1))) == [Rejection.MOVED]
    assert replies(source.run(commands.delete_queue(1, UID, if_unused=False, if_empty=True))) == [
        Rejection.MOVED
    ]
    assert source.machine.state(UID) is Rejection.MOVED


def test_repeated_import_changes_nothing():
    source = with_queue()
    target = moved(source)
    target.publish(2)
    target.run(moving.import_queue(0, UID, MOVE, source.machine.state_of(MoveStates).get(UID).exported))
    assert target.machine.counts(UID) == (2, 0, 0)


def test_duplicates_are_known_after_a_move_there_and_back():
    source = with_queue()
    messages = (enqueue_with([UID], 1, dedup_ids=(b"a",)), enqueue_with([UID], 1, source_uid=3, source_seq=1))
    source.run(*messages, commands.purge(0, UID))
    moved(moved(source), source, MOVE + 1)
    source.run(*messages)
    assert source.machine.counts(UID) == (0, 0, 0) and source.machine.source_uids() == [3]


def test_pause_arguments_and_numbers_of_dead_letters_go_along():
    source = with_queue(config(x_dead_letter_exchange="dead", x_max_length=0))
    source.publish(4)
    source.run(commands.dead_letters_done(UID, 4), commands.pause_queue(0, UID, is_paused=True, by="ann"))
    pause = source.machine.pause(UID)
    target = moved(source)
    target.publish(1)
    assert [number for number, _ in target.machine.dead_letters(UID)] == [5]
    assert pause is not None and target.machine.pause(UID) == pause


def test_single_active_consumer_stays_active_and_its_successor_stays_next():
    source = with_queue(config(x_single_active_consumer=True))
    source.attach(3, origin=2)
    source.attach(2, origin=2)
    source.attach(1)
    source.publish(1)
    source.run(commands.settle(3, [(1, 1)]), origin=2)
    target = moved(source)
    target.run(moving.claim_consumers(0, UID, MOVE, [(1, 5)]))
    target.run(moving.claim_consumers(0, UID, MOVE, [(2, 5), (3, 5)]), origin=2)
    (delivery,) = target.run(enqueue_with([UID], 1, request_id=0), origin=2)
    assert (delivery.consumer, delivery.slices[0].first_id, delivery.slices[0].redelivery) == (3, 2, None)
    assert records_of(target.run(commands.close_session(0, 3), origin=2), 2)


def test_consumers_that_nobody_claims_end_and_an_auto_delete_queue_with_the_last():
    source = with_queue(QueueConfig(auto_delete=True).encode())
    source.attach(1)
    source.attach(2, origin=2)
    target = moved(source)
    assert target.run(moving.claim_consumers(0, UID, MOVE, [(8, 1)])) == [Cancelled(8)]
    assert target.machine.counts(UID) == (0, 0, 1) and target.machine.state_of(MoveStates).get(UID).nodes == (
        2,
    )
    target.run(moving.drop_unclaimed(0, UID, MOVE, 2))
    assert (
        target.machine.leader_tasks().expired == [UID]
        and not target.machine.state_of(MoveStates).get(UID).nodes
    )
