"""What the commands about vhosts, users, permissions and limits do; see `node/broker/metadata/machine.py`."""

# ruff: noqa: PLR0917, ARG002 - handlers are called alike, with the fields of their command in its order

from typing import Any

from cluster.replication.state_machine import Meta
from node.broker.argument_tables import decode_table
from node.broker.metadata.accounts.limits import check_connection_limit
from node.broker.metadata.accounts.permissions import check_sizes
from node.broker.metadata.accounts.state import split_tags
from node.broker.metadata.effects import LimitsChanged, QueueDeleted, QueueEnd, UserChanged, VhostDeleted
from node.broker.metadata.graph import QueueNode
from node.broker.metadata.records import Owner, Permission, Scope, TopicPermission, VhostMetadata
from node.broker.metadata.rows import ConnectionRow, LimitsRow, PermissionRow, TopicRow, VhostMetadataRow
from node.broker.metadata.state import MetadataState
from node.errors import PreconditionFailed

NAME_SIZE_MAX = 255
"""Characters in the name of a vhost or user: it must fit a shortstr."""


class AccountsMachine(MetadataState):
    """The handlers. Each checks first and changes then."""

    version: int
    """Of the behaviour that the group has come to."""

    def __init__(self) -> None:
        super().__init__()
        self._effects: list[Any] = []

    def _end_queue(self, node: QueueNode, reason: QueueEnd) -> None:
        self._drop_queue(node)
        self._effects.append(QueueDeleted(node.record, reason))

    # vhosts

    def _add_vhost(self, meta: Meta, name: str) -> None:
        _check_size("vhost", name)
        if name not in self._vhosts:
            self._put_vhost(self._new_uid(meta), name)

    def _note_vhost(self, meta: Meta, name: str, description: str, tags: str) -> None:
        self._vhost(name)
        current = self._notes.get(name)
        uid = current.uid if current is not None else self._new_uid(meta)
        self._put_notes(VhostMetadataRow(uid, name, VhostMetadata(description, split_tags(tags))))

    def _delete_vhost(self, meta: Meta, name: str) -> None:
        host = self._vhost(name)
        for queue in list(host.queues.values()):
            self._end_queue(queue, QueueEnd.VHOST_DELETED)
        self._drop_vhost(host)
        self._effects.append(VhostDeleted(name))

    # users

    def _add_user(self, meta: Meta, name: str, salt: bytes, password_hash: bytes, tags: str) -> None:
        _check_size("user", name)
        current = self._users.get(name)
        uid = current.uid if current is not None else self._new_uid(meta)
        self._put_user(uid, name, salt, password_hash, tags)
        self._effects.append(UserChanged(name, deleted=False))

    def _delete_user(self, meta: Meta, name: str) -> None:
        self._drop_user(self._user(name))
        self._effects.append(UserChanged(name, deleted=True))

    def _set_permissions(
        self, meta: Meta, user: str, vhost: str, configure: str, write: str, read: str
    ) -> None:
        self._user(user)
        self._vhost(vhost)
        # Whether they compile is for those who make commands (permissions.py).
        check_sizes(configure, write, read, version=self.version)
        current = self._permissions[user].get(vhost)
        uid = current.uid if current is not None else self._new_uid(meta)
        self._put_permission(PermissionRow(uid, user, vhost, Permission(configure, write, read)))
        self._effects.append(UserChanged(user, deleted=False))

    def _clear_permissions(self, meta: Meta, user: str, vhost: str) -> None:
        self._user(user)
        if self._drop_permission(user, vhost):
            self._effects.append(UserChanged(user, deleted=False))

    def _set_topic_permission(
        self, meta: Meta, user: str, vhost: str, exchange: str, write: str, read: str
    ) -> None:
        self._user(user)
        self._vhost(vhost)
        check_sizes(write, read, version=self.version)
        current = self._topic_permissions.get((user, vhost), {}).get(exchange)
        uid = current.uid if current is not None else self._new_uid(meta)
        self._put_topic_permission(TopicRow(uid, user, vhost, exchange, TopicPermission(write, read)))

    def _clear_topic_permissions(self, meta: Meta, user: str, vhost: str, exchange: str) -> None:
        self._user(user)
        self._vhost(vhost)
        self._drop_topic_permissions(user, vhost, exchange)

    # limits

    def _set_limits(self, meta: Meta, of_user: bool, name: str, table: bytes) -> None:
        scope = Scope.USER if of_user else Scope.VHOST
        _ = self._user(name) if of_user else self._vhost(name)
        current, revision = self._limits.get((scope, name)), self._new_uid(meta)
        changed = {**self.limits(scope, name), **decode_table(table)}
        limits = {key: value for key, value in changed.items() if value is not None}
        if limits:
            uid = current.uid if current is not None else revision
            self._put_limits(LimitsRow(uid, scope, name, limits))
        else:
            self._drop_limits(scope, name)
        self._effects.append(LimitsChanged(scope, name))

    def _enter(self, meta: Meta, session: int, user: str, vhost: str, is_in: bool) -> None:
        if session in self._entries.get(meta.origin, {}):
            return
        if not is_in:
            check_connection_limit(
                user,
                vhost,
                (self.limits(Scope.USER, user), self.limits(Scope.VHOST, vhost)),
                (self.connection_count(Scope.USER, user), self.connection_count(Scope.VHOST, vhost)),
            )
        self._put_entry(ConnectionRow(self._new_uid(meta), Owner(meta.origin, session), user, vhost))


def _check_size(kind: str, name: str) -> None:
    if not 0 < len(name) <= NAME_SIZE_MAX:
        raise PreconditionFailed(f"{kind} name must have 1 to {NAME_SIZE_MAX} characters")
