"""Planted bugs in x-dedup-window; see `tests.sim.mutants.general`."""

from typing import Any

import pytest

from node.broker.queues.state import dedup


def an_id_lasts_until_a_timer_frees_it(patch: pytest.MonkeyPatch) -> None:
    original = dedup.DedupWindow._stamp
    patch.setattr(
        dedup.DedupWindow,
        "_stamp",
        lambda window, begin, at_ms: original(window, begin, at_ms + -at_ms % 1000),
    )


def an_id_is_as_old_as_the_first_of_its_chunk(patch: pytest.MonkeyPatch) -> None:
    original = dedup.DedupWindow._arrival_ms
    patch.setattr(
        dedup.DedupWindow, "_arrival_ms", lambda window, at: original(window, at & -dedup.CHUNK_IDS)
    )


an_id_lasts_until_a_timer_frees_it.found_as = "dropped after its window"
an_id_is_as_old_as_the_first_of_its_chunk.found_as = "stored twice in its window"

MUTANTS: list[tuple[Any, int]] = [
    (an_id_lasts_until_a_timer_frees_it, 2),
    (an_id_is_as_old_as_the_first_of_its_chunk, 2),
]
