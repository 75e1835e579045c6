"""Measures work in lines of Python, which unlike seconds are the same on a slow or busy machine."""

import contextlib
import gc
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any


@dataclass(slots=True)
class Work:
    lines: int = 0


@contextlib.contextmanager
def counted() -> Iterator[Work]:
    """Count the lines that this thread runs in the functions that the block calls.

    The collector rests meanwhile. It would close generators that earlier work has left, and those lines would count.
    """
    work = Work()

    def trace(_frame: Any, event: str, _argument: Any) -> Any:
        work.lines += event == "line"
        return trace

    before, was_collecting = sys.gettrace(), gc.isenabled()
    gc.disable()
    sys.settrace(trace)
    try:
        yield work
    finally:
        sys.settrace(before)
        if was_collecting:
            gc.enable()
