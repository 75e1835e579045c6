"""Durable and shared subscriptions to topics, as JMS maps them to links. Each is a bound queue with a known name.

    jms-subscription:CLIENT:NAME    durable, shared or not
    jms-shared:CLIENT:NAME          shared, and deleted with its last consumer

CLIENT is the container id, or empty for a `global` subscription. NAME is the link's. Nothing else is stored, so the
permissions, limits and policies of queues apply.
"""

import re
from collections.abc import Generator
from functools import partial
from hashlib import sha256
from typing import Any, Final, NamedTuple

from node.broker.metadata.records import BindingRecord
from node.errors import PreconditionFailed, ResourceError
from node.limits import NAME_BYTES_MAX
from node.protocols.amqp10.session.addresses import parse_source
from node.protocols.amqp10.wire.errors import Amqp10Error, Condition
from node.protocols.amqp10.wire.performatives import Attach, Source
from node.session.access.access_control import consume_error, require_access
from node.session.access.remote_checks import decided
from node.session.clients.sequencer import Sequencer
from node.session.flow_control import charges
from node.session.pending_requests import Script
from node.session.publishing.topic_routes import TOPIC_EXCHANGE
from node.session.topology import declare
from node.session.topology.destinations import Path, PathKind, QueueOptions, declare_and_bind, ensure_queue
from node.session.topology.lookup import await_metadata, find_queue

SHARED: Final = "shared"
GLOBAL: Final = "global"
_DURABLE_QUEUE_OPTIONS: Final = QueueOptions({"x-queue-type": "classic"})
"""The default type of a vhost may be the stream, whose readers begin at its end."""
_VOLATILE_QUEUE_OPTIONS: Final = QueueOptions(
    {**_DURABLE_QUEUE_OPTIONS.arguments, "x-expires": 60_000}, durable=False, auto_delete=True
)
"""It expires if its first consumer never starts."""
_CHARS_TO_ESCAPE: Final = re.compile("[%:\0-\x1f]")
_UNSETTLED_STATE: Final = 2


class Subscription(NamedTuple):
    """`capabilities` are `SHARED` and `GLOBAL`, as far as the client has asked for them."""

    queue: str
    is_durable: bool
    is_exclusive: bool
    capabilities: tuple[str, ...]

    @property
    def in_use_error(self) -> Amqp10Error:
        text = f"the subscription '{self.queue}' has another consumer: close that first"
        return Amqp10Error(Condition.RESOURCE_LOCKED, text)


def subscription_of(attach: Attach, container_id: str) -> Subscription | None:
    """The one that a receiver asks for, if any. Without a source, it looks up a durable subscription."""
    source = attach.source
    asked = attach.desired_capabilities if source is None else source.capabilities
    capabilities = tuple(each for each in (SHARED, GLOBAL) if each in asked)
    is_durable = source is None or bool(source.durable and source.expiry_policy == "never")
    if source is not None and not ((is_durable or SHARED in asked) and _is_exchange(source)):
        return None
    # The links of one connection need different names, so those that share a subscription have suffixes.
    name = attach.name.partition("|")[0] if capabilities else attach.name
    queue = queue_name(None if GLOBAL in asked else container_id, name, is_durable=is_durable)
    return Subscription(queue, is_durable, source is None or SHARED not in asked, capabilities)


def _is_exchange(source: Source) -> bool:
    try:
        return bool(parse_source(source.address or "", is_topic="topic" in source.capabilities).exchange)
    except Amqp10Error:  # it is dynamic, or will be refused
        return False


def queue_name(client_id: str | None, name: str, *, is_durable: bool) -> str:
    """No two subscriptions have the same: escaping yields neither a lone % nor %%. It must never change."""
    escape = partial(_CHARS_TO_ESCAPE.sub, lambda match: f"%{ord(match[0]):02X}")
    client = "" if client_id is None else escape(client_id) or "%"
    whole = f"jms-{'subscription' if is_durable else 'shared'}:{client}:{escape(name)}".encode()
    digest = "%%" + sha256(whole).hexdigest()[:32] if len(whole) > NAME_BYTES_MAX else ""
    return whole[: NAME_BYTES_MAX - len(digest)].decode(errors="ignore") + digest


def subscribe(
    script: Sequencer[Any], subscription: Subscription, path: Path
) -> Generator[None, Any, BindingRecord]:
    """Create or resume it."""
    queue, options = (
        subscription.queue,
        _DURABLE_QUEUE_OPTIONS if subscription.is_durable else _VOLATILE_QUEUE_OPTIONS,
    )
    yield from require_access(script, "read", "queue", queue)
    yield from declare_and_bind(
        script, path, queue, options, partial(_ensure_topic_queue, subscription, path)
    )
    return BindingRecord(script.session.vhost, path.exchange, queue, False, path.key, {})


def _ensure_topic_queue(
    subscription: Subscription, path: Path, script: Sequencer[Any], name: str, options: QueueOptions
) -> Generator[None, Any, str]:
    """A subscription to another topic is replaced, as JMS demands. An operator may have added bindings."""
    yield from await_metadata(script)
    if _has_other_topic(script, name, path):
        yield from require_access(script, "configure", "queue", name)
        if refusal := (yield from script.session.context.memory.admit(script, charges.QUEUE)):
            raise ResourceError(refusal)  # before anything is deleted
        if _has_other_topic(script, name, path):  # or another consumer has replaced it meanwhile
            yield from unsubscribe(script, subscription)
    yield from ensure_queue(script, name, options)
    return name


def _has_other_topic(script: Sequencer[Any], queue: str, path: Path) -> bool:
    bindings = script.session.node.metadata.topology.bindings_at(
        script.session.vhost, queue, is_exchange=False
    )
    topics = [(each.source, each.routing_key) for each in bindings]
    return bool(topics) and (path.exchange, path.key) not in topics


def look_up(
    script: Sequencer[Any], subscription: Subscription
) -> Generator[None, Any, tuple[Source, BindingRecord | None]]:
    """Raises 404 if there is no such subscription. One that has lost its binding is found too."""
    session, queue = script.session, subscription.queue
    yield from require_access(script, "read", "queue", queue)
    yield from find_queue(script, queue)
    bound = next(session.node.metadata.topology.bindings_at(session.vhost, queue, is_exchange=False), None)
    if error := (yield from decided(script, session, partial(consume_error, session, queue, bound))):
        raise error
    capabilities = ("topic", *subscription.capabilities)
    address = _address_of(queue, bound)
    return Source(
        address, _UNSETTLED_STATE, "never", distribution_mode="copy", capabilities=capabilities
    ), bound


def _address_of(queue: str, bound: BindingRecord | None) -> str:
    if bound is None:
        kind, names = PathKind.EXISTING_QUEUE, [queue]
    elif bound.source == TOPIC_EXCHANGE and bound.routing_key:
        kind, names = PathKind.TOPIC, [bound.routing_key]
    else:
        kind, names = PathKind.EXCHANGE, [bound.source, bound.routing_key]
    address = "/".join([kind.value, *(each.replace("/", "%2F") for each in names)])
    return address.encode(errors="replace").decode()


def unsubscribe(script: Sequencer[Any], subscription: Subscription) -> Script:
    try:
        yield from declare.delete_queue(script, subscription.queue, if_unused=True, if_empty=False)
    except PreconditionFailed:
        raise subscription.in_use_error from None
