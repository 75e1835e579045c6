"""The disk space of each node's stores, and the request to give the unused part back to the file system."""

import asyncio
from collections.abc import Collection
from typing import Any, NamedTuple

from cluster.types import Query
from node.management.processes import by_node
from node.management.queries import Queries, read_row
from node.storage.disk_space import DiskSpace
from node.storage.writer import Writer

_SHRINK_STATES = ("running", "failed", "idle", "done")
"""A node has the first of these that any of its processes has."""


class DiskUse(Query, about="disk_use"):
    """The `StoreSpace` of a process, after it has begun to shrink its store, if it `shrinks`."""

    shrinks: bool = False


class StoreSpace(NamedTuple):
    """See `DiskSpace` and `Shrinker`."""

    allocated_bytes: int | None = None
    used_bytes: int | None = None
    reclaimable_bytes: int | None = None
    released_bytes: int | None = None
    shrink: str = "failed"
    error: str | None = None


def answer_disk_use(space: DiskSpace, writer: Writer, query: DiskUse) -> list[StoreSpace]:
    if query.shrinks:
        writer.shrink()
    shrinker = writer.shrinker
    state = shrinker.state  # first, because another thread may end it
    sizes = (space.allocated_bytes, space.used_bytes, space.reclaimable_bytes, shrinker.released_bytes)
    return [StoreSpace(*sizes, state, shrinker.error)]


async def ask_disks(queries: Queries, nodes: Collection[str], query: DiskUse) -> list[dict[str, Any]]:
    """A row for each of `nodes`, or for all if there are none."""
    asked = queries.processes_of(nodes)
    answers = await asyncio.gather(*[queries.ask(member, query) for member in asked])
    spaces = [(name, _read(name, rows)) for name, rows in zip(asked.values(), answers, strict=True)]
    return [
        {"name": node, **_sum_processes(processes)} for node, processes in sorted(by_node(spaces).items())
    ]


def _read(name: str, rows: list[Any] | None) -> StoreSpace:
    if not rows:
        return StoreSpace(error=f"{name} does not answer: try again when it is up")
    return read_row(StoreSpace, rows[0])


def _sum_processes(processes: list[StoreSpace]) -> dict[str, Any]:
    known = [each._asdict() for each in processes if each.used_bytes is not None]
    sizes = [field for field in StoreSpace._fields if field.endswith("_bytes")]
    return {
        **{field: sum([each[field] for each in known]) if known else None for field in sizes},
        "shrink": min([each.shrink for each in processes], key=_SHRINK_STATES.index),
        "error": next((each.error for each in processes if each.error), None),
    }
