"""A publisher: its bursts, and the publishing ids that wait for their outcome.

The session numbers messages, and the client numbers entries. A sub-entry is answered when all its messages are.
"""

from bisect import bisect_left
from dataclasses import dataclass
from operator import attrgetter
from typing import Any, NamedTuple

from node.errors import AmqpError
from node.message.channel_events import Publish, Request
from node.message.field_types import encode_shortstr
from node.message.published_run import MANDATORY_FLAG, PublishedRun
from node.protocols.stream.connection.events import EntryRefused
from node.protocols.stream.connection.handle import Handle, SharedConnectionState
from node.protocols.stream.wire import frames
from node.protocols.stream.wire.codes import Code, code_of
from node.protocols.stream.wire.frames import ID_BYTES
from node.protocols.stream.wire.messages import Target
from node.protocols.stream.wire.requests import DeclarePublisher


@dataclass(slots=True)
class _SubEntryTally:
    """Of one entry: how many of its messages have no outcome yet, and the code that it will get."""

    open_count: int
    code: Code = Code.OK


class _UnconfirmedSpan(NamedTuple):
    """Messages without an outcome. `ids` begin with that of the message `base`. With a tally, they share one id."""

    first: int
    last: int
    base: int
    ids: bytes
    tally: _SubEntryTally | None


_LAST_SEQ_KEY = attrgetter("last")


class Publisher(Handle):
    """Its runs are mandatory, and never special: as in RabbitMQ, no property of a message is a directive.

    Attributes:
        published: entries, like `confirmed` and `errored`.
    """

    __slots__ = (
        "_has_refused",
        "_next_seq",
        "_spans",
        "_unsent_outcomes",
        "confirmed",
        "errored",
        "published",
        "reference",
        "request",
        "target",
    )  # fmt: skip

    def __init__(
        self,
        shared: SharedConnectionState[Any],
        table: dict[int, Any],
        request: DeclarePublisher,
        *,
        user: str,
        message_bytes_max: int,
    ) -> None:
        super().__init__(shared, table, request.publisher_id, request)
        self.request = request
        self.reference = request.reference
        args = b"\0" + encode_shortstr(request.stream) + MANDATORY_FLAG.to_bytes()
        verified = user.encode(errors="surrogateescape")
        self.target = Target(self.number, args, verified, message_bytes_max, bool(request.reference))
        self.published = self.confirmed = self.errored = 0
        self._next_seq = 1
        self._has_refused = False
        self._spans: list[_UnconfirmedSpan] = []  # in the order of their numbers
        self._unsent_outcomes: list[tuple[Code, list[bytes]]] = []  # of this turn

    def publish(self, runs: list[PublishedRun], ids: bytes, counts: list[int] | None = None) -> None:
        """Emit a burst. `ids` has one for each message, and `counts` the messages of each entry; None: one each."""
        first = seq = self._next_seq
        self._next_seq += len(ids) // ID_BYTES
        if counts is None:
            self._spans.append(_UnconfirmedSpan(first, self._next_seq - 1, first, ids, None))
        for count in counts or ():
            at = ID_BYTES * (seq - first)
            self._spans.append(
                _UnconfirmedSpan(seq, seq + count - 1, seq, ids[at : at + ID_BYTES], _SubEntryTally(count))
            )
            seq += count
        self.published += self._next_seq - first if counts is None else len(counts)
        self._shared.events.append(Publish(self, runs, first, ids))

    def refuse(self, packed_id: bytes, error: AmqpError) -> None:
        """Answer an entry that is in no burst. The first refusal of a named publisher is also an event."""
        self.published += 1
        self._buffer_outcome(code_of(error), packed_id)
        if self.reference and not (self._has_refused or self.is_ended):
            self._has_refused = True
            self._shared.events.append(Request(self, EntryRefused(error)))

    def reject_entries(self, ids: bytes) -> None:
        """Answer the entries of a frame that were not unpacked yet when it ended."""
        shared = self._shared
        shared.send(
            Code.NO_PUBLISHER, *frames.publish_outcomes(self.number, ids, Code.NO_PUBLISHER, shared.frame_max)
        )

    def confirm(
        self, ranges: list[tuple[int, int]], *, ok: bool = True, code: Code = Code.INTERNAL_ERROR
    ) -> None:
        """Ranges may come in any order. Numbers that have an outcome already are ignored."""
        spans, code = self._spans, Code.OK if ok else code
        for first, last in ranges:
            start = end = bisect_left(spans, first, key=_LAST_SEQ_KEY)
            left: list[_UnconfirmedSpan] = []
            while end < len(spans) and (span := spans[end]).first <= last:
                end += 1
                self._settle(span, max(first, span.first), min(last, span.last), code)
                if span.first < first:
                    left.append(span._replace(last=first - 1))
                if span.last > last:
                    left.append(span._replace(first=last + 1))
            spans[start:end] = left

    def _settle(self, span: _UnconfirmedSpan, first: int, last: int, code: Code) -> None:
        _, _, base, ids, tally = span
        if tally is None:
            self._buffer_outcome(code, ids[ID_BYTES * (first - base) : ID_BYTES * (last + 1 - base)])
            return
        tally.open_count -= last + 1 - first
        if code is not Code.OK:
            tally.code = code
        if not tally.open_count:
            self._buffer_outcome(tally.code, ids)

    def _buffer_outcome(self, code: Code, ids: bytes) -> None:
        if self.is_ended:
            return
        if code is Code.OK:
            self.confirmed += len(ids) // ID_BYTES
        else:
            self.errored += len(ids) // ID_BYTES
        if self._unsent_outcomes and self._unsent_outcomes[-1][0] is code:
            self._unsent_outcomes[-1][1].append(ids)
        else:
            self._unsent_outcomes.append((code, [ids]))
            self._shared.gathered[self] = None

    def write_gathered(self) -> None:
        shared = self._shared
        for code, ids in self._unsent_outcomes:
            shared.send(code, *frames.publish_outcomes(self.number, b"".join(ids), code, shared.frame_max))
        self._unsent_outcomes.clear()

    def _refuse_unanswered(self, code: Code) -> None:
        self.confirm([(1, self._next_seq)], ok=False, code=code)

    def release(self) -> None:
        super().release()
        self._spans.clear()
        self._unsent_outcomes.clear()
