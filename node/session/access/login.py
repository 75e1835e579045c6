"""The login of a client of any protocol: who it is, and whether it may enter its vhost.

A protocol runs `authenticate`, `admit` and `enter` in this order, in one script or in several, and words what they
raise. A script that waits here ends with its session.

The shell verifies the password or token (node/auth/authenticator.py), because that takes threads and the network.
"""

from collections.abc import Generator
from functools import partial
from typing import Any

from cluster.types import METADATA_GROUP
from node.connection.lifecycle import Login
from node.errors import AccessRefused, AmqpError, ResourceError
from node.session.access import connection_limits, revocation
from node.session.access.access_control import vhost_error
from node.session.access.remote_checks import decided
from node.session.access.remote_grant import RemoteGrant
from node.session.access.token_scopes import Grant, Identity, is_token
from node.session.clients import client_events
from node.session.clients.client import ClientSession
from node.session.flow_control.charges import Charge
from node.session.interfaces import NOT_LOOPBACK, CheckLogin, LoginRefused
from node.session.pending_requests import Script, Task


class LoginFailed(AccessRefused):
    """It is in the log already. The client must not learn its text, which may be a `TryLater`."""


def prepare(script: Task, session: ClientSession, charge: Charge) -> Script:
    """For a protocol that must know the users and vhosts to read a client's credentials. Raises ResourceError."""
    charge_memory(session, charge)
    yield from _await_current_metadata(script, session)


def authenticate(script: Task, session: ClientSession, credentials: Login, charge: Charge) -> Script:
    """Give the session its user. `charge` is for what the client has sent, which cannot wait: the node has it already.

    Raises LoginFailed, or ResourceError if memory is short.
    """
    charge_memory(session, charge)
    session.user = credentials.user
    ticket = session.context.tickets.redeem(credentials.password)
    answer = (yield from _verify(script, session, credentials)) if ticket is None else ticket
    if isinstance(answer, str):
        raise refuse(session, answer)
    session.user, session.grant, session.login_tags = answer
    if ticket is None:
        _check_loopback(session)  # a token names its user only now
    client_events.login_checked(session)


def _verify(script: Task, session: ClientSession, credentials: Login) -> Generator[None, Any, Identity | str]:
    if not (session.context.options.takes_tokens and is_token(credentials.password)):
        _check_loopback(session)
    yield from _await_current_metadata(script, session)
    return (yield from _ask_authenticator(script, session, credentials))


def refuse(session: ClientSession, reason: str) -> LoginFailed:
    """Report a failed login to the log and as an event. Returns the error to raise."""
    session.log(reason)
    client_events.login_checked(session, reason)
    return LoginFailed(reason)


def admit(script: Task, session: ClientSession, vhost: str) -> Script:
    """Raise NotAllowed if the user may not enter the vhost, or a connection limit is reached."""
    yield from _await_current_metadata(script, session)
    if (error := (yield from _decide_vhost_access(script, session, vhost))) is not None:
        raise error
    if connection_limits.is_counted(session, vhost):
        # No deadline: a client waits for its vhost as long as there is no majority.
        connection_limits.submit(session, script.request(METADATA_GROUP, has_deadline=False), vhost)
        if isinstance(reply := (yield from _wait(script, session)), AmqpError):
            raise reply
        _check_vhost(session, vhost)  # access may have been revoked meanwhile


def enter(session: ClientSession, vhost: str) -> None:
    """From now on the client is in its vhost, and counts as connected."""
    context = session.context
    session.vhost = vhost
    session.traffic = context.counters.protocol_traffic(session.protocol_label, vhost)
    session.churn.connection_created += 1
    client_events.connection_created(session)
    context.throttles.apply_limits(session)
    session.watch_token()


def renew_token(script: Task, session: ClientSession, token: str) -> Script:
    """Adopt the scopes of a new token of the same user, also for running subscriptions. Raises LoginFailed."""
    answer: Identity | str = "the new secret is no token"
    if is_token(token):
        yield from _await_current_metadata(script, session)
        answer = yield from _ask_authenticator(
            script, session, Login(session.handshake.mechanism, session.user, token)
        )
    if isinstance(answer, Identity) and _principal(answer) != _principal(
        Identity(session.user, session.grant)
    ):
        answer = "the new token is another user's"
    elif isinstance(answer, Identity) and not isinstance(answer.grant, Grant):
        answer = "another backend than OAuth 2 has taken the new token"
    if isinstance(answer, str):
        session.context.outputs.append(LoginRefused(session.conn, session.user, answer))
        raise LoginFailed(answer)
    session.grant = answer.grant
    session.reset_plans()
    session.watch_token()
    revocation.recheck(session)


def reverify_password(script: Task, session: ClientSession, credentials: Login) -> Script:
    """Verify a password that a client shows after its login. Its permissions stay as they are. Raises LoginFailed."""
    if isinstance(answer := (yield from _verify(script, session, credentials)), str):
        session.context.outputs.append(LoginRefused(session.conn, session.user, answer))
        raise LoginFailed(answer)


def charge_memory(session: ClientSession, charge: Charge) -> None:
    """Charge what the client has sent in its handshake. Raises ResourceError."""
    if refusal := session.context.memory.take(session, charge):
        raise ResourceError(refusal)


def _await_current_metadata(script: Task, session: ClientSession) -> Script:
    """Wait until the metadata of this node is current; see metadata_sync.py."""
    session.waiting_login = script
    yield from session.context.metadata_sync.await_current(script)
    session.waiting_login = None


def _decide_vhost_access(
    script: Task, session: ClientSession, vhost: str
) -> Generator[None, Any, AmqpError | None]:
    session.waiting_login = script
    error = yield from decided(script, session, partial(vhost_error, session, vhost))
    session.waiting_login = None
    return error


def _ask_authenticator(
    script: Task, session: ClientSession, credentials: Login
) -> Generator[None, Any, Identity | str]:
    """Ask the shell, while the metadata is current. Returns who the client is, or why it is refused."""
    answer = yield from session.once(script, "login", _check_login(script, session, credentials))
    if isinstance(answer, Identity) and isinstance(answer.grant, RemoteGrant):
        session.note_effect(None)  # only this process can ask its server
    return answer


def _check_login(
    script: Task, session: ClientSession, credentials: Login
) -> Generator[None, Any, Identity | str]:
    mechanism, user, password, vhost = credentials
    address = session.peer.rpartition(":")[0]
    session.context.outputs.append(
        CheckLogin(session.conn, mechanism, user, password, address, vhost, session.client_id or "")
    )
    answer: Identity | str = yield from _wait(script, session)
    return answer


def _wait(script: Task, session: ClientSession) -> Generator[None, Any, Any]:
    session.waiting_login = script
    value = yield
    session.waiting_login = None
    return value


def _check_vhost(session: ClientSession, vhost: str) -> None:
    if error := vhost_error(session, vhost):
        raise error


def _check_loopback(session: ClientSession) -> None:
    if session.user in session.context.options.loopback_users and not session.is_loopback:
        raise refuse(session, NOT_LOOPBACK)


def _principal(identity: Identity) -> tuple[str, str]:
    """The name alone is not enough: it may be an application's, or the one that the client gave."""
    return identity.user, identity.grant.subject if identity.grant else ""
