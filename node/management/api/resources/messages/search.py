"""Searches a queue by age, id, routing key, exchange, header or payload, without affecting its consumers.

Inspecting a message reads its log entry, so a search is bounded and returns a cursor from which the next one
resumes. It yields to the event loop as it goes.

A search walks the queue in its order. A message that changes its state may escape that walk. So a complete search
then walks it by the places in the log, which meets each message once.
"""

import json
import math
import time
from bisect import bisect_left, bisect_right
from collections.abc import AsyncGenerator, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal as DecimalNumber
from functools import partial
from itertools import chain
from typing import Annotated, Any, Literal, NamedTuple, Protocol

from pydantic import BeforeValidator, Field, PlainValidator, WithJsonSchema

from cluster.interfaces import LostEntry, ReadPending, RepairPending
from cluster.types import Entry
from node.broker.queues.browse import (
    LETTER_STATES,
    START_POSITION,
    BrowsedRun,
    MessageState,
    Position,
    browse,
    cursor_after,
    empty_steps,
)
from node.broker.queues.commands.provenance import Provenance
from node.broker.queues.log_order import browse_by_place, is_in_log_order
from node.broker.queues.machine import QueueMachine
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
from node.management.api.resources.messages.demand import Demand
from node.management.api.resources.messages.run_reader import (
    Batches,
    RunContent,
    as_dead_letters,
    content_of,
    is_lost,
)
from node.message.field_types import Decimal, shown
from node.message.ids import ids_of, may_have_id, normalize_search_id
from node.message.properties import BasicProperties
from node.message.records import Record
from node.system.cooperative import yield_if_due

SEARCHED_MAX = 10_000
"""Messages that one search reads."""
SEARCHED_BYTES_MAX = 64 << 20
"""Bytes of log entries that one search reads."""
ENTRY_DISCOUNT = 16
"""A queue's order may jump between entries. So beside the messages that it reads, only this part of each counts."""
HEADERS_MAX = 32
"""Header filters of one search."""
STATES = {
    "unacked": (MessageState.HELD,),
    "held": (MessageState.HELD,),
    "ready": (MessageState.READY,),
    "delayed": (MessageState.DELAYED,),
    "retained": (MessageState.RETAINED,),
    "waiting": LETTER_STATES,
    "": (MessageState.HELD, MessageState.READY, MessageState.DELAYED, *LETTER_STATES),
}
"""By the `state` parameter. Messages in a consumer's read-ahead buffer count as unacked.

Dead letters on their way count as waiting: they often wait again a moment later, and a purge would then drop them.
"""
BY_PLACE_SUFFIX = "p"
UINT64_LIMIT = 1 << 64
NUMBER_DIGITS_MAX = len(str(UINT64_LIMIT))
MessagePlace = tuple[int, int, int]
"""Log index, command offset and record of a message."""


def _header_filters(value: Any) -> list[str]:
    given = [value] if isinstance(value, str) else value
    if (
        not isinstance(given, list)
        or len(given) > HEADERS_MAX
        or not all(isinstance(each, str) for each in given)
    ):
        raise ValueError(f"a string, or a list of at most {HEADERS_MAX} strings")
    if not all(each.partition("=")[0] for each in given):
        raise ValueError("name or name=value, with a name that is not empty")
    return given


HeaderFilters = Annotated[
    list[str],
    PlainValidator(_header_filters),
    WithJsonSchema({"oneOf": [{"type": "string"}, {"type": "array", "items": {"type": "string"}}]}),
]


class SearchParams(Model):
    """A search, as a query string or a body gives it."""

    state: Annotated[
        Literal["unacked", "ready", "delayed", "waiting", "held", "retained"] | None,
        BeforeValidator(lambda state: None if state == "" else state),
    ] = Field(
        None,
        description="`waiting` selects the queue's own dead letters that have not gone yet."
        " `held` is a deprecated alias of `unacked`. All in a stream are `retained`.",
    )
    routing_key: str | None = None
    exchange: str | None = None
    header: HeaderFilters = Field([], description="`name`, or `name=value`. Of several, all must match.")
    text: str | None = Field(None, description="A substring of the payload.")
    known_as: str | None = Field(None, description="A message id, a correlation id or a trace id.")
    message_id: str | None = Field(None, description="The property that the publisher has set.")
    age_s_min: Seconds = 0
    age_s_max: Seconds | None = None
    position: Count = Field(1, description="The first ready message to include; 1 is the head of the queue.")
    offset: LongCount = Field(0, description="The first offset of a stream to include.")
    since_ms: LongCount = Field(0, description="Only those retained since then, in ms since the epoch.")
    ids: CommaStrings = Field([])
    cursor: str | None = Field(None, alias="from", description="`next` of the previous response.")
    until: str | None = Field(
        None, description="That of an earlier browse: only messages that were there then."
    )


class Cursor(NamedTuple):
    """Where a search resumes.

    Args:
        state: any but AHEAD.
        number: the 1-based rank of the next ready message. 0: it is not known.
        position: see `browse`.
        is_by_place: the walk in the queue's order is over. Of `position`, only the place says where to go on.
        behind: see `browse`. Only a search with an end has it.
    """

    state: MessageState
    number: int = 1
    position: Position = START_POSITION
    is_by_place: bool = False
    behind: MessagePlace | None = None

    def __str__(self) -> str:
        """The opaque `next` and `from` of the API."""
        text = ".".join(map(str, (int(self.state), self.number, *self.position, *(self.behind or ()))))
        return text + BY_PLACE_SUFFIX if self.is_by_place else text

    @classmethod
    def parse(cls, text: str) -> Cursor:
        """Read what `str` wrote. Raises 400."""
        parts = text.removesuffix(BY_PLACE_SUFFIX).split(".")
        numbers = [int(part) for part in parts if is_number(part, NUMBER_DIGITS_MAX)]
        if (
            len(numbers) != len(parts)
            or len(parts) not in (8, 11)
            or max(numbers) >= UINT64_LIMIT
            or numbers[0] not in MessageState
        ):
            raise errors.bad_request("from must be the next of an earlier response")
        state, number, *position = numbers
        return cls(
            MessageState(state),
            number,
            (position[0], position[1], position[2], position[3], position[4], position[5]),
            text.endswith(BY_PLACE_SUFFIX),
            (position[6], position[7], position[8]) if position[6:] else None,
        )


@dataclass(slots=True, frozen=True)
class Filters:
    """Search criteria; None matches everything.

    Args:
        states: in the order in which they are searched.
        header, more_headers: each has its name, and its value if that matters.
        text: in the body.
        age_ms_min, age_ms_max: how long the message has been in the queue.
        position: of the first ready message to include; 1 is the next one that a consumer gets.
        names: record numbers by (log index, command offset).
        offset, since_ms: where a search of retained messages begins.
        offsets: what `names` is for others, in ascending order.
        known_as: see `MessageIds.has`.
        ids: those that `names` stand for, unless they are only places. A message must have one of them.
        end: only messages before this place. For retained ones, its first number is an offset.
        now_ms: ages count up to this time. 0: up to the present.
        ordered_states: if it is set, the search is complete, and only these are first walked in the queue's order.
        except_due_ms: not the messages that are delayed until this time.
        queue_name: for the x-death of its waiting dead letters, which are matched and found with that header.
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
    more_headers: tuple[tuple[str, str | None], ...] = ()
    message_id: str | None = None
    end: MessagePlace | None = None
    now_ms: int = 0
    ordered_states: tuple[MessageState, ...] | None = None
    except_due_ms: int = 0
    queue_name: str = ""

    @classmethod
    def of(cls, params: SearchParams) -> Filters:
        """Raises 400."""
        parts = [each.partition("=") for each in params.header]
        headers = [(name, value if equals else None) for name, equals, value in parts]
        has_ids, is_retained = "ids" in params.model_fields_set, params.state == "retained"
        if params.model_fields_set & {"offset", "since_ms"} and not is_retained:
            raise errors.bad_request(
                "only a stream, or retained messages, can be read from an offset or a time"
            )
        return cls(
            STATES[params.state or ""],
            params.routing_key,
            params.exchange,
            headers[0] if headers else None,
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
            tuple(headers[1:]),
            check_unicode("message_id", params.message_id).decode("utf-8", "surrogateescape")
            if params.message_id
            else None,
        )

    def may_match_run(self, run: BrowsedRun) -> bool:
        """Whether a run may contain one of the requested ids, and is not excepted."""
        if run.state == MessageState.DELAYED and run.position[0] == self.except_due_ms:
            return False
        if self.names is None:
            return True
        first = run.position[5]
        return any(first <= at < first + run.messages for at in self.names.get(run.position[3:5], ()))

    def matches_id(self, provenance: Provenance, ts: int) -> bool:
        """False: the message has only taken the place of the wanted one, after a rollback or a move."""
        ids = self.ids
        return ids is None or any(
            bisect_left(ids, each) < bisect_right(ids, each)
            for each in (message_id_of(provenance, None), message_id_of(provenance, ts))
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
                not self.more_headers
                or all(_has_header(record.properties, *each) for each in self.more_headers)
            )
            and (self.message_id is None or ids_of(record).message_id == self.message_id)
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


def message_id_of(provenance: Provenance, ts: int | None) -> str:
    """A rollback gives a place in the log to another message, so an id has the time too."""
    rest = (ts or 0, provenance.generation) if provenance.generation else () if ts is None else (ts,)
    return "-".join(map(str, (*provenance.place, *rest)))


def generation_of(machine: QueueMachine | None, uid: int) -> int:
    queue = machine.stored_queues().get(uid) if machine is not None else None
    return queue.generation if queue is not None else 0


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
    if isinstance(actual, Decimal) and value == f"{DecimalNumber(actual.value).scaleb(-actual.scale):f}":
        return True
    if isinstance(actual, str) and value == actual:
        return True
    as_shown = shown(actual)
    return value == (as_shown if isinstance(as_shown, str) else json.dumps(as_shown))


class FoundMessage(NamedTuple):
    """A search result.

    Args:
        cursor: points at this message.
        run: the run that contains it.
        ts: enqueue time, in ms since the epoch.
        is_dead_letter: it came as a dead letter or waits as one, so its x-death is not a client's.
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

    def browse_id(self) -> str:
        """Stable for as long as the message is in the queue. That of a retained message is its offset."""
        if self.run.state == MessageState.RETAINED:
            return str(self.cursor.position[2])
        return message_id_of(self.provenance, self.ts)


class ReplicaView(Protocol):
    """What a search needs of `NodeView`. A backup can stand in for it."""

    @property
    def queues(self) -> Mapping[int, QueueMachine]: ...

    def entry(self, group: int, index: int, /) -> Entry: ...

    def log_time(self, group: int, /) -> int: ...

    async def await_disk_read(self) -> None: ...


class Search:
    """One search of this node's replica of a queue, from `cursor` or else from the first message.

    Attributes:
        cursor: points at the next message to inspect; None: the end was reached.
        unreadable: messages whose log entry is under repair or lost.
        left, left_bytes: how many more messages and bytes it may read.
        ends_s: it stops soon after this monotonic time.
        generation: of the queue.
        demand: what the caller will take. It only says how far to read ahead.
    """

    def __init__(
        self, view: ReplicaView, group: int, uid: int, filters: Filters, cursor: Cursor | None
    ) -> None:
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
        self.demand = Demand()
        # The index of the last entry, and whether it may have the wanted id.
        self._last_scanned_entry = (0, True)
        self._has_advanced = False
        self._batches = Batches(partial(view.entry, group), view.await_disk_read, self.generation)
        self._entry_discount = 1 if MessageState.RETAINED in filters.states else ENTRY_DISCOUNT

    @property
    def has_budget(self) -> bool:
        return self.left > 0 and self.left_bytes > 0 and time.monotonic() < self.ends_s

    async def results(self) -> AsyncGenerator[FoundMessage]:
        """The matches, until the queue ends or a limit is reached."""
        machine = self._machine
        assert machine is not None, "else it would be a RemoteSearch"
        for step in self._steps(machine):
            await yield_if_due()
            if self._view.queues.get(self._group) is not machine:
                return  # the replica has moved away, and the caller resumes on another
            if self._skip(step):
                if not self.has_budget:
                    return
                continue
            if step and self.filters.names is None:
                await self._batches.load(
                    step, lambda: self.has_budget and self._view.queues.get(self._group) is machine
                )
                if self._view.queues.get(self._group) is not machine:
                    return
            for run in step:
                if not self._begin(run):
                    return
                while (messages := self._try_read(run)) is None:
                    await self._view.await_disk_read()
                    if self._view.queues.get(self._group) is not machine:
                        return
                for message in messages:
                    if message is not None:
                        self.demand.note_match(message.record)
                        yield message
                    await yield_if_due()
                self.demand.passed_messages += run.messages
                if self._is_within(run) or self._group not in self._view.queues:
                    return
        self.cursor = None

    def is_final(self, cursor: Cursor) -> bool:
        """Whether this is the last time that the search meets the message at a cursor."""
        return cursor.is_by_place or self.filters.ordered_states is None

    def _steps(self, machine: QueueMachine) -> Iterator[list[BrowsedRun]]:
        """The runs from the cursor on that lie before `Filters.end`."""
        assert self.cursor is not None, "a search is used once"
        end = self.filters.end
        for step in self._walks(machine, self.cursor):
            if end is None or not step:
                yield step
                continue
            earlier = [_part_before(run, end) for run in step if run.position[3:] < end]
            yield earlier
            if self.cursor.is_by_place and len(earlier) < len(step):
                return

    def _walks(self, machine: QueueMachine, first: Cursor) -> Iterator[list[BrowsedRun]]:
        if (queue := machine.stored_queues().get(self._uid)) is None:
            return
        filters, is_complete = self.filters, self.filters.ordered_states is not None
        states = filters.states if filters.ordered_states is None else filters.ordered_states
        is_new = first == Cursor(filters.states[0])
        if is_complete and is_new and states and (yield from empty_steps(is_in_log_order(queue, states))):
            first = first._replace(is_by_place=True)  # one walk does for both
        if not first.is_by_place:
            for state in states:
                if state >= first.state:
                    self.cursor = first if state == first.state else Cursor(state)
                    steps = browse(queue, state, self.cursor.position, self.cursor.behind)
                    yield from self._batches.gather(steps, self._runs_needed)
            first = Cursor(filters.states[0], number=0, is_by_place=True)
        if is_complete:
            self.cursor = first
            yield from browse_by_place(queue, filters.states, first.position[3:], self._runs_needed)

    def _runs_needed(self) -> int:
        return min(self.demand.messages_needed(), self.left)

    def _begin(self, run: BrowsedRun) -> bool:
        """Move the cursor to a run. Returns whether it may be read.

        A search ends here, and not behind the run before, because its caller may remove that one.
        """
        assert self.cursor is not None, "the search is not over"
        before = self.cursor
        begun = self._advance(run, before.number, 0)
        is_in_lane = run.state == MessageState.READY and not before.is_by_place
        if is_in_lane and self._has_advanced and self.filters.end is not None:
            self.cursor = begun._replace(behind=before.position[3:])
        had_advanced, self._has_advanced = self._has_advanced, True
        return self.has_budget or not had_advanced

    def _is_within(self, run: BrowsedRun) -> bool:
        """Whether the budget has ended before the last message of the run that was read."""
        assert self.cursor is not None, "the search is not over"
        return self.cursor.position[5] < run.position[5] + run.messages

    @property
    def _now_ms(self) -> int:
        return self.filters.now_ms or self._view.log_time(self._group)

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
        if not step or step[0].state != MessageState.READY or self.cursor.is_by_place:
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
            if run.state == MessageState.READY and not self.cursor.is_by_place
            else 0
        )
        content = self._content(run, skipped) if self.filters.may_match_run(run) else None
        if content is None or not self.filters.matches_age(max(self._now_ms - content.ts, 0)):
            self._advance(run, number, run.messages)
            yield None
            return
        (provenance, ts, kept), record = content, run.position[5]
        if run.death_reason:
            kept = as_dead_letters(kept, run, self.filters.queue_name)
        for record_number, message, is_dead_letter in kept:
            if self.left <= 0:
                return
            size_bytes = len(message.header) + len(message.body)
            self.left -= 1
            self.left_bytes -= size_bytes
            self._batches.note_read(size_bytes)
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

    def _content(self, run: BrowsedRun, skipped: int) -> RunContent | None:
        """None: see `_entry`."""
        if not skipped and (content := self._batches.take(run)) is not None:
            return content
        entry = self._entry(run, skipped)
        if entry is None or self._count_if_lost(entry, run):
            return None
        return content_of(entry, run, self.generation, skipped)

    def _advance(self, run: BrowsedRun, number: int, passed: int) -> Cursor:
        """Move the cursor past the first `passed` messages of a run."""
        assert self.cursor is not None, "the search is not over"
        state = MessageState.HELD if run.state == MessageState.AHEAD else run.state
        is_by_place = self.cursor.is_by_place
        if not is_by_place or (number and state == MessageState.READY):
            number += passed
        behind = None if passed or is_by_place else self.cursor.behind
        self.cursor = Cursor(state, number, cursor_after(run, passed), is_by_place, behind)
        return self.cursor

    def _count_if_lost(self, entry: Entry, run: BrowsedRun) -> bool:
        if was_lost := is_lost(entry, run):
            self._count_unreadable(run)
        return was_lost

    def _count_unreadable(self, run: BrowsedRun) -> None:
        assert self.cursor is not None, "the search is not over"
        if self.is_final(self.cursor):
            self.unreadable += run.messages

    def _entry(self, run: BrowsedRun, skipped: int) -> Entry | None:
        """The log entry of a run; None if the whole run is skipped, or the entry is unreadable or has no match."""
        if skipped == run.messages or self._last_scanned_entry == (run.position[3], False):
            return None
        try:
            entry = self._view.entry(self._group, run.position[3])
        except ReadPending:
            raise
        except RepairPending, LostEntry:
            self._count_unreadable(run)
            return None
        except KeyError:
            return None  # its last message has just left the queue
        if self._last_scanned_entry[0] != entry.index:
            wanted = self.filters.known_as
            self.left_bytes -= len(entry.data) // (self._entry_discount if wanted is None else 1)
            self._last_scanned_entry = (entry.index, wanted is None or may_have_id(entry.data, wanted))
        return entry if self._last_scanned_entry[1] else None


def _part_before(run: BrowsedRun, end: MessagePlace) -> BrowsedRun:
    """The run must begin before that place."""
    if run.position[3:5] != end[:2]:
        return run
    return run._replace(messages=min(run.messages, end[2] - run.position[5]))
