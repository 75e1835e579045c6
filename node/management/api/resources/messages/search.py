"""Finds messages in a queue for people who look for some: by age, key, exchange, header or text.

Nothing in the queue changes, and no consumer notices. To look at a message, its entry in the log is read. So a search
is bounded, and tells where it stopped: the next one can go on there. Clients of the node have their turn in between.
"""

import json
from collections.abc import AsyncGenerator, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated, Literal, NamedTuple

from pydantic import BeforeValidator, Field

from cluster.ports import LostEntry, RepairPending
from cluster.types import Entry
from node.broker.metadata.records import QueueRecord
from node.broker.queues import commands
from node.broker.queues.browse import START, BrowsedRun, MessageState, Position, cursor_after
from node.core import NodeCore
from node.management.api import errors
from node.management.api.parsing.models import CommaStrings, Count, Model, check_unicode
from node.message import codec
from node.message.properties import BasicProperties
from node.message.records import Record, read_record
from node.system.cooperative import yield_if_due

SEARCHED_MAX = 10_000
"""Messages that one search reads."""
SEARCHED_BYTES_MAX = 64 << 20
"""When so many bytes of entries are read, a search ends."""
STATES = {
    "unacked": (MessageState.HELD,),
    "held": (MessageState.HELD,),
    "ready": (MessageState.READY,),
    "delayed": (MessageState.DELAYED,),
    "": (MessageState.HELD, MessageState.READY, MessageState.DELAYED),
}
"""What a caller may ask for. Messages that lie ahead of consumers are found among the held ones."""
NUMBER_END = 1 << 64
MessageName = tuple[int, int, int]
"""Log index, command offset and record of a message."""


class SearchParams(Model):
    """A search, as a query string or a body gives it."""

    state: Annotated[
        Literal["unacked", "ready", "delayed", "held"] | None,
        BeforeValidator(lambda state: None if state == "" else state),
    ] = Field(None, description="`held` is a deprecated alias of `unacked`.")
    routing_key: str | None = None
    exchange: str | None = None
    header: str | None = Field(None, description="`name`, or `name=value`.")
    text: str | None = Field(None, description="A substring of the payload.")
    age_s_min: Count = 0
    age_s_max: Count | None = None
    position: Count = Field(1, description="The first ready message to include; 1 is the head of the queue.")
    ids: CommaStrings = Field([])
    cursor: str | None = Field(None, alias="from", description="`next` of the previous response.")


class Cursor(NamedTuple):
    """Where a search goes on.

    Args:
        state: HELD, READY or DELAYED.
        number: the next ready message is the so manieth of all, from 1.
        spot: see `browse`.
    """

    state: MessageState
    number: int = 1
    spot: Position = START

    def __str__(self) -> str:
        """As a caller gets it, and gives it back."""
        return ".".join(map(str, (int(self.state), self.number, *self.spot)))

    @classmethod
    def parse(cls, text: str) -> "Cursor":
        """Read what `str` wrote. Raises 400."""
        parts = text.split(".")
        numbers = [int(part) for part in parts if part.isascii() and part.isdigit() and len(part) <= 20]
        if len(numbers) != len(parts) or len(parts) != 8 or max(numbers) >= NUMBER_END or numbers[0] > 3:
            raise errors.bad_request("from must be what an earlier answer called next")
        state, number, *spot = numbers
        return cls(MessageState(state), number, (spot[0], spot[1], spot[2], spot[3], spot[4], spot[5]))


@dataclass(slots=True, frozen=True)
class Filters:
    """Which messages somebody looks for. What is None does not matter.

    Args:
        states: in the order in which they are searched.
        header: its name, and its value if that matters.
        text: in the body.
        age_ms_min, age_ms_max: how long the message has been in the queue.
        position: of the first ready message that is wanted; 1 is the next one that a consumer gets.
        names: of the messages, by their commands.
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

    @classmethod
    def of(cls, params: SearchParams) -> "Filters":
        """Raises 400."""
        name, equals, value = (params.header or "").partition("=")
        return cls(
            STATES[params.state or ""],
            params.routing_key,
            params.exchange,
            (name, value if equals else None) if name else None,
            check_unicode("text", params.text) if params.text else None,
            1000 * params.age_s_min,
            None if params.age_s_max is None else 1000 * params.age_s_max,
            params.position,
            _read_ids(params.ids) if "ids" in params.model_fields_set else None,
        )

    @property
    def is_bounded(self) -> bool:
        """Whether somebody has said more than where the messages are."""
        return self != Filters(self.states)

    def may_have(self, seen: BrowsedRun) -> bool:
        """Whether a run may contain a message whose id is wanted."""
        if self.names is None:
            return True
        first = seen.position[5]
        return any(first <= at < first + seen.messages for at in self.names.get(seen.position[3:5], ()))

    def is_of_age(self, age_ms: int) -> bool:
        """Whether messages of this age are wanted."""
        return self.age_ms_min <= age_ms and (self.age_ms_max is None or age_ms <= self.age_ms_max)

    def takes(self, name: MessageName, record: Record) -> bool:
        """Whether a message is wanted, whatever its age is."""
        return (
            (self.names is None or name[2] in self.names.get(name[:2], ()))
            and self.routing_key in (None, record.routing_key)
            and self.exchange in (None, record.exchange)
            and (self.text is None or self.text in record.body)
            and (self.header is None or _has_header(record.properties, *self.header))
        )


def _read_ids(ids: list[str]) -> dict[tuple[int, int], frozenset[int]]:
    """Parse what `FoundMessage.id` wrote."""
    names: dict[tuple[int, int], list[int]] = {}
    for text in ids:
        parts = text.split("-")
        if len(parts) != 3 or not all(
            part.isascii() and part.isdigit() and len(part) <= 20 for part in parts
        ):
            raise errors.bad_request("ids must be those that messages have in an answer")
        index, command_offset, record = map(int, parts)
        names.setdefault((index, command_offset), []).append(record)
    return {command: frozenset(records) for command, records in names.items()}


def _has_header(properties: BasicProperties, name: str, value: str | None) -> bool:
    headers = properties.headers or {}
    if name not in headers or value is None:
        return name in headers
    found = headers[name]
    return value == found if isinstance(found, str) else value == json.dumps(found, default=str)


class FoundMessage(NamedTuple):
    """A message that was found.

    Args:
        place: of this message.
        seen: the run that it belongs to.
        ts: when it came into the queue, in ms since 1970.
        is_dead_letter: it came as a dead letter, so a broker wrote its x-death.
    """

    place: Cursor
    seen: BrowsedRun
    ts: int
    is_dead_letter: bool
    record: Record

    @property
    def id(self) -> str:
        """The name of the message. It stays the same while the message is in the queue."""
        return "-".join(map(str, self.place.spot[3:]))


class Search:
    """One search.

    Args:
        core: of this node, which has a replica of the queue.
        queue: where to search.
        filters: what to search for.
        place: where to begin; None: at the first message.

    Attributes:
        filters: as given.
        place: of the next message that nobody has looked at. None: there is none.
        unreadable: messages that cannot be read now: another node is asked for their entry, or it is lost.
    """

    def __init__(self, core: NodeCore, queue: QueueRecord, filters: Filters, place: Cursor | None) -> None:
        self.place: Cursor | None = place or Cursor(filters.states[0])
        self.unreadable = 0
        self._core = core
        self._queue = queue
        self.filters = filters
        self._left = SEARCHED_MAX
        self._left_bytes = SEARCHED_BYTES_MAX

    async def found(self) -> AsyncGenerator[FoundMessage]:
        """The messages, until nothing is left or a bound is reached."""
        machine = self._core.queues[self._queue.group]
        assert self.place is not None, "a search is used once"
        first = self.place
        for state in self.filters.states:
            if state < first.state:
                continue
            self.place = first if state == first.state else Cursor(state)
            for step in machine.browse(self._queue.uid, state, self.place.spot):
                await yield_if_due()
                if self._skip(step):
                    continue
                for seen in step:
                    for message in self._read(seen):
                        if message is not None:
                            yield message
                        await yield_if_due()
                    if self._left <= 0 or self._left_bytes <= 0:
                        return
        self.place = None

    def _skip(self, step: Sequence[BrowsedRun]) -> bool:
        """Pass by ready messages that all stand before the wanted position. Returns whether it has done so."""
        assert self.place is not None, "the search is not over"
        if not step or step[0].state != MessageState.READY:
            return False
        end = self.place.number + sum([seen.messages for seen in step])
        if end > self.filters.position:
            return False
        self._go_on(step[-1], end - step[-1].messages, step[-1].messages)
        return True

    def _read(self, seen: BrowsedRun) -> Iterator[FoundMessage | None]:
        """Read the messages of a run that are wanted. None stands for another one, or for all of them."""
        assert self.place is not None, "the search is not over"
        number = self.place.number
        skipped = (
            min(max(self.filters.position - number, 0), seen.messages)
            if seen.state == MessageState.READY
            else 0
        )
        entry = self._entry(seen, skipped) if self.filters.may_have(seen) else None
        if entry is None or not self.filters.is_of_age(
            self._core.host.log_time(self._queue.group) - entry.ts
        ):
            self._go_on(seen, number, seen.messages)
            yield None
            return
        command_offset, record = seen.position[4:]
        start, _ = commands.enqueue_layout(entry.data, command_offset)
        offset = codec.skip(entry.data, start, record + skipped)
        is_dead_letter = commands.is_dead_letter(entry.data, command_offset)
        for at in range(skipped, seen.messages):
            if self._left <= 0:
                return
            self._left -= 1
            message, offset = read_record(entry.data, offset)
            place = self._go_on(seen, number, at)
            self._go_on(seen, number, at + 1)
            yield (
                FoundMessage(place, seen, entry.ts, is_dead_letter, message)
                if self.filters.takes(place.spot[3:], message)
                else None
            )

    def _go_on(self, seen: BrowsedRun, number: int, passed: int) -> Cursor:
        """Note that so many messages of a run are looked at."""
        state = MessageState.HELD if seen.state == MessageState.AHEAD else seen.state
        self.place = Cursor(state, number + passed, cursor_after(seen, passed))
        return self.place

    def _entry(self, seen: BrowsedRun, skipped: int) -> Entry | None:
        """The entry of a run. None: all of the run is skipped, or nobody can read it now."""
        if skipped == seen.messages:
            return None
        try:
            entry = self._core.host.repair.entry(self._queue.group, seen.position[3])
        except (RepairPending, LostEntry):
            self.unreadable += seen.messages
            return None
        except KeyError:
            return None  # its last message has just left the queue
        self._left_bytes -= len(entry.data)
        return entry
