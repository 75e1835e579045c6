"""`metadata.tombstones`: the records of deleted queues, until their groups have sent all that was in their outboxes.

Dead letters are routed by the record of their queue. And while there is one, their targets remember which have arrived.
The metadata cannot see an outbox, so each deleted queue gets a tombstone, and the leader of its group removes it.
"""

from collections.abc import Iterable, Iterator
from itertools import takewhile
from typing import Any, NamedTuple

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.metadata.changes import ChangeKind, unpack_uids
from node.broker.metadata.policies.lookup import PolicyLookup
from node.broker.metadata.records import QueueRecord
from node.broker.metadata.rows import RowKind
from node.broker.metadata.state.context import Handlers, MetadataContext, MetadataPart
from node.broker.metadata.stepping import each_in_steps
from node.broker.queue_arguments import settings_of
from node.broker.version import Behaviour

_EMPTY_META = ApplyContext(0, 0, 0)


class _Tombstone(NamedTuple):
    revision: int  # of the deletion, and the uid of the row
    record: QueueRecord


class Tombstones(MetadataPart):
    """A tombstone has no name in its vhost, so no client finds it."""

    ROW_KINDS = (RowKind.TOMBSTONE,)

    def __init__(self, context: MetadataContext) -> None:
        self._context = context
        self._by_uid: dict[int, _Tombstone] = {}
        self._by_group: dict[int, dict[int, None]] = {}  # by group, uid; in the order of their revisions

    def get(self, uid: int) -> QueueRecord | None:
        tombstone = self._by_uid.get(uid)
        return tombstone.record if tombstone is not None else None

    def records(self, vhost: str) -> list[QueueRecord]:
        return [record for _, record in self._by_uid.values() if record.vhost == vhost]

    @property
    def groups(self) -> Iterable[int]:
        return self._by_group.keys()

    def last_revision(self, group: int) -> int:
        """That of the newest tombstone in a group. 0: there is none."""
        uids = self._by_group.get(group)
        return self._by_uid[next(reversed(uids))].revision if uids else 0

    def uids_in(self, group: int, revision_max: int) -> Iterator[int]:
        """Those of a group's queues that were deleted up to a revision."""
        return takewhile(
            lambda uid: self._by_uid[uid].revision <= revision_max, self._by_group.get(group, ())
        )

    # -- for the machine

    def handlers(self) -> Handlers:
        return {ChangeKind.DROP_TOMBSTONES: self.apply_drop}

    def add(self, record: QueueRecord) -> None:
        if self._context.version >= Behaviour.RELEASE_1_0:
            self._drop(record.uid)  # a recovery has adopted the queue since
            self._put(self._context.new_uid(_EMPTY_META), record)

    def apply_drop(self, _meta: ApplyContext, uids: bytes) -> Steps[None]:
        return each_in_steps(unpack_uids(uids), self._drop)

    def drop_all_in(self, vhost: str) -> Steps[None]:
        """A new vhost of this name must not get the dead letters."""
        return each_in_steps([record.uid for record in self.records(vhost)], self._drop)

    def restore_row(self, _kind: RowKind, revision: int, fields: list[Any]) -> None:
        uid, vhost, name, group, table, online = fields
        lookup = PolicyLookup(self._context.vhosts[vhost].vhost_policies, settings_of(table).type, name)
        self._put(revision, QueueRecord(uid, vhost, name, group, False, False, table, None, lookup, online))

    def _put(self, revision: int, record: QueueRecord) -> None:
        fields = (record.uid, record.vhost, record.name, record.group, record.table, record.online)
        self._context.rows.put(RowKind.TOMBSTONE, revision, fields)
        self._by_uid[record.uid] = _Tombstone(revision, record)
        self._by_group.setdefault(record.group, {})[record.uid] = None

    def _drop(self, uid: int) -> None:
        if (tombstone := self._by_uid.pop(uid, None)) is None:
            return
        self._context.rows.drop(RowKind.TOMBSTONE, tombstone.revision)
        uids = self._by_group[tombstone.record.group]
        del uids[uid]
        if not uids:
            del self._by_group[tombstone.record.group]
