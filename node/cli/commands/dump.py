"""`warren dump`: write the selected messages of a queue or stream to a file, and leave them where they are."""

import argparse
import hashlib
import json
from collections import Counter
from collections.abc import Iterator, Mapping
from functools import partial
from tempfile import TemporaryFile
from typing import Any

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, count
from node.cli.commands.backup import TARGET_HELP, add_restore_options
from node.cli.commands.browse import add_starts, starts_of
from node.cli.dumps.writer import DumpWriter
from node.cli.http_client import RequestError
from node.cli.progress_line import ProgressLine
from node.cli.selection import Reading, add_filters, filters_of
from node.fatal_errors import ConfigError
from node.message.dumped import DumpedMessage, pack_message, unpack_messages
lazy from node.cli.dumps.from_backup import dump_from_backup  # it loads the broker and the S3 client


def add_dump(commands: Commands) -> None:
    text = "write the messages of a queue to a file, and leave them in the queue"
    dump = add_command(commands, "dump", _dump, text, "failed failed.jsonl", of="queue")
    dump.add_argument("file", help="it gets JSON Lines, with a message in each line; - is standard output")
    dump.add_argument("--force", action="store_true", help="replace the file if it exists")
    dump.add_argument("--count", type=count, help="how many at most (all)")
    add_starts(dump)
    add_filters(dump, "retained")
    backup = dump.add_argument_group("from a backup")
    backup.add_argument(
        "--from-backup",
        action=_FromBackup,
        metavar="TARGET",
        help=f"read the queue out of a backup, and ask no node; TARGET is {TARGET_HELP}",
    )
    add_restore_options(backup, "read")


class _FromBackup(argparse._StoreAction):
    """The option makes it a command that needs no cluster, so no context or URL of the environment is looked at."""

    def __call__(
        self,
        parser: argparse.ArgumentParser,
        namespace: argparse.Namespace,
        values: Any,
        option_string: Any = None,
    ) -> None:
        super().__call__(parser, namespace, values, option_string)
        namespace.asks_cluster = False
        namespace.run = _dump_from_backup


def _dump_from_backup(options: argparse.Namespace) -> int:
    if options.url is not None:
        raise ConfigError("--url and --from-backup both say where to read: leave one out")
    query = _query_of(options)
    dump_from_backup(options, query, adds_delayed=_adds_delayed(query))
    return 0


def _dump(api: ApiClient, options: argparse.Namespace) -> None:
    if options.backup or options.identity:
        raise ConfigError("--backup and --identity need --from-backup TARGET")
    with DumpWriter(options.file, may_replace=options.force) as writer:
        with ProgressLine() as progress:
            source = _Source(api, options, progress)
            for messages in source.pages():
                writer.write(messages)
                progress.update(f"{writer.count:,} dumped")
        writer.finish(unreadable=source.unreadable)


class _Source:
    """The selected messages of a running cluster."""

    def __init__(self, api: ApiClient, options: argparse.Namespace, progress: ProgressLine) -> None:
        self._api = api
        self._options = options
        self._progress = progress
        self._path = ("queues", options.vhost or "/", options.queue)
        self.unreadable = 0

    def pages(self) -> Iterator[list[DumpedMessage]]:
        query = _query_of(self._options)
        queue = self._api.get(*self._path, columns="type,waiting_dead_letters")
        if queue["type"] == "stream" and _adds_delayed(query):
            return self._stream_pages(query)
        if "waiting_dead_letters" in queue and query.keys().isdisjoint(("state", "ids")):
            self._require_letters()
        return self._read(query)

    def _require_letters(self) -> None:
        """A node of release 1.3 would leave waiting dead letters out without a word, but it refuses their state."""
        try:
            self._fetch(state="waiting", count="1")
        except RequestError as error:
            raise RequestError(f"the dump would lack the waiting dead letters: {error}") from None

    def _stream_pages(self, query: Mapping[str, Any]) -> Iterator[list[DumpedMessage]]:
        """The retained messages, and then the delayed ones.

        The delayed ones are read first, or one that falls due meanwhile would be in neither part. It may now be in
        both, under two ids. So those that the stream has got since their time are left out of the second part.
        """
        left = self._options.count  # None: all
        first_due_ms, last_arrival_ms = float("inf"), 0
        arrived: Counter[bytes] = Counter()
        page_sizes: list[int] = []
        with TemporaryFile() as delayed:
            for messages in self._read({**query, "state": "delayed"}):
                first_due_ms = min([first_due_ms, *[each.deliver_at_ms for each in messages]])
                page_sizes.append(delayed.write(b"".join(map(pack_message, messages))))
            for messages in self._read(query):
                arrived.update([_digest(each) for each in messages if each.arrived_at_ms >= first_due_ms])
                last_arrival_ms = messages[-1].arrived_at_ms if messages else last_arrival_ms
                left = left and left - len(messages)
                yield messages
            delayed.seek(0)
            for size_bytes in page_sizes:
                waiting = []
                for each in unpack_messages(delayed.read(size_bytes)):
                    if each.deliver_at_ms <= last_arrival_ms and arrived[_digest(each)]:
                        arrived[_digest(each)] -= 1
                    else:
                        waiting.append(each)
                yield waiting[:left]
                left = left and max(left - len(waiting), 0)

    def _read(self, query: Mapping[str, Any]) -> Iterator[list[DumpedMessage]]:
        reading = Reading(self._api, self._options, query, self._options.count, fetch=self._fetch)
        for page in reading.pages():
            yield [each["message"] for each in page]
        self.unreadable += reading.unreadable

    def _fetch(self, **query: Any) -> dict[str, Any]:
        """A page outlasts a failover, because its cursor is valid on every node."""
        request = partial(self._api.get_bytes, *self._path, "dump", **query)
        head, _, data = next(self._api.repeat(request, report=self._progress.note)).partition(b"\n")
        try:
            page: dict[str, Any] = json.loads(head)
            pairs = zip(page["ids"], unpack_messages(data), strict=True)
            return page | {"messages": [{"id": name, "message": message} for name, message in pairs]}
        except ValueError:
            raise RequestError(
                f"{self._api.target.where} gave no messages: does Warren answer there?"
            ) from None


def _query_of(options: argparse.Namespace) -> dict[str, Any]:
    """The parameters of `.../messages`."""
    return filters_of(options) | starts_of(options)


def _adds_delayed(query: Mapping[str, Any]) -> bool:
    """Whether the dump of a stream has its delayed messages too, behind those that the query finds."""
    return query.keys().isdisjoint(("state", "ids", "position", "offset", "since_ms"))


def _digest(message: DumpedMessage) -> bytes:
    return hashlib.sha256(message.record).digest()
