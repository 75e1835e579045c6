"""Reads the messages of browsed runs from their log entries.

The order of a queue may jump between entries with each message, as when the messages were delayed. To load an entry
for each would cost the more, the fewer of the entries fit into the store's cache. So such runs are read in batches, in
the order of the log.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from cluster.interfaces import LostEntry, ReadPending, RepairPending
from cluster.types import Entry, EntryKind
from node.broker.queues import commands
from node.broker.queues.browse import BrowsedRun
from node.broker.queues.commands.provenance import Provenance
from node.broker.queues.commands.publishing import arrival_ms, is_placeholder
from node.broker.queues.death_headers import as_unrouted_letter
from node.broker.queues.state.dead_letter_outbox import NO_RUN, DeadLetter, DeathReason
from node.message.properties import encode_header
from node.message.records import Record, read_record
from node.system.cooperative import yield_if_due

BATCH_BYTES_MAX: Final = 16 << 20
"""Of the messages of one batch. Those beyond it are read when their turn comes."""
SHORT_RUN_MESSAGES_MAX: Final = 16
"""A longer run is worth an entry's load of its own."""


class RunContent(NamedTuple):
    """Where and when the first message of a run came into its queue, and the result of `read_run_messages`."""

    provenance: Provenance
    ts: int
    messages: Iterable[tuple[int, Record, bool]]


class Batches:
    """Those of one search. The first step that jumps is read run by run, which shows what the messages are like."""

    def __init__(
        self,
        entry_at: Callable[[int], Entry],
        await_disk_read: Callable[[], Awaitable[None]],
        generation: int,
    ) -> None:
        self._entry_at = entry_at
        self._await_disk_read = await_disk_read
        self._generation = generation
        self._has_jumped = False
        self._read_messages = self._read_bytes = 0
        self._contents: dict[BrowsedRun, RunContent] = {}

    def gather(
        self, steps: Iterable[list[BrowsedRun]], runs_needed: Callable[[], int]
    ) -> Iterator[list[BrowsedRun]]:
        """Join the steps of a browse into batches. An empty step stands for each that is held back."""
        batch: list[BrowsedRun] = []
        for step in steps:
            batch += step
            if self._has_jumped and len(batch) < runs_needed() and self._has_room_for(len(batch)):
                yield []
                continue
            yield batch
            batch = []
        yield batch

    async def load(self, batch: Sequence[BrowsedRun], may_go_on: Callable[[], bool]) -> None:
        """Read a batch that jumps between entries. A run that is unreadable is left to the caller."""
        indexes = [run.position[3] for run in batch]
        self._contents = {}
        if indexes == sorted(indexes):
            return
        if not self._has_jumped:
            self._has_jumped = True
            return
        room_bytes, entry, index = BATCH_BYTES_MAX, None, 0
        for run in sorted(batch, key=lambda each: each.position[3]):
            if room_bytes <= 0 or not may_go_on():
                return
            if index != run.position[3]:
                index = run.position[3]
                entry = await self._load_entry(index, may_go_on)
            if entry is not None and run.messages <= SHORT_RUN_MESSAGES_MAX and not is_lost(entry, run):
                content = content_of(entry, run, self._generation)
                messages = list(content.messages)
                self._contents[run] = content._replace(messages=messages)
                size_bytes = sum([len(record.header) + len(record.body) for _, record, _ in messages])
                room_bytes -= size_bytes
                self.note_read(size_bytes, len(messages))
            await yield_if_due()

    def note_read(self, size_bytes: int, messages: int = 1) -> None:
        """The mean size of what was read says how many runs fit into a batch."""
        self._read_messages += messages
        self._read_bytes += size_bytes

    def take(self, run: BrowsedRun) -> RunContent | None:
        return self._contents.pop(run, None)

    def _has_room_for(self, runs: int) -> bool:
        return runs * self._read_bytes < BATCH_BYTES_MAX * self._read_messages

    async def _load_entry(self, index: int, may_go_on: Callable[[], bool]) -> Entry | None:
        while may_go_on():
            try:
                return self._entry_at(index)
            except ReadPending:
                await self._await_disk_read()
            except RepairPending, LostEntry, KeyError:
                break
        return None


def is_lost(entry: Entry, run: BrowsedRun) -> bool:
    """Whether the queue has moved without these messages."""
    return entry.kind != EntryKind.HOLLOW and is_placeholder(entry.data, run.position[4])


def content_of(entry: Entry, run: BrowsedRun, generation: int, skipped: int = 0) -> RunContent:
    """The messages, without the first `skipped`, are read as they are asked for."""
    command_offset, record = run.position[4:]
    messages = read_run_messages(entry.data, command_offset, record + skipped, run.messages - skipped)
    for first, found in (
        commands.find_all(entry.data, command_offset, record, run.messages) if generation else ()
    ):
        if found.data and (provenance := found.provenance):
            ts = arrival_ms(found.data, found.command_offset, entry.ts)
            return RunContent(provenance.after(record - first), ts, messages)
    return RunContent(Provenance(generation, *run.position[3:]), entry.ts, messages)


def as_dead_letters(
    messages: Iterable[tuple[int, Record, bool]], run: BrowsedRun, queue_name: str
) -> Iterator[tuple[int, Record, bool]]:
    """Give the messages of a run of dead letters the properties with which a move would bring them to a queue."""
    death = DeadLetter(DeathReason(run.death_reason), run.since_ms, NO_RUN)
    for number, message, is_dead_letter in messages:
        properties = as_unrouted_letter(message, death, queue=queue_name, is_dead_letter=is_dead_letter)
        yield number, message._replace(header=encode_header(len(message.body), properties)), True


def read_run_messages(
    data: bytes, command_offset: int, first: int, count: int
) -> Iterator[tuple[int, Record, bool]]:
    """The messages of a run that its entry still has: the record's number, it, and whether it is a dead letter."""
    for start, found in commands.find_all(data, command_offset, first, count):
        if found.data:
            offset = found.offset
            is_dead_letter = commands.is_dead_letter(found.data, found.command_offset)
            for number in range(start, start + found.messages):
                message, offset = read_record(found.data, offset)
                yield number, message, is_dead_letter
