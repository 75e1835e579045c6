"""Empty tables that all queues share, so that a part of a queue takes memory only while it is used.

They read like any empty table. To add to a field that may hold one, use `|=` or `+=`, which give the field a table of
its own. Any other way to add raises. A checkpoint puts them back into the fields whose tables are empty again.
"""

from collections import deque
from collections.abc import Iterable, MutableSequence
from typing import Any, Final, NoReturn

FIFO_LIST_LENGTH_MAX: Final = 512
"""An empty deque takes twelve times the memory of a list. Up to this length, a list is as quick at its front."""


def _refuse_mutation(*_arguments: object) -> NoReturn:
    raise AssertionError("this empty table is shared: add to its field with |= or +=")


class _EmptyDict(dict[Any, Any]):
    __slots__ = ()
    __hash__ = object.__hash__  # type: ignore[assignment]  # or it could not be the default of a field
    __setitem__ = setdefault = update = _refuse_mutation  # type: ignore[assignment]  # whatever the arguments are

    def __ior__(self, items: Any) -> Any:  # type: ignore[misc]  # it is not in place
        return dict(items)

    def __reduce__(self) -> str:
        return "EMPTY_DICT"


class _EmptyList(list[Any]):
    __slots__ = ()
    __hash__ = object.__hash__  # type: ignore[assignment]  # or it could not be the default of a field
    __setitem__ = append = extend = insert = _refuse_mutation

    def __iadd__(self, items: Iterable[Any]) -> Any:  # type: ignore[misc]  # it is not in place
        return [*items]

    def __reduce__(self) -> str:
        return "EMPTY_LIST"


EMPTY_DICT: Final[dict[Any, Any]] = _EmptyDict()
EMPTY_LIST: Final[list[Any]] = _EmptyList()


def as_fifo[T](items: MutableSequence[T]) -> MutableSequence[T]:
    """Return the items in a form that is quick to take from at the front: a long list becomes a deque."""
    return deque(items) if len(items) > FIFO_LIST_LENGTH_MAX and isinstance(items, list) else items
