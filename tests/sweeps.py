"""A sweep repeats one test for many seeds or parameters. TEST_SWEEPS=1 runs all of them; else a sample runs."""

import os
from collections.abc import Iterable
from typing import TypeVar

T = TypeVar("T")

IS_WHOLE = bool(os.environ.get("TEST_SWEEPS"))


def sweep(cases: Iterable[T], *, sample: Iterable[T]) -> list[T]:
    """The cases that this run takes."""
    whole, few = list(cases), list(sample)
    assert few and all(each in whole for each in few), "the whole sweep must include its sample"
    return whole if IS_WHOLE else few


def examples(count: int) -> int:
    """How many examples Hypothesis draws in this run."""
    return count if IS_WHOLE else count // 4
