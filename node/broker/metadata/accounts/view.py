"""What the topology says of vhosts, users, permissions and limits, for logins, sessions and administration."""

from collections.abc import Iterable, Iterator, Mapping

from node.broker.metadata.accounts.limits import CONNECTIONS
from node.broker.metadata.accounts.permissions import (
    allows,
    expand_variables,
    resource_access_error,
    topic_access_error,
    vhost_access_error,
)
from node.broker.metadata.records import (
    Limits,
    Owner,
    Permission,
    Scope,
    TopicPermission,
    UserRecord,
    VhostMetadata,
)
from node.broker.metadata.rows import (
    ConnectionRow,
    LimitsRow,
    MetadataRows,
    PermissionRow,
    TopicRow,
    VhostMetadataRow,
)
from node.broker.metadata.vhost import Version, Vhost
from node.errors import AccessRefused, NotAllowed

_NO_NOTES = VhostMetadata()


class AccountsView:
    """Who there is, and who may do what."""

    def __init__(self) -> None:
        self._rows = MetadataRows()
        self._version = Version()
        self._last_uid = 0
        self._vhosts: dict[str, Vhost] = {}
        self._notes: dict[str, VhostMetadataRow] = {}  # by vhost
        self._users: dict[str, UserRecord] = {}
        self._permissions: dict[str, dict[str, PermissionRow]] = {}  # user, vhost
        self._topic_permissions: dict[tuple[str, str], dict[str, TopicRow]] = {}  # (user, vhost), exchange
        self._limits: dict[tuple[Scope, str], LimitsRow] = {}
        self._entries: dict[int, dict[int, ConnectionRow]] = {}  # node, session
        self._entry_counts: dict[tuple[Scope, str], int] = {}

    # vhosts

    def vhosts(self) -> list[str]:
        """Names of all vhosts, in order of creation."""
        return list(self._vhosts)

    def vhost_metadata(self, name: str) -> VhostMetadata:
        """What people wrote about a vhost."""
        row = self._notes.get(name)
        return row.notes if row is not None else _NO_NOTES

    # users

    def user(self, name: str) -> UserRecord | None:
        """The user of this name. Check the password with passwords.verify_password."""
        return self._users.get(name)

    def users(self) -> Iterator[UserRecord]:
        """All users, in order of creation."""
        return iter(list(self._users.values()))

    def permission(self, user: str, vhost: str) -> Permission | None:
        """What the user may do in the vhost; None: not even enter."""
        row = self._permissions.get(user, {}).get(vhost)
        return row.permission if row is not None else None

    def check_vhost_access(self, user: str, vhost: str) -> NotAllowed | None:
        """530 where connection.open must be refused."""
        if vhost not in self._vhosts:
            return NotAllowed(f"vhost {vhost} not found")
        if self.permission(user, vhost) is None:
            return vhost_access_error(vhost, user)
        return None

    def vhosts_of(self, user: str) -> list[str]:
        """The vhosts that a user may enter."""
        return list(self._permissions.get(user, {}))

    def permissions(self) -> Iterator[tuple[str, str, Permission]]:
        """All permissions, as (user, vhost, permission)."""
        return iter(
            [
                (row.user, row.vhost, row.permission)
                for rows in self._permissions.values()
                for row in rows.values()
            ]
        )

    def topic_permissions(self) -> Iterator[tuple[str, str, str, TopicPermission]]:
        """All topic permissions, as (user, vhost, exchange, permission)."""
        return iter(
            [
                (row.user, row.vhost, row.exchange, row.permission)
                for rows in self._topic_permissions.values()
                for row in rows.values()
            ]
        )

    def check_access(self, user: str, vhost: str, action: str, kind: str, name: str) -> AccessRefused | None:
        """403 where the user may not do that.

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
        self, user: str, vhost: str, action: str, exchange: str, routing_keys: Iterable[str]
    ) -> AccessRefused | None:
        """403 where the user may not use one of the routing keys at a topic exchange; others know no such bounds.

        Args:
            action: write or read.
        """
        row = self._topic_permissions.get((user, vhost), {}).get(exchange)
        if row is None:
            return None
        node = self._vhosts[vhost].exchanges.get(exchange)
        if node is None or node.record.type != "topic":
            return None
        pattern = expand_variables(getattr(row.permission, action), user, vhost)
        refused = [key for key in routing_keys if not allows(pattern, key)]
        return topic_access_error(refused[0], exchange, vhost, user) if refused else None

    # limits

    def limits(self, scope: Scope, name: str) -> Limits:
        """The limits of a user or a vhost."""
        row = self._limits.get((scope, name))
        return row.limits if row is not None else {}

    def all_limits(self, scope: Scope) -> Mapping[str, Limits]:
        """The limits of all users, or of all vhosts, that have some."""
        return {name: row.limits for (of, name), row in self._limits.items() if of is scope}

    def connection_count(self, scope: Scope, name: str) -> int:
        """How many connections of a user, or to a vhost, count for its limit."""
        return self._entry_counts.get((scope, name), 0)

    def is_connection_counted(self, owner: Owner) -> bool:
        """Whether this connection counts for limits."""
        return owner.session in self._entries.get(owner.node, {})

    def counts_connections(self, user: str, vhost: str) -> bool:
        """Whether the connections of this user in this vhost must be counted."""
        return bool(self._limits) and (
            CONNECTIONS in self.limits(Scope.USER, user) or CONNECTIONS in self.limits(Scope.VHOST, vhost)
        )
