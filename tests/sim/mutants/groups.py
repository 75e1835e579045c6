"""Planted bugs in named publishers and in groups of single active consumers."""

from typing import Any

import pytest

from node.broker.queues.checkpoint import histories
from node.broker.queues.state.consumer import ActivationState, Member
from node.broker.queues.state.queue import Queue
from node.broker.queues.streams import groups, publishers
from node.broker.queues.streams.commands import NEXT
from node.broker.queues.streams.kind import stream_of
from node.session.delivery.chunk_reader import ChunkReader

Patch = pytest.MonkeyPatch


def duplicates_are_stored(patch: Patch) -> None:
    patch.setattr(publishers, "bisect_right", lambda *_, **__: 0)


def publishing_ids_are_not_saved(patch: Patch) -> None:
    original = histories.add_changes

    def add_changes(queue: Queue, rows: Any) -> None:
        if stream := stream_of(queue):
            stream.publishing_ids.take_dirty()
        original(queue, rows)

    patch.setattr(histories, "add_changes", add_changes)


def a_successor_does_not_wait_for_the_answer(patch: Patch) -> None:
    original = groups.advance_activations

    def advance(queue: Queue, stream: Any, engine: Any) -> None:
        original(queue, stream, engine)
        for reader in queue.consumers.by_key.values():
            if reader.member and reader.member.turn is ActivationState.STOPPING:
                groups.apply_activation_answer(queue, stream, reader, NEXT, engine.now)
        original(queue, stream, engine)

    patch.setattr(groups, "advance_activations", advance)


def a_silent_member_keeps_its_turn(patch: Patch) -> None:
    def member(partition: int, turn: ActivationState = ActivationState.WAITING, due_ts: int = 0) -> Member:
        return Member(partition, turn, due_ts and 1 << 60)

    patch.setattr(groups, "Member", member)


def a_member_keeps_what_it_had_not_sent(patch: Patch) -> None:
    original = ChunkReader.on_activation_changed

    def on_activation_changed(reader: ChunkReader, effect: Any) -> None:
        buffer = reader.read_ahead
        original(reader, effect)
        reader.read_ahead = buffer

    patch.setattr(ChunkReader, "on_activation_changed", on_activation_changed)


MUTANTS = [
    (duplicates_are_stored, 2),
    (publishing_ids_are_not_saved, 2),
    (a_successor_does_not_wait_for_the_answer, 1),
    (a_silent_member_keeps_its_turn, 9),
    (a_member_keeps_what_it_had_not_sent, 6),
]
"""Each with a seed that notices it."""
