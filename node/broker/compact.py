"""Small forms of the sets and texts that each of very many queues, bindings and subscriptions has."""

from functools import lru_cache
from typing import Final

type SmallSet[T] = tuple[T, ...] | dict[T, None]
"""Distinct items in the order of their arrival. Most have one, and a tuple holds that in a fifth of a dict's memory."""
TUPLE_SIZE_MAX: Final = 8
INTERNED_TEXTS_MAX: Final = 256
INTERNED_SIZE_MAX: Final = 255

_intern_cached: Final = lru_cache(INTERNED_TEXTS_MAX)(str)


def with_item[T](items: SmallSet[T], item: T) -> SmallSet[T]:
    """Add a new item. The result replaces `items`."""
    if isinstance(items, tuple):
        if len(items) < TUPLE_SIZE_MAX:
            return (*items, item)
        items = dict.fromkeys(items)
    items[item] = None
    return items


def without_item[T](items: SmallSet[T], item: T) -> SmallSet[T]:
    """Remove an item that is there. The result replaces `items`."""
    if isinstance(items, tuple):
        at = items.index(item)
        return items[:at] + items[at + 1 :]
    del items[item]
    return items if len(items) > TUPLE_SIZE_MAX else tuple(items)


def intern_text(text: str) -> str:
    """An equal text, to be kept. One that recurs often is then in memory once, and others cost nothing more."""
    return _intern_cached(text) if len(text) <= INTERNED_SIZE_MAX else text
