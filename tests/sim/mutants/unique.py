"""Planted bugs in unique jobs."""

import pytest

from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import Run
from node.broker.queues.state.unique_ids import UniqueIds


def an_ack_keeps_its_unique_id(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(UniqueIds, "free", lambda *_: False)


def a_unique_id_is_never_found(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(UniqueIds, "holders", lambda *_: ())


def a_job_without_acks_keeps_its_id_until_it_is_settled(patch: pytest.MonkeyPatch) -> None:
    original = Queue.hand_out
    patch.setattr(
        Queue,
        "hand_out",
        lambda queue, *rest: queue.settings.frees_ids_at_delivery and original(queue, *rest),
    )


def a_delivered_job_keeps_its_id(patch: pytest.MonkeyPatch) -> None:
    original = Queue.hand_out
    patch.setattr(
        Queue, "hand_out", lambda queue, *rest: queue.settings.frees_ids_at_delivery or original(queue, *rest)
    )


def a_requeued_job_takes_its_id_again(patch: pytest.MonkeyPatch) -> None:
    original = Queue.make_ready_again

    def make_ready_again(queue: Queue, runs: list[Run]) -> None:
        queue.suspend_ids(runs, is_suspended=False)
        original(queue, runs)

    patch.setattr(Queue, "make_ready_again", make_ready_again)


def a_job_that_waits_for_its_key_has_no_id(patch: pytest.MonkeyPatch) -> None:
    original = Queue.put

    def put(queue: Queue, run: Run) -> None:
        original(queue, run)
        if queue.settings.frees_ids_at_delivery:
            queue.suspend_ids([run], is_suspended=True)

    patch.setattr(Queue, "put", put)


MUTANTS = [
    (an_ack_keeps_its_unique_id, 6),
    (a_unique_id_is_never_found, 6),
    (a_job_without_acks_keeps_its_id_until_it_is_settled, 2),
    (a_delivered_job_keeps_its_id, 6),
    (a_requeued_job_takes_its_id_again, 19),
    (a_job_that_waits_for_its_key_has_no_id, 6),
]
"""Each with a seed that notices it."""
