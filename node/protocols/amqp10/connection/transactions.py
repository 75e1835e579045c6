"""The open transactions of a connection, and the outcomes that they hold for unsettled deliveries (part 4).

An id is valid from its `declare` to its `discharge`, in the order of the client's frames, and in all sessions.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable
from operator import attrgetter
from typing import Any, NamedTuple

from node.message.channel_events import ChannelHandle
from node.protocols.amqp10.wire.errors import Amqp10Error, Condition
from node.protocols.amqp10.wire.performatives import Outcome

_ID_BYTES = 8
_FIRST_TAG, _LAST_TAG = attrgetter("first_tag"), attrgetter("last_tag")


class Txn:
    """A transaction as the core knows it.

    Attributes:
        work: the broker's side of it.
        fault: why it can only be rolled back; "": it can be committed.
        partial_message_count: its messages that have begun to arrive.
        provisional: the sessions in which it has provisional outcomes, each with a function that makes one final.
    """

    __slots__ = ("fault", "id", "partial_message_count", "provisional", "work")

    def __init__(self, txn_id: bytes) -> None:
        self.id = txn_id
        self.work: Any = None
        self.fault = ""
        self.partial_message_count = 0
        self.provisional: dict[ProvisionalOutcomes, Callable[[ProvisionalRun], None]] = {}

    @property
    def provisional_count(self) -> int:
        runs = [run for outcomes in self.provisional for run in outcomes.runs if run.txn is self]
        return sum([run.last_tag - run.first_tag + 1 for run in runs])

    def set_rollback_only(self, fault: str) -> None:
        """Call this wherever a part of its work is lost: a client may commit without awaiting any outcome."""
        self.fault = self.fault or fault

    def end(self, *, is_commit: bool) -> None:
        """Without a commit, the client keeps the deliveries that it has not settled."""
        provisional, self.provisional = self.provisional, {}
        for outcomes, finalize in provisional.items():
            for run in outcomes.take_outcomes(self):
                if is_commit and not self.fault:
                    finalize(run)


class Transactions:
    """Ids are serial numbers, so one that has ended can be told from one that never was."""

    __slots__ = ("_declared_count", "open")

    def __init__(self) -> None:
        self.open: dict[bytes, Txn] = {}
        self._declared_count = 0

    def declare(self) -> Txn:
        self._declared_count += 1
        txn = Txn(self._declared_count.to_bytes(_ID_BYTES))
        self.open[txn.id] = txn
        return txn

    def was_declared(self, txn_id: bytes) -> bool:
        return len(txn_id) == _ID_BYTES and 0 < int.from_bytes(txn_id) <= self._declared_count


def unknown_txn_error(txn_id: bytes) -> Amqp10Error:
    return Amqp10Error(Condition.UNKNOWN_TRANSACTION, f"no open transaction has the id 0x{txn_id[:32].hex()}")


class ProvisionalRun(NamedTuple):
    """The outcome that a commit will give to neighbouring deliveries of a link. The client has not settled them."""

    first_tag: int
    last_tag: int
    link: ChannelHandle
    txn: Txn
    outcome: Outcome


class ProvisionalOutcomes:
    """Those of one session. `runs` ascend, and do not overlap."""

    __slots__ = ("runs",)

    def __init__(self) -> None:
        self.runs: list[ProvisionalRun] = []

    def add(self, run: ProvisionalRun) -> bool:
        """False: it has only extended the run before it."""
        at = bisect_left(self.runs, run.first_tag, key=_FIRST_TAG)
        if at and (before := self.runs[at - 1]).last_tag + 1 == run.first_tag and before[2:] == run[2:]:
            self.runs[at - 1] = before._replace(last_tag=run.last_tag)
            return False
        self.runs.insert(at, run)
        return True

    def take_within(self, first_tag: int, last_tag: int) -> list[ProvisionalRun]:
        start = bisect_left(self.runs, first_tag, key=_LAST_TAG)
        stop = bisect_right(self.runs, last_tag, lo=start, key=_FIRST_TAG)
        if start == stop or first_tag > last_tag:
            return []
        taken = self.runs[start:stop]
        rests = taken[0]._replace(last_tag=first_tag - 1), taken[-1]._replace(first_tag=last_tag + 1)
        self.runs[start:stop] = [run for run in rests if run.first_tag <= run.last_tag]
        taken[0] = taken[0]._replace(first_tag=max(taken[0].first_tag, first_tag))
        taken[-1] = taken[-1]._replace(last_tag=min(taken[-1].last_tag, last_tag))
        return taken

    def take_outcomes(self, txn: Txn) -> list[ProvisionalRun]:
        taken = [run for run in self.runs if run.txn is txn]
        self.runs = [run for run in self.runs if run.txn is not txn]
        return taken
