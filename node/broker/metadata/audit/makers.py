"""Who has made each queue, exchange and binding (`Behaviour.RELEASE_1_1`).

Uids rise, so all that one user makes before another makes anything is one range of them, and one row.
"""

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import Final, NamedTuple

from cluster.replication.state_machine import Meta
from node.broker.metadata.audit.sections import Owner
from node.broker.metadata.rows import RowChange, RowKind
from node.broker.metadata.state.context import MetadataContext

MADE_KINDS: Final = (RowKind.QUEUE, RowKind.EXCHANGE, RowKind.BINDING)


class Made(NamedTuple):
    """The things with the uids from `first` to `last`, of which `left` still exist. `uid` is that of this row."""

    uid: int
    first: int
    last: int
    left: int
    user_class: int
    user: str


_first_of: Final = attrgetter("first")


class Makers:
    """Invariant: each range has a thing that exists, so there are never more ranges than things."""

    def __init__(self, context: MetadataContext) -> None:
        self._context = context
        self._ranges: list[Made] = []

    def of(self, uids: Iterable[int]) -> set[Owner | None]:
        """None stands for the maker of what is older than this table."""
        found = set(map(self._find, uids))
        return {None if at is None else Owner(*self._ranges[at][-2:]) for at in found}

    def follow(self, meta: Meta, maker: Owner, changed: Sequence[RowChange]) -> None:
        rows = [row for row in changed if row.kind in MADE_KINDS]
        ended = Counter([self._find(row.old.uid) for row in rows if row.new is None])
        for at in sorted([each for each in ended if each is not None], reverse=True):
            made = self._ranges[at]
            if made.left > ended[at]:
                self._put(at, made._replace(left=made.left - ended[at]))
            else:
                self._context.rows.drop(RowKind.AUDIT_MAKER, self._ranges.pop(at).uid)
        for uid in sorted([row.new.uid for row in rows if row.old is None]):
            last = self._ranges[-1] if self._ranges else None
            if uid <= (last.last if last else 0):  # it is built in, or a recovery has adopted it
                continue
            if last is not None and last[-2:] == maker:
                self._put(-1, last._replace(last=uid, left=last.left + 1))
            else:
                self.restore(Made(self._context.new_uid(meta), uid, uid, 1, *maker))

    def restore(self, made: Made) -> None:
        """Add a range behind all others."""
        self._ranges.append(made)
        self._put(-1, made)

    def clear(self) -> None:
        self._ranges.clear()

    def _find(self, uid: int) -> int | None:
        at = bisect_right(self._ranges, uid, key=_first_of) - 1
        return at if at >= 0 and uid <= self._ranges[at].last else None

    def _put(self, at: int, made: Made) -> None:
        self._ranges[at] = made
        self._context.rows.put(RowKind.AUDIT_MAKER, made.uid, made)
