"""Permission checks for a client: by its grant if it has one (a token's, or a server's), else by the metadata."""

import re
from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Sequence
from functools import partial
from typing import Any, Final, NamedTuple, Protocol

from node.broker.events import EVENT_EXCHANGE, is_event_exchange
from node.broker.metadata.accounts.permissions import resource_access_error, topic_access_error
from node.broker.metadata.accounts.topic_patterns import PatternRule
from node.broker.metadata.changes import strip_name
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import BindingRecord
from node.broker.topics.filter_lists import LIST_PREFIX, FilterListRule
from node.broker.topics.names import SYSTEM_LEVEL, binding_key_of, has_wildcards, is_reserved, topic_of
from node.broker.topics.subscriptions import QUEUE_PREFIXES, SUBSCRIBE_INSTEAD_HINT
from node.errors import AccessRefused, NotAllowed
from node.session.access.remote_checks import decided
from node.session.access.remote_grant import RemoteGrant, RemoteRule
from node.session.access.token_scopes import ACTIONS, Grant, Identity
from node.session.clients.client import ClientSession
from node.session.clients.sequencer import Sequencer
from node.session.pending_requests import Script
from node.session.publishing.topic_routes import TOPIC_EXCHANGE

ANY_KEY: Final = "#"
"""A server answers for one routing key at a time. This one stands for all."""


class AccessSource(Protocol):
    """What the checks read of a node."""

    @property
    def metadata(self) -> MetadataMachine: ...
    def now_ms(self) -> int: ...


def require_access(script: Sequencer[Any], action: str, kind: str, name: str) -> Script:
    """Raise 403 unless the user may `configure`, `write` or `read` that `queue` or `exchange`."""
    session = script.session
    identity = Identity(session.user, session.grant)
    check = partial(access_error, session.node, identity, session.vhost, action, kind=kind, name=name)
    if check() is not None and (error := (yield from decided(script, session, check))) is not None:
        raise error


def require_any_access(script: Sequencer[Any], kind: str, name: str) -> Script:
    """Raise 403 unless the user has some permission on it. Without one, it must not learn whether it exists."""
    session = script.session
    identity = Identity(session.user, session.grant)

    def check() -> AccessRefused | None:
        error = None
        for action in ACTIONS:
            error = access_error(session.node, identity, session.vhost, action, kind=kind, name=name)
            if error is None:
                break
        return error

    if check() is not None and (error := (yield from decided(script, session, check))) is not None:
        raise error


def consume_error(
    session: ClientSession, queue: str, bound: BindingRecord | None = None
) -> AccessRefused | None:
    """403 where the user may not get the messages of a queue, or those that its own bindings bring there.

    A binding belongs to its queue, and anybody may have made it. It is the client's own only if the queue is
    exclusive, or if it was `bound` for this subscription.
    """
    node, vhost, identity = session.node, session.vhost, Identity(session.user, session.grant)
    error = access_error(node, identity, vhost, "read", kind="queue", name=queue)
    topology, keys_by_source = node.metadata.topology, defaultdict[str, list[str]](list)
    record = topology.queue(vhost, queue)
    is_own = record is not None and record.exclusive
    for binding in topology.bindings_at(vhost, queue, is_exchange=False) if is_own else filter(None, [bound]):
        keys_by_source[binding.source].append(binding.routing_key)
    for source, keys in keys_by_source.items():
        error = (
            error
            or access_error(node, identity, vhost, "read", kind="exchange", name=source)
            or topic_error(session, "read", source, keys)
            or _events_error(session, source)
        )
    return error


def check_access(session: ClientSession, action: str, kind: str, name: str) -> None:
    """The same without waiting, for a caller who knows that a server has `decided` it."""
    identity = Identity(session.user, session.grant)
    error = access_error(session.node, identity, session.vhost, action, kind=kind, name=name)
    if error is not None:
        raise error


def access_error(
    node: AccessSource, identity: Identity, vhost: str, action: str, *, kind: str, name: str
) -> AccessRefused | None:
    """The 403 that `check_access` would raise, or None.

    The queue of a subscription to topics has all that its filters match, and its name does not tell whose it is. So a
    user whom topic permissions confine has the permissions on such names for nothing but subscribing.
    """
    error = permission_error(node, identity, vhost, action, kind=kind, name=name)
    if error is not None or not strip_name(name).startswith(QUEUE_PREFIXES):
        return error
    if any(is_topic_restricted(node, identity, vhost, each) for each in ("write", "read")):
        return _subscribe_only_error(identity, vhost, kind, name)
    return None


def is_topic_restricted(node: AccessSource, identity: Identity, vhost: str, action: str) -> bool:
    """Whether a topic permission limits what the user may `write` or `read` at `amq.topic`.

    A user without any routing key has no topic permission. One who has some only for reading may write none.
    """
    permissions = topic_permissions(node, identity, vhost, action, None)
    if permissions is None:
        return False
    if isinstance(identity.grant, RemoteGrant):
        return identity.grant.has_topics and not permissions.allows(ANY_KEY)
    return bool(permissions.rules) or (
        action == "write" and is_topic_restricted(node, identity, vhost, "read")
    )


def _subscribe_only_error(identity: Identity, vhost: str, kind: str, name: str) -> AccessRefused:
    text = resource_access_error(kind, name, vhost, identity.user).text
    return AccessRefused(f"{text}: {SUBSCRIBE_INSTEAD_HINT}")


def permission_error(
    node: AccessSource, identity: Identity, vhost: str, action: str, *, kind: str, name: str
) -> AccessRefused | None:
    """The 403 of the permissions to `configure`, `write` and `read` alone."""
    if identity.grant is None:
        return node.metadata.accounts.check_access(identity.user, vhost, action, kind, name)
    return identity.grant.check_access(identity.user, vhost, action, kind, name, now_ms=node.now_ms())


def check_topic(session: ClientSession, action: str, exchange: str, routing_key: str) -> None:
    """Raise 403 unless the user may `write` or `read` with that routing key at the exchange."""
    error = topic_error(session, action, exchange, (routing_key,))
    if routing_key.startswith(SYSTEM_LEVEL) and (action, exchange) == ("write", TOPIC_EXCHANGE):
        error = error or reserved_topic_error(topic_of(routing_key))
    if error is not None:
        raise error


class Principal(Protocol):
    """Whose permissions count, and where: a client, or a caller of the HTTP API."""

    @property
    def node(self) -> AccessSource: ...
    @property
    def user(self) -> str: ...
    @property
    def grant(self) -> Grant | RemoteGrant | None: ...
    @property
    def vhost(self) -> str: ...
    @property
    def client_id(self) -> str | None: ...


def topic_error(
    session: Principal, action: str, exchange: str, routing_keys: Iterable[str]
) -> AccessRefused | None:
    """403 where the user may not `write` or `read` with one of these routing keys at the exchange."""
    node, grant = session.node, session.grant
    if not exchange:
        return _subscriber_queue_error(session, action, routing_keys)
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


def _subscriber_queue_error(session: Principal, action: str, queues: Iterable[str]) -> AccessRefused | None:
    """With a subscriber's queue in its header CC, a message to the default exchange could have any topic."""
    for name in queues:
        if name.startswith(QUEUE_PREFIXES):
            identity = Identity(session.user, session.grant)
            if is_topic_restricted(session.node, identity, session.vhost, action):
                return _subscribe_only_error(identity, session.vhost, "queue", name)
    return None


def may_write_any_key(session: Principal, exchange: str) -> bool:
    """Whether `topic_error` finds nothing in a publish to an existing exchange, whatever its keys."""
    metadata, grant = session.node.metadata, session.grant
    if grant is None:
        pattern = metadata.accounts.topic_pattern(session.user, session.vhost, "write", exchange)
        return pattern in (None, ".*", "^.*")  # `^.*$` refuses a key with a line break
    record = metadata.topology.exchange(session.vhost, exchange)
    rules: Sequence[TopicRule] = grant.topic_rules(session.vhost, "write", exchange, session.client_id)
    return (record is not None and record.type != "topic") or any(rule.allows_all for rule in rules)


class DetachedPrincipal(NamedTuple):
    """A `Principal` that does not keep a session in memory."""

    node: AccessSource
    user: str
    grant: Grant | RemoteGrant | None
    vhost: str
    client_id: str | None


def routing_key_checker(session: Principal) -> Callable[[str, str], bool]:
    """Tells for an exchange and a routing key whether topic permissions allow a publish. It may outlive the session."""
    writer = DetachedPrincipal(session.node, session.user, session.grant, session.vhost, session.client_id)
    return lambda exchange, key: topic_error(writer, "write", exchange, (key,)) is None


class TopicRule(Protocol):
    """A stored pattern or a scope of a token, as it applies to the topics of subscribers."""

    @property
    def allows_all(self) -> bool: ...

    def allows(self, topic: str) -> bool: ...

    def may_allow_longer(self, head: str) -> bool:
        """Whether it may allow a topic that has more characters after `head`. It errs only towards True."""


class TopicPermissions(NamedTuple):
    """The topics of `amq.topic` to which a client is confined. Each message is decided by its own topic."""

    user: str
    vhost: str
    rules: Sequence[TopicRule]

    @property
    def is_by_filter(self) -> bool:
        """A server decides the text of each filter instead, as in RabbitMQ: a delivery cannot wait for it."""
        return any(isinstance(rule, RemoteRule) for rule in self.rules)

    def allows(self, topic: str) -> bool:
        return any(rule.allows(topic) for rule in self.rules)

    def allows_filter_text(self, topic_filter: str) -> bool:
        """Whether the filter itself is an allowed topic, with `*` for `+`. Then most of what it matches is one."""
        return self.allows(topic_filter.replace("+", "*"))

    def may_allow_some(self, topic_filter: str) -> bool:
        """False: the filter would never deliver anything."""
        if not has_wildcards(topic_filter) or self.is_by_filter:
            return self.allows_filter_text(topic_filter)
        head = re.split("[+#]", topic_filter, maxsplit=1)[0]
        has_parent = topic_filter == f"{head}#" and bool(head[:-1]) and self.allows(head[:-1])
        return has_parent or any(rule.may_allow_longer(head) for rule in self.rules)

    def refusal(self, topic_filter: str) -> AccessRefused:
        return topic_access_error(binding_key_of(topic_filter), TOPIC_EXCHANGE, self.vhost, self.user)


def topic_permissions(
    node: AccessSource, identity: Identity, vhost: str, action: str, client_id: str | None
) -> TopicPermissions | None:
    """To `read` or `write`, until `routes_version` changes. None: no topic permission confines the client."""
    user, grant, _ = identity
    rules: Sequence[TopicRule]
    if grant is not None:
        rules = grant.topic_rules(vhost, action, TOPIC_EXCHANGE, client_id)
    elif (pattern := node.metadata.accounts.topic_pattern(user, vhost, action, TOPIC_EXCHANGE)) is not None:
        if pattern.startswith(LIST_PREFIX):
            return TopicPermissions(user, vhost, [FilterListRule(pattern, user, vhost, client_id)])
        rules = [PatternRule(pattern, action, user, vhost, client_id)]
    else:
        return None
    return None if any(rule.allows_all for rule in rules) else TopicPermissions(user, vhost, rules)


def publish_error(
    node: AccessSource, identity: Identity, vhost: str, topic: str, client_id: str | None
) -> AccessRefused | None:
    """403 where a client may not publish to a topic."""
    if error := permission_error(node, identity, vhost, "write", kind="exchange", name=TOPIC_EXCHANGE):
        return error
    permissions = topic_permissions(node, identity, vhost, "write", client_id)
    return (
        reserved_topic_error(topic)
        if permissions is None or permissions.allows(topic)
        else permissions.refusal(topic)
    )


def reserved_topic_error(topic: str) -> AccessRefused | None:
    if not is_reserved(topic):
        return None
    return AccessRefused(f"topic {topic[:100]!r} is the broker's own: publish outside {SYSTEM_LEVEL}/")


class ReadableTopics:
    """Decides whether a message may be delivered to a subscriber, by the permissions of that moment."""

    __slots__ = ("_permissions", "_routes_version", "_session")

    def __init__(self, session: Principal) -> None:
        self._session = session
        self._permissions: TopicPermissions | None = None
        self._routes_version = -1

    @property
    def key(self) -> Hashable:
        """Subscribers with equal keys may read the same topics."""
        session = self._session
        if session.grant is not None:
            return self
        pattern = session.node.metadata.accounts.topic_pattern(
            session.user, session.vhost, "read", TOPIC_EXCHANGE
        )
        return session.user, session.vhost, session.client_id if "client_id" in (pattern or "") else None

    def allows(self, topic: str) -> bool:
        """A reserved topic can be in what release 0.4.0 has stored, or have come by a binding."""
        if self._routes_version != self._session.node.metadata.routes_version:
            self._refresh()
        if topic[0] == "$" and is_reserved(topic):
            return False
        return self._permissions is None or self._permissions.allows(topic)

    def allows_each(self, topics: Sequence[str]) -> bool:
        """For the topics of a run, none of which is reserved."""
        return self.allows(topics[0]) and (
            self._permissions is None or all(map(self._permissions.allows, topics))
        )

    def allows_system_topic(self, topic: str) -> bool:
        """The same for a reserved topic that this node itself publishes."""
        if self._routes_version != self._session.node.metadata.routes_version:
            self._refresh()
        return self._permissions is None or self._permissions.allows(topic)

    def _refresh(self) -> None:
        session = self._session
        node, identity, vhost = session.node, Identity(session.user, session.grant), session.vhost
        self._routes_version = node.metadata.routes_version
        if isinstance(session.grant, RemoteGrant):
            self._permissions = None  # its filters were decided
        elif permission_error(node, identity, vhost, "read", kind="exchange", name=TOPIC_EXCHANGE):
            self._permissions = TopicPermissions(session.user, vhost, ())
        else:
            self._permissions = topic_permissions(node, identity, vhost, "read", session.client_id)


def vhost_error(session: ClientSession, vhost: str) -> NotAllowed | None:
    """530 where the user may not enter the vhost."""
    node, grant = session.node, session.grant
    if grant is None or node.metadata.topology.exchange(vhost, "") is None:
        return node.metadata.accounts.check_vhost_access(session.user, vhost)
    return grant.check_vhost(session.user, vhost, node.now_ms())


def has_tag(session: ClientSession, tag: str) -> bool:
    if session.grant is not None:
        return tag in session.grant.tags
    user = session.node.metadata.accounts.user(session.user)
    return user is not None and (tag in user.tags or tag in session.login_tags)


def check_event_binding(session: ClientSession, source: str) -> None:
    """Raise 403 if the source of a new binding has events or the firehose's copies, and the user lacks the tag.

    The permission to read is not enough: `.*` gives it, also where it was set before there were events.
    """
    if error := _events_error(session, source):
        raise error


def _events_error(session: ClientSession, source: str) -> AccessRefused | None:
    if not is_event_exchange(session.vhost, source) or not session.context.options.events_need_tag:
        return None
    if has_tag(session, "monitoring") or has_tag(session, "administrator"):
        return None
    shown = "all vhosts" if source == EVENT_EXCHANGE else "all messages of the vhost"
    return AccessRefused(
        f"exchange '{source}' shows {shown}: to bind to it, give the user the tag monitoring, "
        "or set events_need_tag to false on the nodes"
    )
