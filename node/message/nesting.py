"""Measures decoded field tables and JSON values without recursion, so that any depth can be measured."""

from collections.abc import Iterator
from typing import Any

VALUE_OVERHEAD_BYTES = 160
"""The most that a decoded value takes beside its text: its object, that of its name, and its place in a dict."""


def is_deeper(value: Any, depth_max: int) -> bool:
    """Whether lists and dicts nest deeper than `depth_max`. A flat list has the depth 1."""
    return any(depth > depth_max for depth, _ in enumerate(_levels(value), 1))


def has_more_values(value: Any, values_max: int) -> bool:
    """Whether a list or dict holds more than `values_max` values, on all its levels together."""
    count = 0
    for level in _levels(value):
        count += sum(map(len, level))
        if count > values_max:
            return True
    return False


def estimate_memory_bytes(value: Any) -> int:
    """About how much memory a list or dict takes, with all that it holds."""
    size_bytes = 0
    for level in _levels(value):
        for each in level:
            members = [*each, *each.values()] if isinstance(each, dict) else each
            texts = [len(member) for member in members if isinstance(member, (str, bytes))]
            size_bytes += VALUE_OVERHEAD_BYTES * len(each) + sum(texts)
    return size_bytes


def _levels(value: Any) -> Iterator[list[Any]]:
    """The lists and dicts of each depth, outermost first."""
    members = [value]
    while level := [member for member in members if isinstance(member, (dict, list))]:
        yield level
        members = []
        for each in level:
            members += each.values() if isinstance(each, dict) else each
