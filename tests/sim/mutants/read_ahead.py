"""Planted bugs in read-ahead and in the batching of acks."""

from copy import deepcopy
from typing import Any

import pytest

from node.broker.effects import GetResult
from node.broker.queues import commands
from node.broker.queues.commands import consuming
from node.broker.queues.state.queue import Queue
from node.session.delivery.ack_batcher import AckBatcher
from node.session.delivery.getter import Getter
from node.session.delivery.read_ahead import ReadAheadBuffer

Patch = pytest.MonkeyPatch


def what_was_never_sent_is_settled(patch: Patch) -> None:
    """A node takes what lies ahead for done when it is asked for it."""
    for module in (commands, consuming):  # `rewind` calls it too
        patch.setattr(module, "requeue_unsent", commands.settle)


def returned_read_ahead_is_still_delivered(patch: Patch) -> None:
    """A node keeps what it has given back, and sends it with the next ack."""
    original = ReadAheadBuffer.keep
    patch.setattr(ReadAheadBuffer, "keep", lambda buffer, count_max: original(deepcopy(buffer), count_max))


def a_rewind_takes_back_what_was_sent(patch: Patch) -> None:
    """A rewind begins one delivery too early."""
    original = commands.rewind
    patch.setattr(commands, "rewind", lambda consumer, first_id: original(consumer, first_id - 1))


def returned_read_ahead_goes_to_the_tail(patch: Patch) -> None:
    """A message that was never sent goes behind those that came after it."""

    def undo(queue: Any, runs: Any, _now: int, *, as_redelivered: bool) -> None:
        for run in runs:
            queue.put(run)

    patch.setattr(Queue, "undo", undo)


def basic_get_takes_a_message_twice(patch: Patch) -> None:
    """What lies ahead of basic.get is not taken away when it is sent."""
    original = Getter.take

    def take(getter: Any) -> Any:
        got = original(getter)
        if got is not None:
            getter.keep(GetResult(got.slice, got.remaining, (got.slice,)))
        return got

    patch.setattr(Getter, "take", take)


def read_ahead_buffer_sends_its_newest_first(patch: Patch) -> None:
    """The messages of one assignment change places. Their delivery ids stay in order."""
    original = ReadAheadBuffer.add

    def add(buffer: ReadAheadBuffer, slices: Any) -> None:
        first_id = slices[0].first_id
        for piece in reversed(slices):
            original(buffer, [piece._replace(first_id=first_id)])
            first_id += piece.count

    patch.setattr(ReadAheadBuffer, "add", add)


def only_one_consumers_acks_are_submitted(patch: Patch) -> None:
    """Of the acks that wait for each other, those of all consumers but one are forgotten."""
    original = AckBatcher.take
    patch.setattr(AckBatcher, "take", lambda settling, group: original(settling, group)[:1])


MUTANTS = [
    (what_was_never_sent_is_settled, 3),
    (returned_read_ahead_is_still_delivered, 3),
    (a_rewind_takes_back_what_was_sent, 1),
    (returned_read_ahead_goes_to_the_tail, 12),
    (basic_get_takes_a_message_twice, 1),
    (read_ahead_buffer_sends_its_newest_first, 1),
    (only_one_consumers_acks_are_submitted, 1),
]
"""Each with a seed that notices it."""
