"""The state of vhosts, users, permissions and limits, and its elementary changes; see
`node/broker/metadata/state.py`.
"""

from typing import Any

from cluster.replication.state_machine import Meta
from node.broker.argument_tables import decode_table
from node.broker.metadata.accounts.limits import STORED_BYTES
from node.broker.metadata.records import Owner, Permission, Scope, TopicPermission, UserRecord, VhostMetadata
from node.broker.metadata.rows import (
    FORMAT_VERSION,
    ConnectionRow,
    HeaderRow,
    LimitsRow,
    PermissionRow,
    RowKind,
    TopicRow,
    VhostMetadataRow,
)
from node.broker.metadata.vhost import Vhost
from node.broker.metadata.view import MetadataView
from node.errors import NotFound


class AccountsState(MetadataView):
    """Every `_put` and `_drop` keeps all indexes and the saved rows in step."""

    def _restore_account(self, table: RowKind, uid: int, fields: list[Any]) -> None:
        match table:
            case RowKind.VHOST:
                self._put_vhost(uid, fields[0])
            case RowKind.USER:
                self._put_user(uid, *fields)
            case RowKind.PERMISSION:
                user, vhost, *patterns = fields
                self._put_permission(PermissionRow(uid, user, vhost, Permission(*patterns)))
            case RowKind.TOPIC_PERMISSION:
                user, vhost, exchange, *patterns = fields
                self._put_topic_permission(TopicRow(uid, user, vhost, exchange, TopicPermission(*patterns)))
            case RowKind.LIMITS:
                of_user, name, limits = fields
                scope = Scope.USER if of_user else Scope.VHOST
                self._put_limits(LimitsRow(uid, scope, name, decode_table(limits)))
            case RowKind.VHOST_NOTES:
                vhost, description, tags = fields
                self._put_notes(VhostMetadataRow(uid, vhost, VhostMetadata(description, split_tags(tags))))
            case RowKind.ENTRY:
                node, session, user, vhost = fields
                self._put_entry(ConnectionRow(uid, Owner(node, session), user, vhost))

    def _new_uid(self, meta: Meta) -> int:
        """Entry index << 16 | ordinal; an entry with more than 65,536 new things borrows from the next
        index.
        """
        self._last_uid = max(self._last_uid + 1, meta.index << 16)
        self._rows.put(RowKind.HEADER, 0, HeaderRow(FORMAT_VERSION, self._last_uid))
        return self._last_uid

    def _put_vhost(self, uid: int, name: str) -> None:
        self._vhosts[name] = Vhost(uid, name, self._rows, self._version)
        self._version.increment()
        self._rows.put(RowKind.VHOST, uid, name)

    def _drop_vhost(self, host: Vhost) -> None:
        host.clear()
        for user in self._permissions:
            self._drop_permission(user, host.name)
            self._drop_topic_permissions(user, host.name)
        self._drop_limits(Scope.VHOST, host.name)
        self._drop_notes(host.name)
        del self._vhosts[host.name]
        self._version.increment()
        self._rows.drop(RowKind.VHOST, host.uid)

    def _vhost(self, name: str) -> Vhost:
        host = self._vhosts.get(name)
        if host is None:
            raise NotFound(f"no vhost '{name}'")
        return host

    def _put_user(self, uid: int, name: str, salt: bytes, password_hash: bytes, tags: str) -> None:
        record = self._users[name] = UserRecord(uid, name, salt, password_hash, split_tags(tags))
        self._permissions.setdefault(name, {})
        self._rows.put(RowKind.USER, uid, record)

    def _drop_user(self, record: UserRecord) -> None:
        for vhost in self._vhosts:
            self._drop_permission(record.name, vhost)
            self._drop_topic_permissions(record.name, vhost)
        self._drop_limits(Scope.USER, record.name)
        del self._permissions[record.name]
        del self._users[record.name]
        self._rows.drop(RowKind.USER, record.uid)

    def _put_permission(self, row: PermissionRow) -> None:
        self._permissions[row.user][row.vhost] = row
        self._version.increment()
        self._rows.put(RowKind.PERMISSION, row.uid, row)

    def _drop_permission(self, user: str, vhost: str) -> bool:
        row = self._permissions[user].pop(vhost, None)
        if row is None:
            return False
        self._version.increment()
        self._rows.drop(RowKind.PERMISSION, row.uid)
        return True

    def _user(self, name: str) -> UserRecord:
        record = self._users.get(name)
        if record is None:
            raise NotFound(f"no user '{name}'")
        return record

    def _put_topic_permission(self, row: TopicRow) -> None:
        self._topic_permissions.setdefault((row.user, row.vhost), {})[row.exchange] = row
        self._version.increment()
        self._rows.put(RowKind.TOPIC_PERMISSION, row.uid, row)

    def _drop_topic_permissions(self, user: str, vhost: str, exchange: str = "") -> None:
        """At one exchange, or (empty) at all of the vhost."""
        rows = self._topic_permissions.get((user, vhost), {})
        for row in [row for row in rows.values() if exchange in {"", row.exchange}]:
            del rows[row.exchange]
            self._version.increment()
            self._rows.drop(RowKind.TOPIC_PERMISSION, row.uid)
        if not rows:
            self._topic_permissions.pop((user, vhost), None)

    def _put_limits(self, row: LimitsRow) -> None:
        self._limits[row.scope, row.name] = row
        self._rows.put(RowKind.LIMITS, row.uid, row)
        if row.scope is Scope.VHOST:
            self._vhosts[row.name].set_storage_quota(is_needed=STORED_BYTES in row.limits)

    def _drop_limits(self, scope: Scope, name: str) -> None:
        row = self._limits.pop((scope, name), None)
        if row is not None:
            self._rows.drop(RowKind.LIMITS, row.uid)
            if scope is Scope.VHOST:
                self._vhosts[name].set_storage_quota(is_needed=False)

    def _put_notes(self, row: VhostMetadataRow) -> None:
        self._notes[row.vhost] = row
        self._rows.put(RowKind.VHOST_NOTES, row.uid, row)

    def _drop_notes(self, vhost: str) -> None:
        row = self._notes.pop(vhost, None)
        if row is not None:
            self._rows.drop(RowKind.VHOST_NOTES, row.uid)

    def _put_entry(self, row: ConnectionRow) -> None:
        self._entries.setdefault(row.owner.node, {})[row.owner.session] = row
        self._count_entry(row, 1)
        self._rows.put(RowKind.ENTRY, row.uid, row)

    def _drop_entry(self, owner: Owner) -> None:
        sessions = self._entries.get(owner.node, {})
        row = sessions.pop(owner.session, None)
        if row is not None:
            if not sessions:
                del self._entries[owner.node]
            self._count_entry(row, -1)
            self._rows.drop(RowKind.ENTRY, row.uid)

    def _count_entry(self, row: ConnectionRow, change: int) -> None:
        for key in ((Scope.USER, row.user), (Scope.VHOST, row.vhost)):
            count = self._entry_counts.get(key, 0) + change
            if count:
                self._entry_counts[key] = count
            else:
                del self._entry_counts[key]


def split_tags(tags: str) -> tuple[str, ...]:
    """Tags as commands and rows have them, with commas between."""
    return tuple(tag for tag in tags.split(",") if tag)
