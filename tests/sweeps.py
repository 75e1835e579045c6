"""A sweep repeats one test for many seeds or parameters. With TEST_SWEEPS=1, as in CI, all run; else a sample."""

import os
from collections.abc import Iterable
from typing import TypeVar

T = TypeVar("T")

IS_WHOLE = bool(os.environ.get("TEST_SWEEPS"))


def sweep(cases: Iterable[T], *, sample: Iterable[T]) -> list[T]:
    """The cases that this run takes."""
    whole, few = list(cases), list(sample)
    assert few and all(each in whole for each in few), "CI must run the sample too"
    return whole if IS_WHOLE else few


def examples(count: int) -> int:
    """How many examples Hypothesis draws in this run."""
    return count if IS_WHOLE else count // 4
