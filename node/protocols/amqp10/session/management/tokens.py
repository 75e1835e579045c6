"""The request that renews the token of a connection."""

from contextlib import suppress
from http import HTTPStatus
from typing import Any

from node.errors import AccessRefused, PreconditionFailed
from node.protocols.amqp10.session.addresses import invalid_field
from node.protocols.amqp10.session.management.bodies import HandlerScript
from node.session.access import login
from node.session.access.token_scopes import Grant
from node.session.clients.client import ClientSession
from node.session.clients.sequencer import Sequencer
from node.session.pending_requests import NoReply, Script, Task


def put(script: Sequencer[Any], body: Any) -> HandlerScript:
    """A refused token closes the connection. After a password login, it has no effect."""
    session = script.session
    if not isinstance(body, bytes):
        raise invalid_field("the body must be the token, as binary")
    if session.waiting_login is not None:
        raise PreconditionFailed("the token before this one is not checked yet")
    if isinstance(session.grant, Grant) and not session.ended:
        yield from script.shield(_renew, session, body.decode("latin-1"))
    if session.ended:
        return HTTPStatus.SERVICE_UNAVAILABLE, "the connection is closing"
    return HTTPStatus.NO_CONTENT, None


def _renew(task: Task, session: ClientSession, token: str) -> Script:
    """A script of the connection, because the link may end before the token is checked."""
    try:
        with suppress(NoReply):  # the client has gone, and its link must go on to its end
            yield from login.renew_token(task, session, token)
    except login.LoginFailed:
        session.fail(AccessRefused("the new token was refused"))
