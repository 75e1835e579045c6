"""What is left in memory of something that has ended, with the collector off: a node's collector hardly ever runs."""

import gc
import types
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

_HOLDERS = (types.FrameType, types.GeneratorType, types.CoroutineType, types.TracebackType)
"""Objects of the interpreter that keep what a client sent alive."""
_PROGRAM = (type, types.ModuleType, types.FunctionType, types.BuiltinFunctionType, types.CodeType)
"""Through these everything can be reached."""
_KEPT = ("node.session.tracing.notes", "node.session.tracing.ring")
"""Notes of losses outlive their connections on purpose. They have no body, and their ring is bounded."""


def freeze_heap() -> None:
    """Hide all that is alive now from the collector and from `gc.get_objects`, which then cost only what is new."""
    gc.collect()
    gc.freeze()


@contextmanager
def nothing_left_of(*modules: str) -> Iterator[None]:
    """What these modules make in the block must be gone at its end, and so must all frames."""
    gc.disable()
    freeze_heap()
    try:
        yield
        left = Counter(
            f"{type(found).__module__}.{type(found).__qualname__}"
            for found in gc.get_objects()
            if isinstance(found, _HOLDERS) or type(found).__module__.startswith(modules)
            if type(found).__module__ not in _KEPT
        )
    finally:
        gc.enable()
    assert not left, f"left in memory: {dict(left)}"


@contextmanager
def no_cycles(packages: tuple[str, ...] = ("node.",)) -> Iterator[None]:
    """None of the product's objects that are given up in the block may need the collector. Others may stay alive."""
    gc.disable()
    freeze_heap()
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        yield
        gc.collect()
        left = Counter(
            type(each).__name__ for each in gc.garbage if type(each).__module__.startswith(packages)
        )
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        gc.enable()
    assert not left, f"in cycles: {dict(left)}"


def held_by(*roots: object, beside: object = None) -> int:
    """How many references there are in all that can be reached from `roots`: each entry of a container is one.

    Args:
        beside: is not traversed.
    """
    known = {id(beside)}
    count = 0
    found = list(roots)
    while found:
        following = [held for held in gc.get_referents(*found) if not isinstance(held, _PROGRAM)]
        count += len(following)
        found = []
        for held in following:
            if id(held) not in known:
                known.add(id(held))
                found.append(held)
    return count
