"""`metadata.accounts`: users, their permissions, and the access checks that follow from them."""

# ruff: noqa: ARG002 - every handler takes `meta` and the fields of its command, in order

from collections import Counter, deque
from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from typing import Any, Final, Self

from cluster.replication.state_machine import ApplyContext
from node.broker.metadata.accounts.passwords import OTHER_SLOW_ALGORITHMS, uses_algorithm
from node.broker.metadata.accounts.permissions import (
    allows,
    check_pattern_sizes,
    resource_access_error,
    topic_access_error,
    vhost_access_error,
)
from node.broker.metadata.accounts.topic_patterns import allows_key
from node.broker.metadata.changes import ChangeKind
from node.broker.metadata.effects import UserChanged
from node.broker.metadata.records import Permission, TopicPermission, UserRecord
from node.broker.metadata.rows import PermissionRow, RowKind, TopicPermissionRow
from node.broker.metadata.sites import STANDBY_TAG
from node.broker.metadata.state.context import (
    Handlers,
    MetadataContext,
    MetadataPart,
    check_name_size,
    split_tags,
)
from node.broker.topics.filter_lists import is_filter_list
from node.broker.version import Behaviour
from node.errors import AccessRefused, NotAllowed, NotFound
from node.sizes import Holder, Sizes

CHANGES_KEPT: Final = 1024


class Accounts(MetadataPart):
    """`change_count` rises with each change of a user or its permissions. It is not replicated, and never reset."""

    ROW_KINDS = (RowKind.USER, RowKind.PERMISSION, RowKind.TOPIC_PERMISSION, RowKind.STANDBY_TAG)

    def __init__(self, context: MetadataContext) -> None:
        self._context = context
        self._users: dict[str, UserRecord] = {}
        self._users_by_algorithm = {each: set[str]() for each in OTHER_SLOW_ALGORITHMS}
        self._standby_users: dict[str, int] = {}  # whose tag counts, with the uid of the row that says so
        self._permissions: dict[str, dict[str, PermissionRow]] = {}  # by user, vhost
        self._topic_permissions: dict[
            tuple[str, str], dict[str, TopicPermissionRow]
        ] = {}  # by (user, vhost), exchange
        self._topic_permission_counts: Counter[tuple[str, str]] = Counter()  # by vhost and exchange
        self.change_count = 0
        self._changed_users: deque[str] = deque(maxlen=CHANGES_KEPT)  # the users of the last changes

    def users_changed_since(self, change_count: int) -> list[str] | None:
        """The users whom the changes after that count concern. None: any user."""
        count = self.change_count - change_count
        if count > len(self._changed_users):
            return None
        return list(dict.fromkeys(islice(reversed(self._changed_users), count)))

    def user(self, name: str) -> UserRecord | None:
        return self._users.get(name)

    def users(self) -> Iterator[UserRecord]:
        """All users, in order of creation."""
        return iter(list(self._users.values()))

    @property
    def other_slow_algorithms(self) -> list[str]:
        """Those that any user has."""
        return [algorithm for algorithm, names in self._users_by_algorithm.items() if names]

    def standby_refusal(self, user: UserRecord) -> str | None:
        """Why the tag `standby` of a user does not count.

        It lets a user read everything, and older releases took any word for a tag. So it must have been given since it
        has had that meaning, and to an account that is good for nothing else.
        """
        if user.name not in self._standby_users:
            return "it was given before all nodes knew its meaning: delete the user, and add it again"
        if len(user.tags) > 1 or self._permissions[user.name]:
            return "the user has other tags or permissions: give the standby an account of its own"
        return None

    def permission(self, user: str, vhost: str) -> Permission | None:
        """None if the user has no access to the vhost."""
        row = self._permissions.get(user, {}).get(vhost)
        return row.permission if row is not None else None

    def permissions_in(self, user: str, vhost: str) -> tuple[object, ...]:
        """The permissions and topic permissions, to be compared."""
        return (self.permission(user, vhost), *self._topic_permissions.get((user, vhost), {}).values())

    def check_vhost_access(self, user: str, vhost: str) -> NotAllowed | None:
        """The 530 if connection.open must be refused."""
        if vhost not in self._context.vhosts:
            return NotAllowed(f"vhost {vhost} not found")
        if self.permission(user, vhost) is None:
            return vhost_access_error(vhost, user)
        return None

    def vhosts_of(self, user: str) -> list[str]:
        return list(self._permissions.get(user, {}))

    def permissions(self) -> Iterator[tuple[str, str, Permission]]:
        return iter(
            [
                (row.user, row.vhost, row.permission)
                for rows in self._permissions.values()
                for row in rows.values()
            ]
        )

    def topic_permission(self, user: str, vhost: str, exchange: str) -> TopicPermission | None:
        """Also if the exchange is missing, or of another type."""
        row = self._topic_permissions.get((user, vhost), {}).get(exchange)
        return None if row is None else row.permission

    def topic_permission_rows(self, user: str, vhost: str) -> Mapping[str, TopicPermissionRow]:
        """By exchange."""
        return self._topic_permissions.get((user, vhost), {})

    def has_topic_permissions(self, vhost: str, exchange: str) -> bool:
        """Whether any user has one for this name."""
        return (vhost, exchange) in self._topic_permission_counts

    def topic_permissions(self) -> Iterator[tuple[str, str, str, TopicPermission]]:
        return iter(
            [
                (row.user, row.vhost, row.exchange, row.permission)
                for rows in self._topic_permissions.values()
                for row in rows.values()
            ]
        )

    def check_access(self, user: str, vhost: str, action: str, kind: str, name: str) -> AccessRefused | None:
        """The 403 if the user's permissions deny an action.

        Args:
            action: configure, write or read.
            kind: queue or exchange.
            name: '' is the default exchange, which patterns know as amq.default.
        """
        permission = self.permission(user, vhost)
        pattern = getattr(permission, action) if permission is not None else ""
        is_allowed = allows(pattern, name or "amq.default")
        return None if is_allowed else resource_access_error(kind, name, vhost, user)

    def check_topic(
        self,
        user: str,
        vhost: str,
        action: str,
        exchange: str,
        routing_keys: Iterable[str],
        *,
        client_id: str | None = None,
    ) -> AccessRefused | None:
        """The 403 if topic permissions deny `action` (write or read) for a routing key. Only for topic exchanges."""
        pattern = self.topic_pattern(user, vhost, action, exchange)
        if pattern is None:
            return None
        for key in routing_keys:
            if not allows_key(pattern, action, key, user=user, vhost=vhost, client_id=client_id):
                return topic_access_error(key, exchange, vhost, user)
        return None

    def topic_pattern(self, user: str, vhost: str, action: str, exchange: str) -> str | None:
        """None: no topic permission confines the user at this exchange."""
        row = self._topic_permissions.get((user, vhost), {}).get(exchange)
        if row is None:
            return None
        node = self._context.vhosts[vhost].exchanges.get(exchange)
        if node is None or node.record.type != "topic":
            return None
        return row.permission.read if action == "read" else row.permission.write

    def require_user(self, name: str) -> UserRecord:
        record = self._users.get(name)
        if record is None:
            raise NotFound(f"no user '{name}'")
        return record

    # -- for the machine

    def handlers(self) -> Handlers:
        return {
            ChangeKind.ADD_USER: self.apply_add_user,
            ChangeKind.SET_PERMISSIONS: self.apply_set_permissions,
            ChangeKind.CLEAR_PERMISSIONS: self.apply_clear_permissions,
            ChangeKind.SET_TOPIC_PERMISSION: self.apply_set_topic_permission,
            ChangeKind.CLEAR_TOPIC_PERMISSIONS: self.apply_clear_topic_permissions,
        }

    def apply_add_user(
        self, meta: ApplyContext, name: str, salt: bytes, password_hash: bytes, tags: str
    ) -> None:
        check_name_size("user", name)
        current = self._users.get(name)
        uid = current.uid if current is not None else self._context.new_uid(meta)
        self._put_user(uid, name, salt, password_hash, tags)
        had_tag = current is not None and STANDBY_TAG in current.tags
        if STANDBY_TAG not in self._users[name].tags:
            self._drop_standby_tag(name)
        elif not had_tag and self._context.version >= Behaviour.RELEASE_1_0:
            self._put_standby_tag(self._context.new_uid(meta), name)
        self._context.effects.append(UserChanged(name, deleted=False))

    def apply_set_permissions(self, meta: ApplyContext, user: str, vhost: str, *patterns: str) -> None:
        self.require_user(user)
        self._context.require_vhost(vhost)
        # The submitter has checked that they compile: releases may differ on that, and replicas must not.
        check_pattern_sizes(*patterns, version=self._context.version)
        current = self._permissions[user].get(vhost)
        uid = current.uid if current is not None else self._context.new_uid(meta)
        self._put_permission(uid, user, vhost, *patterns)
        self._context.effects.append(UserChanged(user, deleted=False))

    def apply_clear_permissions(self, meta: ApplyContext, user: str, vhost: str) -> None:
        self.require_user(user)
        if self._drop_permission(user, vhost):
            self._context.effects.append(UserChanged(user, deleted=False))

    def apply_set_topic_permission(
        self, meta: ApplyContext, user: str, vhost: str, exchange: str, *patterns: str
    ) -> None:
        self.require_user(user)
        self._context.require_vhost(vhost)
        version = self._context.version
        # Lists may be longer, and the submitter has checked how long.
        has_lists = version >= Behaviour.RELEASE_0_5
        check_pattern_sizes(
            *[each for each in patterns if not (has_lists and is_filter_list(each))], version=version
        )
        current = self._topic_permissions.get((user, vhost), {}).get(exchange)
        uid = current.uid if current is not None else self._context.new_uid(meta)
        self._put_topic_permission(uid, user, vhost, exchange, *patterns)

    def apply_clear_topic_permissions(self, meta: ApplyContext, user: str, vhost: str, exchange: str) -> None:
        self.require_user(user)
        self._context.require_vhost(vhost)
        self._drop_topic_permissions(user, vhost, exchange)

    def drop_permissions_in(self, vhost: str) -> None:
        for user in self._permissions:
            self._drop_permission(user, vhost)
            self._drop_topic_permissions(user, vhost)

    def drop_permissions_of(self, user: str) -> None:
        for vhost in self._context.vhosts:
            self._drop_permission(user, vhost)
            self._drop_topic_permissions(user, vhost)

    def drop_user(self, record: UserRecord) -> None:
        """Remove a user who has no permissions left."""
        del self._permissions[record.name]
        del self._users[record.name]
        for names in self._users_by_algorithm.values():
            names.discard(record.name)
        self._drop_standby_tag(record.name)
        self._count_change(record.name)
        self._context.rows.drop(RowKind.USER, record.uid)

    def adopt(self, other: Self) -> None:
        other.change_count += self.change_count + 1
        super().adopt(other)

    def restore_row(self, kind: RowKind, uid: int, fields: list[Any]) -> None:
        if kind is RowKind.USER:
            self._put_user(uid, *fields)
        elif kind is RowKind.PERMISSION:
            self._put_permission(uid, *fields)
        elif kind is RowKind.STANDBY_TAG:
            self._put_standby_tag(uid, *fields)
        else:
            self._put_topic_permission(uid, *fields)

    def _count_change(self, user: str) -> None:
        self._changed_users.append(user)
        self.change_count += 1

    def _put_user(self, uid: int, name: str, salt: bytes, password_hash: bytes, tags: str) -> None:
        record = self._users[name] = UserRecord(uid, name, salt, password_hash, split_tags(tags))
        for algorithm, names in self._users_by_algorithm.items():
            if uses_algorithm(record, algorithm):
                names.add(name)
            else:
                names.discard(name)
        self._permissions.setdefault(name, {})
        self._count_change(name)
        self._context.rows.put(RowKind.USER, uid, record)

    def _put_standby_tag(self, uid: int, name: str) -> None:
        self._standby_users[name] = uid
        self._context.rows.put(RowKind.STANDBY_TAG, uid, (name,))

    def _drop_standby_tag(self, name: str) -> None:
        if name in self._standby_users:
            self._context.rows.drop(RowKind.STANDBY_TAG, self._standby_users.pop(name))

    def _put_permission(self, uid: int, user: str, vhost: str, *patterns: str) -> None:
        row = self._permissions[user][vhost] = PermissionRow(uid, user, vhost, Permission(*patterns))
        self._context.routes_version.increment()
        self._count_change(user)
        self._context.rows.put(RowKind.PERMISSION, uid, row)

    def _drop_permission(self, user: str, vhost: str) -> bool:
        row = self._permissions[user].pop(vhost, None)
        if row is None:
            return False
        self._context.routes_version.increment()
        self._count_change(user)
        self._context.rows.drop(RowKind.PERMISSION, row.uid)
        return True

    def _put_topic_permission(self, uid: int, user: str, vhost: str, exchange: str, *patterns: str) -> None:
        row = TopicPermissionRow(uid, user, vhost, exchange, TopicPermission(*patterns))
        rows = self._topic_permissions.setdefault((user, vhost), {})
        self._topic_permission_counts[vhost, exchange] += exchange not in rows
        rows[exchange] = row
        self._context.routes_version.increment()
        self._count_change(user)
        self._context.rows.put(RowKind.TOPIC_PERMISSION, uid, row)

    def _drop_topic_permissions(self, user: str, vhost: str, exchange: str = "") -> None:
        """An empty `exchange` stands for all exchanges of the vhost."""
        rows = self._topic_permissions.get((user, vhost), {})
        for row in [row for row in rows.values() if exchange in {"", row.exchange}]:
            del rows[row.exchange]
            self._topic_permission_counts[vhost, row.exchange] -= 1
            if not self._topic_permission_counts[vhost, row.exchange]:
                del self._topic_permission_counts[vhost, row.exchange]
            self._context.routes_version.increment()
            self._count_change(user)
            self._context.rows.drop(RowKind.TOPIC_PERMISSION, row.uid)
        if not rows:
            self._topic_permissions.pop((user, vhost), None)

    def count_memory(self, sizes: Sizes) -> None:
        super().count_memory(sizes)
        sizes.measure(Holder.DEFINITIONS, self._changed_users)
