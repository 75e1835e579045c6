"""What counts as a change of an answer. An addition does not: a new field, or a column behind the known ones."""

import re
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

ABSENT = "(absent)"
VOLATILE = re.compile(
    r".*_details|message_stats|password_hash|warren_password_hash|.*_version|version|.*_ms|.*_at|.*timestamp|age_s"
    r"|id|shard|node|leader|members|online|until"
)
"""Fields that depend on the moment, on placement, on chance or on the program. Only their types are compared."""


class Change(NamedTuple):
    """`where`: the sequence, and the step or field in it."""

    where: str
    release: str
    present: str

    def __str__(self) -> str:
        return f"{self.where}\n  release: {self.release}\n  present: {self.present}"


def json_changes(where: str, release: Any, present: Any, *, has_values: bool = True) -> Iterator[Change]:
    """Empty is not absent, and 1 is not true. Without `has_values` only fields and their types count."""
    if isinstance(release, dict) and isinstance(present, dict):
        for key, value in release.items():
            is_exact = has_values and not VOLATILE.fullmatch(key)
            if key in present:
                yield from json_changes(f"{where}.{key}", value, present[key], has_values=is_exact)
            elif has_values:  # a statistic exists only once it has been counted
                yield Change(f"{where}.{key}", repr(value), ABSENT)
    elif isinstance(release, list) and isinstance(present, list):
        if has_values and len(release) != len(present):
            yield Change(where, repr(release), repr(present))
        else:
            for pair in zip(release, present, strict=False):
                yield from json_changes(f"{where}[]", *pair, has_values=has_values)
    elif _differ(release, present, has_values=has_values):
        yield Change(where, repr(release), repr(present))


def _differ(release: object, present: object, *, has_values: bool) -> bool:
    if has_values:
        return (type(release), release) != (type(present), present)
    types = {type(release), type(present)} - {type(None)}
    return len(types) > 1 and types != {int, float}


def column_changes(where: str, release: Sequence[str], present: Sequence[str]) -> Iterator[Change]:
    """Scripts count columns, so each keeps its place."""
    if list(present[: len(release)]) != list(release):
        yield Change(where, " ".join(release), " ".join(present))
