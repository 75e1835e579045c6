"""Measures work in lines of Python, which unlike seconds are the same on a slow or busy machine."""

import contextlib
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any


@dataclass(slots=True)
class Work:
    lines: int = 0


@contextlib.contextmanager
def counted() -> Iterator[Work]:
    """Count the lines that this thread runs in the functions that the block calls."""
    work = Work()

    def trace(_frame: Any, event: str, _argument: Any) -> Any:
        work.lines += event == "line"
        return trace

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        yield work
    finally:
        sys.settrace(before)
