"""Measures work in lines of Python, which unlike seconds are the same on a slow or busy machine."""

import contextlib
import gc
import sys
import traceback
from collections.abc import Iterator
from itertools import chain, repeat
from operator import length_hint
from typing import Any

PLACE_DEPTH = 12
_LINES_MAX = 1 << 60


class Work:
    """A line takes an item of `steps`. To add to a number would allocate, which is slow while memory is traced."""

    def __init__(self, note_place_at: int = 0) -> None:
        self.place = ""
        self._early, self._late = repeat(None, note_place_at), repeat(None, _LINES_MAX - note_place_at)
        self.steps = chain(self._early, self._note_place(), self._late) if note_place_at else self._late

    @property
    def lines(self) -> int:
        return _LINES_MAX - length_hint(self._early) - length_hint(self._late)

    def _note_place(self) -> Iterator[None]:
        """The two innermost frames are this and the trace function."""
        names = [frame.f_code.co_name for frame, _ in traceback.walk_stack(sys._getframe(2))]
        self.place = " < ".join(names[:PLACE_DEPTH])
        yield from ()


@contextlib.contextmanager
def counted(*, note_place_at: int = 0) -> Iterator[Work]:
    """Count the lines that this thread runs in the functions that the block calls.

    The collector rests meanwhile. It would close generators that earlier work has left, and those lines would count.

    With `note_place_at`, the result also names the functions that were running at that line.
    """
    work = Work(note_place_at)
    steps = work.steps

    def trace(_frame: Any, event: str, _argument: Any) -> Any:
        if event == "line":
            next(steps)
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
