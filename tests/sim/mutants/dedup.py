"""Planted bugs in x-dedup-window; see `tests.sim.mutants.general`."""

from typing import Any

import pytest

from node.broker.queues.state import dedup


def an_id_outlasts_its_window(patch: pytest.MonkeyPatch) -> None:
    original = dedup.age_ms
    patch.setattr(dedup, "age_ms", lambda text: original(text) * 3 // 2)


def an_id_is_as_old_as_the_first_of_its_chunk(patch: pytest.MonkeyPatch) -> None:
    original = dedup.DedupWindow.add_arrival_stamps
    patch.setattr(
        dedup.DedupWindow,
        "add_arrival_stamps",
        lambda window, number, stamps: number in window.stamps or original(window, number, stamps),
    )


an_id_outlasts_its_window.found_as = "dropped after its window"
an_id_is_as_old_as_the_first_of_its_chunk.found_as = "stored twice in its window"

MUTANTS: list[tuple[Any, int]] = [
    (an_id_outlasts_its_window, 2),
    (an_id_is_as_old_as_the_first_of_its_chunk, 2),
]
