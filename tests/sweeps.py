"""A sweep repeats one test for many seeds or parameters. TEST_SWEEPS=1 runs all of them; else a sample runs."""

import os
from collections.abc import Iterable
from typing import TypeVar

import pytest

T = TypeVar("T")

IS_WHOLE = bool(os.environ.get("TEST_SWEEPS"))


def sweep(cases: Iterable[T], *, sample: Iterable[T]) -> list[T]:
    """The cases that this run takes."""
    whole, few = list(cases), list(sample)
    assert few and all(each in whole for each in few), "the whole sweep must include its sample"
    return whole if IS_WHOLE else few


def seed_batches(*, quick: int, long: int, size: int) -> list[object]:
    """Ranges of seeds as parameters. The long ones come in batches, so that none nears the time limit of a test."""
    batches = [range(first, min(first + size, long)) for first in range(quick, long, size)]
    return [range(quick), *(pytest.param(batch, marks=pytest.mark.long) for batch in batches)]


def examples(count: int) -> int:
    """How many examples Hypothesis draws in this run."""
    return count if IS_WHOLE else count // 4
