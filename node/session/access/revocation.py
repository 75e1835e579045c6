"""Ends the deliveries that a client may no longer get. No message pays for a check.

A protocol lists its `ClientSession.read_permissions`. They are checked when a subscription begins, and again:

    stored permissions   before any delivery that follows their change on this node
    a token              when it is renewed; its expiry is a timer of the `ClientSession`
    a server's answers   when they have expired

A forbidden subscription stops at once. Telling the clients takes longer, so many of them take several ticks.
"""

from collections import deque
from collections.abc import Iterable, Mapping
from functools import partial
from itertools import islice
from typing import Final

from cluster.cluster_time import TICK_MS
from node.errors import AmqpError
from node.limits import NEVER_MS
from node.session.access.access_control import vhost_error
from node.session.access.readers import ReadPermission
from node.session.access.remote_checks import decided
from node.session.access.remote_grant import RemoteGrant
from node.session.clients.client import ClientSession
from node.session.context import SessionContext
from node.session.interfaces import RequestRefused
from node.session.pending_requests import Script, Task
from node.session.worker import Worker

CANCELS_PER_TURN_MAX: Final = 200
RECHECKS_PER_S_MAX: Final = 200
"""For so many connections a node asks the servers again. More subscribers make the interval longer, not the load."""

RevokedRead = tuple[ClientSession, ReadPermission, AmqpError]


def watch(session: ClientSession) -> None:
    """Call this when a subscription has begun."""
    readers = session.context.readers
    if session.ended:
        return
    if session.grant is None:
        readers.by_user.setdefault(session.user, {})[session.conn] = None
    elif isinstance(session.grant, RemoteGrant) and session.grant.timer_due_ms == NEVER_MS:
        readers.schedule_recheck(session.conn)


def recheck(session: ClientSession) -> None:
    """End at once what a client may not read. Its permissions are stored, or those of a token."""
    _end_forbidden(_find_forbidden(session, session.read_permissions()))


class Revocation:
    """Attributes: seen: the `Accounts.change_count` up to which the subscriptions are checked."""

    __slots__ = ("_context", "_sessions", "_stopped_subscriptions", "has_news", "seen", "timer_due_ms")

    def __init__(self, context: SessionContext, sessions: Mapping[int, ClientSession]) -> None:
        self._context = context
        self._sessions = sessions
        self._stopped_subscriptions: deque[RevokedRead] = deque()
        self.has_news = False  # call `tell_clients` in this turn
        self.seen, self.timer_due_ms = 0, NEVER_MS
        context.readers.on_recheck_due = partial(Worker(context.requests).run, self._recheck_remote_grants)

    def follow_accounts(self) -> None:
        """Stop the subscriptions that the last changes of the stored permissions forbid."""
        accounts, by_user = self._context.node.metadata.accounts, self._context.readers.by_user
        changed, self.seen = accounts.users_changed_since(self.seen), accounts.change_count
        for user in by_user if changed is None else changed:
            for session in filter(None, map(self._sessions.get, by_user.get(user, ()))):
                self._context.faults.guard(session, self._stop_forbidden, session)

    def _stop_forbidden(self, session: ClientSession) -> None:
        for _, permission, error in _find_forbidden(session, session.read_permissions()):
            if permission.consumer is not None:
                permission.consumer.suspend()
            self._stopped_subscriptions.append((session, permission, error))
            self.has_news = True

    def tell_clients(self) -> None:
        """It follows the effects of a turn: a deleted user or vhost closes its clients with its own reason."""
        self.has_news = False
        if len(self._stopped_subscriptions) > CANCELS_PER_TURN_MAX:
            self._context.timers.at(0, self)
        _end_forbidden(
            [
                self._stopped_subscriptions.popleft()
                for _ in range(min(len(self._stopped_subscriptions), CANCELS_PER_TURN_MAX))
            ]
        )

    def on_timer(self, _now_ms: int) -> None:
        self.has_news = True

    def _recheck_remote_grants(self, task: Task) -> Script:
        while unconfirmed := self._context.readers.unconfirmed:
            yield from task.next_tick()
            for conn in list(islice(unconfirmed, RECHECKS_PER_S_MAX * TICK_MS // 1000)):
                del unconfirmed[conn]
                if (session := self._sessions.get(conn)) is not None:
                    self._context.requests.run(_recheck_permissions, session, session=session)


def _recheck_permissions(task: Task, session: ClientSession) -> Script:
    """Only a refusal ends a subscription: a server that does not answer ends none."""
    grant = session.grant
    assert isinstance(grant, RemoteGrant)
    of_vhost = ReadPermission(partial(vhost_error, session, session.vhost), session.lock_out)

    def check() -> list[RevokedRead]:
        return _find_forbidden(session, [of_vhost, *session.read_permissions()])

    _end_forbidden((yield from decided(task, session, partial(grant.reconsider, check))))


def _find_forbidden(session: ClientSession, permissions: Iterable[ReadPermission]) -> list[RevokedRead]:
    return [(session, each, error) for each in permissions if (error := each.check()) is not None]


def _end_forbidden(forbidden: Iterable[RevokedRead]) -> None:
    for session, permission, error in forbidden:
        if not (session.ended or session.is_ending or session.core.closing):
            session.context.outputs.append(RequestRefused(session.conn, f"deliveries end: {error.text}"))
            session.context.faults.guard(session, permission.end, error)
