"""Rules for publishes, dead letters and requests: check permissions, and tell a group of a queue before you use it."""

from typing import TYPE_CHECKING

from node.broker.events import EVENT_EXCHANGE, is_event_exchange
from node.broker.metadata.records import QueueRecord
from node.broker.queues import commands
from node.broker.version import Behaviour
from node.errors import AccessRefused
from node.session.token_scopes import Identity

if TYPE_CHECKING:
    from collections.abc import Iterable

    from node.broker.metadata.machine import MetadataMachine
    from node.errors import NotAllowed
    from node.session.client import ClientSession
    from node.session.context import SessionContext
    from node.session.ports import NodePort

ENSURED_MAX = 65536
"""A node remembers for so many queues that it has told their groups of them. If there are more, it forgets all."""


def check_access(session: "ClientSession", action: str, kind: str, name: str) -> None:
    """Raise 403 unless the user may `configure`, `write` or `read` that `queue` or `exchange`."""
    who = Identity(session.user, session.grant)
    error = access_error(session.node, who, session.vhost, action, kind=kind, name=name)
    if error is not None:
        raise error


def access_error(
    node: "NodePort", who: Identity, vhost: str, action: str, *, kind: str, name: str
) -> "AccessRefused | None":
    """403 where somebody may not do that. Args: as `check_access` has them."""
    if who.grant is None:
        return node.metadata.check_access(who.user, vhost, action, kind, name)
    return who.grant.check_access(who.user, vhost, action, kind, name, now_ms=node.now_ms())


def check_topic(session: "ClientSession", action: str, exchange: str, routing_key: str) -> None:
    """Raise 403 unless the user may `write` or `read` with that routing key at the exchange."""
    error = topic_error(session, action, exchange, (routing_key,))
    if error is not None:
        raise error


def topic_error(
    session: "ClientSession", action: str, exchange: str, routing_keys: "Iterable[str]"
) -> "AccessRefused | None":
    """403 where the user may not `write` or `read` with one of these routing keys at the exchange."""
    node, grant = session.node, session.grant
    if grant is None:
        return node.metadata.check_topic(session.user, session.vhost, action, exchange, routing_keys)
    record = node.metadata.exchange(session.vhost, exchange)
    if record is None or record.type != "topic":
        return None
    return grant.check_topic(
        session.user, session.vhost, action, exchange, routing_keys, now_ms=node.now_ms()
    )


def vhost_error(session: "ClientSession", vhost: str) -> "NotAllowed | None":
    """530 where the user may not enter the vhost."""
    node, grant = session.node, session.grant
    if grant is None or node.metadata.exchange(vhost, "") is None:
        return node.metadata.check_vhost_access(session.user, vhost)
    return grant.check_vhost(session.user, vhost, node.now_ms())


def has_tag(session: "ClientSession", tag: str) -> bool:
    """Whether the user has a tag."""
    if session.grant is not None:
        return tag in session.grant.tags
    user = session.node.metadata.user(session.user)
    return user is not None and tag in user.tags


def check_events(session: "ClientSession", source: str) -> None:
    """Raise 403 if the source of a new binding is the event exchange, and the user may not see all vhosts.

    The permission to read is not enough: `.*` gives it, also where it was set before there were events.
    """
    if not is_event_exchange(session.vhost, source) or not session.shared.options.events_need_tag:
        return
    if not has_tag(session, "monitoring") and not has_tag(session, "administrator"):
        raise AccessRefused(
            f"exchange '{EVENT_EXCHANGE}' shows all vhosts: to bind to it, give the user the tag monitoring, "
            "or set events_need_tag to false on the nodes"
        )


def ensure(shared: "SessionContext", record: QueueRecord) -> None:
    """Make sure that the group of a queue knows the queue. Call this before a command that names the queue.

    A declaration writes only to the metadata, so the group may not have heard of the queue. Each node tells the group
    once. If the group does not have the queue later, the queue was deleted, and must not be created again.
    """
    ensured = shared.ensured
    if record.uid in ensured or shared.node.knows_queue(record.group, record.uid):
        return
    if len(ensured) >= ENSURED_MAX:
        ensured.clear()
    create(shared, record)


def create(shared: "SessionContext", record: QueueRecord) -> None:
    """Create the queue in its group. If the group has it already, this counts as use of the queue (x-expires)."""
    shared.ensured[record.uid] = None
    shared.node.submit(record.group, creation(shared.node.metadata, record))


def options_for(
    node: "NodePort", groups: tuple[int, ...], options: commands.MessageOptions
) -> commands.MessageOptions:
    """The options of messages, without what one of their groups does not know yet during an upgrade."""
    if options.bcc and not all(node.has_version(group, Behaviour.RABBITMQ_4) for group in groups):
        return options._replace(bcc=b"")
    return options


def creation(topology: "MetadataMachine", record: QueueRecord) -> commands.Parts:
    """The commands that create a queue in its group, with the arguments that are in force."""
    config = commands.QueueConfig(record.durable, record.exclusive, record.auto_delete, record.table)
    created = commands.create_queue(0, record.uid, config.encode())
    current = topology.queue_by_uid(record.uid)
    is_changed = current is not None and current.effective_arguments != current.table
    return created + follow(topology, record.uid, 0) if is_changed else created


def follow(topology: "MetadataMachine", uid: int, request_id: int) -> commands.Parts:
    """The command that tells the group of a queue which arguments are in force. The queue must be in the metadata.

    A group may hear of it from several nodes, and follows the one that knows the newest metadata.
    """
    record = topology.queue_by_uid(uid)
    assert record is not None, "who asks has just looked"
    return commands.change_queue(request_id, uid, topology.revision, record.effective_arguments)
