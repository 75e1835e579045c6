"""Who has made each queue, exchange and binding (`Behaviour.RELEASE_1_1`).

Uids rise, so all that one user makes before another makes anything is one range of them, and one row.
"""

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import Final

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.metadata.audit.facts import KINDS_WITH_MAKER
from node.broker.metadata.audit.sections import Owner
from node.broker.metadata.rows import RowChange, RowKind
from node.broker.metadata.state.context import MetadataContext
from node.broker.metadata.stepping import slices_of


@dataclass(slots=True)
class MakerUidRange:
    """The things with the uids from `first` to `last`, of which `left` still exist. `uid` is that of this row."""

    uid: int
    first: int
    last: int
    left: int
    maker: Owner


_ROW_KIND: Final = RowKind.AUDIT_MAKER
_first_uid_of: Final = attrgetter("first")


class Makers:
    """Invariant: each range has a thing that exists, so there are never more ranges than things."""

    def __init__(self, context: MetadataContext) -> None:
        self._context = context
        self._ranges: list[MakerUidRange] = []

    def of(self, uids: Iterable[int]) -> Steps[set[Owner | None]]:
        """None stands for the maker of what is older than this table."""
        makers: set[Owner | None] = set()
        for some in slices_of(uids):
            makers.update(
                [None if at is None else self._ranges[at].maker for at in set(map(self._find, some))]
            )
            yield
        return makers

    def user_of(self, uid: int) -> str | None:
        at = self._find(uid)
        return None if at is None else self._ranges[at].maker.user

    def follow(self, meta: ApplyContext, maker: Owner, changed: Sequence[RowChange]) -> Steps[None]:
        created = []
        for some in slices_of(reversed(changed)):  # so that few ranges lie behind one that is removed
            for kind, old, new in some:
                if kind in KINDS_WITH_MAKER and new is None:
                    self._remove(old.uid)
                elif kind in KINDS_WITH_MAKER and old is None:
                    created.append(new.uid)
            yield
        for uid in sorted(created):
            self.add(meta, maker, uid)

    def add(self, meta: ApplyContext, maker: Owner, uid: int) -> None:
        last = self._ranges[-1] if self._ranges else None
        if uid <= (last.last if last else 0):  # it is built in, or a recovery has adopted it
            return
        if last is not None and last.maker == maker:
            last.last = uid
            last.left += 1
            self._context.rows.put(_ROW_KIND, last.uid, last)
        else:
            self.restore(MakerUidRange(self._context.new_uid(meta), uid, uid, 1, maker))

    def restore(self, made: MakerUidRange) -> None:
        """Add a range behind all others."""
        self._ranges.append(made)
        self._context.rows.put(_ROW_KIND, made.uid, made)

    def _remove(self, uid: int) -> None:
        if (at := self._find(uid)) is None:
            return
        made = self._ranges[at]
        made.left -= 1
        if made.left:
            self._context.rows.put(_ROW_KIND, made.uid, made)
        else:
            self._context.rows.drop(_ROW_KIND, self._ranges.pop(at).uid)

    def _find(self, uid: int) -> int | None:
        at = bisect_right(self._ranges, uid, key=_first_uid_of) - 1
        return at if at >= 0 and uid <= self._ranges[at].last else None
