"""The shovels of a migration, which run in Warren. A queue's shovel has the same name in both directions."""

from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final
from urllib.parse import quote, urlencode

from node.cli.commands.definitions import describe_remarks
from node.cli.http_client import NotFound, RequestError
from node.cli.migrate.brokers import SHOVEL_PREFIX, Broker
from node.cli.migrate.decisions import Name, Shovel
from node.cli.migrate.ledger import Ledger, digest
from node.links.amqp.stream_tail import OFFSET
from node.links.uri import Uri

PREFETCH: Final = 250
"""So many messages of a queue may arrive twice after a failure."""
_QUEUE_BYTES_MAX: Final = 200
"""Of a queue's name, in that of its shovel."""


def shovel_name(queue: str) -> str:
    encoded = queue.encode(errors="replace")
    if len(encoded) > _QUEUE_BYTES_MAX:
        queue = f"{encoded[:_QUEUE_BYTES_MAX].decode(errors='ignore')}-{digest(queue)}"
    return SHOVEL_PREFIX + queue


def shovel_value(name: Name, remote: Uri, *, is_back: bool, offset: int | None = None) -> dict[str, Any]:
    """`offset`: where it begins in a stream. None: the queue is no stream."""
    login = ":".join(quote(each or "", safe="") for each in (remote.user, remote.password))
    query = f"?{urlencode(remote.options, quote_via=quote)}" if remote.options else ""
    there = str(replace(remote, vhost=name.vhost)).replace("://", f"://{login}@", 1) + query
    here = f"amqp:///{quote(name.vhost, safe='')}"
    return {
        "src-uri": here if is_back else there,
        "src-queue": name.queue,
        "src-predeclared": True,
        "src-prefetch-count": PREFETCH,
        # In a queue, a consumer that comes back goes first.
        "src-consumer-args": {"x-priority": -1} if offset is None else {OFFSET: offset},
        "dest-uri": there if is_back else here,
        "dest-queue": name.queue,
        "dest-predeclared": True,
        "dest-verbatim": True,
    }


class Shovels:
    """The ledger says which shovels are this migration's, and which of them it has paused itself.

    Attributes:
        reaches_warren: the remote end of one is a Warren.
    """

    def __init__(self, warren: Broker, ledger: Ledger) -> None:
        self._warren = warren
        self._ledger = ledger
        self._values: dict[Name, dict[str, Any]] = {}
        self._foreign: set[tuple[str, str]] = set()
        self.reaches_warren = False

    def read(self) -> dict[Name, Shovel]:
        self._values, self._foreign = {}, set()
        for row in self._warren.rows("parameters", "shovel"):
            name = Name(row["vhost"], str(isinstance(row["value"], dict) and row["value"].get("src-queue")))
            if row["name"] == shovel_name(name.queue) and ("shovel", *name) in self._ledger:
                self._values[name] = row["value"]
            else:
                self._foreign.add((row["vhost"], row["name"]))
        links = {
            (row["vhost"], row["name"]): row for row in self._warren.rows("links") if row["type"] == "shovel"
        }
        rows = {name: links.get((name.vhost, shovel_name(name.queue)), {}) for name in self._values}
        self.reaches_warren = any(row.get("exactly_once") for row in rows.values())
        return {
            name: Shovel(
                row.get("state", "starting"),
                row.get("reason", ""),
                forwarded=row.get("forwarded") or 0,
                possible_duplicates=row.get("doubtful") or 0,
                pending=row.get("pending") or 0,
                is_held=row.get("state") == "paused" and ("paused", *name) not in self._ledger,
                dropped=row.get("dropped") or 0,
                start=self._ledger.offset(name),
                offset=row.get("offset") or 0,
                last_error=row.get("last_error") or "",
            )
            for name, row in rows.items()
        }

    def run(self, values: Mapping[Name, dict[str, Any]]) -> None:
        """Create or resume shovels. Of an existing one only the URIs are set, which may have a new password."""
        for name in values:
            if (name.vhost, shovel_name(name.queue)) in self._foreign:
                raise RequestError(f"{name} has the shovel of another migration: let that end, or --skip it")
        self._ledger.add(("shovel", *name) for name in values)
        changed = []
        for name, value in values.items():
            before = self._values.get(name)
            after = (before or value) | {key: value[key] for key in ("src-uri", "dest-uri")}
            if after != before:
                changed.append(
                    {
                        "vhost": name.vhost,
                        "component": "shovel",
                        "name": shovel_name(name.queue),
                        "value": after,
                    }
                )
        if changed:  # in one request, because the first shovels would slow down the requests for the others
            remarks = self._warren.api.post("definitions", body={"parameters": changed})
            if refusal := next(describe_remarks(remarks or {}), None):
                raise RequestError(refusal)
        for name in values:
            if ("paused", *name) in self._ledger:
                self._warren.api.delete(*_pause(name))
        self._ledger.remove(("paused", *name) for name in values)

    def pause(self, names: Collection[Name]) -> None:
        self._ledger.add(("paused", *name) for name in names)
        for name in names:
            with suppress(NotFound):
                self._warren.api.put(*_pause(name), body={})

    def delete(self, shovels: Mapping[Name, Shovel]) -> None:
        for name, shovel in shovels.items():
            self._ledger.advance(name, shovel.offset)
            with suppress(NotFound):
                self._warren.api.delete(*_parameter(name))
        self._ledger.remove((kind, *name) for name in shovels for kind in ("shovel", "paused"))


def _parameter(name: Name) -> tuple[str, ...]:
    return "parameters", "shovel", name.vhost, shovel_name(name.queue)


def _pause(name: Name) -> tuple[str, ...]:
    return "links", name.vhost, "shovel", shovel_name(name.queue), "pause"
