"""Finds out whether one of a queue's dead letters without a route has got one, by trying few of them."""

from enum import Enum, auto
from typing import Final, NamedTuple

from cluster.interfaces import LostEntry, RepairPending
from node.broker.metadata.records import QueueRecord
from node.broker.queues import commands
from node.broker.queues.state.books import Exit
from node.broker.queues.state.dead_letter_outbox import DeadLetter
from node.broker.queues.state.waiting_letters import NO_TARGET, WaitingLetters
from node.message.records import Record, read_record
from node.session.context import SessionContext
from node.session.forwarding.dead_letter_routing import (
    Arrival,
    DeadLetterRouter,
    TemplateCache,
    can_never_take,
    leads_nowhere,
)
from node.session.publishing.router import NoPlanYet

SAMPLES_MAX = 64
"""Of a queue's letters without a route, so many with different routes are kept to be tried."""
SAMPLE_BYTES_MAX: Final = 4_096
"""A letter with longer properties is not kept."""
SCAN_LETTERS_MAX = 128
SCAN_BYTES_MAX: Final = 4 << 20
"""One `RouteSamples.look` reads so many letters, and stops at the first run beyond so many bytes of bodies."""


class Prospect(Enum):
    """What a look at the letters has found."""

    CAN_GO = auto()  # at least one of them probably can, if only to be dropped
    UNKNOWN = auto()  # not all have been tried with the present routes
    MUST_WAIT = auto()


class _Sample(NamedTuple):
    """A letter without its body, which stands for all with the same route."""

    dead_letter: DeadLetter
    message: Record
    arrival: Arrival
    body_bytes: int


class RouteSamples:
    """Reads each letter of a queue once, and keeps a sample of each route, to be tried after a change.

    If there are too many routes, it reads the letters again after a change. While their exchange leads nowhere, it
    reads none: they may be millions, and each new leader would begin again.

    Attributes:
        routed: how many letters the last `look` has routed.
        has_oversized: some letter matches a binding, and waits because it is too large for that queue.
    """

    def __init__(self, context: SessionContext, group: int, uid: int) -> None:
        self._context = context
        self._group = group
        self.router = DeadLetterRouter(context, uid, TemplateCache())
        self._samples: dict[tuple[str | bytes, ...], _Sample] = {}
        self._lacks_samples = self._are_samples_stale = self._is_reading_stale = self.has_oversized = False
        self._has_led_nowhere = False  # since the last change
        self._read_through = self.routed = 0

    def note_change(self) -> None:
        """Letters that were tried before may have a route now."""
        self._are_samples_stale = self._is_reading_stale = True

    def look(self, record: QueueRecord, waiting: WaitingLetters) -> Prospect:
        """Try the samples if the routes have changed, and the next few letters that it has not read."""
        self.routed = 0
        if self.router.is_deleted() or not record.settings.keeps_dead_letters:
            return Prospect.CAN_GO
        if not record.settings.dead_letters:  # the group will soon drop them
            return Prospect.MUST_WAIT
        if leads_nowhere(self._context.node.metadata, record):
            self._has_led_nowhere, self._are_samples_stale, self.has_oversized = True, False, False
            return Prospect.MUST_WAIT
        # With a first binding, no letter has been read. It is mostly meant for them, and the forwarder is quicker.
        is_first_binding = self._has_led_nowhere and self._are_samples_stale
        self._has_led_nowhere &= not is_first_binding
        if_unread = Prospect.CAN_GO if is_first_binding else Prospect.UNKNOWN
        try:
            if (self._are_samples_stale and self._try_samples(record)) or self._read_on(record, waiting):
                return Prospect.CAN_GO
        except NoPlanYet, RepairPending:
            return if_unread
        if waiting.last_number_for(NO_TARGET) > self._read_through:
            return if_unread
        if self._lacks_samples and self._is_reading_stale:
            self._read_through, self._is_reading_stale, self._lacks_samples = 0, False, False
            return Prospect.UNKNOWN
        self._is_reading_stale = False
        return Prospect.MUST_WAIT

    def _try_samples(self, record: QueueRecord) -> bool:
        for known_key, sample in list(self._samples.items()):
            can_go, route_key = self._can_go(record, sample)
            if can_go:
                return True
            if route_key != known_key:  # as when an exchange now looks at the headers
                del self._samples[known_key]
                self._lacks_samples = True
        self._are_samples_stale = False
        return False

    def _read_on(self, record: QueueRecord, waiting: WaitingLetters) -> bool:
        """Try the next letters. Returns whether one can go, or is unreadable."""
        tried = read_bytes = 0
        for first, dead_letter in waiting.letters_for(NO_TARGET, self._read_through):
            index, command_offset, first_record, count = dead_letter.run[:4]
            wanted = min(count, SCAN_LETTERS_MAX - tried)
            try:
                data = self._context.node.entry_data(self._group, index)
            except LostEntry:
                return True
            found = commands.find(data, command_offset, first_record, wanted)
            if not found.data:
                return True
            offset, arrival = found.offset, Arrival.of_command(found.data, found.command_offset)
            waited = dead_letter.as_waited()
            for number in range(first, first + found.messages):
                start, (message, offset) = offset, read_record(found.data, offset)
                sample = _Sample(waited, message._replace(body=b""), arrival, len(message.body))
                if self._try_and_keep(record, sample, head_bytes=offset - start - sample.body_bytes):
                    return True
                self._read_through, tried = number, tried + 1
                read_bytes += sample.body_bytes
            if found.messages < count or tried >= SCAN_LETTERS_MAX or read_bytes >= SCAN_BYTES_MAX:
                break
        return False

    def _try_and_keep(self, record: QueueRecord, sample: _Sample, *, head_bytes: int) -> bool:
        """Of the letters with one route, the smallest is the first that a queue can take."""
        can_go, route_key = self._can_go(record, sample)
        known = self._samples.get(route_key)
        if head_bytes > SAMPLE_BYTES_MAX or (known is None and len(self._samples) >= SAMPLES_MAX):
            self._lacks_samples = True
        elif known is None or sample.body_bytes < known.body_bytes:
            self._samples[route_key] = sample
        return can_go

    def _can_go(self, record: QueueRecord, sample: _Sample) -> tuple[bool, tuple[str | bytes, ...]]:
        """Also returns its `route_key`. A letter that has become a cycle can go too, to be dropped."""
        self.routed += 1
        template = self.router.make_template(record, sample.dead_letter, sample.message, sample.arrival)
        if not template.plan.groups:
            return template.drop_reason is Exit.CYCLE, template.route_key
        is_oversized = can_never_take(template.plan, sample.body_bytes)
        self.has_oversized |= is_oversized
        return not is_oversized, template.route_key
