"""Memory that the clients of a node share, and the one rule for sharing it (ADR 83).

Bytes are counted by vhost, and by user within it, so more connections do not give anybody more. When a budget is used
up, it pushes back on whoever holds most. A quarter of it is shared out equally, and a client within its share goes on.
"""

from collections import OrderedDict
from collections.abc import Hashable, Iterator, Sized
from typing import Final, NamedTuple

from node.session.clients.connection import ClientConnection

FAIR_SHARE_DIVISOR: Final = 4
"""One of so many parts of a budget is for those who hold little."""


class Tenant(NamedTuple):
    """In place of a client, for what no connection of this node holds."""

    vhost: str
    user: str = ""


NO_TENANT: Final = Tenant("")
"""For what belongs to no user. All who wait under it go in the order of their arrival."""


class Budget[Holder: Hashable]:
    """Counts what its holders take. Its user decides whether one that takes too much waits or is refused.

    Args:
        connected: all connections of the node.

    Attributes:
        holders: the vhost, the user and the bytes of each that holds any.
    """

    __slots__ = ("_by_user", "_by_vhost", "_connected", "bytes_max", "holders", "size_bytes")

    def __init__(self, bytes_max: int, connected: Sized) -> None:
        self.bytes_max = bytes_max
        self._connected = connected
        self.size_bytes = 0
        self.holders: dict[Holder, tuple[str, str, int]] = {}
        self._by_vhost: dict[str, int] = {}
        self._by_user: dict[str, dict[str, int]] = {}  # by vhost first

    def set(self, holder: Holder, session: ClientConnection | Tenant, size_bytes: int) -> None:
        """Record what a holder of this client takes in all. It is on the path of messages, so it calls nothing."""
        by_vhost, by_user = self._by_vhost, self._by_user
        if holder in self.holders:
            vhost, user, before_bytes = self.holders[holder]  # the client may have logged in since
            self.size_bytes -= before_bytes
            by_vhost[vhost] -= before_bytes
            by_user[vhost][user] -= before_bytes
            if not by_vhost[vhost]:
                del by_vhost[vhost], by_user[vhost]
            elif not by_user[vhost][user]:
                del by_user[vhost][user]
            if not size_bytes:
                del self.holders[holder]
        if size_bytes:
            vhost, user = session.vhost, session.user
            self.holders[holder] = vhost, user, size_bytes
            if vhost not in by_vhost:
                by_vhost[vhost], by_user[vhost] = 0, {}
            if user not in by_user[vhost]:
                by_user[vhost][user] = 0
            self.size_bytes += size_bytes
            by_vhost[vhost] += size_bytes
            by_user[vhost][user] += size_bytes

    def add(self, holder: Holder, session: ClientConnection | Tenant, more_bytes: int) -> None:
        """Like `set`, with the change."""
        self.set(holder, session, self.held_by(holder) + more_bytes)

    def remove(self, holder: Holder) -> None:
        if holder in self.holders:
            self.set(holder, NO_TENANT, 0)

    def held_by(self, holder: Holder) -> int:
        return self.holders[holder][2] if holder in self.holders else 0

    def is_small(self, session: ClientConnection, size_bytes: int, more_bytes: int = 0) -> bool:
        """Whether a client that holds `size_bytes` stays within its own share or its user's, if it takes more."""
        return size_bytes + more_bytes <= self.connection_share_bytes or self.is_within_share(
            session, more_bytes
        )

    @property
    def connection_share_bytes(self) -> int:
        return self.bytes_max // FAIR_SHARE_DIVISOR // (len(self._connected) or 1)

    def is_within_share(self, session: ClientConnection | Tenant, more_bytes: int = 0) -> bool:
        """Whether its user stays within its share. The vhosts that hold any have equal ones, as have their users."""
        users = self._by_user.get(session.vhost, {})
        parts = (len(self._by_vhost) + (not users)) * (len(users) + (session.user not in users))
        return (users.get(session.user, 0) + more_bytes) * parts * FAIR_SHARE_DIVISOR <= self.bytes_max

    def largest(self) -> Holder:
        """The largest holder of the largest user of the largest vhost. There must be one."""
        vhost = max(self._by_vhost, key=self._by_vhost.__getitem__)
        user = max(self._by_user[vhost], key=self._by_user[vhost].__getitem__)
        own = {holder: each[2] for holder, each in self.holders.items() if each[:2] == (vhost, user)}
        return max(own, key=own.__getitem__)


class FairQueue[Holder: Hashable]:
    """Those who wait for a budget. The vhosts take turns, as do the users of each; a user's clients go in order."""

    __slots__ = ("_by_user", "owners")

    def __init__(self) -> None:
        self.owners: dict[Holder, tuple[str, str]] = {}  # the vhost and the user of each that waits
        self._by_user: dict[str, dict[str, OrderedDict[Holder, None]]] = {}

    def __iter__(self) -> Iterator[Holder]:
        return (each for users in self._by_user.values() for own in users.values() for each in own)

    def first(self) -> Holder:
        """The one whose turn it is. There must be one."""
        users = next(iter(self._by_user.values()))
        return next(iter(next(iter(users.values()))))

    def add(self, waiter: Holder, session: ClientConnection | Tenant) -> None:
        """One that waits already keeps its place."""
        vhost, user = self.owners.setdefault(waiter, (session.vhost, session.user))
        self._by_user.setdefault(vhost, {}).setdefault(user, OrderedDict())[waiter] = None

    def eviction_candidate(self, session: ClientConnection) -> Holder | None:
        """The newest client of the user with most of them, if that user has more than this client's would have."""
        users = self._by_user
        lines: list[dict[Holder, None]] = [own for each in users.values() for own in each.values()]
        longest = max(lines, key=len) if lines else {}
        own_count = len(users.get(session.vhost, {}).get(session.user, ()))
        return next(reversed(longest)) if len(longest) > own_count + 1 else None

    def remove(self, waiter: Holder) -> None:
        """If it has waited, its user and its vhost have had their turn."""
        if waiter in self.owners:
            vhost, user = self.owners.pop(waiter)
            users = self._by_user.pop(vhost)
            own = users.pop(user)
            del own[waiter]
            if own:
                users[user] = own
            if users:
                self._by_user[vhost] = users
