"""Connections that count for the limit of their user, or of their vhost.

The metadata group counts them, so that the limit holds for all nodes together. Only connections with a limit cost an
entry of its log. A connection counts until its session is closed in that group.

The HTTP API's internal clients do not count, so that operators can still work at a limit.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.metadata.records import Owner

if TYPE_CHECKING:
    from node.session.client import ClientSession


class PendingAdmission:
    """Waits until the metadata has counted a connection, or refused it."""

    __slots__ = ("_vhost", "session")

    def __init__(self, session: "ClientSession", vhost: str) -> None:
        self.session = session
        self._vhost = vhost

    def answered(self, value: object) -> None:
        self.session.counted(self._vhost, value)

    def expired(self) -> None:
        """There is no deadline: a client waits for its vhost as long as there is no majority."""
        raise AssertionError

    def abandoned(self) -> None:
        """Nothing to do: the connection is being closed."""


def count(session: "ClientSession", vhost: str) -> None:
    """Have a connection counted that wants to enter a vhost; `session.counted` gets the result."""
    request_id = session.requests.issue(PendingAdmission(session, vhost), METADATA_GROUP, has_deadline=False)
    _submit(session, request_id, vhost, is_open=False)


def count_open(sessions: "Iterable[ClientSession]") -> None:
    """A limit has changed: count also those connections that were open before there was one."""
    for session in sessions:
        metadata, owner = session.node.metadata, Owner(session.node.node_id, session.id)
        is_exempt = session.ended or session.is_internal or metadata.limits.is_connection_counted(owner)
        if not is_exempt and metadata.limits.counts_connections(session.user, session.vhost):
            _submit(session, 0, session.vhost, is_open=True)


def _submit(session: "ClientSession", request_id: int, vhost: str, *, is_open: bool) -> None:
    session.may_own = True  # its session must be closed in the metadata group
    session.node.submit(
        METADATA_GROUP, changes.count_connection(request_id, session.id, session.user, vhost, is_open=is_open)
    )
