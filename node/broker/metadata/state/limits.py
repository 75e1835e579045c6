"""`metadata.limits`: the limits of users and vhosts, and the connections that count against them."""

from collections.abc import Mapping
from typing import Any

from cluster.replication.state_machine import ApplyContext
from node.broker.argument_tables import decode_table
from node.broker.metadata.accounts.limits import CONNECTIONS, STORED_BYTES, check_connection_limit
from node.broker.metadata.changes import ChangeKind
from node.broker.metadata.effects import LimitsChanged
from node.broker.metadata.records import Limits, Owner, Scope
from node.broker.metadata.rows import ConnectionRow, LimitsRow, RowKind
from node.broker.metadata.state.accounts import Accounts
from node.broker.metadata.state.context import Handlers, MetadataContext, MetadataPart


class ResourceLimits(MetadataPart):
    ROW_KINDS = (RowKind.LIMITS, RowKind.CONNECTION)

    def __init__(self, context: MetadataContext, accounts: Accounts) -> None:
        self._context = context
        self._accounts = accounts
        self._limits: dict[tuple[Scope, str], LimitsRow] = {}
        self._connections: dict[int, dict[int, ConnectionRow]] = {}  # by node, session
        self._connection_counts: dict[tuple[Scope, str], int] = {}

    def of(self, scope: Scope, name: str) -> Limits:
        row = self._limits.get((scope, name))
        return row.limits if row is not None else {}

    def all(self, scope: Scope) -> Mapping[str, Limits]:
        """The limits of every user, or every vhost, that has any."""
        return {row.name: row.limits for row in self._limits.values() if row.scope is scope}

    def connection_count(self, scope: Scope, name: str) -> int:
        return self._connection_counts.get((scope, name), 0)

    def is_connection_counted(self, owner: Owner) -> bool:
        return owner.session in self._connections.get(owner.node, {})

    def has_connection_limit(self, user: str, vhost: str) -> bool:
        """Whether the user or the vhost has a connection limit, so that new connections must be counted."""
        return bool(self._limits) and (
            CONNECTIONS in self.of(Scope.USER, user) or CONNECTIONS in self.of(Scope.VHOST, vhost)
        )

    # -- for the machine

    def handlers(self) -> Handlers:
        return {
            ChangeKind.SET_LIMITS: self.apply_set,
            ChangeKind.COUNT_CONNECTION: self.apply_count_connection,
        }

    def apply_set(self, meta: ApplyContext, of_user: bool, name: str, table: bytes) -> None:
        context, scope = self._context, Scope.USER if of_user else Scope.VHOST
        _ = self._accounts.require_user(name) if of_user else context.require_vhost(name)
        current, revision = self._limits.get((scope, name)), context.new_uid(meta)
        merged = {**self.of(scope, name), **decode_table(table)}
        limits = {key: value for key, value in merged.items() if value is not None}
        if limits:
            self._put(LimitsRow(current.uid if current is not None else revision, scope, name, limits))
        else:
            self.drop_limits(scope, name)
        context.effects.append(LimitsChanged(scope, name))

    def apply_count_connection(
        self, meta: ApplyContext, session: int, user: str, vhost: str, is_open: bool
    ) -> None:
        owner = Owner(meta.origin, session)
        if self.is_connection_counted(owner):
            return
        if not is_open:
            check_connection_limit(
                user,
                vhost,
                (self.of(Scope.USER, user), self.of(Scope.VHOST, vhost)),
                (self.connection_count(Scope.USER, user), self.connection_count(Scope.VHOST, vhost)),
            )
        self._put_connection(ConnectionRow(self._context.new_uid(meta), owner, user, vhost))

    def drop_limits(self, scope: Scope, name: str) -> None:
        row = self._limits.pop((scope, name), None)
        if row is not None:
            self._context.rows.drop(RowKind.LIMITS, row.uid)
            if scope is Scope.VHOST:
                self._context.vhosts[name].set_storage_quota(is_needed=False)

    def drop_connection(self, owner: Owner) -> None:
        sessions = self._connections.get(owner.node, {})
        row = sessions.pop(owner.session, None)
        if row is not None:
            if not sessions:
                del self._connections[owner.node]
            self._adjust_connection_counts(row, -1)
            self._context.rows.drop(RowKind.CONNECTION, row.uid)

    def drop_node(self, node: int) -> None:
        for session in list(self._connections.get(node, {})):
            self.drop_connection(Owner(node, session))

    def restore_row(self, kind: RowKind, uid: int, fields: list[Any]) -> None:
        if kind is RowKind.LIMITS:
            of_user, name, table = fields
            self._put(LimitsRow(uid, Scope.USER if of_user else Scope.VHOST, name, decode_table(table)))
        else:
            node, session, user, vhost = fields
            self._put_connection(ConnectionRow(uid, Owner(node, session), user, vhost))

    def _put(self, row: LimitsRow) -> None:
        self._limits[row.scope, row.name] = row
        self._context.rows.put(RowKind.LIMITS, row.uid, row)
        if row.scope is Scope.VHOST:
            self._context.vhosts[row.name].set_storage_quota(is_needed=STORED_BYTES in row.limits)

    def _put_connection(self, row: ConnectionRow) -> None:
        self._connections.setdefault(row.owner.node, {})[row.owner.session] = row
        self._adjust_connection_counts(row, 1)
        self._context.rows.put(RowKind.CONNECTION, row.uid, row)

    def _adjust_connection_counts(self, row: ConnectionRow, delta: int) -> None:
        for key in ((Scope.USER, row.user), (Scope.VHOST, row.vhost)):
            count = self._connection_counts.get(key, 0) + delta
            if count:
                self._connection_counts[key] = count
            else:
                del self._connection_counts[key]
