"""Notes which messages went from one consumer to another. Only such a message may come after later ones."""

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import product
from typing import Any
from unittest.mock import patch

from node.broker.queues.effect_buffer import EffectBuffer
from node.broker.queues.state.consumer import Consumer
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

        def note(consumer: Consumer, run: Run) -> None:
            for record in range(run[FIRST], run[FIRST] + run[COUNT]):
                place = (run[LOG_INDEX], run[OFFSET], record)
                self._holders.setdefault((consumer.queue_uid, place), set()).add(consumer.key)

        def hold(consumer: Consumer, run: Run) -> int:
            note(consumer, run)
            return original_hold(consumer, run)

        def hold_all(consumer: Consumer, runs: list[Run]) -> int:
            for run in runs:
                note(consumer, run)
            return original_hold_all(consumer, runs)

        original_many = EffectBuffer.deliver_many

        def deliver_many(effects: EffectBuffer, node: int, consumers: list[Consumer], *rest: Any) -> None:
            for consumer, piece in product(consumers, rest[0]):
                note(consumer, piece)
            original_many(effects, node, consumers, *rest)

        with (
            patch.object(EffectBuffer, "deliver_many", deliver_many),
            patch.multiple(Consumer, hold=hold, hold_all=hold_all),
        ):
            yield

    def has(self, uid: int, places: list[Place]) -> bool:
        """Whether a queue has assigned the message with these places to more than one consumer."""
        return len({key for place in places for key in self._holders.get((uid, place), ())}) > 1
