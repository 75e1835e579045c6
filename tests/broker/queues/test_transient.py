"""The queue machine of a transient group, and the request ids of joined commands."""

import tracemalloc

import pytest

from cluster.cluster_time import Clock, LogTime
from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import TurnBudget
from cluster.replication.transient_group import TransientGroup
from node.broker.effects import QueueEffect, QueueProbed, QueueState, Rejection, Reply
from node.broker.queues import commands
from node.broker.queues.transient import TransientQueueMachine
from tests.broker.queues.driver import CONFIG, HEADER_BYTES, REQUEST_ID, enqueue


def _apply(machine: TransientQueueMachine, origin: int, *batch: commands.Parts) -> list[QueueEffect]:
    data = bytes(HEADER_BYTES) + b"".join(b"".join(parts) for parts in batch)
    return machine.apply(ApplyContext(1, 1000, origin), data, HEADER_BYTES)


def test_probe_of_another_node_is_an_effect_here_and_a_reply_there() -> None:
    owner, asker = TransientQueueMachine(1), TransientQueueMachine(2)
    _apply(owner, 1, commands.create_queue(0, 7, CONFIG))
    effects = _apply(owner, 2, commands.probe(REQUEST_ID, 7), commands.probe(REQUEST_ID + 1, 8))
    assert effects == [
        QueueProbed(2, REQUEST_ID, is_here=True),
        QueueProbed(2, REQUEST_ID + 1, is_here=False),
    ]
    answers = [commands.answer_probe(REQUEST_ID, 1), commands.answer_probe(REQUEST_ID + 1, 0)]
    replies = [Reply(REQUEST_ID, QueueState(0, consumers=1)), Reply(REQUEST_ID + 1, Rejection.NO_QUEUE)]
    assert _apply(asker, 1, *answers) == replies


def test_probe_of_the_own_node_is_answered_at_once() -> None:
    machine = TransientQueueMachine(1)
    _apply(machine, 1, commands.create_queue(0, 7, CONFIG), enqueue([7], 3, request_id=0))
    effects = _apply(machine, 1, commands.probe(REQUEST_ID, 7), commands.probe(REQUEST_ID + 1, 8))
    assert effects == [
        Reply(REQUEST_ID, QueueState(3, consumers=0)),
        Reply(REQUEST_ID + 1, Rejection.NO_QUEUE),
    ]


def test_request_ids_of_joined_commands_are_found() -> None:
    """The owner of another transient group does not reply. That it has applied them all answers each."""
    parts = (
        *enqueue([7], 2, request_id=5),
        *commands.settle(6, [(1, 2)]),
        *commands.enqueue(0, commands.pack_targets([7, 8]), 1, [bytes(8), bytes(30)]),
        *commands.probe(8, 7),
        *commands.sync_point(9),
    )
    assert commands.request_ids(parts) == [5, 9]


@pytest.mark.long
def test_queues_that_come_and_go_leave_nothing_behind() -> None:
    """An application may make a queue for each request; there is no checkpoint that would take note of its end."""
    machine = TransientQueueMachine(1)
    group = TransientGroup(machine, 1, 1, LogTime(Clock()), TurnBudget())

    def attach(uid: int) -> commands.Parts:
        return commands.attach(0, uid, uid, uid, prefetch=0, no_ack=True, exclusive=False, priority=0)

    def come_and_go(first: int, count: int) -> None:
        for uid in range(first, first + count):
            group.submit(commands.create_queue(0, uid, CONFIG))
            group.submit(attach(uid))
            group.submit(enqueue([uid], 1, request_id=0))
            group.submit(commands.delete_queue(0, uid, if_unused=False, if_empty=False))
            group.collect(1000)
            group.evict_dead_entries()

    come_and_go(1, 4_200)
    tracemalloc.start()
    come_and_go(4_201, 200)
    before, _ = tracemalloc.get_traced_memory()
    come_and_go(4_401, 5_000)
    after, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert not machine.queue_uids()
    assert after - before < 300_000, "bytes"
