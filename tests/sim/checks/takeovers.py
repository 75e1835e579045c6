"""Notes which messages went from one consumer to another. Only such a message may come after later ones."""

from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, FIRST, LOG_INDEX, OFFSET, Run
from tests.sim.checks.log_model import Place


class Takeovers:
    def __init__(self) -> None:
        self._holders: dict[
            tuple[int, Place], set[tuple[int, int]]
        ] = {}  # by the uid of the queue, and the message

    @contextmanager
    def watching(self) -> Iterator[None]:
        """Note each assignment that any replica makes."""
        original_take, original_hold = Queue.take, Consumer.hold
        uid = 0  # of the queue from which the last run was taken

        def take(queue: Queue, limit: int) -> Run:
            nonlocal uid
            uid = queue.uid
            return original_take(queue, limit)

        def hold(consumer: Consumer, run: Run) -> int:
            for record in range(run[FIRST], run[FIRST] + run[COUNT]):
                place = (run[LOG_INDEX], run[OFFSET], record)
                self._holders.setdefault((uid, place), set()).add(consumer.key)
            return original_hold(consumer, run)

        with patch.object(Queue, "take", take), patch.object(Consumer, "hold", hold):
            yield

    def has(self, uid: int, places: list[Place]) -> bool:
        """Whether a queue has assigned the message at one of these places to more than one consumer."""
        return any(len(self._holders.get((uid, place), ())) > 1 for place in places)
