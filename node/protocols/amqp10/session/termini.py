"""Scripts that resolve the source or target of a link: they check it, and declare what it implies.

What they raise refuses the link. A refused link leaves no queue of its own behind.
"""

import re
from collections.abc import Generator
from dataclasses import replace
from functools import lru_cache, partial
from typing import Any, Final, NamedTuple

from cluster.types import METADATA_GROUP
from node.broker.effects import Rejection
from node.broker.metadata import changes
from node.broker.metadata.audit.commands import Detail, detail_prefix
from node.broker.metadata.records import BindingRecord, QueueRecord
from node.broker.queues import commands
from node.broker.topics.names import TEMPORARY_KEY_PREFIX
from node.message.field_types import Table, encode_shortstr
from node.message.published_run import MANDATORY_FLAG
from node.protocols.amqp10.session import addresses, subscriptions
from node.protocols.amqp10.session.addresses import invalid_field
from node.protocols.amqp10.session.arguments import to_table
from node.protocols.amqp10.session.filters import read_filters
from node.protocols.amqp10.session.subscriptions import Subscription
from node.protocols.amqp10.wire.errors import Amqp10Error, Condition
from node.protocols.amqp10.wire.performatives import Coordinator, Source, Target
from node.protocols.amqp10.wire.reference import Destination
from node.protocols.amqp10.wire.types import Described, Symbol, Ulong
from node.session.access.access_control import require_access
from node.session.channels.channel import ClientChannel
from node.session.delivery.filtered_reader import RecordFilter
from node.session.pending_requests import Script
from node.session.publishing.uncached import check_publishable
from node.session.topology import declare, direct_reply
from node.session.topology.destinations import Path, PathKind, QueueOptions, declare_with, ensure_queue
from node.session.topology.lookup import await_metadata, find_queue, generate_name, rejection_error

TOPIC: Final = "topic"
TEMPORARY_TOPIC: Final = "temporary-topic"
VOLATILE_QUEUE: Final = "rabbitmq:volatile-queue"
CAPABILITIES: Final = ("queue", "temporary-queue", TOPIC, TEMPORARY_TOPIC, VOLATILE_QUEUE)
OUTCOMES: Final = tuple(f"amqp:{name}:list" for name in ("accepted", "rejected", "released", "modified"))
PRIORITY_PROPERTY: Final = "rabbitmq:priority"
DYNAMIC_PREFIX: Final = "amq.dyn-"
_JMS_QUEUE_KIND: Final = 0
_JMS_TOPIC_KINDS: Final = (1, 3)
"""Values of the annotation x-opt-jms-dest. A temporary queue is 2, and a temporary topic 3."""
_DELETE_ON_CLOSE: Final = Described(Ulong(0x2B), [])
_PLAIN_ADDRESS_PATTERN: Final = re.compile(rb"/exchanges/(?!amq\.default/)([^/%]{1,255})/([^/%]{0,255})")
"""An address that needs no decoding. Keys often have an id, so no cache would spare the parsing of each."""


class ResolvedTarget(NamedTuple):
    """Where the messages of a link go.

    Args:
        target: for the answer to the client.
        queue: "" unless the target is one queue.
    """

    target: Target
    destination: Destination
    queue: str = ""


class ResolvedSource(NamedTuple):
    """What the consumer of a link is started with."""

    source: Source
    queue: str
    arguments: Table
    filter: RecordFilter | None
    bound: BindingRecord | None = None
    is_exclusive: bool = False


class Terminus:
    """The node's end of one link. It owns the queue that was made for the link, if any.

    Attributes:
        missing: queues that messages of JMS have named in `to`, and that must be declared before these are published.
            The keys are the arguments of their runs, without the flags.
        subscription: the durable or shared one that the source means.
    """

    __slots__ = ("_channel", "_owned_queue", "missing", "subscription")

    def __init__(self, channel: ClientChannel) -> None:
        self._channel = channel
        self._owned_queue: QueueRecord | None = None
        self.missing: dict[bytes, Path] = {}
        self.subscription: Subscription | None = None

    def close(self) -> None:
        """Call this however the link ends. It needs no permission: the user's may have been withdrawn."""
        record, self._owned_queue = self._owned_queue, None
        if record is not None:
            submit = self._channel.session.node.submit
            submit(record.group, commands.delete_queue(0, record.uid, if_unused=False, if_empty=False))
            submit(
                METADATA_GROUP,
                detail_prefix(Detail(cause="its link has ended")) + changes.delete_queue(0, record.uid),
            )

    # Targets

    def open_target(self, target: Target | Coordinator | None) -> Generator[None, Any, ResolvedTarget]:
        if not isinstance(target, Target):
            raise invalid_field("a sender needs a target")
        target = yield from self._with_dynamic_node(target)
        if target.address is None:
            return ResolvedTarget(target, self._anonymous_destination)
        path = addresses.parse_target(target.address, is_topic=_is_topic(target))
        yield from self.check_target(path)
        by_subject = partial(_encode_destination, path, _publish_flags(path, is_topic=_is_topic(target)))
        if not path.has_key:
            return ResolvedTarget(target, lambda _to, subject, _jms_kind: by_subject(subject))
        return ResolvedTarget(target, by_subject(None), "" if path.exchange else path.key)

    def _anonymous_destination(self, to: str | None, subject: str | None, jms_kind: int | None) -> bytes:
        """The kind that JMS gives a message counts like the capability of a target."""
        if to is None:
            raise Amqp10Error(
                Condition.PRECONDITION_FAILED, "the link has no address, so a message needs 'to'"
            )
        is_topic = jms_kind in _JMS_TOPIC_KINDS
        if plain := _PLAIN_ADDRESS_PATTERN.fullmatch(to.encode()):
            exchange, key = plain.groups()
            return b"%c%b%c%b%c" % (len(exchange), exchange, len(key), key, 0 if is_topic else MANDATORY_FLAG)
        path = _parse_to(to, is_topic=is_topic)
        args = _encode_destination(
            path, _publish_flags(path, is_topic=True) if is_topic else MANDATORY_FLAG, subject
        )
        if jms_kind == _JMS_QUEUE_KIND and path.kind is PathKind.QUEUE and self.is_queue_missing(path.key):
            self.missing[args[:-1]] = path
        return args

    def is_queue_missing(self, queue: str) -> bool:
        session = self._channel.session
        is_direct_reply = queue.startswith(direct_reply.QUEUE)
        return not is_direct_reply and session.node.metadata.topology.queue(session.vhost, queue) is None

    def check_target(self, path: Path) -> Script:
        channel, session = self._channel, self._channel.session
        yield from require_access(channel, "write", "exchange", path.exchange)
        if path.exchange:
            yield from declare.check_exchange(channel, path.exchange)
            check_publishable(session, path.exchange)
        elif path.key.startswith(direct_reply.QUEUE):
            yield from declare.inspect_queue(channel, path.key)
        elif path.kind is PathKind.QUEUE:
            yield from ensure_queue(channel, path.key)
        elif path.kind is PathKind.EXISTING_QUEUE:  # it may be another connection's, unlike a source
            yield from await_metadata(channel)
            if session.node.metadata.topology.queue(session.vhost, path.key) is None:
                raise rejection_error(session, Rejection.NO_QUEUE, path.key)

    # Sources

    def open_source(
        self, source: Source | None, *, is_settled: bool, properties: dict[Any, Any] | None = None
    ) -> Generator[None, Any, ResolvedSource]:
        """`properties` are the link's. Start the consumer next, and answer with `attached`."""
        subscription = self.subscription
        if source is None:
            assert subscription is not None, "a link without a source looks one up"
            source, bound = yield from subscriptions.look_up(self._channel, subscription)
            return ResolvedSource(source, subscription.queue, {}, None, bound, subscription.is_exclusive)
        filters = read_filters(self._channel.session, source.filter or {})
        priority = (
            {"x-priority": properties[PRIORITY_PROPERTY]}
            if properties and PRIORITY_PROPERTY in properties
            else {}
        )
        arguments = to_table(filters.arguments | priority)
        if source.dynamic and VOLATILE_QUEUE in source.capabilities:
            if not is_settled or any(filters):
                raise invalid_field(f"{VOLATILE_QUEUE} needs the sender settle mode 'settled', and no filter")
            return ResolvedSource(_as_dynamic(source, None), direct_reply.QUEUE, arguments, None)
        source = yield from self._with_dynamic_node(source)
        path = addresses.parse_source(source.address or "", is_topic=_is_topic(source))
        if subscription is not None:
            if any(filters):
                raise _unsupported("a durable or shared subscription cannot have a filter")
            bound = yield from subscriptions.subscribe(self._channel, subscription, path)
            capabilities = source.capabilities + subscription.capabilities
            source = replace(source, distribution_mode="copy", capabilities=capabilities)
            return ResolvedSource(
                source, subscription.queue, arguments, None, bound, subscription.is_exclusive
            )
        if any(filters):  # a queue would take the name of the stream that is meant
            path = path._replace(kind=PathKind.EXISTING_QUEUE)
        record = yield from (
            self._declare_bound_queue(path) if path.exchange else self._find_source_queue(path)
        )
        if any(filters) and not record.settings.is_stream:
            raise _unsupported(f"only streams have filters, and '{source.address}' is none")
        mode = "copy" if path.exchange or record.settings.is_stream else "move"
        if (source.distribution_mode, mode) == ("copy", "move"):
            raise _unsupported("a queue cannot be browsed: only streams have the distribution mode 'copy'")
        return ResolvedSource(
            replace(source, distribution_mode=mode), record.name, arguments, filters.expression
        )

    def attached(self, outbound: ResolvedSource) -> Source:
        """The source for the answer. The address for direct replies is known only once their consumer runs."""
        source = outbound.source
        return replace(
            source,
            address=source.address or addresses.queue_address(self._channel.reply_to),
            outcomes=tuple(each for each in source.outcomes if each in OUTCOMES) or OUTCOMES,
        )

    def _find_source_queue(self, path: Path) -> Generator[None, Any, QueueRecord]:
        yield from require_access(self._channel, "read", "queue", path.key)
        if path.kind is PathKind.QUEUE:
            yield from ensure_queue(self._channel, path.key)
        return (yield from find_queue(self._channel, path.key))

    def _declare_bound_queue(self, path: Path) -> Generator[None, Any, QueueRecord]:
        record = yield from self._declare_owned_queue(declare.SERVER_NAME_PREFIX)
        binding = BindingRecord(record.vhost, path.exchange, record.name, False, path.key, {})
        yield from declare.bind(self._channel, binding)
        return record

    # Nodes that are made for a link

    def _with_dynamic_node[TerminusT: (Source, Target)](
        self, end: TerminusT
    ) -> Generator[None, Any, TerminusT]:
        """The terminus with the capabilities that are known here, and with a new node if it asks for one."""
        end = replace(end, capabilities=tuple(each for each in end.capabilities if each in CAPABILITIES))
        if not end.dynamic:
            return end
        if end.address:
            raise invalid_field("a dynamic source or target cannot have an address")
        if TEMPORARY_TOPIC in end.capabilities:
            key = generate_name(self._channel.session, TEMPORARY_KEY_PREFIX)
            return _as_dynamic(end, addresses.topic_address(key))
        record = yield from self._declare_owned_queue(DYNAMIC_PREFIX)
        return _as_dynamic(end, addresses.queue_address(record.name))

    def _declare_owned_queue(self, prefix: str) -> Generator[None, Any, QueueRecord]:
        """Not auto-delete: the consumers of a temporary queue of JMS come and go."""
        options = QueueOptions({"x-name-prefix": prefix}, durable=False, exclusive=True)
        name = yield from declare_with(self._channel, "", options)
        self._owned_queue = yield from find_queue(self._channel, name)
        return self._owned_queue


def _as_dynamic[TerminusT: (Source, Target)](end: TerminusT, address: str | None) -> TerminusT:
    """Whatever lifetime the client has asked for, the answer tells the one that the node has."""
    return replace(
        end,
        address=address,
        durable=0,
        expiry_policy="link-detach",
        timeout=0,
        dynamic_node_properties={Symbol("lifetime-policy"): _DELETE_ON_CLOSE},
    )


def _is_topic(end: Source | Target) -> bool:
    return TOPIC in end.capabilities or TEMPORARY_TOPIC in end.capabilities


def _publish_flags(path: Path, *, is_topic: bool) -> int:
    """JMS takes `released` for a failure, and a topic without subscribers is none."""
    return 0 if path.exchange and is_topic else MANDATORY_FLAG


_parse_to = lru_cache(1024)(addresses.parse_target)  # only valid addresses are kept, and those are short


def _encode_destination(path: Path, flags: int, subject: str | None) -> bytes:
    key = path.key if path.has_key else addresses.check_length(subject or "")
    return encode_shortstr(path.exchange) + encode_shortstr(key) + bytes((flags,))


def _unsupported(text: str) -> Amqp10Error:
    return Amqp10Error(Condition.NOT_IMPLEMENTED, text)
