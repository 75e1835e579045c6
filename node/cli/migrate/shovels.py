"""The shovels of a migration, which run in Warren. A queue's shovel has the same name in both directions."""

from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final
from urllib.parse import quote, urlencode

from node.cli.commands.definitions import describe_remarks
from node.cli.http_client import NotFound, RequestError
from node.cli.migrate.brokers import SHOVEL_PREFIX, Broker
from node.cli.migrate.decisions import QueueName, Shovel
from node.cli.migrate.ledger import Ledger, digest
from node.links.amqp.stream_tail import OFFSET_KEY
from node.links.uri import Uri
from node.protocols.amqp091.wire.link_methods import SUBSCRIBERS_QUEUE

PREFETCH: Final = 250
"""So many messages of a queue may arrive twice after a failure."""
_QUEUE_NAME_BYTES_MAX: Final = 200
"""Of a queue's name, in that of its shovel."""


def shovel_name(queue: str) -> str:
    encoded = queue.encode(errors="replace")
    if len(encoded) > _QUEUE_NAME_BYTES_MAX:
        queue = f"{encoded[:_QUEUE_NAME_BYTES_MAX].decode(errors='ignore')}-{digest(queue)}"
    return SHOVEL_PREFIX + queue


def shovel_definition(
    name: QueueName, remote: Uri, *, is_back: bool, offset: int | None = None, is_relay: bool = False
) -> dict[str, Any]:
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
        "src-consumer-args": {"x-priority": -1} if offset is None else {OFFSET_KEY: offset},
        "dest-uri": there if is_back else here,
        "dest-queue": SUBSCRIBERS_QUEUE if is_relay else name.queue,
        "dest-predeclared": True,
        "dest-verbatim": True,
    }


class Shovels:
    """The ledger says which shovels are this migration's, and which of them it has paused itself.

    Attributes:
        is_remote_warren: the remote end of one is a Warren.
    """

    def __init__(self, warren: Broker, ledger: Ledger) -> None:
        self._warren = warren
        self._ledger = ledger
        self._definition_by_queue: dict[QueueName, dict[str, Any]] = {}
        self._foreign_shovels: set[tuple[str, str]] = set()
        self.is_remote_warren = False

    def read(self) -> dict[QueueName, Shovel]:
        self._definition_by_queue, self._foreign_shovels = {}, set()
        for row in self._warren.rows("parameters", "shovel"):
            name = QueueName(
                row["vhost"], str(isinstance(row["value"], dict) and row["value"].get("src-queue"))
            )
            if row["name"] == shovel_name(name.queue) and ("shovel", *name) in self._ledger:
                self._definition_by_queue[name] = row["value"]
            else:
                self._foreign_shovels.add((row["vhost"], row["name"]))
        links = {
            (row["vhost"], row["name"]): row for row in self._warren.rows("links") if row["type"] == "shovel"
        }
        rows = {
            name: links.get((name.vhost, shovel_name(name.queue)), {}) for name in self._definition_by_queue
        }
        self.is_remote_warren = any(row.get("exactly_once") for row in rows.values())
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

    def run(self, values: Mapping[QueueName, dict[str, Any]]) -> None:
        """Create or resume shovels. Of an existing one only the URIs are set, which may have a new password."""
        for name in values:
            if (name.vhost, shovel_name(name.queue)) in self._foreign_shovels:
                raise RequestError(f"{name} has the shovel of another migration: let that end, or --skip it")
        self._ledger.add(("shovel", *name) for name in values)
        changed = []
        for name, value in values.items():
            before = self._definition_by_queue.get(name)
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
                self._warren.api.delete(*_pause_path(name))
        self._ledger.remove(("paused", *name) for name in values)

    def pause(self, names: Collection[QueueName]) -> None:
        self._ledger.add(("paused", *name) for name in names)
        for name in names:
            with suppress(NotFound):
                self._warren.api.put(*_pause_path(name), body={})

    def delete(self, shovels: Mapping[QueueName, Shovel]) -> None:
        for name, shovel in shovels.items():
            self._ledger.advance(name, shovel.offset)
            with suppress(NotFound):
                self._warren.api.delete(*_parameter_path(name))
        self._ledger.remove((kind, *name) for name in shovels for kind in ("shovel", "paused"))


def _parameter_path(name: QueueName) -> tuple[str, ...]:
    return "parameters", "shovel", name.vhost, shovel_name(name.queue)


def _pause_path(name: QueueName) -> tuple[str, ...]:
    return "links", name.vhost, "shovel", shovel_name(name.queue), "pause"
