"""`metadata.links`: a record for each parameter whose links may run, and the progress of these links (node/links/).

Invariant: a record's creator has set or resumed the present value of its parameter. Any other change drops the record.

An owner's commands name the key and the revision that it runs. So a deposed one cannot touch what has come since.
"""

# ruff: noqa: PLR0917, ARG002 - every handler takes `meta` and the fields of its command, in order

from dataclasses import dataclass, field
from operator import add
from typing import Any, Final

from cluster.replication.state_machine import ApplyContext
from node.broker.metadata.changes import NO_COUNT, ChangeKind
from node.broker.metadata.policies.parameter import ParameterKey
from node.broker.metadata.records import NOTE_PREFIX, LinkAction, LinkProgress, LinkRecord
from node.broker.metadata.rows import RowKind, link_record
from node.broker.metadata.state.accounts import Accounts
from node.broker.metadata.state.context import Handlers, MetadataContext, MetadataPart
from node.broker.metadata.state.parameters import Parameters
from node.broker.version import Behaviour
from node.errors import NotFound, PreconditionFailed

LINK_PARAMETERS_MAX: Final = 2_000
PROGRESS_ROWS_MAX: Final = 10_000
"""For each parameter. One more displaces the oldest: an owner that dies may leave the row of a link that is gone."""


@dataclass(slots=True)
class _Entry:
    uid: int
    record: LinkRecord
    progress: dict[str, tuple[int, LinkProgress]] = field(default_factory=dict)  # by link, with its uid


class Links(MetadataPart):
    """`note_change_count` tells when to read the `notes` again. It is not replicated."""

    ROW_KINDS = (RowKind.LINK, RowKind.LINK_PROGRESS)

    def __init__(self, context: MetadataContext, parameters: Parameters, accounts: Accounts) -> None:
        self._context = context
        self._parameters = parameters
        self._accounts = accounts
        self._entries: dict[ParameterKey, _Entry] = {}
        self.note_change_count = 0
        parameters.on_replaced.append(self._drop)

    def __len__(self) -> int:
        return len(self._entries)

    def get(self, vhost: str, component: str, name: str) -> LinkRecord | None:
        entry = self._entries.get((vhost, component, name))
        return None if entry is None else entry.record

    def progress(self, names: ParameterKey, link: str) -> LinkProgress:
        entry = self._entries.get(names)
        return entry.progress[link][1] if entry is not None and link in entry.progress else LinkProgress()

    def notes(self, names: ParameterKey) -> dict[str, str]:
        rows = self._entries[names].progress if names in self._entries else {}
        return {name: row.checkpoint for name, (_, row) in rows.items() if name.startswith(NOTE_PREFIX)}

    # -- for the machine

    def handlers(self) -> Handlers:
        return {
            ChangeKind.SET_LINK: self._set,
            ChangeKind.CONTROL_LINK: self._apply_link_action,
            ChangeKind.SAVE_LINK: self._save_progress,
            ChangeKind.FORGET_LINK: self._forget_progress,
            ChangeKind.END_LINK: self._end,
        }

    def restore_row(self, kind: RowKind, uid: int, fields: list[Any]) -> None:
        if kind is RowKind.LINK:
            self._put(uid, link_record(fields))
        else:
            vhost, component, name, link, *values = fields
            self._put_progress(self._entries[vhost, component, name], link, uid, *values)

    # -- commands of operators

    def _set(self, meta: ApplyContext, vhost: str, component: str, name: str, *fields: Any) -> bool:
        text, is_paused, key, creator, permissions = fields
        names = (vhost, component, name)
        record = self.get(*names) or self._new_record(names, key)
        old = self._parameters.store(meta, *names, text)
        if old is not None and old.text != text and (entry := self._entries.get(names)):
            record = record._replace(revision=record.revision + 1)
            for link, (uid, progress) in list(entry.progress.items()):
                if progress.remaining is not None:
                    self._put_progress(entry, link, uid, *progress[:3], NO_COUNT, progress.checkpoint)
        record = record._replace(is_paused=is_paused or record.is_paused)
        self._update(meta, self._with_creator(record, creator, permissions))
        return old is None

    def _apply_link_action(
        self, meta: ApplyContext, vhost: str, component: str, name: str, *fields: Any
    ) -> None:
        action, key, creator, permissions = fields
        names = (vhost, component, name)
        if self._parameters.get(*names) is None:
            raise NotFound(f"no parameter '{name}' of component '{component}' in vhost '{vhost}'")
        record = self.get(*names)
        if action == LinkAction.RESUME:
            record = record or self._with_creator(self._new_record(names, key), creator, permissions)
            self._update(meta, record._replace(is_paused=False, is_restored=False))
        elif record is not None and not record.is_paused:
            is_paused = action == LinkAction.PAUSE
            self._update(meta, record._replace(is_paused=is_paused, restarts=record.restarts + 1))
        elif action == LinkAction.RESTART:
            raise PreconditionFailed(f"{component} '{name}' in vhost '{vhost}' is paused: resume it")

    def _new_record(self, names: ParameterKey, key: int) -> LinkRecord:
        if len(self._entries) >= LINK_PARAMETERS_MAX:
            raise PreconditionFailed(f"there are {LINK_PARAMETERS_MAX} parameters of links: delete one first")
        return LinkRecord(*names, key, is_before_1_2=self._context.version < Behaviour.RELEASE_1_2)

    def _with_creator(self, record: LinkRecord, creator: str, permissions: int) -> LinkRecord:
        user = self._accounts.user(creator)
        return record._replace(
            creator=creator, creator_uid=0 if user is None else user.uid, permissions=permissions
        )

    # -- commands of owners

    def _save_progress(
        self, meta: ApplyContext, vhost: str, component: str, name: str, key: int, *fields: Any
    ) -> None:
        revision, link, *counts, remaining, checkpoint = fields
        entry = self._entries.get((vhost, component, name))
        if entry is None or entry.record.key != key:
            return
        if link not in entry.progress and len(entry.progress) >= PROGRESS_ROWS_MAX:
            self._drop_progress(entry, next(iter(entry.progress)))
        uid, old = entry.progress.get(link) or (self._context.new_uid(meta), LinkProgress())
        left = NO_COUNT if old.remaining is None else old.remaining
        if revision == entry.record.revision:
            left = min(left, remaining)
        self._put_progress(entry, link, uid, *map(add, old[:3], counts), left, checkpoint or old.checkpoint)

    def _forget_progress(
        self, meta: ApplyContext, vhost: str, component: str, name: str, key: int, link: str
    ) -> None:
        entry = self._entries.get((vhost, component, name))
        if entry is not None and entry.record.key == key and link in entry.progress:
            self._drop_progress(entry, link)

    def _end(
        self, meta: ApplyContext, vhost: str, component: str, name: str, key: int, revision: int
    ) -> None:
        record = self.get(vhost, component, name)
        if record is not None and (record.key, record.revision) == (key, revision):
            self._parameters.apply_clear(meta, vhost, component, name)

    # -- rows

    def _update(self, meta: ApplyContext, record: LinkRecord) -> None:
        entry = self._entries.get(record[:3])
        uid = self._context.new_uid(meta) if entry is None else entry.uid
        self._put(uid, record._replace(has_run=record.has_run or not record.is_paused))

    def _put(self, uid: int, record: LinkRecord) -> None:
        self._entries.setdefault(record[:3], _Entry(uid, record)).record = record
        self._context.rows.put(RowKind.LINK, uid, record)

    def _put_progress(self, entry: _Entry, link: str, uid: int, *values: Any) -> None:
        forwarded, possible_duplicates, dropped, left, checkpoint = values
        self.note_change_count += link.startswith(NOTE_PREFIX)
        entry.progress[link] = (
            uid,
            LinkProgress(
                forwarded, possible_duplicates, dropped, None if left == NO_COUNT else left, checkpoint
            ),
        )
        self._context.rows.put(RowKind.LINK_PROGRESS, uid, (*entry.record[:3], link, *values))

    def _drop_progress(self, entry: _Entry, link: str) -> None:
        self.note_change_count += link.startswith(NOTE_PREFIX)
        self._context.rows.drop(RowKind.LINK_PROGRESS, entry.progress.pop(link)[0])

    def _drop(self, names: ParameterKey) -> None:
        if (entry := self._entries.pop(names, None)) is not None:
            for link in list(entry.progress):
                self._drop_progress(entry, link)
            self._context.rows.drop(RowKind.LINK, entry.uid)
