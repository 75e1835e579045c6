"""`warren load`: store the messages of a file in a queue, each once, however often the command is interrupted.

A load is named by a digest of its messages, and the queue remembers how far each has come. So nothing is kept here.
"""

import argparse
import hashlib
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final, NamedTuple

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_name_completer
from node.cli.dumps.reader import BadLine, DumpReader, opened_for_rereading
from node.cli.dumps.writer import STANDARD_STREAM
from node.cli.http_client import RequestError
from node.cli.output import format_count, print_line, print_note
from node.cli.progress_line import ProgressLine
from node.message.dumped import BATCH_BYTES_MAX, BATCH_MESSAGES_MAX, pack_message
from node.message.loadable import LoadLimits

_RESUME_HINT: Final = "the same command goes on from there, without duplicates"
_MISFITS: Final = {
    "full": "is full",
    "duplicate": "has a message with the same x-deduplication-header",
    "expires": "would drop it at once, because its x-message-ttl is 0",
}


def add_load(commands: Commands) -> None:
    text = "store the messages of a dumped file in a queue"
    load = add_command(commands, "load", _load, text, "fixed.jsonl --to orders", has_vhost=True)
    load.add_argument("file", help="JSON Lines, with a message in each line; - is standard input")
    add_name_completer(
        load.add_argument("--to", required=True, metavar="QUEUE", help="a queue or a stream"), "queues"
    )
    load.add_argument(
        "--again", action="store_true", help="load a file that this queue has already got in full"
    )
    load.add_argument("--dry-run", action="store_true", help="check the file, and say what would be loaded")


def _load(api: ApiClient, options: argparse.Namespace) -> None:
    path = ("queues", options.vhost or "/", options.to, "loads")
    target = api.get(*path)
    limits = LoadLimits._make([target[field] for field in LoadLimits._fields])
    name = "standard input" if options.file == STANDARD_STREAM else options.file
    with opened_for_rereading(options.file) as stream, ProgressLine() as progress:
        reader = DumpReader(stream, name, queue=options.to, message_bytes_max=limits.message_bytes_max)
        preview = partial(api.post_bytes, "dry-run", *path) if target["checks_deaths"] else None
        try:
            total, digest = _check(reader, limits, preview, progress)
        except (BadLine, RequestError) as error:
            raise RequestError(f"{error}; nothing was loaded") from None
        load = _Load(api, (*path, digest), reader, total, progress)
        if load.is_repeated and not options.again:
            raise RequestError(
                f"nothing was loaded: queue {options.to!r} has already got the {format_count(total, 'message')} "
                f"of {name}; --again loads them once more"
            )
        if total and not options.dry_run:
            load.run()
        elif not target["takes_all"]:
            load.check_room()
    count = total - load.stored_before
    verb = "would be loaded" if options.dry_run else "loaded"
    print_line(f"{format_count(count, 'message')} {verb} into queue {options.to!r}{load.earlier_part}")


def _check(
    reader: DumpReader, limits: LoadLimits, preview: Callable[..., object] | None, progress: ProgressLine
) -> tuple[int, str]:
    """The number of messages, and their digest. Raises BadLine, or RequestError.

    Only the node knows which queues the user may name in a dead letter, so `preview` shows those to it.
    """
    digest, total, read_bytes = hashlib.sha256(), 0, 0
    progress.begin("checking", reader.size_bytes)
    for batch in _batches(reader, 0, limits):
        if preview is not None and batch.dead_letters:
            preview(data=b"".join(batch.dead_letters))
        digest.update(batch.data)
        total += len(batch.line_numbers)
        progress.advance(reader.read_bytes - read_bytes)
        read_bytes = reader.read_bytes
    return total, digest.hexdigest()


class _Batch(NamedTuple):
    line_numbers: list[int]
    packed: list[bytes]
    dead_letters: list[bytes]

    @property
    def data(self) -> bytes:
        return b"".join(self.packed)


def _batches(reader: DumpReader, skipped: int, limits: LoadLimits | None = None) -> Iterator[_Batch]:
    """The messages after the first `skipped`. None comes from a file that has changed."""
    batch, size_bytes = _Batch([], [], []), 0
    for number, message in reader.messages(skipped):
        if limits is not None and (refusal := limits.refusal_of(message.record)):
            raise reader.bad_line(number, refusal)
        packed = pack_message(message)
        if batch.packed and (
            len(batch.packed) == BATCH_MESSAGES_MAX or size_bytes + len(packed) > BATCH_BYTES_MAX
        ):
            reader.check_unchanged()
            yield batch
            batch, size_bytes = _Batch([], [], []), 0
        batch.line_numbers.append(number)
        batch.packed.append(packed)
        if message.is_dead_letter:
            batch.dead_letters.append(packed)
        size_bytes += len(packed)
    reader.check_unchanged()
    if batch.packed:
        yield batch


class _Load:
    """One run of the command. A *round* is one load of the whole file, which may take several runs."""

    def __init__(
        self, api: ApiClient, path: tuple[str, ...], reader: DumpReader, total: int, progress: ProgressLine
    ) -> None:
        self._api = api
        self._path = path
        self._reader = reader
        self._total = total
        self._progress = progress
        state = self._ask(partial(api.get, *path))
        self._round: int = state["round"]
        self.stored_before: int = state["stored"]
        self._stored = self.stored_before

    @property
    def is_repeated(self) -> bool:
        return self._round > 0 and not self.stored_before

    @property
    def earlier_part(self) -> str:
        return f", after {self.stored_before:,} that an earlier run has loaded" if self.stored_before else ""

    def _ask(self, request: Callable[[], Any]) -> Any:
        """Each request of a load may be repeated."""
        return next(self._api.repeat(request, report=self._progress.note))

    def run(self) -> None:
        self._progress.begin("loading", self._total - self._stored)
        try:
            first = self._stored
            for batch in _batches(self._reader, first):
                self._send(batch, first)
                first += len(batch.packed)
            self._ask(partial(self._api.post, *self._path, "end", body={"round": self._round}))
        except KeyboardInterrupt:
            self._progress.erase()
            print_note(f"interrupted after at least {self._count_text}; {_RESUME_HINT}")
            raise
        except _Refused as error:
            raise RequestError(f"{error}: stopped after {self._count_text}; {_RESUME_HINT}") from None
        except RequestError as error:
            raise RequestError(
                f"{error}: stopped after at least {self._count_text}; {_RESUME_HINT}"
            ) from None

    def check_room(self) -> None:
        """Raises RequestError unless the queue could take the rest now."""
        fitting, ahead = 0, dict[str, Any]()
        self._progress.begin("counting the room", self._total - self._stored)
        for batch in _batches(self._reader, self._stored):
            ahead = self._api.post_bytes("dry-run", *self._path[:-1], data=batch.data, **ahead)
            count = ahead.pop("fitting")
            fitting += count
            if "misfit" in ahead:
                refusal = self._refusal(batch.line_numbers[count], ahead["misfit"])
                raise RequestError(f"{refusal}: only {format_count(fitting, 'message')} would be loaded")
            self._progress.advance(count)

    def _refusal(self, line_number: int, misfit: str) -> str:
        return (
            f"{self._reader.name}, line {line_number}: queue {self._path[2]!r} {_MISFITS.get(misfit, misfit)}"
        )

    @property
    def _count_text(self) -> str:
        return f"{self._stored:,} of {format_count(self._total, 'message')}"

    def _send(self, batch: _Batch, first: int) -> None:
        """`first` is the number of the batch's first message. A queue that refuses some may have room again."""
        while (done := self._stored - first) < len(batch.packed):
            data = b"".join(batch.packed[done:])
            query = {"round": str(self._round), "first": str(self._stored)}
            state = self._ask(partial(self._api.post_bytes, *self._path, data=data, **query))
            if (state["round"], state["stored"]) < (self._round, self._stored):
                self._stored = state["stored"]
                raise _Refused(f"queue {self._path[2]!r} has forgotten this load, or was declared anew")
            # Another run of the command may have ended the round.
            stored = state["stored"] if state["round"] == self._round else self._total
            if stored == self._stored:
                raise _Refused(self._refusal(batch.line_numbers[done], state["misfit"]))
            self._progress.advance(stored - self._stored)
            self._stored = stored


class _Refused(RequestError):
    """The queue has answered, so the count is exact."""
