"""What operators see of the scrubber: its status on each node, its alarms and its metrics."""

import asyncio
import time
from collections.abc import Callable, Collection
from typing import Any, NamedTuple

from cluster.types import Query
from node.management.finding import Finding
from node.management.interfaces import Metric
from node.management.processes import by_node
from node.management.queries import Queries, read_row

_STATES = ("failed", "running", "idle")
"""A node has the first of these that any of its processes has."""


class Scrub(Query, about="scrub"):
    """The `ScrubStatus` of a process, after it has begun a pass, if it `begins`."""

    begins: bool = False


class ScrubStatus(NamedTuple):
    """Of the running pass, or else of the last one. `damage`: the first that is `unrepaired`, and what to do."""

    state: str = "failed"
    checked_bytes: int = 0
    total_bytes: int = 0
    ended_ms: int | None = None
    began_ago_ms: int | None = None
    found: int = 0
    unrepaired: int = 0
    damage: str | None = None
    error: str | None = None

    @property
    def outcome(self) -> str:
        if not self.found:
            return "no damage"
        left = f"{self.unrepaired} not repaired" if self.unrepaired else "now repaired"
        return f"damage in {self.found} place{'s' * (self.found > 1)}, {left}"

    @property
    def _findings_text(self) -> str:
        if self.state != "idle" or self.ended_ms is None:
            return f"the running scrub has found {self.outcome}"
        ended = time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(self.ended_ms / 1000))
        return f"the scrub that ended at {ended} has found {self.outcome}"

    def damage_alarm(self) -> Finding | None:
        return Finding(f"{self._findings_text}:", str(self.damage)) if self.unrepaired else None

    def scrub_alarm(self) -> Finding | None:
        if self.error:
            return Finding(
                f"the scrub cannot go on ({self.error}):", "mend that, and run `warren disks scrub`"
            )
        if self.found and not self.unrepaired:
            remedy = "check the disk, and run `warren disks scrub`; a clean pass ends this alarm"
            return Finding(f"{self._findings_text}:", remedy)
        return None

    def metrics(self) -> list[Metric]:
        return [
            Metric.gauge(
                "last_scrub_timestamp_seconds",
                "End of the last scrub; 0 before the first.",
                (self.ended_ms or 0) / 1000,
            ),
            Metric.gauge("scrub_found", "Damaged places that the latest scrub has found.", self.found),
            Metric.gauge("scrub_unrepaired", "Damaged places that are not repaired yet.", self.unrepaired),
        ]

    def row(self, node: str) -> dict[str, Any]:
        """As the HTTP API has it."""
        shown = {field: value for field, value in self._asdict().items() if field != "began_ago_ms"}
        return {"name": node, **shown, "outcome": self.outcome}


def answer_scrub(
    begin: Callable[[], None], status: Callable[[], ScrubStatus], query: Scrub
) -> list[ScrubStatus]:
    if query.begins:
        begin()
    return [status()]


async def ask_scrub(queries: Queries, member: int, name: str, query: Scrub) -> ScrubStatus:
    if rows := await queries.ask(member, query):
        return read_row(ScrubStatus, rows[0])
    return ScrubStatus(error=f"{name} does not answer: start it")


async def ask_scrubs(queries: Queries, nodes: Collection[str], query: Scrub) -> list[dict[str, Any]]:
    """A row for each of `nodes`, or for all if there are none."""
    asked = queries.processes_of(nodes)
    answers = await asyncio.gather(*[ask_scrub(queries, *each, query) for each in asked.items()])
    grouped = by_node(list(zip(asked.values(), answers, strict=True)))
    return [fold_scrubs(processes).row(node) for node, processes in sorted(grouped.items())]


def fold_scrubs(processes: list[ScrubStatus]) -> ScrubStatus:
    return ScrubStatus(
        state=min([each.state for each in processes], key=_STATES.index),
        checked_bytes=sum([each.checked_bytes for each in processes]),
        total_bytes=sum([each.total_bytes for each in processes]),
        ended_ms=min([each.ended_ms or 0 for each in processes]) or None,
        found=sum([each.found for each in processes]),
        unrepaired=sum([each.unrepaired for each in processes]),
        damage=next((each.damage for each in processes if each.damage), None),
        error=next((each.error for each in processes if each.error), None),
    )
