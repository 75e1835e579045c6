"""Where a link is in the stream that it reads. A stream keeps what is acknowledged, so the link must remember that.

The place is saved as the link's memo, and so lags a little. That is safe: a message's number is its offset, and a
destination that deduplicates drops what the next owner repeats.
"""

import json
from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple

from node.links.interfaces import Status


class Place(NamedTuple):
    """All before `offset` has arrived, or is not wanted.

    Attributes:
        origin: the stream, and where the link was told to begin. With another origin it begins again.
        sequence: see `Message`. It is random, so that no destination knows it from an earlier stream of that name.
        checksum: of the message before `offset`, by which the stream is recognised. None: there is none yet.
        since_s: the time at which it begins, while `offset` is 0. 0: there is none.
    """

    origin: str
    sequence: int
    offset: int = 0
    checksum: int | None = None
    since_s: int = 0


def place_in(memo: str) -> Place | None:
    """None: it is the memo of another kind of link, or there is none."""
    return Place(**json.loads(memo)) if memo.startswith('{"origin"') else None


class Bookmark:
    """One for each link on its owner. It outlasts the connections of the source."""

    def __init__(self, saved_memo: Callable[[], str]) -> None:
        self._saved_memo = saved_memo
        self.place: Place | None = None
        self.read_end = 0  # the offset behind the last that any connection has got
        self._has_agreed = False
        self._missed = 0
        self._last_miss = (0, "")  # when, and in words

    def find(self, origin: str) -> Place | None:
        if self.place is None and (saved := place_in(self._saved_memo())) and saved.origin == origin:
            self.place, self._has_agreed = saved, True
        return self.place

    def agree(self) -> bool:
        """Whether the next owner would know the sequence. Of two owners that begin at once, the saved one wins."""
        assert self.place is not None
        saved = place_in(self._saved_memo())
        if not self._has_agreed and saved is not None and saved.origin == self.place.origin:
            self.place, self._has_agreed = saved, True
        return self._has_agreed

    def note_missed(self, offsets: range, now_ms: int) -> None:
        self._missed += len(offsets)
        text = f"source: the stream dropped the offsets {offsets[0]} to {offsets[-1]} before they were read"
        self._last_miss = (now_ms, text)

    def complete(self, status: Status) -> Status:
        """Add what the engine does not know."""
        if self.place is None:
            return status
        error_ms, error = max(self._last_miss, (status.last_error_ms, status.last_error))
        memo = json.dumps(self.place._asdict())
        return replace(status, memo=memo, dropped=self._missed, last_error=error, last_error_ms=error_ms)
