"""Planted bugs in replays; see `tests.sim.mutants.general`."""

from typing import Any

import pytest

from node.broker.queues.checkpoint import histories
from node.broker.queues.replay import feeding, kind
from node.broker.queues.replay.replay import NO_REPLAY
from node.broker.queues.state.history import History

Patch = pytest.MonkeyPatch


def replay_takes_what_is_acked_again(patch: Patch) -> None:
    original = kind.ReplayableKind.keep

    def keep(own: Any, *rest: Any) -> None:
        original(own, *rest)
        if (replay := own.replay).remaining:
            replay.remaining += own.history.end - replay.stop
            replay.stop = own.history.end

    patch.setattr(kind.ReplayableKind, "keep", keep)


def replay_is_not_marked_redelivered(patch: Patch) -> None:
    patch.setattr(kind, "as_history_run", lambda run: run)


def replay_is_overtaken_by_basic_get(patch: Patch) -> None:
    patch.setattr(feeding, "feed_for_basic_get", lambda _queue, _replay, more: more)


def replay_counts_the_gaps_of_earlier_ones(patch: Patch) -> None:
    patch.setattr(History, "count_between", lambda _history, start, stop: max(stop - start, 0))


def replay_ends_with_a_restart(patch: Patch) -> None:
    original = histories.read

    def read(queue: Any, *row: Any) -> None:
        original(queue, *row)
        queue.kind.replay = NO_REPLAY

    patch.setattr(histories, "read", read)


MUTANTS = [
    (replay_takes_what_is_acked_again, 12),
    (replay_is_not_marked_redelivered, 5),
    (replay_is_overtaken_by_basic_get, 21),
    (replay_ends_with_a_restart, 5),
]

REPEATED_REPLAY_MUTANTS = [(replay_counts_the_gaps_of_earlier_ones, 8)]
