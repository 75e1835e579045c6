"""TopologyMachine, the state machine of the metadata group: all but the messages.

Group 0 is applied on every node, so that every node knows the way of every message. A declaration is answered
when the node that the client is connected to has applied it. Handlers check first and change then; what a
client did wrong is raised as the spec's exception, caught in one place, and becomes the value of its Reply.

The state at formation: vhost `/` and user guest with password guest and all permissions.
"""

# ruff: noqa: PLR0917, ARG002 - handlers are called alike, with the fields of their command in its order

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Any

from cluster.replication.state_machine import Meta, Row
from cluster.types import transient_group_of
from node.broker.argument_tables import decode_table, encode_table
from node.broker.effects import Reply
from node.broker.events import EVENT_EXCHANGE, EVENT_VHOST, NO_DESTINATION, is_event_exchange
from node.broker.exchanges.exchange_type import ExchangeType
from node.broker.metadata.accounts.limits import QUEUES, is_reached, too_many_queues
from node.broker.metadata.accounts.passwords import GUEST_HASH, GUEST_SALT
from node.broker.metadata.changes import ChangeKind, are_valid, decode_commands
from node.broker.metadata.declare_checks import (
    changed_online,
    check_alternate,
    check_name_prefix,
    check_queue_arguments,
    check_same_exchange,
    check_same_queue,
    exchange_title,
    locked,
    queue_title,
)
from node.broker.metadata.effects import ExchangeDeclared, QueueDeclared, QueueEnd, RowsChanged
from node.broker.metadata.graph import ExchangeNode, QueueNode
from node.broker.metadata.policies.lookup import PolicyLookup
from node.broker.metadata.policies.machine import PoliciesMachine
from node.broker.metadata.records import ExchangeRecord, Owner, QueueRecord, Scope
from node.broker.metadata.vhost import Vhost
from node.broker.queue_arguments import settings_of
from node.broker.version import NEWEST, Behaviour
from node.errors import AccessRefused, AmqpError, NotFound, PreconditionFailed

RESERVED_PREFIX = "amq."

METHODS: dict[int, tuple[int, int]] = {
    ChangeKind.ENTER: (10, 40),
    ChangeKind.DECLARE_EXCHANGE: (40, 10),
    ChangeKind.DELETE_EXCHANGE: (40, 20),
    ChangeKind.BIND_EXCHANGE: (40, 30),
    ChangeKind.UNBIND_EXCHANGE: (40, 40),
    ChangeKind.DECLARE_QUEUE: (50, 10),
    ChangeKind.BIND_QUEUE: (50, 20),
    ChangeKind.DELETE_QUEUE: (50, 40),
    ChangeKind.UNBIND_QUEUE: (50, 50),
}
"""Class and method that an error names, for the commands that a client's method asks for."""
_BINDS = (ChangeKind.BIND_QUEUE, ChangeKind.BIND_EXCHANGE)
"""These may make the first binding of the event exchange, which is an event itself."""


class MetadataMachine(PoliciesMachine):
    """Group 0 on one node.

    Args:
        local_node: whose sessions get replies. It has no influence on the state.
    """

    version: int = NEWEST
    is_save_due = False  # only commands change it

    def __init__(self, local_node: int) -> None:
        super().__init__()
        self._local_node = local_node
        self.is_needed = False
        """Whether a session of this node routes by this replica; no part of the state."""
        self._handlers: dict[int, Callable[..., Any]] = {
            ChangeKind.DECLARE_EXCHANGE: self._declare_exchange,
            ChangeKind.DELETE_EXCHANGE: self._delete_exchange,
            ChangeKind.BIND_QUEUE: self._bind_queue,
            ChangeKind.UNBIND_QUEUE: self._unbind_queue,
            ChangeKind.BIND_EXCHANGE: self._bind_exchange,
            ChangeKind.UNBIND_EXCHANGE: self._unbind_exchange,
            ChangeKind.DECLARE_QUEUE: self._declare_queue,
            ChangeKind.DELETE_QUEUE: self._delete_queue,
            ChangeKind.CLOSE_SESSION: self._close_session,
            ChangeKind.ADD_VHOST: self._add_vhost,
            ChangeKind.DELETE_VHOST: self._delete_vhost,
            ChangeKind.ADD_USER: self._add_user,
            ChangeKind.DELETE_USER: self._delete_user,
            ChangeKind.SET_PERMISSIONS: self._set_permissions,
            ChangeKind.CLEAR_PERMISSIONS: self._clear_permissions,
            ChangeKind.CHANGE_QUEUE: self._change_queue,
            ChangeKind.SET_TOPIC_PERMISSION: self._set_topic_permission,
            ChangeKind.CLEAR_TOPIC_PERMISSIONS: self._clear_topic_permissions,
            ChangeKind.SET_LIMITS: self._set_limits,
            ChangeKind.NOTE_VHOST: self._note_vhost,
            ChangeKind.ENTER: self._enter,
            ChangeKind.SET_POLICY: self._set_policy,
            ChangeKind.CLEAR_POLICY: self._clear_policy,
            ChangeKind.SET_PARAMETER: self._set_parameter,
            ChangeKind.CLEAR_PARAMETER: self._clear_parameter,
        }
        self._form()

    # cluster.replication.state_machine.StateMachine

    def blank(self) -> "MetadataMachine":
        """A new machine with the state at formation."""
        return MetadataMachine(self._local_node)

    def understands(self, data: bytes, offset: int) -> bool:
        """Whether all commands in `data[offset:]` are of a known kind and have the fields of their kind."""
        return are_valid(data, offset)

    def apply(self, meta: Meta, data: bytes, offset: int) -> list[Any]:
        """Run the commands in `data[offset:]`. Raises UnknownCommand before any of them has run."""
        is_local = meta.origin == self._local_node
        self._effects = []
        for kind, (request_id, *fields) in decode_commands(data, offset):
            if is_local and (kind in _BINDS or self.has_event_bindings):
                self._rows.journal = []
            try:
                value = self._handlers[kind](meta, *fields)
            except AmqpError as error:
                error.class_id, error.method_id = METHODS.get(kind, (0, 0))
                value = error.with_traceback(None)
            self._close_journal(meta, request_id)
            if request_id and is_local:
                self._effects.append(Reply(request_id, value))
        return self._take_effects()

    def origin_gone(self, meta: Meta) -> list[Any]:
        """End all sessions of `meta.origin`."""
        if self.has_event_bindings:
            self._rows.journal = []
        sessions = self._owned.get(meta.origin, {})
        for node in [node for owned in sessions.values() for node in owned.values()]:
            self._end_queue(node, QueueEnd.ORIGIN_GONE)
        for session in list(self._entries.get(meta.origin, {})):
            self._drop_entry(Owner(meta.origin, session))
        self._close_journal(meta, 0, is_everywhere=True)
        return self._take_effects()

    def serves(self) -> bool:
        """Whether somebody here routes by this replica and wants it current."""
        return self.is_needed

    def live(self) -> Mapping[int, int]:
        """No entry's data is needed once it is applied."""
        return {}

    def take_dead(self) -> list[int]:
        """Nothing was live."""
        return []

    def checkpoint(self, *, full: bool) -> list[Row]:
        """The rows that changed since the last call. A full one repeats nothing less in the next."""
        return self._rows.all() if full else self._rows.take_changes()

    def checksums(self, start: int, size: int) -> tuple[dict[int, int], int]:
        """Sum up `size` rows, from the `start`-th on."""
        return self._rows.checksums(start, size)

    def restore(self, rows: Iterable[tuple[bytes, bytes]]) -> None:
        """Become the state that the rows describe; no rows at all are the state at formation."""
        if not self._restore(rows):
            self._form()

    @property
    def has_event_bindings(self) -> bool:
        """Whether anything is bound to the event exchange. If not, nobody makes events."""
        host = self._vhosts.get(EVENT_VHOST)
        return host is not None and bool(host.exchanges[EVENT_EXCHANGE].outgoing)

    def _close_journal(self, meta: Meta, request_id: int, *, is_everywhere: bool = False) -> None:
        rows, self._rows.journal = self._rows.journal, None
        if rows and self.has_event_bindings:
            self._effects.append(RowsChanged(rows, request_id, meta.ts, is_everywhere))

    def _take_effects(self) -> list[Any]:
        effects, self._effects = self._effects, []
        return effects

    def _form(self) -> None:
        start = Meta(0, 0, 0)
        self._add_vhost(start, "/")
        self._add_user(start, "guest", GUEST_SALT, GUEST_HASH, "administrator")
        self._set_permissions(start, "guest", "/", ".*", ".*", ".*")
        self._effects = []

    # exchanges

    def _exchange(self, host: Vhost, name: str) -> ExchangeNode | None:
        """The exchange as commands see it. Older releases have no event exchange."""
        if name == EVENT_EXCHANGE and self.version < Behaviour.RABBITMQ_4:
            return None
        return host.exchanges.get(name)

    def _find_exchange(self, host: Vhost, name: str) -> ExchangeNode:
        node = self._exchange(host, name)
        if node is None:
            raise NotFound(f"no {exchange_title(host.name, name)}")
        return node

    def _declare_exchange(
        self,
        meta: Meta,
        vhost: str,
        name: str,
        exchange_type: str,
        durable: bool,
        auto_delete: bool,
        internal: bool,
        arguments: bytes,
    ) -> ExchangeDeclared:
        host = self._vhost(vhost)
        kind = ExchangeType.find(exchange_type, self.version)
        _check_not_default(name)
        table = decode_table(arguments)
        wanted = ExchangeRecord(0, vhost, name, exchange_type, durable, auto_delete, internal, table)
        node = self._exchange(host, name)
        if node is not None:
            check_same_exchange(node.record, wanted)
            return ExchangeDeclared(node.record, created=False)
        _check_not_reserved("exchange", name)
        check_alternate(vhost, name, table)
        kind.check_arguments(table, self.version)
        record = replace(wanted, uid=self._new_uid(meta), governed=PolicyLookup(host.rules, "exchange", name))
        return ExchangeDeclared(host.add_exchange(record).record, created=True)

    def _delete_exchange(self, meta: Meta, vhost: str, name: str, if_unused: bool) -> None:
        host = self._vhost(vhost)
        _check_not_default(name)
        if name.startswith(RESERVED_PREFIX):
            raise AccessRefused(f"deletion of system {exchange_title(vhost, name)} not allowed")
        node = host.exchanges.get(name)
        if node is None:
            return
        if if_unused and node.outgoing:
            raise PreconditionFailed(f"{exchange_title(vhost, name)} in use")
        host.remove_exchange(node)

    # bindings

    def _bind_queue(
        self, meta: Meta, vhost: str, queue: str, exchange: str, key: str, arguments: bytes, session: int
    ) -> None:
        host = self._vhost(vhost)
        _check_not_default(exchange)
        source = self._find_exchange(host, exchange)
        target = host.queues.get(queue)
        if target is None:
            raise NotFound(f"no {queue_title(vhost, queue)}")
        _check_owner(target, Owner(meta.origin, session))
        self._bind(meta, host, source, target, key, arguments)

    def _bind_exchange(
        self, meta: Meta, vhost: str, destination: str, source: str, key: str, arguments: bytes
    ) -> None:
        host = self._vhost(vhost)
        _check_not_default(source)
        _check_not_default(destination)
        node = self._find_exchange(host, source)
        target = self._find_exchange(host, destination)
        if is_event_exchange(vhost, destination):
            raise AccessRefused(NO_DESTINATION)
        self._bind(meta, host, node, target, key, arguments)

    def _bind(
        self,
        meta: Meta,
        host: Vhost,
        source: ExchangeNode,
        target: QueueNode | ExchangeNode,
        key: str,
        arguments: bytes,
    ) -> None:
        source.matcher.check_binding(key, decode_table(arguments))
        host.bind(self._new_uid(meta), source, target, key, arguments)

    def _unbind_queue(
        self, meta: Meta, vhost: str, queue: str, exchange: str, key: str, arguments: bytes, session: int
    ) -> None:
        host = self._vhost(vhost)
        _check_not_default(exchange)
        binding = (False, queue, key, arguments)
        node, target = host.exchanges.get(exchange), host.queues.get(queue)
        if target is not None and node is not None and binding in node.outgoing:
            # What is not bound is unbound already, whoever asks.
            _check_owner(target, Owner(meta.origin, session))
        _unbind(host, exchange, binding)

    def _unbind_exchange(
        self, meta: Meta, vhost: str, destination: str, source: str, key: str, arguments: bytes
    ) -> None:
        host = self._vhost(vhost)
        _check_not_default(source)
        _check_not_default(destination)
        _unbind(host, source, (True, destination, key, arguments))

    # queues

    def _declare_queue(
        self,
        meta: Meta,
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
        host = self._vhost(vhost)
        if not server_named:
            _check_not_reserved("queue", name)
        table = decode_table(arguments)
        owner = Owner(meta.origin, session) if exclusive else None
        node = host.queues.get(name)
        if node is not None:
            check_same_queue(
                node.record,
                table,
                durable=durable,
                auto_delete=auto_delete,
                owner=owner,
                version=self.version,
            )
            return QueueDeclared(node.record, created=False)
        limit = self.limits(Scope.VHOST, vhost)
        if is_reached(limit, QUEUES, len(host.queues)):
            raise too_many_queues(vhost, name, limit[QUEUES])
        check_name_prefix(table)
        check_queue_arguments(vhost, name, table, durable=durable, exclusive=exclusive, version=self.version)
        if "x-name-prefix" in table:
            arguments = encode_table({key: table[key] for key in table if key != "x-name-prefix"})
        place = transient_group_of(meta.origin) if exclusive else group
        flags = (durable and not exclusive, auto_delete)
        governed = PolicyLookup(host.rules, settings_of(arguments).type, name)
        record = QueueRecord(self._new_uid(meta), vhost, name, place, *flags, arguments, owner, governed)
        self._put_queue(record)
        return QueueDeclared(record, created=True)

    def _change_queue(self, meta: Meta, vhost: str, name: str, arguments: bytes) -> QueueRecord:
        node = self._vhost(vhost).queues.get(name)
        if node is None:
            raise NotFound(f"no {queue_title(vhost, name)}")
        if node.record.exclusive:
            raise locked(node.record)
        online = encode_table(changed_online(node.record, decode_table(arguments)))
        if online != node.record.online:
            self._put_online(node, replace(node.record, online=online, changed=self._new_uid(meta)))
        return node.record

    def _delete_queue(self, meta: Meta, uid: int) -> None:
        node = self._queues.get(uid)
        if node is not None:
            self._end_queue(node, QueueEnd.DELETED)

    def _close_session(self, meta: Meta, session: int) -> None:
        for node in list(self._owned.get(meta.origin, {}).get(session, {}).values()):
            self._end_queue(node, QueueEnd.SESSION_CLOSED)
        self._drop_entry(Owner(meta.origin, session))


def _unbind(host: Vhost, source: str, key: tuple[bool, str, str, bytes]) -> None:
    node = host.exchanges.get(source)
    binding = node.outgoing.get(key) if node is not None else None
    if binding is not None:
        host.unbind(binding)


def _check_owner(queue: QueueNode, owner: Owner) -> None:
    if queue.record.owner is not None and queue.record.owner != owner:
        raise locked(queue.record)


def _check_not_default(exchange: str) -> None:
    if not exchange:
        raise AccessRefused("operation not permitted on the default exchange")


def _check_not_reserved(kind: str, name: str) -> None:
    if name.startswith(RESERVED_PREFIX):
        raise AccessRefused(f"{kind} name '{name}' contains reserved prefix 'amq.*'")
