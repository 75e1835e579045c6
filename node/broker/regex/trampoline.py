"""Recursion on the heap instead of Python's stack.

Every node compiles a permission pattern by itself, and all must get the same result. Python's recursion limit would
make that depend on how deep the caller's stack happens to be. So a recursive function of this package is a generator:
it yields each recursive call, and receives its result.
"""

from collections.abc import Generator
from typing import Any

type Call[T] = Generator["Call[Any]", Any, T]


def run[T](call: Call[T]) -> T:
    """Evaluate a call. An exception ends all pending calls: none of them can catch it."""
    callers: list[Call[Any]] = []
    result: Any = None
    while True:
        try:
            callee = call.send(result)
        except StopIteration as returned:
            result = returned.value
            if not callers:
                return result  # type: ignore[no-any-return]  # of the outermost call
            call = callers.pop()
        else:
            callers.append(call)
            call, result = callee, None
