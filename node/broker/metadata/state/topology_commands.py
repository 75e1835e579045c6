"""The commands that declare, bind and delete exchanges and queues."""

# ruff: noqa: PLR0917, ARG002 - every handler takes `meta` and the fields of its command, in order

from dataclasses import replace

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from cluster.types import transient_group_of
from node.broker.argument_tables import decode_table, encode_table
from node.broker.events import EXCHANGE_VERSIONS_MIN, NOT_A_DESTINATION_TEXT, is_event_exchange
from node.broker.exchanges.exchange_type import ExchangeType
from node.broker.metadata.accounts.limits import QUEUES, is_reached, too_many_queues
from node.broker.metadata.changes import LEGACY_IMPORT_SESSION, ChangeKind
from node.broker.metadata.declare_checks import (
    are_valid_as_given,
    check_alternate,
    check_name_prefix,
    check_not_default,
    check_queue_arguments,
    check_same_exchange,
    check_same_queue,
    describe_exchange,
    describe_queue,
    locked_error,
    merge_online_arguments,
    refuse_temporary_stream,
)
from node.broker.metadata.effects import ExchangeDeclared, QueueDeclared, QueueEndReason
from node.broker.metadata.graph import ExchangeNode, QueueNode
from node.broker.metadata.policies.lookup import PolicyLookup
from node.broker.metadata.records import RESERVED_PREFIX, ExchangeRecord, Owner, QueueRecord, Scope
from node.broker.metadata.state.context import Handlers, MetadataContext, MetadataPart
from node.broker.metadata.state.limits import ResourceLimits
from node.broker.metadata.state.moves import Moves
from node.broker.metadata.state.topology import Topology
from node.broker.metadata.vhost import Vhost
from node.broker.version import Behaviour
from node.errors import AccessRefused, NotFound, PreconditionFailed


class TopologyCommands(MetadataPart):
    """Validates each command by AMQP's rules, with RabbitMQ's error texts, and then changes the `Topology`."""

    def __init__(
        self, context: MetadataContext, topology: Topology, limits: ResourceLimits, moves: Moves
    ) -> None:
        self._moves = moves
        self._context = context
        self._topology = topology
        self._limits = limits

    def handlers(self) -> Handlers:
        return {
            ChangeKind.DECLARE_EXCHANGE: self.apply_declare_exchange,
            ChangeKind.DELETE_EXCHANGE: self.apply_delete_exchange,
            ChangeKind.BIND_QUEUE: self.apply_bind_queue,
            ChangeKind.UNBIND_QUEUE: self.apply_unbind_queue,
            ChangeKind.BIND_EXCHANGE: self.apply_bind_exchange,
            ChangeKind.UNBIND_EXCHANGE: self.apply_unbind_exchange,
            ChangeKind.DECLARE_QUEUE: self.apply_declare_queue,
            ChangeKind.CHANGE_QUEUE: self.apply_change_queue,
            ChangeKind.DELETE_QUEUE: self.apply_delete_queue,
        }

    # exchanges

    def _exchange(self, host: Vhost, name: str) -> ExchangeNode | None:
        """The exchange as commands see it. Older releases lack some of the built-in ones."""
        if self._context.version < EXCHANGE_VERSIONS_MIN.get(name, 0):
            return None
        return host.exchanges.get(name)

    def _require_exchange(self, host: Vhost, name: str) -> ExchangeNode:
        node = self._exchange(host, name)
        if node is None:
            raise NotFound(f"no {describe_exchange(host.name, name)}")
        return node

    def apply_declare_exchange(
        self,
        meta: ApplyContext,
        vhost: str,
        name: str,
        exchange_type: str,
        durable: bool,
        auto_delete: bool,
        internal: bool,
        arguments: bytes,
    ) -> ExchangeDeclared:
        host = self._context.require_vhost(vhost)
        kind = ExchangeType.find(exchange_type, self._context.version)
        check_not_default(name)
        table = decode_table(arguments)
        requested = ExchangeRecord(0, vhost, name, exchange_type, durable, auto_delete, internal, table)
        node = self._exchange(host, name)
        if node is not None:
            check_same_exchange(node.record, requested)
            self._context.existing_entity_uid = node.record.uid
            return ExchangeDeclared(node.record, created=False)
        _check_not_reserved("exchange", name)
        check_alternate(vhost, name, table)
        kind.check_arguments(table, self._context.version)
        record = replace(
            requested,
            uid=self._context.new_uid(meta),
            policy_lookup=PolicyLookup(host.vhost_policies, "exchange", name),
        )
        return ExchangeDeclared(host.add_exchange(record).record, created=True)

    def apply_delete_exchange(
        self, meta: ApplyContext, vhost: str, name: str, if_unused: bool
    ) -> Steps[None]:
        host = self._context.require_vhost(vhost)
        check_not_default(name)
        if name.startswith(RESERVED_PREFIX):
            raise AccessRefused(f"deletion of system {describe_exchange(vhost, name)} not allowed").explained(
                "name", f"exchanges whose names begin with '{RESERVED_PREFIX}' belong to the broker, and stay"
            )
        node = host.exchanges.get(name)
        if node is None:
            return
        if if_unused and node.outgoing:
            raise PreconditionFailed(f"{describe_exchange(vhost, name)} in use")
        yield from host.remove_exchange(node)

    # bindings

    def apply_bind_queue(
        self,
        meta: ApplyContext,
        vhost: str,
        queue: str,
        exchange: str,
        key: str,
        arguments: bytes,
        session: int,
    ) -> None:
        host = self._context.require_vhost(vhost)
        check_not_default(exchange)
        source = self._require_exchange(host, exchange)
        target = host.queues.get(queue)
        if target is None:
            raise NotFound(f"no {describe_queue(vhost, queue)}")
        _check_owner(target, (meta.origin, session))
        self._bind(meta, host, source, target, key, arguments)

    def apply_bind_exchange(
        self, meta: ApplyContext, vhost: str, destination: str, source: str, key: str, arguments: bytes
    ) -> None:
        host = self._context.require_vhost(vhost)
        check_not_default(source)
        check_not_default(destination)
        node = self._require_exchange(host, source)
        target = self._require_exchange(host, destination)
        if is_event_exchange(vhost, destination):
            raise AccessRefused(NOT_A_DESTINATION_TEXT.format(destination))
        self._bind(meta, host, node, target, key, arguments)

    def _bind(
        self,
        meta: ApplyContext,
        host: Vhost,
        source: ExchangeNode,
        target: QueueNode | ExchangeNode,
        key: str,
        arguments: bytes,
    ) -> None:
        source.matcher.check_binding(key, decode_table(arguments))
        if not host.bind(self._context.new_uid(meta), source, target, key, arguments):
            found = source.outgoing[isinstance(target, ExchangeNode), target.record.name, key, arguments]
            self._context.existing_entity_uid = found.uid

    def apply_unbind_queue(
        self,
        meta: ApplyContext,
        vhost: str,
        queue: str,
        exchange: str,
        key: str,
        arguments: bytes,
        session: int,
    ) -> Steps[None]:
        host = self._context.require_vhost(vhost)
        check_not_default(exchange)
        binding = (False, queue, key, arguments)
        node, target = host.exchanges.get(exchange), host.queues.get(queue)
        if target is not None and node is not None and binding in node.outgoing:
            # Unbinding what is not bound succeeds for any session.
            _check_owner(target, (meta.origin, session))
        return _unbind(host, exchange, binding)

    def apply_unbind_exchange(
        self, meta: ApplyContext, vhost: str, destination: str, source: str, key: str, arguments: bytes
    ) -> Steps[None]:
        host = self._context.require_vhost(vhost)
        check_not_default(source)
        check_not_default(destination)
        return _unbind(host, source, (True, destination, key, arguments))

    # queues

    def apply_declare_queue(
        self,
        meta: ApplyContext,
        vhost: str,
        name: str,
        durable: bool,
        exclusive: bool,
        auto_delete: bool,
        server_named: bool,
        arguments: bytes,
        group: int,
        session: int,
    ) -> QueueDeclared:
        host = self._context.require_vhost(vhost)
        if not server_named:
            _check_not_reserved("queue", name)
        table = decode_table(arguments)
        owner = Owner(meta.origin, session) if exclusive else None
        version = self._context.version
        if session == LEGACY_IMPORT_SESSION:
            version = min(version, Behaviour.RELEASE_1_0)
        node = host.queues.get(name)
        if node is not None:
            check_same_queue(
                node.record, table, durable=durable, auto_delete=auto_delete, owner=owner, version=version
            )
            self._context.existing_entity_uid = node.record.uid
            return QueueDeclared(node.record, created=False)
        limit = self._limits.of(Scope.VHOST, vhost)
        if limit and is_reached(limit, QUEUES, len(host.queues)):
            raise too_many_queues(vhost, name, limit[QUEUES])
        if not are_valid_as_given(arguments, version, durable=durable, exclusive=exclusive):
            check_name_prefix(table)
            if version >= Behaviour.RELEASE_0_5:
                refuse_temporary_stream(
                    vhost, name, table, auto_delete=auto_delete, server_named=server_named
                )
            check_queue_arguments(vhost, name, table, durable=durable, exclusive=exclusive, version=version)
            if "x-name-prefix" in table:
                arguments = encode_table({key: table[key] for key in table if key != "x-name-prefix"})
        if exclusive:
            group, durable = transient_group_of(meta.origin), False
        uid, place = self._context.new_uid(meta), self._moves.shard_for
        record = self._topology.add_queue(
            uid, host, name, group, durable, auto_delete, arguments, owner, place, version=version
        )
        return QueueDeclared(record, created=True)

    def apply_change_queue(self, meta: ApplyContext, vhost: str, name: str, arguments: bytes) -> QueueRecord:
        node = self._context.require_vhost(vhost).queues.get(name)
        if node is None:
            raise NotFound(f"no {describe_queue(vhost, name)}")
        if node.record.exclusive:
            raise locked_error(node.record)
        online = encode_table(
            merge_online_arguments(node.record, decode_table(arguments), self._context.version)
        )
        if online != node.record.online:
            self._topology.put_online_arguments(
                node, replace(node.record, online=online, changed=self._context.new_uid(meta))
            )
        return node.record

    def apply_delete_queue(self, meta: ApplyContext, uid: int) -> Steps[None]:
        if self._topology.queue_by_uid(uid) is not None:
            yield from self._topology.drop_queue(uid, QueueEndReason.DELETED)


def _unbind(host: Vhost, source: str, key: tuple[bool, str, str, bytes]) -> Steps[None]:
    node = host.exchanges.get(source)
    binding = node.outgoing.get(key) if node is not None else None
    if binding is not None:
        yield from host.unbind(binding)


def _check_owner(queue: QueueNode, owner: tuple[int, int]) -> None:
    if queue.record.owner is not None and queue.record.owner != owner:
        raise locked_error(queue.record)


def _check_not_reserved(kind: str, name: str) -> None:
    if name.startswith(RESERVED_PREFIX):
        raise AccessRefused(f"{kind} name '{name}' contains reserved prefix 'amq.*'").explained(
            "name", f"names that begin with '{RESERVED_PREFIX}' are reserved for the broker: choose another"
        )
