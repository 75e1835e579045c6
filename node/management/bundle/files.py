"""The files of a bundle: those of the cluster, and those of each process."""

import asyncio
import platform
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final
lazy from importlib.metadata import distributions  # a node seldom needs it

from cluster.types import Query
from node import __version__
from node.management.alarms.privacy import with_visible_alarms
from node.management.api.request import ApiRequest, ManagedNode
from node.management.bundle.settings import shown_settings
from node.management.bundle.topology import ROWS_MAX, read_topology
from node.management.bundle.words import WordFilter, make_filter
from node.management.doctor.report import examine
from node.management.links import cluster_links
from node.management.metrics.endpoints import Scrape
from node.management.queries import Queries
from node.management.stats.local import LogLines, NodeInfo
from node.system.cooperative import map_cooperatively, yield_to_loop
from node.system.log_buffer import LINES_MAX, LogQuery

LIBRARIES: Final = ("aiohttp", "grpcio", "lmdb", "pydantic", "uvloop")
_OWN_FILES: Final = "settings, status, Raft state, memory, tracebacks and versions of libraries"


class Internals(Query, about="internals"):
    """One row, with the `settings` of the process that may be shown, its `versions`, `status` and `tracebacks`."""


@dataclass(slots=True)
class Files:
    """`files`: by name, a text or a JSON value. `missing`: what is not in them, and why."""

    files: dict[str, Any] = field(default_factory=dict)
    missing: list[str] = field(default_factory=list)


async def answer_internals(managed: ManagedNode, _query: Internals) -> AsyncIterator[list[Any]]:
    row: dict[str, Any] = {"versions": await asyncio.to_thread(_versions)}
    status = await managed.status.full_status()
    await yield_to_loop()
    row["status"] = with_visible_alarms(status.row(), None)
    await yield_to_loop()
    row["settings"] = shown_settings(managed.config())
    await yield_to_loop()
    yield [row | {"tracebacks": managed.stats.local.lines.tracebacks()}]


def _versions() -> dict[str, str]:
    system = f"{platform.system()} {platform.release()} {platform.machine()}"
    libraries = {name: each.version for name in LIBRARIES for each in distributions(name=name)}
    return {"warren": __version__, "python": platform.python_version(), "system": system, **libraries}


async def cluster_files(request: ApiRequest) -> Files:
    managed = request.node
    words = await make_filter(managed.view)
    (topology, missing), report, links = await asyncio.gather(
        read_topology(managed), examine(request), cluster_links(managed.queries, managed.links)
    )
    for finding in report["findings"]:
        del finding["commands"]  # they repeat the values of policies
    if len(links) > ROWS_MAX:
        missing.append(f"the links beyond the first {ROWS_MAX:,}")
    if not managed.view.health.has_majority():
        missing.append(
            f"any changes that {managed.view.node_name} has missed, because it reaches no majority"
        )
    files = {f"topology/{kind}.json": rows for kind, rows in topology.items()}
    filtered = {"doctor.json": await words.value(report), "links.json": await words.value(links[:ROWS_MAX])}
    return Files(filtered | files, missing)


async def process_files(managed: ManagedNode, member: int) -> Files:
    """All text is filtered here, whichever process has sent it."""
    ask, result = partial(_ask_in_own_turn, managed.queries), Files()
    if not (rows := await ask(member, NodeInfo())):
        return Files(missing=["everything, because it does not answer"])
    queries = (Internals(), Scrape("aggregated", None, []), LogLines("", LogQuery(LINES_MAX)))
    internals, metrics, lines = [await ask(member, query) for query in queries]
    words = await make_filter(managed.view)
    if internals:
        words = words.with_settings(internals[0]["settings"])
        result.files |= await _internal_files(internals[0], words)
    else:
        result.missing.append(f"{_OWN_FILES}, because it has stopped answering")
    result.files["alarms.json"] = await words.value(rows[0].pop("alarms", []))
    result.files["process.json"] = await words.value(rows[0])
    if metrics:
        result.files["metrics.txt"] = "".join(metrics)
    else:
        result.missing.append("the metrics, because it has sent none")
    if lines is None:
        result.missing.append("the log, because it has stopped answering")
    else:
        texts = await map_cooperatively(lambda line: _log_line(line, words), reversed(lines), at_once=1)
        result.files["log.txt"] = "".join(texts)
    return result


async def _ask_in_own_turn(queries: Queries, member: int, query: Query) -> list[Any] | None:
    """This node may answer itself, and each answer takes a whole time slice."""
    await yield_to_loop()
    return await queries.ask(member, query)


async def _internal_files(internals: dict[str, Any], words: WordFilter) -> dict[str, Any]:
    status = await words.value(internals["status"])
    return {
        "versions.json": internals["versions"],
        "settings.json": internals["settings"],
        "tracebacks.json": internals["tracebacks"],
        "raft.json": status.pop("shards"),
        "memory.json": status.pop("memory"),
        "status.json": status,
    }


def _log_line(line: dict[str, Any], words: WordFilter) -> str:
    time = datetime.fromtimestamp(line["at_ms"] / 1000, UTC).isoformat(timespec="milliseconds")
    message = words.text(line["message"])
    escaped = message if message.isprintable() else ascii(message)[1:-1]
    return f"{time} {line['level'].upper()} {line['area']}: {escaped}\n"
