"""`metadata.standbys`: the standbys that follow this cluster, its retirement, and the cluster that it took over from.

All commands need `Behaviour.RELEASE_1_0`.

The tag "standby" counts only if `apply` has stored a row for it, which it does when a user gains the tag under that
version. So a user to whom an older release gave that word gains nothing by an upgrade or a restore.
"""

# ruff: noqa: ARG002 - every handler takes `meta` and the fields of its command, in order

from typing import Any, Final, NamedTuple

from cluster.replication.state_machine import ApplyContext
from node.broker.metadata.changes import ChangeKind
from node.broker.metadata.rows import RowKind
from node.broker.metadata.sites import PREDECESSOR_UID, SITE_ROW_KINDS, Predecessor, Retirement, Standby
from node.broker.metadata.state.context import Handlers, MetadataContext, MetadataPart, check_name_size
from node.errors import NotFound, PreconditionFailed

STANDBYS_MAX: Final = 16


class _ClearedRetirement(NamedTuple):
    retirement_id: int


class Standbys(MetadataPart):
    ROW_KINDS = SITE_ROW_KINDS

    def __init__(self, context: MetadataContext) -> None:
        self._context = context
        self.retirement: Retirement | None = None
        self.predecessor: Predecessor | None = None
        self._standbys: dict[str, Standby] = {}
        self._cleared_retirement_id = self._cleared_row_uid = (
            0  # the last retirement that was cleared, and the row that says so
        )

    @property
    def is_fenced(self) -> bool:
        """Whether a retirement is final."""
        return self.retirement is not None and self.retirement.is_final

    @property
    def cleared_retirement_id(self) -> int:
        """Of the last retirement that was cleared; 0: none."""
        return self._cleared_retirement_id

    def records(self) -> list[Standby]:
        return list(self._standbys.values())

    def get(self, name: str) -> Standby | None:
        return self._standbys.get(name)

    def was_retirement_cleared(self, retirement_id: int) -> bool:
        """Whether the cluster has served again after this retirement."""
        return 0 < retirement_id <= self._cleared_retirement_id

    # -- for the machine

    def handlers(self) -> Handlers:
        return {
            ChangeKind.RETIRE: self._apply_retire,
            ChangeKind.CLEAR_RETIREMENT: self._apply_clear_retirement,
            ChangeKind.SET_STANDBY: self._apply_set,
            ChangeKind.SAVE_STANDBY: self._apply_save_instant,
            ChangeKind.FORGET_STANDBY: self._apply_forget,
            ChangeKind.NOTE_PREDECESSOR_RETIRED: self._apply_predecessor_retired,
        }

    def _apply_retire(
        self, meta: ApplyContext, successor: str, is_final: bool, is_forced: bool, claim: str
    ) -> Retirement:
        check_name_size("successor", successor)
        if claim:
            check_name_size("claim", claim)
        old = self.retirement
        if old is None:
            new = Retirement(self._context.new_uid(meta), successor, meta.ts, is_final, is_forced, claim)
        elif old.successor != successor or (old.claim != claim and not is_forced):
            raise PreconditionFailed(f"this cluster {old.text}: only one standby can take over")
        else:
            new = old._replace(is_final=old.is_final or is_final, is_forced=old.is_forced or is_forced)
        if new != old:
            self._put_retirement(new)
        return new

    def _apply_clear_retirement(self, meta: ApplyContext) -> None:
        retirement, self.retirement = self.retirement, None
        if retirement is None:
            return
        self._context.rows.drop(RowKind.RETIREMENT, retirement.id)
        self._put_cleared_retirement(self._cleared_row_uid or self._context.new_uid(meta), retirement.id)

    def _apply_set(self, meta: ApplyContext, name: str, instant_ms: int, age_ms_max: int) -> Standby:
        check_name_size("standby", name)
        old = self._standbys.get(name)
        if old is None and len(self._standbys) >= STANDBYS_MAX:
            raise PreconditionFailed(
                f"this cluster knows {STANDBYS_MAX} standbys, and takes no more: forget one that is gone"
            )
        uid = old.uid if old is not None else self._context.new_uid(meta)
        self._put(Standby(uid, name, max(instant_ms, old.instant_ms if old else 0), age_ms_max))
        return self._standbys[name]

    def _apply_save_instant(self, meta: ApplyContext, uid: int, instant_ms: int) -> None:
        for standby in self.records():
            if standby.uid == uid and standby.instant_ms < instant_ms:
                self._put(standby._replace(instant_ms=instant_ms))

    def _apply_forget(self, meta: ApplyContext, name: str) -> None:
        if name not in self._standbys:
            raise NotFound(f"no standby '{name}'")
        self._context.rows.drop(RowKind.STANDBY, self._standbys.pop(name).uid)

    def _apply_predecessor_retired(self, meta: ApplyContext) -> None:
        if self.predecessor is not None and not self.predecessor.is_retired:
            self._put_predecessor(self.predecessor._replace(is_retired=True))

    def restore_row(self, kind: RowKind, uid: int, fields: list[Any]) -> None:
        if kind is RowKind.RETIREMENT:
            self._put_retirement(Retirement(*fields))
        elif kind is RowKind.CLEARED_RETIREMENT:
            self._put_cleared_retirement(uid, *fields)
        elif kind is RowKind.STANDBY:
            self._put(Standby(*fields))
        else:
            self._put_predecessor(Predecessor(*fields))

    def _put_retirement(self, retirement: Retirement) -> None:
        self.retirement = retirement
        self._context.rows.put(RowKind.RETIREMENT, retirement.id, retirement)

    def _put_cleared_retirement(self, uid: int, retirement_id: int) -> None:
        self._cleared_row_uid, self._cleared_retirement_id = uid, retirement_id
        self._context.rows.put(RowKind.CLEARED_RETIREMENT, uid, _ClearedRetirement(retirement_id))

    def _put(self, standby: Standby) -> None:
        self._standbys[standby.name] = standby
        self._context.rows.put(RowKind.STANDBY, standby.uid, standby)

    def _put_predecessor(self, predecessor: Predecessor) -> None:
        self.predecessor = predecessor
        self._context.rows.put(RowKind.PREDECESSOR, PREDECESSOR_UID, predecessor)
