"""Who has made each queue, exchange and binding (`Behaviour.RELEASE_1_1`).

Uids rise, so all that one user makes before another makes anything is one range of them, and one row.
"""

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import Final

from cluster.replication.state_machine import Meta
from node.broker.metadata.audit.facts import MADE_KINDS
from node.broker.metadata.audit.sections import Owner
from node.broker.metadata.rows import RowChange, RowKind
from node.broker.metadata.state.context import MetadataContext


@dataclass(slots=True)
class Made:
    """The things with the uids from `first` to `last`, of which `left` still exist. `uid` is that of this row."""

    uid: int
    first: int
    last: int
    left: int
    maker: Owner


_ROW: Final = RowKind.AUDIT_MAKER
_first_of: Final = attrgetter("first")


class Makers:
    """Invariant: each range has a thing that exists, so there are never more ranges than things."""

    def __init__(self, context: MetadataContext) -> None:
        self._context = context
        self._ranges: list[Made] = []

    def of(self, uids: Iterable[int]) -> set[Owner | None]:
        """None stands for the maker of what is older than this table."""
        found = set(map(self._find, uids))
        return {None if at is None else self._ranges[at].maker for at in found}

    def follow(self, meta: Meta, maker: Owner, changed: Sequence[RowChange]) -> None:
        rows = [row for row in changed if row.kind in MADE_KINDS]
        ended = Counter([self._find(row.old.uid) for row in rows if row.new is None])
        for at in sorted([each for each in ended if each is not None], reverse=True):
            made = self._ranges[at]
            made.left -= ended[at]
            if made.left > 0:
                self._context.rows.put(_ROW, made.uid, made)
            else:
                self._context.rows.drop(_ROW, self._ranges.pop(at).uid)
        for uid in sorted([row.new.uid for row in rows if row.old is None]):
            self.add(meta, maker, uid)

    def add(self, meta: Meta, maker: Owner, uid: int) -> None:
        last = self._ranges[-1] if self._ranges else None
        if uid <= (last.last if last else 0):  # it is built in, or a recovery has adopted it
            return
        if last is not None and last.maker == maker:
            last.last = uid
            last.left += 1
            self._context.rows.put(_ROW, last.uid, last)
        else:
            self.restore(Made(self._context.new_uid(meta), uid, uid, 1, maker))

    def restore(self, made: Made) -> None:
        """Add a range behind all others."""
        self._ranges.append(made)
        self._context.rows.put(_ROW, made.uid, made)

    def clear(self) -> None:
        self._ranges.clear()

    def _find(self, uid: int) -> int | None:
        at = bisect_right(self._ranges, uid, key=_first_of) - 1
        return at if at >= 0 and uid <= self._ranges[at].last else None
