"""The read-ahead buffer of a consumer: assigned, unsent messages, about as many as its client settles in 100 ms.

A round between the nodes usually takes much less time. So the next message is always here, and acks can be batched.
If a slow network or a slow disk makes the rounds long, the buffer is deeper.

A client that usually works long on a message gets no read-ahead: a round hardly delays it.
"""

from collections import deque
from collections.abc import Iterator, Sequence
from typing import Final

from node.broker.effects import Slice, numbered
from node.broker.queues.read_ahead import EXPIRY_MS_MIN, READ_AHEAD_MAX
from node.session.delivery.shared_slices import SharedSlices

READ_AHEAD_MS_MIN: Final = 100
READ_AHEAD_MS_MAX: Final = 500
"""The buffer holds work for a time between these two. So the client uses it up before AGE_MS_MAX."""
BUFFERED_ROUND_TRIPS: Final = 4
"""The buffer holds work for so many rounds. It is refilled when half is left, and that can take two rounds."""
EXTRA_COUNT: Final = 2
"""So many more messages are read ahead, because some jobs end sooner than a round does."""
SLOW_MESSAGE_MS = 200
"""Nothing is read ahead for a client that needs longer than this for a usual message."""
GROWTH_RATIO: Final = 8
"""At most so many messages are read ahead for each one settled lately. One short job proves little."""
AVERAGED_SAMPLES: Final = 8
"""The ack rate is a moving average over about so many measurements."""
AGE_MS_MAX = READ_AHEAD_MS_MAX + SLOW_MESSAGE_MS
"""When a message has been buffered for so long, the buffer is returned."""
assert AGE_MS_MAX < EXPIRY_MS_MIN, "a buffered message is back in its queue before it expires"
UNSENT_MS_MAX = 1_000
"""When a message within the window has waited so long for its client, all unsent messages go back to their queue.

A tick notices that a message has come, and another that it is overdue. So it is sent or returned two ticks later.
"""

DEQUE_THRESHOLD: Final = 64
"""More slices are kept in a deque, which takes 760 bytes even when it is empty."""

_new: Final = tuple.__new__  # makes a named tuple in a third of the time


class AckRate:
    """Measures how fast a client settles messages.

    Attributes:
        start: of the next measurement: how many messages the client had settled, and when.
    """

    __slots__ = ("_decayed_elapsed_ms", "_decayed_settled_count", "start")

    def __init__(self, now_ms: int) -> None:
        self._decayed_settled_count = self._decayed_elapsed_ms = 0  # exponentially decaying sums
        self.start = (0, now_ms)

    def target_depth(self, count: int, now_ms: int, round_ms: int) -> int:
        """Measure the ack rate since `start`. Returns how many messages to read ahead.

        Args:
            count: the client has settled so many messages so far.
            round_ms: how long the group of the queue needs to apply a command of this node.
        """
        (before, since_ms), self.start = self.start, (count, now_ms)
        settled = count - before
        # One long pause must not hide for long that the client is fast again.
        passed_ms = min(now_ms - since_ms, AGE_MS_MAX * max(settled, 1))
        self._decayed_settled_count += settled - self._decayed_settled_count // AVERAGED_SAMPLES
        self._decayed_elapsed_ms += passed_ms - self._decayed_elapsed_ms // AVERAGED_SAMPLES
        if self._decayed_elapsed_ms > self._decayed_settled_count * SLOW_MESSAGE_MS:
            return 0
        ahead_ms = min(max(BUFFERED_ROUND_TRIPS * round_ms, READ_AHEAD_MS_MIN), READ_AHEAD_MS_MAX)
        needed = self._decayed_settled_count * ahead_ms // max(self._decayed_elapsed_ms, 1) + EXTRA_COUNT
        return min(needed, self._decayed_settled_count * GROWTH_RATIO, READ_AHEAD_MAX)


class ReadAheadBuffer:
    """The messages that are assigned to one consumer or getter and not sent yet, in the order of their delivery ids.

    Attributes:
        shared: all its messages, while other consumers wait for the same ones. They become its `slices` on demand.
    """

    __slots__ = ("_arrivals", "added", "count", "end_id", "shared", "slices")

    def __init__(self) -> None:
        self.count = 0
        self.shared: SharedSlices | None = None
        self.added = 0  # runs, since its owner last took the number
        self.slices: list[Slice] | deque[Slice] = []
        self.end_id = 1  # the delivery id after the last one that came
        # (id, ms, `next_id` then): all lower ids had come by this time
        self._arrivals: Sequence[tuple[int, int, int]] = ()

    @property
    def slice_count(self) -> int:
        return len(self.slices if self.shared is None else self.shared.slices)

    @property
    def next_id(self) -> int:
        """The delivery id of the next message. No message from this id on was sent."""
        return self.slices[0].first_id if self.slices else self.end_id - self.count

    def add(self, slices: list[Slice] | tuple[Slice, ...]) -> None:
        """Add messages that the group has assigned. There is at least one."""
        if self.shared is not None:
            self._unshare()
        self.slices.extend(slices)
        for piece in slices:
            self.count += piece.count
            self.added += 1
        last = slices[-1]
        self.end_id = last.first_id + last.count
        if self.count > DEQUE_THRESHOLD and len(self.slices) > DEQUE_THRESHOLD and type(self.slices) is list:
            self.slices = deque(self.slices)

    def share(self, whole: SharedSlices, first_id: int, new: SharedSlices) -> None:
        """Add `new` messages, which begin with this id. `whole` is all that it has then."""
        self.shared, self.count, self.end_id = whole, whole.count, first_id + new.count
        self.added += len(new.slices)

    def take_shared(self) -> list[Slice]:
        """Remove the shared messages, and return them with its own ids."""
        assert self.shared is not None
        slices = numbered(self.shared.slices, self.end_id - self.count)
        self.added = max(self.added - len(slices), 0)
        self.shared, self.count = None, 0
        return slices

    def _unshare(self) -> None:
        self.add(self.take_shared())

    def peek(self, count: int) -> Iterator[Slice]:
        """The slices that hold the next `count` messages."""
        if self.shared is not None:
            self._unshare()
        for piece in self.slices:
            if count <= 0:
                return
            yield piece
            count -= piece.count

    def take(self, count_max: int) -> Slice:
        """Remove and return the next slice, or its first `count_max` messages. It must have one of its own."""
        piece = self.slices[0]
        index, offset, record, count, first_id, redelivery = piece
        if count > count_max:  # as `Slice.part`, which a small prefetch would call twice for each message
            rest = (index, offset, record + count_max, count - count_max, first_id + count_max, redelivery)
            self.slices[0], count = _new(Slice, rest), count_max
            piece = _new(Slice, (index, offset, record, count, first_id, redelivery))
        elif count == self.count:
            self.slices = []
        else:
            del self.slices[0]
        self.count -= count
        return piece

    def take_slices(self, count: int) -> list[Slice]:
        """Remove and return the slices that hold exactly the next `count` messages."""
        slices, taken = self.slices, list[Slice]()
        self.count -= count
        if not self.count:
            self.slices = []
            return list(slices)
        while count:
            taken.append(slices[0])
            count -= slices[0].count
            del slices[0]
        return taken

    def put_back(self, piece: Slice) -> None:
        """Undo the last `take`, because the slice cannot be sent yet."""
        self.slices.insert(0, piece)
        self.count += piece.count

    def keep(self, count_max: int) -> int:
        """Drop all but the first `count_max` messages. Returns the first delivery id that is no longer buffered."""
        if self.shared is not None:
            self._unshare()
        while self.count > count_max:
            piece = self.slices.pop()
            kept = max(piece.count - (self.count - count_max), 0)
            self.count -= piece.count - kept
            self.end_id = piece.first_id + kept
            if kept:
                self.slices.append(piece.part(0, kept))
        if self.count:  # the ids of a stream come again
            self._arrivals = [
                (min(end_id, self.end_id), ms, next_id) for end_id, ms, next_id in self._arrivals
            ]
        else:
            self.slices, self._arrivals = [], ()
        return self.end_id

    def relocate(self, places: Sequence[Slice]) -> int:
        """Give the messages the places that their ids have in another log. Returns how many in a row have one.

        Slices are cut only where their messages are no longer neighbours. The caller must drop those without a place.
        """
        old, moved, at = deque(self.peek(self.count)), list[Slice](), 0
        end = None  # of the last new slice, while the rest of its old one follows
        while old:
            piece = old[0]
            while at < len(places) and places[at].ids[1] < piece.first_id:
                at += 1
            if at == len(places) or places[at].first_id > piece.first_id:
                break
            place = places[at].part(piece.first_id - places[at].first_id, places[at].count)
            count = min(piece.count, place.count)
            old[0] = piece.part(count, piece.count)
            if place[:3] == end:
                moved[-1] = moved[-1]._replace(count=moved[-1].count + count)
            else:
                moved.append(place._replace(count=count, redelivery=piece.redelivery))
            end = place.part(count, place.count)[:3] if old[0].count else None
            if end is None:
                old.popleft()
        self.slices = deque([*moved, *old])
        return sum([piece.count for piece in moved])

    def is_stale(self, now_ms: int) -> bool:
        """Whether a message has waited too long for read-ahead. Call this with each tick while there are messages."""
        next_id = self.next_id
        self._arrivals = arrivals = [each for each in self._arrivals if each[0] > next_id]
        if not arrivals or arrivals[-1][0] < self.end_id:
            arrivals.append((self.end_id, now_ms, next_id))
        return now_ms - arrivals[0][1] >= AGE_MS_MAX

    def waited_ms(self, now_ms: int) -> int:
        """For how long the oldest message has been here, as far as `is_stale` has seen."""
        return now_ms - self._arrivals[0][1] if self._arrivals else 0

    def is_overdue(self, now_ms: int) -> bool:
        """Whether a message has waited too long even within the window."""
        return self.waited_ms(now_ms) >= UNSENT_MS_MAX

    @property
    def has_moved(self) -> bool:
        """Whether any message has left since the oldest one came. Ask only if it `is_overdue`."""
        return self.next_id > self._arrivals[0][2]
