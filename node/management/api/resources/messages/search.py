"""Searches a queue by age, id, routing key, exchange, header or payload, without affecting its consumers.

Inspecting a message reads its log entry, so a search is bounded and returns a cursor from which the next one
resumes. It yields to the event loop as it goes.
"""

import json
import math
import time
from bisect import bisect_left, bisect_right
from collections.abc import AsyncGenerator, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain
from typing import Annotated, Literal, NamedTuple

from pydantic import BeforeValidator, Field

from cluster.interfaces import LostEntry, ReadPending, RepairPending
from cluster.types import Entry, EntryKind
from node.broker.queues import commands
from node.broker.queues.browse import START_POSITION, BrowsedRun, MessageState, Position, cursor_after
from node.broker.queues.commands.provenance import NO_PROVENANCE, Provenance
from node.broker.queues.commands.publishing import arrival_ms, is_placeholder
from node.broker.queues.machine import QueueMachine
from node.broker.version import Capability
from node.limits import NAME_BYTES_MAX
from node.management.api import errors
from node.management.api.parsing.models import (
    CommaStrings,
    Count,
    LongCount,
    Model,
    Seconds,
    check_unicode,
    is_number,
)
from node.management.view.node import NodeView
from node.message.ids import ids_of, may_have_id, normalize_search_id
from node.message.properties import BasicProperties
from node.message.records import Record, read_record
from node.system.cooperative import yield_if_due

SEARCHED_MAX = 10_000
"""Messages that one search reads."""
SEARCHED_BYTES_MAX = 64 << 20
"""Bytes of log entries that one search reads."""
STATES = {
    "unacked": (MessageState.HELD,),
    "held": (MessageState.HELD,),
    "ready": (MessageState.READY,),
    "delayed": (MessageState.DELAYED,),
    "retained": (MessageState.RETAINED,),
    "": (MessageState.HELD, MessageState.READY, MessageState.DELAYED),
}
"""By the `state` parameter. Messages in a consumer's read-ahead buffer count as unacked."""
UINT64_LIMIT = 1 << 64
NUMBER_DIGITS_MAX = len(str(UINT64_LIMIT))
MessagePlace = tuple[int, int, int]
"""Log index, command offset and record of a message."""


class SearchParams(Model):
    """A search, as a query string or a body gives it."""

    state: Annotated[
        Literal["unacked", "ready", "delayed", "held", "retained"] | None,
        BeforeValidator(lambda state: None if state == "" else state),
    ] = Field(None, description="`held` is a deprecated alias of `unacked`. All in a stream are `retained`.")
    routing_key: str | None = None
    exchange: str | None = None
    header: str | None = Field(None, description="`name`, or `name=value`.")
    text: str | None = Field(None, description="A substring of the payload.")
    known_as: str | None = Field(None, description="A message id, a correlation id or a trace id.")
    age_s_min: Seconds = 0
    age_s_max: Seconds | None = None
    position: Count = Field(1, description="The first ready message to include; 1 is the head of the queue.")
    offset: LongCount = Field(0, description="The first offset of a stream to include.")
    since_ms: LongCount = Field(0, description="Only those retained since then, in ms since the epoch.")
    ids: CommaStrings = Field([])
    cursor: str | None = Field(None, alias="from", description="`next` of the previous response.")


class Cursor(NamedTuple):
    """Where a search resumes.

    Args:
        state: any but AHEAD.
        number: the 1-based rank of the next ready message.
        position: see `browse`.
    """

    state: MessageState
    number: int = 1
    position: Position = START_POSITION

    def __str__(self) -> str:
        """The opaque `next` and `from` of the API."""
        return ".".join(map(str, (int(self.state), self.number, *self.position)))

    @classmethod
    def parse(cls, text: str) -> "Cursor":
        """Read what `str` wrote. Raises 400."""
        parts = text.split(".")
        numbers = [int(part) for part in parts if is_number(part, NUMBER_DIGITS_MAX)]
        if (
            len(numbers) != len(parts)
            or len(parts) != 8
            or max(numbers) >= UINT64_LIMIT
            or numbers[0] > MessageState.RETAINED
        ):
            raise errors.bad_request("from must be the next of an earlier response")
        state, number, *position = numbers
        return cls(
            MessageState(state),
            number,
            (position[0], position[1], position[2], position[3], position[4], position[5]),
        )


@dataclass(slots=True, frozen=True)
class Filters:
    """Search criteria; None matches everything.

    Args:
        states: in the order in which they are searched.
        header: its name, and its value if that matters.
        text: in the body.
        age_ms_min, age_ms_max: how long the message has been in the queue.
        position: of the first ready message to include; 1 is the next one that a consumer gets.
        names: record numbers by (log index, command offset).
        offset, since_ms: where a search of retained messages begins.
        offsets: what `names` is for others, in ascending order.
        known_as: see `MessageIds.has`.
        ids: those that `names` stand for, unless they are only places. A message must have one of them.
    """

    states: tuple[MessageState, ...]
    routing_key: str | None = None
    exchange: str | None = None
    header: tuple[str, str | None] | None = None
    text: bytes | None = None
    age_ms_min: int = 0
    age_ms_max: int | None = None
    position: int = 1
    names: Mapping[tuple[int, int], frozenset[int]] | None = None
    offset: int = 0
    since_ms: int = 0
    offsets: Sequence[int] | None = None
    known_as: str | None = None
    ids: Sequence[str] | None = None

    @classmethod
    def of(cls, params: SearchParams) -> "Filters":
        """Raises 400."""
        name, equals, value = (params.header or "").partition("=")
        has_ids, is_retained = "ids" in params.model_fields_set, params.state == "retained"
        if params.model_fields_set & {"offset", "since_ms"} and not is_retained:
            raise errors.bad_request(
                "only a stream, or retained messages, can be read from an offset or a time"
            )
        return cls(
            STATES[params.state or ""],
            params.routing_key,
            params.exchange,
            (name, value if equals else None) if name else None,
            check_unicode("text", params.text) if params.text else None,
            1000 * params.age_s_min,
            None if params.age_s_max is None else 1000 * params.age_s_max,
            params.position,
            records_by_command(map(provenance_in, params.ids)) if has_ids and not is_retained else None,
            params.offset,
            params.since_ms,
            sorted([_read_id(text, 1)[0] for text in params.ids]) if has_ids and is_retained else None,
            checked_id("known_as", params.known_as) if params.known_as else None,
            sorted(params.ids) if any(map(_id_has_timestamp, params.ids)) else None,
        )

    @property
    def has_criteria(self) -> bool:
        """Whether there is any criterion besides the state."""
        return self != Filters(self.states)

    def may_match_run(self, run: BrowsedRun) -> bool:
        """Whether a run may contain one of the requested ids."""
        if self.names is None:
            return True
        first = run.position[5]
        return any(first <= at < first + run.messages for at in self.names.get(run.position[3:5], ()))

    def matches_id(self, provenance: Provenance, ts: int) -> bool:
        """False: the message has only taken the place of the wanted one, after a rollback or a move."""
        ids = self.ids
        return ids is None or any(
            bisect_left(ids, each) < bisect_right(ids, each)
            for each in (_id_of(provenance, None), _id_of(provenance, ts))
        )

    def matches_age(self, age_ms: int) -> bool:
        return self.age_ms_min <= age_ms and (self.age_ms_max is None or age_ms <= self.age_ms_max)

    def matches(self, name: MessagePlace, record: Record) -> bool:
        """Whether a message meets all criteria except its age."""
        return (
            (self.names is None or name[2] in self.names.get(name[:2], ()))
            and self.routing_key in (None, record.routing_key)
            and self.exchange in (None, record.exchange)
            and (self.text is None or self.text in record.body)
            and (self.header is None or _has_header(record.properties, *self.header))
            and (
                self.known_as is None
                or (may_have_id(record.header, self.known_as) and ids_of(record).has(self.known_as))
            )
        )


def checked_id(name: str, text: str) -> str:
    """Of a longer id, only the beginning is compared. Raises 400."""
    return normalize_search_id(check_unicode(name, text)[:NAME_BYTES_MAX].decode("utf-8", "surrogateescape"))


def provenance_in(message_id: str) -> Provenance:
    """Parse what `message_id_of` wrote. Raises 400."""
    numbers = _read_id(message_id, min(max(message_id.count("-") + 1, 3), 5))
    return Provenance(numbers[4] if len(numbers) == 5 else 0, *numbers[:3])


def records_by_command(places: Iterable[Provenance]) -> dict[tuple[int, int], frozenset[int]]:
    names: dict[tuple[int, int], list[int]] = {}
    for _, index, command_offset, record in places:
        names.setdefault((index, command_offset), []).append(record)
    return {command: frozenset(records) for command, records in names.items()}


def message_id_of(view: NodeView, provenance: Provenance, ts: int | None) -> str:
    """A rollback gives a place in the log to another message, so an id has the time too. Release 1.0 cannot read it."""
    return _id_of(provenance, ts if view.metadata.version >= Capability.DATED_IDS else None)


def generation_of(machine: QueueMachine | None, uid: int) -> int:
    queue = machine.stored_queues().get(uid) if machine is not None else None
    return queue.generation if queue is not None else 0


def _id_of(provenance: Provenance, ts: int | None) -> str:
    rest = (ts or 0, provenance.generation) if provenance.generation else () if ts is None else (ts,)
    return "-".join(map(str, (*provenance.place, *rest)))


def _id_has_timestamp(message_id: str) -> bool:
    return message_id.count("-") >= 3


def _read_id(text: str, numbers: int) -> list[int]:
    parts = text.split("-")
    if len(parts) != numbers or not all(is_number(part, NUMBER_DIGITS_MAX) for part in parts):
        raise errors.bad_request("ids must be message ids from an earlier response")
    return list(map(int, parts))


def _has_header(properties: BasicProperties, name: str, value: str | None) -> bool:
    headers = properties.headers or {}
    if name not in headers or value is None:
        return name in headers
    actual = headers[name]
    return value == actual if isinstance(actual, str) else value == json.dumps(actual, default=str)


class FoundMessage(NamedTuple):
    """A search result.

    Args:
        cursor: points at this message.
        run: the run that contains it.
        ts: enqueue time, in ms since the epoch.
        is_dead_letter: it was dead-lettered into this queue, so its x-death was written by a broker.
        size_bytes: of the whole body. `record` may have only its beginning.
        moved_provenance: None if its queue has never moved.
    """

    cursor: Cursor
    run: BrowsedRun
    ts: int
    is_dead_letter: bool
    record: Record
    size_bytes: int
    moved_provenance: Provenance | None = None

    @property
    def provenance(self) -> Provenance:
        return self.moved_provenance or Provenance(0, *self.cursor.position[3:])

    def browse_id(self, view: NodeView) -> str:
        """Stable for as long as the message is in the queue. That of a retained message is its offset."""
        if self.run.state == MessageState.RETAINED:
            return str(self.cursor.position[2])
        return message_id_of(view, self.provenance, self.ts)


class Search:
    """One search of this node's replica of a queue, from `cursor` or else from the first message.

    Attributes:
        cursor: points at the next message to inspect; None: the end was reached.
        unreadable: messages whose log entry is under repair or lost.
        left, left_bytes: how many more messages and bytes it may read.
        ends_s: it stops soon after this monotonic time.
        generation: of the queue.
    """

    def __init__(self, view: NodeView, group: int, uid: int, filters: Filters, cursor: Cursor | None) -> None:
        self.cursor: Cursor | None = cursor or Cursor(filters.states[0])
        self.unreadable = 0
        self._view = view
        self._group = group
        self._uid = uid
        self._machine = view.queues.get(group)
        self.generation = generation_of(self._machine, uid)
        self.filters = filters
        self.left = SEARCHED_MAX
        self.left_bytes = SEARCHED_BYTES_MAX
        self.ends_s = math.inf
        # The index of the last entry, and whether it may have the wanted id.
        self._last_scanned_entry = (0, True)

    @property
    def has_budget(self) -> bool:
        return self.left > 0 and self.left_bytes > 0 and time.monotonic() < self.ends_s

    async def results(self) -> AsyncGenerator[FoundMessage]:
        """The matches, until the queue ends or a limit is reached."""
        machine = self._machine
        assert machine is not None, "else it would be a RemoteSearch"
        assert self.cursor is not None, "a search is used once"
        first = self.cursor
        for state in self.filters.states:
            if state < first.state:
                continue
            self.cursor = first if state == first.state else Cursor(state)
            for step in machine.browse(self._uid, state, self.cursor.position):
                await yield_if_due()
                if self._view.queues.get(self._group) is not machine:
                    return  # the replica has moved away, and the caller resumes on another
                if self._skip(step):
                    if not self.has_budget:
                        return
                    continue
                for run in step:
                    while (messages := self._try_read(run)) is None:
                        await self._view.await_disk_read()
                        if self._view.queues.get(self._group) is not machine:
                            return
                    for message in messages:
                        if message is not None:
                            yield message
                        await yield_if_due()
                    if not self.has_budget or self._group not in self._view.queues:
                        return
        self.cursor = None

    def _try_read(self, run: BrowsedRun) -> Iterator[FoundMessage | None] | None:
        """Begin to read a run. None: its entry is on its way from the disk."""
        messages = self._read(run)
        try:
            return chain([next(messages, None)], messages)
        except ReadPending:
            return None

    def _skip(self, step: Sequence[BrowsedRun]) -> bool:
        """Skip a step of ready messages that all precede the requested position. Returns whether it did."""
        assert self.cursor is not None, "the search is not over"
        if not step or step[0].state != MessageState.READY:
            return False
        end = self.cursor.number + sum([run.messages for run in step])
        if end > self.filters.position:
            return False
        self._advance(step[-1], end - step[-1].messages, step[-1].messages)
        return True

    def _read(self, run: BrowsedRun) -> Iterator[FoundMessage | None]:
        """The matches in a run. None stands for skipped messages, so that the caller can yield."""
        assert self.cursor is not None, "the search is not over"
        number = self.cursor.number
        skipped = (
            min(max(self.filters.position - number, 0), run.messages)
            if run.state == MessageState.READY
            else 0
        )
        entry = self._entry(run, skipped) if self.filters.may_match_run(run) else None
        provenance, ts = (
            _provenance_and_time(entry, run, self.generation) if entry is not None else (NO_PROVENANCE, 0)
        )
        if (
            entry is None
            or self._count_if_lost(entry, run)
            or not self.filters.matches_age(self._view.log_time(self._group) - ts)
        ):
            self._advance(run, number, run.messages)
            yield None
            return
        command_offset, record = run.position[4:]
        kept = read_run_messages(entry.data, command_offset, record + skipped, run.messages - skipped)
        for record_number, message, is_dead_letter in kept:
            if self.left <= 0:
                return
            self.left -= 1
            at = record_number - record
            cursor = self._advance(run, number, at)
            self._advance(run, number, at + 1)
            yield (
                FoundMessage(
                    cursor,
                    run,
                    ts,
                    is_dead_letter,
                    message,
                    len(message.body),
                    provenance.after(at) if self.generation else None,
                )
                if self.filters.matches(cursor.position[3:], message)
                and self.filters.matches_id(provenance.after(at), ts)
                else None
            )
        self._advance(run, number, run.messages)

    def _advance(self, run: BrowsedRun, number: int, passed: int) -> Cursor:
        """Move the cursor past the first `passed` messages of a run."""
        state = MessageState.HELD if run.state == MessageState.AHEAD else run.state
        self.cursor = Cursor(state, number + passed, cursor_after(run, passed))
        return self.cursor

    def _count_if_lost(self, entry: Entry, run: BrowsedRun) -> bool:
        """Whether the queue has moved without these messages."""
        is_lost = entry.kind != EntryKind.HOLLOW and is_placeholder(entry.data, run.position[4])
        self.unreadable += run.messages * is_lost
        return is_lost

    def _entry(self, run: BrowsedRun, skipped: int) -> Entry | None:
        """The log entry of a run; None if the whole run is skipped, or the entry is unreadable or has no match."""
        if skipped == run.messages or self._last_scanned_entry == (run.position[3], False):
            return None
        try:
            entry = self._view.entry(self._group, run.position[3])
        except ReadPending:
            raise
        except (RepairPending, LostEntry):
            self.unreadable += run.messages
            return None
        except KeyError:
            return None  # its last message has just left the queue
        if self._last_scanned_entry[0] != entry.index:
            self.left_bytes -= len(entry.data)
        if (wanted := self.filters.known_as) is not None and self._last_scanned_entry[0] != entry.index:
            self._last_scanned_entry = (entry.index, may_have_id(entry.data, wanted))
        return entry if self._last_scanned_entry[1] else None


def _provenance_and_time(entry: Entry, run: BrowsedRun, generation: int) -> tuple[Provenance, int]:
    """Where and when the first message of a run has come into its queue."""
    for first, found in commands.find_all(entry.data, *run.position[4:], run.messages) if generation else ():
        if found.data and (provenance := found.provenance):
            return provenance.after(run.position[5] - first), arrival_ms(
                found.data, found.command_offset, entry.ts
            )
    return Provenance(generation, *run.position[3:]), entry.ts


def read_run_messages(
    data: bytes, command_offset: int, first: int, count: int
) -> Iterator[tuple[int, Record, bool]]:
    """The messages of a run that its entry still has: the record's number, it, and whether it is a dead letter."""
    for start, found in commands.find_all(data, command_offset, first, count):
        if found.data:
            offset, is_dead_letter = found.offset, commands.is_dead_letter(found.data, found.command_offset)
            for number in range(start, start + found.messages):
                message, offset = read_record(found.data, offset)
                yield number, message, is_dead_letter
