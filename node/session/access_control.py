"""Permission checks for a client: by its token if it has one, else by the metadata."""

from typing import TYPE_CHECKING, Protocol

from node.broker.events import EVENT_EXCHANGE, is_event_exchange
from node.errors import AccessRefused
from node.session.token_scopes import Grant, Identity

if TYPE_CHECKING:
    from collections.abc import Iterable

    from node.errors import NotAllowed
    from node.session.client import ClientSession
    from node.session.ports import NodePort


def check_access(session: "ClientSession", action: str, kind: str, name: str) -> None:
    """Raise 403 unless the user may `configure`, `write` or `read` that `queue` or `exchange`."""
    identity = Identity(session.user, session.grant)
    error = access_error(session.node, identity, session.vhost, action, kind=kind, name=name)
    if error is not None:
        raise error


def access_error(
    node: "NodePort", identity: Identity, vhost: str, action: str, *, kind: str, name: str
) -> "AccessRefused | None":
    """The 403 that `check_access` would raise, or None."""
    if identity.grant is None:
        return node.metadata.accounts.check_access(identity.user, vhost, action, kind, name)
    return identity.grant.check_access(identity.user, vhost, action, kind, name, now_ms=node.now_ms())


def check_topic(session: "ClientSession", action: str, exchange: str, routing_key: str) -> None:
    """Raise 403 unless the user may `write` or `read` with that routing key at the exchange."""
    error = topic_error(session, action, exchange, (routing_key,))
    if error is not None:
        raise error


class TopicUser(Protocol):
    """What topic permissions depend on. A `ClientSession` has it, and so has a caller of the HTTP API."""

    @property
    def node(self) -> "NodePort": ...
    @property
    def user(self) -> str: ...
    @property
    def grant(self) -> Grant | None: ...
    @property
    def vhost(self) -> str: ...
    @property
    def client_id(self) -> str | None: ...


def topic_error(
    session: TopicUser, action: str, exchange: str, routing_keys: "Iterable[str]"
) -> "AccessRefused | None":
    """403 where the user may not `write` or `read` with one of these routing keys at the exchange."""
    node, grant = session.node, session.grant
    if grant is None:
        return node.metadata.accounts.check_topic(
            session.user, session.vhost, action, exchange, routing_keys, client_id=session.client_id
        )
    record = node.metadata.topology.exchange(session.vhost, exchange)
    if record is None or record.type != "topic":
        return None
    return grant.check_topic(
        session.user,
        session.vhost,
        action,
        exchange,
        routing_keys,
        now_ms=node.now_ms(),
        client_id=session.client_id,
    )


def vhost_error(session: "ClientSession", vhost: str) -> "NotAllowed | None":
    """530 where the user may not enter the vhost."""
    node, grant = session.node, session.grant
    if grant is None or node.metadata.topology.exchange(vhost, "") is None:
        return node.metadata.accounts.check_vhost_access(session.user, vhost)
    return grant.check_vhost(session.user, vhost, node.now_ms())


def has_tag(session: "ClientSession", tag: str) -> bool:
    if session.grant is not None:
        return tag in session.grant.tags
    user = session.node.metadata.accounts.user(session.user)
    return user is not None and tag in user.tags


def check_events(session: "ClientSession", source: str) -> None:
    """Raise 403 if the source of a new binding is the event exchange, and the user may not see all vhosts.

    The permission to read is not enough: `.*` gives it, also where it was set before there were events.
    """
    if not is_event_exchange(session.vhost, source) or not session.context.options.events_need_tag:
        return
    if not has_tag(session, "monitoring") and not has_tag(session, "administrator"):
        raise AccessRefused(
            f"exchange '{EVENT_EXCHANGE}' shows all vhosts: to bind to it, give the user the tag monitoring, "
            "or set events_need_tag to false on the nodes"
        )
