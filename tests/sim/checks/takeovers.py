"""Notes which messages went from one consumer to another. Only such a message may come after later ones."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any
from unittest.mock import patch

from node.broker.queues.fifo import kind as fifo
from node.broker.queues.replay import feeding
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
        original_hold, original_hold_all = Consumer.hold, Consumer.hold_all
        uid = 0  # of the queue that is being served

        def serving(original: Callable[..., Any]) -> Callable[..., Any]:
            def serve(*values: Any, **flags: bool) -> Any:
                nonlocal uid
                uid = next(each for each in values if isinstance(each, Queue)).uid
                return original(*values, **flags)

            return serve

        def note(consumer: Consumer, run: Run) -> None:
            for record in range(run[FIRST], run[FIRST] + run[COUNT]):
                place = (run[LOG_INDEX], run[OFFSET], record)
                self._holders.setdefault((uid, place), set()).add(consumer.key)

        def hold(consumer: Consumer, run: Run) -> int:
            note(consumer, run)
            return original_hold(consumer, run)

        def hold_all(consumer: Consumer, runs: list[Run]) -> int:
            for run in runs:
                note(consumer, run)
            return original_hold_all(consumer, runs)

        with (
            patch.object(fifo, "assign", serving(fifo.assign)),
            patch.object(fifo.FifoKind, "try_hand_over", serving(fifo.FifoKind.try_hand_over)),
            patch.object(feeding, "assign", serving(feeding.assign)),
            patch.object(Queue, "take", serving(Queue.take)),
            patch.multiple(Consumer, hold=hold, hold_all=hold_all),
        ):
            yield

    def has(self, uid: int, places: list[Place]) -> bool:
        """Whether a queue has assigned the message at one of these places to more than one consumer."""
        return any(len(self._holders.get((uid, place), ())) > 1 for place in places)
