"""A port with several protocols, among which a client chooses by its protocol header.

Each client begins with a session of the port's own protocol, so that it is charged and timed like any other. That
session gets no byte while the header may still be another protocol's, and is replaced if it is.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from node.session.clients.client import ClientSession, SessionFactory


@dataclass(frozen=True, slots=True)
class SharedPort:
    """A `SessionFactory` for the port's `own` protocol. `others` are by protocol header."""

    own: SessionFactory
    others: Mapping[bytes, SessionFactory]

    def __call__(self, *args: Any, **kwargs: Any) -> ClientSession:
        return self.own(*args, **kwargs)

    def choose(self, received: bytes) -> SessionFactory | None:
        """None: more bytes are needed."""
        for header, sessions in self.others.items():
            if received.startswith(header):
                return sessions
        return None if any(header.startswith(received) for header in self.others) else self.own


@dataclass(slots=True)
class UndecidedClient:
    """A client of a shared port that has not sent its whole protocol header."""

    port: SharedPort
    certified_user: str | None
    received: bytes = b""
