"""Measures work in lines of Python, which unlike seconds are the same on a slow or busy machine."""

import contextlib
import gc
import sys
import traceback
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

PLACE_DEPTH = 12


@dataclass(slots=True)
class Work:
    lines: int = 0
    place: str = ""


@contextlib.contextmanager
def counted(*, note_place_at: int = 0) -> Iterator[Work]:
    """Count the lines that this thread runs in the functions that the block calls.

    The collector rests meanwhile. It would close generators that earlier work has left, and those lines would count.

    With `note_place_at`, the result also names the functions that were running at that line.
    """
    work = Work()

    def trace(_frame: Any, event: str, _argument: Any) -> Any:
        work.lines += event == "line"
        return trace

    def trace_and_note(frame: Any, event: str, _argument: Any) -> Any:
        work.lines += event == "line"
        if work.lines == note_place_at:
            work.place = " < ".join(
                [each.f_code.co_name for each, _ in traceback.walk_stack(frame)][:PLACE_DEPTH]
            )
        return trace_and_note

    before, was_collecting = sys.gettrace(), gc.isenabled()
    gc.disable()
    sys.settrace(trace_and_note if note_place_at else trace)
    try:
        yield work
    finally:
        sys.settrace(before)
        if was_collecting:
            gc.enable()
