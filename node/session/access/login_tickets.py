"""Passwords for one login, by which the node's own clients act for a user whose password nobody has."""

from typing import Final

from node.limits import HANDSHAKE_TIMEOUT_MS
from node.session.access.token_scopes import Identity
from node.session.interfaces import NodeInterface

VALID_MS: Final = 2 * HANDSHAKE_TIMEOUT_MS


class LoginTickets:
    """A ticket never leaves its process. It stands for who the client is, or for why it is refused."""

    __slots__ = ("_issued", "_node")

    def __init__(self, node: NodeInterface) -> None:
        self._node = node
        self._issued: dict[str, tuple[int, Identity | str]] = {}  # with its expiry; oldest first

    def issue(self, answer: Identity | str) -> str:
        self._expire()
        ticket = self._node.random_bytes(24).hex()
        self._issued[ticket] = (self._node.now_ms() + VALID_MS, answer)
        return ticket

    def redeem(self, password: str) -> Identity | str | None:
        """None: it is no ticket, or no longer."""
        self._expire()
        return self._issued.pop(password)[1] if password in self._issued else None

    def _expire(self) -> None:
        while self._issued and self._issued[oldest := next(iter(self._issued))][0] <= self._node.now_ms():
            del self._issued[oldest]
