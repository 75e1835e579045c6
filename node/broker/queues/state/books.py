"""The books of a queue: how many messages have come in, and how many have left, by reason.

From `Behaviour.RELEASE_1_0` on they are replicated state, and two equations hold between any two commands:

    opening + received + replayed = `Queue.held_count` + all exits from the queue
    opening_outbox + the exits that were `OUTBOX_ACCOUNT_OFFSET` = the messages in the outbox + all exits from the
    outbox
"""

import struct
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from itertools import starmap
from typing import Final, NamedTuple

from node.broker.queues.state.runs import Run
from node.broker.queues.state.unused import EMPTY_DICT


class Exit(IntEnum):
    """Why messages leave a queue or its outbox. The numbers are stored; the first seven are those of `DeathReason`."""

    REJECTED = 1
    EXPIRED = 2
    MAXLEN = 3
    DELIVERY_LIMIT = 4
    MOVED = 5
    REDRIVEN = 6
    HANDED_OVER = 7
    ACKED = 8
    AUTO_ACKED = 9  # by a consumer that sends no acks
    PURGED = 10
    REMOVED = 11  # an operator has selected them
    DELETED = 12  # with their queue
    RETENTION = 13  # these two only from a stream
    TRUNCATED = 14
    REFUSED = 15  # at their arrival, because the queue is full
    SENT_BACK = 16  # the same, but a link or the outbox of another queue answers for them
    DUPLICATE = 17  # at their arrival, by their x-dedup-id or their publishing id
    FORWARDED = 32  # from here on: out of the outbox
    UNROUTABLE = 33
    CYCLE = 34  # they have died in all their targets before
    TARGET_REFUSED = 35
    ABANDONED = (
        36  # the dead letter exchange was taken away, they were purged or removed, or the outbox deleted
    )
    UNREADABLE = 37  # no replica has their entry
    WAITING_LIMIT = 38  # the oldest expired and maxlen letters, at the bound of those that wait
    TRANSFERRED = 39  # as `FORWARDED`, for messages that were moved (`Behaviour.RELEASE_1_3`)
    TAKEN_BACK = 40  # the target of their move has not stored them, and their queue has received them again
    EVICTED = 45  # they have waited, and filled the disk (`Behaviour.RELEASE_1_4`)


ACKED: Final = Exit.ACKED  # enum attribute access is slow
OUTBOX_ACCOUNT_OFFSET: Final = 64
"""Added to an `Exit`, it is the account of the messages that went into the outbox for that reason."""
EXITS_TO_OUTBOX: Final = frozenset([each + OUTBOX_ACCOUNT_OFFSET for each in Exit if each < Exit.FORWARDED])
EXITS_FROM_QUEUE: Final = EXITS_TO_OUTBOX.union([each for each in Exit if each < Exit.FORWARDED])
EXITS_FROM_OUTBOX: Final[frozenset[int]] = frozenset([each for each in Exit if each >= Exit.FORWARDED])
MOVE_EXITS: Final = frozenset([Exit.MOVED, Exit.REDRIVEN, Exit.HANDED_OVER])
"""Such messages pass through the outbox, but are no dead letters."""
DEAD_LETTERED_EXITS: Final = EXITS_TO_OUTBOX - {each + OUTBOX_ACCOUNT_OFFSET for each in MOVE_EXITS}
DEAD_LETTER_FATES: Final = EXITS_FROM_OUTBOX - {Exit.TRANSFERRED, Exit.TAKEN_BACK}
LOSS_EXITS: Final = (DEAD_LETTER_FATES - {Exit.FORWARDED}).union(
    [Exit.REJECTED, Exit.EXPIRED, Exit.MAXLEN, Exit.DELIVERY_LIMIT, Exit.REFUSED]
)
"""The accounts of messages that are gone although no consumer has finished them, and nobody has removed them."""
LOSS_PERIOD_MS: Final = 300_000
"""A loss is recent in its own period of this length, and in the next."""

_EXIT_NAMES: Final = {each.value: each.name.lower() for each in Exit}
_HEAD_LAYOUT: Final = struct.Struct(">9QB")
_ACCOUNT_LAYOUT: Final = struct.Struct(">BQ")


def exit_name_of(account: int) -> str:
    """The public name of its reason."""
    return _EXIT_NAMES[account % OUTBOX_ACCOUNT_OFFSET]


@dataclass(slots=True)
class Books:
    """Until they are opened, their numbers differ between replicas and mean nothing.

    Attributes:
        since_ms: when they were opened. 0: not yet.
        opening, opening_outbox: what the queue and its outbox held then.
        received: also the messages that the queue did not take.
        replayed: acknowledged messages that came back from the history.
        lost_this_period, lost_last_period: the losses in the period of `last_lost_ms`, and in the one before it.
        odd_bytes: what the mean size of the last command's messages has left over. The next command gets them.
        acked, others: together they are `left`. Most queues have no other account, and so need no table.
    """

    since_ms: int = 0
    opening: int = 0
    opening_outbox: int = 0
    received: int = 0
    replayed: int = 0
    last_lost_ms: int = 0
    lost_this_period: int = 0
    lost_last_period: int = 0
    odd_bytes: int = 0
    acked: int = 0
    others: dict[int, int] = EMPTY_DICT

    @property
    def left(self) -> Mapping[int, int]:
        """By account: an `Exit`, perhaps with `OUTBOX_ACCOUNT_OFFSET`. No count is 0."""
        return {ACKED: self.acked, **self.others} if self.acked else self.others

    def note_loss(self, count: int, now: int) -> None:
        if periods := now // LOSS_PERIOD_MS - self.last_lost_ms // LOSS_PERIOD_MS:
            self.lost_this_period, self.lost_last_period = 0, self.lost_this_period if periods == 1 else 0
        self.last_lost_ms = now
        self.lost_this_period += count

    def lost_recently(self, now: int) -> int:
        periods = now // LOSS_PERIOD_MS - self.last_lost_ms // LOSS_PERIOD_MS
        return (
            self.lost_this_period + self.lost_last_period
            if periods <= 0
            else self.lost_this_period
            if periods == 1
            else 0
        )

    def encode(self) -> bytes:
        if self.others:
            accounts = b"".join(starmap(_ACCOUNT_LAYOUT.pack, sorted(self.left.items())))
        else:
            accounts = _ACCOUNT_LAYOUT.pack(ACKED, self.acked) if self.acked else b""
        head = _HEAD_LAYOUT.pack(
            self.since_ms, self.opening, self.opening_outbox, self.received, self.replayed, self.last_lost_ms,
            self.lost_this_period, self.lost_last_period, self.odd_bytes, len(accounts) // _ACCOUNT_LAYOUT.size,
        )  # fmt: skip
        return head + accounts

    @staticmethod
    def decode(value: bytes, at: int) -> tuple[Books, int]:
        """Returns the books, and the offset behind them."""
        *numbers, count = _HEAD_LAYOUT.unpack_from(value, at)
        books, start = Books(*numbers), at + _HEAD_LAYOUT.size
        stop = start + count * _ACCOUNT_LAYOUT.size
        if count:
            left = dict(_ACCOUNT_LAYOUT.iter_unpack(value[start:stop]))
            books.acked = left.pop(ACKED, 0)
            books.others = left or EMPTY_DICT
        return books, stop


class Departure(NamedTuple):
    """Messages that leave together: `messages` in all, in `runs` and in packed `blocks`.

    Args:
        is_sent: they go into the outbox, which they will leave for another reason.
        ts: the time of the entry.
    """

    reason: Exit
    is_sent: bool
    ts: int
    messages: int
    runs: Sequence[Run]
    blocks: Sequence[bytes]

    @property
    def is_dead_lettered(self) -> bool:
        return self.is_sent and self.reason not in MOVE_EXITS


class ExitObservers[Q]:
    """Who is told of the messages that leave the queues of a machine. That is local to a replica.

    An observer is called inside `apply`, when the queue is half changed. So it only takes notes, and changes nothing.

    Attributes:
        now: the time of the present entry.
        by_reason: a reason that nobody watches is missing, and costs no call.
        unswept_queue_uids: the uids of the queues that await `Engine.sweep`.
    """

    __slots__ = ("_reasons_by_observer", "by_reason", "now", "unswept_queue_uids")

    def __init__(self) -> None:
        self.now = 0
        self.unswept_queue_uids: dict[int, None] = {}
        self.by_reason: dict[Exit, list[Callable[[Q, Departure], None]]] = {}
        self._reasons_by_observer: dict[Callable[[Q, Departure], None], Collection[Exit]] = {}

    def watch(self, observer: Callable[[Q, Departure], None], reasons: Collection[Exit]) -> None:
        """Replace the reasons for which an observer is called."""
        self._reasons_by_observer[observer] = reasons
        self.by_reason = {}
        for each, wanted in self._reasons_by_observer.items():
            for reason in wanted:
                self.by_reason.setdefault(reason, []).append(each)
