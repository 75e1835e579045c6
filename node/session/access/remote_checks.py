"""Lets a script wait for the server that decides the permissions of its client (remote_grant.py)."""

from collections.abc import Callable, Generator
from typing import Any, Final

from node.session.access.remote_grant import AccessQuestion, RemoteGrant
from node.session.clients.client import ClientSession
from node.session.interfaces import CheckAccess
from node.session.pending_requests import SHELL_PSEUDO_GROUP, Task

VALID_MS_MIN: Final = 1000
"""However old an answer is when it comes, it holds so long."""


def decided[T](script: Task, session: ClientSession, check: Callable[[], T]) -> Generator[None, Any, T]:
    """The result of `check`, once the server has answered all that it needs. It may run often, and must change nothing.

    Until the script waits again, the same check needs no question.
    """
    grant = session.grant
    if not isinstance(grant, RemoteGrant):
        return check()
    answers: dict[AccessQuestion, bool | None] = {}  # none expires meanwhile, so this ends
    while True:
        result, wanted = grant.attempt(check)
        if not wanted:
            return result
        request_id = script.request(SHELL_PSEUDO_GROUP, has_deadline=False)
        session.context.outputs.append(CheckAccess(session.conn, request_id, grant.principal, wanted))
        new, valid_ms = yield
        answers |= new
        grant.learn(answers)
        if not session.ended:
            grant.on_expiry = session.on_remote_grant_expired
            session.context.timers.after(max(valid_ms, VALID_MS_MIN), grant, session)


def is_decided(session: ClientSession, check: Callable[[], object]) -> bool:
    """Whether `decided` would not wait."""
    grant = session.grant
    return not isinstance(grant, RemoteGrant) or not grant.attempt(check)[1]
