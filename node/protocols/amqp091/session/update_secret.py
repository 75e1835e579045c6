"""connection.update-secret: a client whose token is about to expire sends the next one, and its connection goes on."""

from typing import TYPE_CHECKING

from node.errors import CommandInvalid, NotAllowed
from node.protocols.amqp091.wire.methods import ConnectionUpdateSecret, ConnectionUpdateSecretOk
from node.session.ports import CheckLogin, LoginRefused
from node.session.token_scopes import Identity, is_token

if TYPE_CHECKING:
    from node.protocols.amqp091.session.session import AmqpSession

_IDS = (ConnectionUpdateSecret.class_id, ConnectionUpdateSecret.method_id)


def update(session: "AmqpSession", secret: bytes) -> None:
    """Have a new token checked. If the client logged in with a password, nothing changes, as in RabbitMQ."""
    if session.grant is None:
        session.amqp.send(0, ConnectionUpdateSecretOk())
        return
    if session.is_renewing:
        session.fail(CommandInvalid("the secret before this one is not checked yet", *_IDS))
        return
    token = secret.decode("latin-1")
    if not is_token(token):
        updated(session, "the new secret is no token")
        return
    session.is_renewing = True
    session.shared.outputs.append(
        CheckLogin(session.conn, session.amqp.mechanism, session.user, token, session.host)
    )


def updated(session: "AmqpSession", answer: Identity | str) -> None:
    """Go on with what the new token allows, or end the connection. Args: answer: a text says why it was refused."""
    session.is_renewing = False
    if isinstance(answer, Identity) and _person(answer) != _person(Identity(session.user, session.grant)):
        answer = "the new token is another user's"
    if isinstance(answer, str):
        session.shared.outputs.append(LoginRefused(session.conn, session.user, answer))
        session.fail(NotAllowed("New secret was refused by one of the backends", *_IDS))
        return
    session.grant = answer.grant
    session.plans = session.shared.plans_of(session)
    session.amqp.send(0, ConnectionUpdateSecretOk())
    session.touch()


def _person(identity: Identity) -> tuple[str, str]:
    """The name alone is not enough: it may be an application's, or the one that the client gave."""
    return identity.user, identity.grant.subject if identity.grant else ""
