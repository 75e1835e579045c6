"""Where a link is in the stream that it reads. A stream keeps what is acknowledged, so the link must remember that.

The place is saved as the link's checkpoint, and so lags a little. That is safe: a message's number is its offset, and a
destination that deduplicates drops what the next owner repeats. Any other destination gets no message beyond a bound
that is saved too, so the next owner knows which ones are possible duplicates.
"""

import json
from dataclasses import replace
from typing import Final, NamedTuple

from node.links.ends import Message
from node.links.interfaces import State, Status
from node.links.spec import LinkStart

SEND_AHEAD_OFFSETS_MIN: Final = 2_000
SEND_AHEAD_MS: Final = 3_000
"""The bound lies so many offsets ahead of what was read, and as many more as the link reads in this time."""
RATE_WINDOW_MS: Final = 1_000


class ResumePoint(NamedTuple):
    """All before `offset` has arrived, or is not wanted.

    Attributes:
        origin: the stream, and where the link was told to begin. With another origin it begins again.
        sequence: see `Message`. It is random, so that no destination knows it from an earlier stream of that name.
        checksum: of the message before `offset`, by which the stream is recognised. None: there is none yet.
        since_s: the time at which it begins, while `offset` is 0. 0: there is none.
        incarnation: in which the stream has stored the message before `offset`. None: the source has not told.
        sent_end: no offset from here on has gone to a destination that would take it twice. None: unknown.
        stops_at_gaps: see rabbitmq/stream_source.py. None: the link has begun under release 1.0, and goes on.
    """

    origin: str
    sequence: int
    offset: int = 0
    checksum: int | None = None
    since_s: int = 0
    incarnation: int | None = None
    sent_end: int | None = None
    stops_at_gaps: bool | None = None


def resume_point_in(checkpoint: str) -> ResumePoint | None:
    """None: it is the checkpoint of another kind of link, or there is none."""
    if not checkpoint.startswith('{"origin"'):
        return None
    return ResumePoint(
        **{name: value for name, value in json.loads(checkpoint).items() if name in ResumePoint._fields}
    )


def _checkpoint_of(place: ResumePoint) -> str:
    return json.dumps({name: value for name, value in place._asdict().items() if value is not None})


class Checkpointer:
    """One for each link on its owner. It outlasts the connections of the source."""

    def __init__(self, start: LinkStart) -> None:
        self._start = start
        self.place: ResumePoint | None = None
        self._read_end = 0  # the offset behind the last that any connection has got
        self._inherited_send_limit = 0  # earlier owners may have sent the offsets before this one
        self._send_limit = self._saved_send_limit = (
            0  # `ResumePoint.sent_end` as it is reported, and as the next owner would find it
        )
        self._is_held_back = False
        self._offsets_per_s = self._rate_sample_offset = self._rate_sample_ms = (
            0  # offsets a second, up to this `_read_end` at this time
        )
        self._is_start_saved = False
        self._missed_count = 0
        self._last_loss = (0, "")  # when, and in words

    def find(self, origin: str) -> ResumePoint | None:
        if self.place is None and (saved := self._saved_point(origin)):
            self.place, self._is_start_saved = saved, True
            self._inherited_send_limit = self._send_limit = saved.sent_end or 0
        return self.place

    def adopt_saved_start(self) -> bool:
        """Whether the next owner would know the sequence. Of two owners that begin at once, the saved one wins."""
        assert self.place is not None
        if not self._is_start_saved and (saved := self._saved_point(self.place.origin)):
            self.place, self._is_start_saved = saved, True
        return self._is_start_saved

    def note_stream_end(self, end: int) -> None:
        """The stream has ended here since this owner began, so no earlier one has read further."""
        self._inherited_send_limit = min(self._inherited_send_limit, end)

    def note_read(self, offset: int) -> bool:
        """Returns whether the message may have been sent before."""
        if offset < self._read_end:
            return True
        if not self._read_end:
            self._rate_sample_offset = offset
        self._read_end = offset + 1
        return offset < self._inherited_send_limit

    def note_missed(self, offsets: range, now_ms: int) -> None:
        self._missed_count += len(offsets)
        self.note_loss(
            f"the stream dropped the offsets {offsets[0]} to {offsets[-1]} before they were read", now_ms
        )

    def note_loss(self, text: str, now_ms: int) -> None:
        """It becomes the link's last error, although the link goes on."""
        self._last_loss = (now_ms, f"source: {text}")

    def may_send(self, message: Message) -> bool:
        """Whether the next owner would count this message as a possible duplicate. If not, it awaits the next save."""
        if not self._saved_send_limit < message.number <= self._read_end:
            return True
        saved = self.place and self._saved_point(self.place.origin)
        self._saved_send_limit = max(self._saved_send_limit, (saved and saved.sent_end) or 0)
        self._is_held_back = message.number > self._saved_send_limit
        return not self._is_held_back

    def complete(self, status: Status) -> Status:
        """Add what the engine does not know."""
        if self._last_loss > (status.last_error_ms, status.last_error):
            status = replace(status, last_error_ms=self._last_loss[0], last_error=self._last_loss[1])
        if (place := self.place) is None:
            return status
        if status.state is State.STOPPED:
            self._send_limit = max(self._read_end, self._inherited_send_limit)
        else:
            self._raise_send_limit(place)
        checkpoint = _checkpoint_of(place._replace(sent_end=self._send_limit))
        return replace(status, checkpoint=checkpoint, dropped=self._missed_count)

    def _raise_send_limit(self, place: ResumePoint) -> None:
        """It also rises while a message waits for it: a deposed owner may have overwritten the last checkpoint."""
        now_ms = self._start.context.now_ms()
        if now_ms >= self._rate_sample_ms + RATE_WINDOW_MS:
            self._offsets_per_s = (
                (self._read_end - self._rate_sample_offset)
                * RATE_WINDOW_MS
                // (now_ms - self._rate_sample_ms)
            )
            self._rate_sample_offset, self._rate_sample_ms = self._read_end, now_ms
        ahead = SEND_AHEAD_OFFSETS_MIN + self._offsets_per_s * SEND_AHEAD_MS // RATE_WINDOW_MS
        self._send_limit = max(
            self._send_limit + self._is_held_back, max(self._read_end, place.offset) + ahead
        )
        self._is_held_back = False

    def _saved_point(self, origin: str) -> ResumePoint | None:
        saved = resume_point_in(self._start.saved_checkpoint())
        return saved if saved is not None and saved.origin == origin else None
