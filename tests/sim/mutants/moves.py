"""Planted bugs in the moves of queues between shards."""

import pytest

from node.broker.queues.engine import Engine
from node.broker.queues.legacy import empty_moves as export
from node.broker.queues.state.queue import Queue
from node.session.delivery.consumer import ClientConsumer
from node.session.topology.moving_queues import MovingQueues

Patch = pytest.MonkeyPatch


def publishers_are_not_held(patch: Patch) -> None:
    patch.setattr(MovingQueues, "is_any_moving", lambda _moves, _uids: False)


def a_queue_is_sealed_with_its_messages(patch: Patch) -> None:
    original = Queue.is_drained
    export_queue = export.export_queue
    patch.setattr(export, "export_queue", lambda queue: export_queue(_emptied(queue)))
    patch.setattr(Queue, "is_drained", lambda queue: original(queue) or _has_only_ready(queue))


def the_source_keeps_a_sealed_queue(patch: Patch) -> None:
    original = Engine.drop

    def drop(engine: Engine, queue: Queue) -> None:
        if queue.uid not in engine.departed:
            original(engine, queue)

    patch.setattr(Engine, "drop", drop)


def consumers_stay_with_the_source(patch: Patch) -> None:
    patch.setattr(ClientConsumer, "move_to", lambda consumer, _group: consumer.window or 100)


def dead_letters_are_numbered_anew(patch: Patch) -> None:
    original = export.import_queue

    def import_queue(uid: int, exported: bytes) -> Queue:
        queue = original(uid, exported)
        queue.outbox.next_number = 1
        return queue

    patch.setattr(export, "import_queue", import_queue)


def _has_only_ready(queue: Queue) -> bool:
    return queue.ready_count > 0 and not (
        queue.consumers.by_key or queue.delayed.count or queue.outbox.run_count
    )


def _emptied(queue: Queue) -> Queue:
    queue.drop_ready()
    return queue


MUTANTS = [
    (the_source_keeps_a_sealed_queue, 1),
    (publishers_are_not_held, 4),
    (a_queue_is_sealed_with_its_messages, 2),
    (consumers_stay_with_the_source, 2),
]
"""Each with a seed that notices it."""

DEAD_LETTER_MUTANTS = [(dead_letters_are_numbered_anew, 1)]
