"""`metadata.topology`: exchanges, queues and bindings of all vhosts, and the routing of messages through them.

Iterators copy what they walk, so the topology may change while a caller consumes one.
"""

from collections.abc import Callable, Iterator, KeysView, Mapping, Sequence
from dataclasses import replace
from itertools import chain, islice
from typing import Any

from cluster.replication.steps import Steps
from node.broker.argument_tables import decode_table, intern_table
from node.broker.events import EVENT_EXCHANGE, EVENT_VHOST, TRACE_EXCHANGE
from node.broker.exchanges.exchange_type import KeyIndex
from node.broker.exchanges.routable import RoutableMessage
from node.broker.exchanges.topic import Topic
from node.broker.metadata.declare_checks import describe_exchange, describe_queue, locked_error
from node.broker.metadata.effects import QueueDeleted, QueueEndReason
from node.broker.metadata.graph import (
    IMPLICIT_UID,
    Binding,
    BindingKey,
    ExchangeNode,
    QueueNode,
)
from node.broker.metadata.policies.lookup import PolicyLookup
from node.broker.metadata.records import BindingRecord, ExchangeRecord, Owner, QueueRecord, RouteTrace
from node.broker.metadata.rows import DECLARED_SINCE_1_1_BIT, OnlineArgumentsRow, RowKind
from node.broker.metadata.state.context import MetadataContext, MetadataPart
from node.broker.metadata.state.tombstones import Tombstones
from node.broker.metadata.vhost import Vhost
from node.broker.queue_arguments import OLD_QUEUE_VERSION, settings_of
from node.broker.version import Behaviour
from node.errors import NotFound, SoftError

STEP_QUEUES = 8


class Topology(MetadataPart):
    """Indexes the queues across vhosts; each `Vhost` holds its own graph. `TopologyCommands` validates changes."""

    ROW_KINDS = (RowKind.EXCHANGE, RowKind.QUEUE, RowKind.BINDING, RowKind.ONLINE)

    def __init__(self, context: MetadataContext, tombstones: Tombstones) -> None:
        self._context = context
        self._tombstones = tombstones
        self._vhosts = context.vhosts
        self._queues: dict[int, QueueNode] = {}
        self._by_group: dict[int, dict[int, None]] = {}  # by group, uid
        # Exclusive queues by node, session, uid.
        self._exclusive_by_owner: dict[int, dict[int, dict[int, QueueNode]]] = {}
        self.on_put: list[Callable[[QueueRecord], None]] = []  # each gets a new or changed queue
        self.on_dropping: list[Callable[[int], Steps[None]]] = []  # each gets the uid of a queue that will go
        self.on_drop: list[Callable[[int], None]] = []  # each gets the uid of a queue that is gone
        self.on_opening = context.routes_version.on_opening

    @property
    def has_event_bindings(self) -> bool:
        """Whether anything is bound to the event exchange. If not, no events are generated."""
        host = self._vhosts.get(EVENT_VHOST)
        return host is not None and bool(host.exchanges[EVENT_EXCHANGE].outgoing)

    def clear_route_caches(self) -> None:
        """That is local to a replica."""
        for host in self._vhosts.values():
            host.clear_route_cache()

    def take_costly_visits(self, vhost: str) -> int:
        """See `Vhost.costly_visits`. That is local to a replica."""
        if (host := self._vhosts.get(vhost)) is None:
            return 0
        visits, host.costly_visits = host.costly_visits, 0
        return visits

    def is_trace_key_bound(self, vhost: str, routing_key: str) -> bool:
        """Whether a binding of the firehose's exchange matches a key."""
        matcher = self._vhosts[vhost].exchanges[TRACE_EXCHANGE].matcher
        assert isinstance(matcher, Topic)
        return any(node.bound for node in matcher.trie.reached(routing_key))

    def exchange(self, vhost: str, name: str) -> ExchangeRecord | None:
        """The exchange of this name; '' is the default exchange."""
        host = self._vhosts.get(vhost)
        node = host.exchanges.get(name) if host is not None else None
        return node.record if node is not None else None

    def exchanges(self, vhost: str) -> Iterator[ExchangeRecord]:
        """The exchanges of a vhost, the default exchange first. That of the firehose only while it is in use."""
        host = self._vhosts.get(vhost)
        nodes = dict(host.exchanges) if host is not None else {}
        if nodes and not (nodes[TRACE_EXCHANGE].outgoing or vhost in self._context.traced):
            del nodes[TRACE_EXCHANGE]
        return (node.record for node in nodes.values())

    def queue(self, vhost: str, name: str) -> QueueRecord | None:
        host = self._vhosts.get(vhost)
        node = host.queues.get(name) if host is not None else None
        return node.record if node is not None else None

    def queue_by_uid(self, uid: int) -> QueueRecord | None:
        node = self._queues.get(uid)
        return node.record if node is not None else None

    def uids_in(self, group: int) -> KeysView[int]:
        """The uids of the queues that live in a group, in no order. A live view, for comparisons and counts."""
        return self._by_group.get(group, {}).keys()

    @property
    def queue_count(self) -> int:
        return len(self._queues)

    def queue_names(self, vhost: str) -> KeysView[str]:
        """A live view, like `uids_in`."""
        host = self._vhosts.get(vhost)
        return (host.queues if host is not None else {}).keys()

    def queues(self, vhost: str | None = None) -> Iterator[QueueRecord]:
        """All queues of a vhost, or of all vhosts, by uid."""
        if vhost is None:
            return (node.record for node in list(self._queues.values()))
        host = self._vhosts.get(vhost)
        return (node.record for node in (list(host.queues.values()) if host is not None else ()))

    def bindings(self, vhost: str) -> Iterator[BindingRecord]:
        """All bindings of a vhost, beginning with the implicit ones of the default exchange."""
        host = self._vhosts.get(vhost)
        names = list(host.queues) if host is not None else []
        implicit = (BindingRecord(vhost, "", name, False, name, {}) for name in names)
        return chain(implicit, self.explicit_bindings(vhost))

    def explicit_bindings(self, vhost: str, limit: int | None = None) -> Iterator[BindingRecord]:
        """The declared bindings of a vhost. Args: limit: for each exchange."""
        return map(_binding_record, self._explicit_bindings(vhost, limit))

    def bindings_at(
        self, vhost: str, name: str, limit: int | None = None, *, is_exchange: bool
    ) -> Iterator[BindingRecord]:
        """The declared bindings of one queue, or those from and to one exchange."""
        return map(_binding_record, self._attached_bindings(vhost, name, limit, is_exchange=is_exchange))

    def bindings_from(self, vhost: str, exchange: str) -> dict[BindingKey, Binding]:
        """The bindings that leave an exchange, by rising uid. Do not change them, or keep them."""
        host = self._vhosts.get(vhost)
        node = host.exchanges.get(exchange) if host is not None else None
        return node.outgoing if node is not None else {}

    def has_binding(self, vhost: str, source: str, key: BindingKey) -> bool:
        return key in self.bindings_from(vhost, source)

    def search_bindings(
        self, vhost: str, text: str, name: str | None = None, *, is_exchange: bool = False
    ) -> Iterator[BindingRecord | None]:
        """The declared bindings whose names or routing key contain a text.

        Yields None for each of the others, so that the caller can yield to the event loop.

        Args:
            text: in lower case.
            name: only bindings of this queue or exchange. Its own name is not searched.
        """
        bindings = (
            self._explicit_bindings(vhost)
            if name is None
            else self._attached_bindings(vhost, name, is_exchange=is_exchange)
        )
        for binding in bindings:
            source, destination = binding.source.record.name, binding.destination.record.name
            names = f"{'' if source == name else source}\n{'' if destination == name else destination}"
            yield _binding_record(binding) if text in f"{names}\n{binding.routing_key}".lower() else None

    def _explicit_bindings(self, vhost: str, limit: int | None = None) -> Iterator[Binding]:
        host = self._vhosts.get(vhost)
        if host is None:
            return
        # By names, because a restore may replace the nodes meanwhile.
        exchanges = list(host.exchanges)
        if limit is not None:
            for name in exchanges:
                yield from list(islice(self.bindings_from(vhost, name).values(), limit))
            return
        # An exchange may have 100,000 bindings, and a queue has few. It takes long to copy a long list in one go.
        for is_exchange, names in enumerate((list(host.queues), exchanges)):
            for name in names:
                host = self._vhosts.get(vhost, host)
                if target := (host.exchanges if is_exchange else host.queues).get(name):
                    yield from list(target.incoming)

    def _attached_bindings(
        self, vhost: str, name: str, limit: int | None = None, *, is_exchange: bool
    ) -> Iterator[Binding]:
        host = self._vhosts.get(vhost)
        if host is None:
            return iter(())
        node: ExchangeNode | QueueNode | None = (host.exchanges if is_exchange else host.queues).get(name)
        outgoing = list(islice(node.outgoing.values(), limit)) if isinstance(node, ExchangeNode) else []
        incoming = list(islice(node.incoming, limit)) if node is not None else []
        return chain(outgoing, (binding for binding in incoming if binding.source is not node))

    def route(
        self, vhost: str, exchange: str, routing_key: str, message: RoutableMessage
    ) -> tuple[QueueRecord, ...] | None:
        """The queues that a message reaches, each once, by uid; () if none.

        None if there is no such exchange. `message.headers` is called once for each headers exchange on the way.
        Internal exchanges and permissions are the caller's to check.
        """
        host = self._vhosts.get(vhost)
        return host.route(exchange, routing_key, message) if host is not None else None

    def route_all(
        self, vhost: str, exchange: str, routing_keys: Sequence[str], message: RoutableMessage
    ) -> tuple[QueueRecord, ...] | None:
        """As `route`, for a message with several routing keys (CC, BCC). The result is not cached."""
        host = self._vhosts.get(vhost)
        return host.route_all(exchange, routing_keys, message) if host is not None else None

    def key_indexes(self, vhost: str, exchange: str) -> tuple[KeyIndex, ...] | None:
        """See `Vhost.key_indexes`. The exchange must exist. They hold until `routes_version` changes."""
        return self._vhosts[vhost].key_indexes(exchange)

    def exchanges_behind(self, vhost: str, exchange: str) -> list[str] | None:
        """See `Vhost.exchanges_behind`. The vhost must exist."""
        return self._vhosts[vhost].exchanges_behind(exchange)

    def may_lead_to(self, vhost: str, exchange: str) -> bool:
        """Whether a message can come to a predeclared exchange from another one."""
        return vhost in self._vhosts and self._vhosts[vhost].may_lead_to(exchange)

    def route_via(
        self,
        vhost: str,
        exchange: str,
        routing_keys: Sequence[str],
        message: RoutableMessage,
        via: str,
        *,
        follows: Callable[[int], bool] | None = None,
        alternates: Mapping[str, str | None] | None = None,
    ) -> tuple[tuple[QueueRecord, ...], bool]:
        """As `route_all`, and whether the message passes the predeclared exchange `via`."""
        host = self._vhosts.get(vhost)
        return (
            host.route_via(exchange, routing_keys, message, via, follows, alternates=alternates)
            if host is not None
            else ((), False)
        )

    def trace(
        self,
        vhost: str,
        exchange: str,
        routing_keys: Sequence[str],
        message: RoutableMessage,
        *,
        bindings_max: int,
    ) -> RouteTrace | None:
        """As `route_all`, with the first `bindings_max` bindings that the message would follow."""
        host = self._vhosts.get(vhost)
        traced = host.trace(exchange, routing_keys, message) if host is not None else None
        if traced is None:
            return None
        queues, followed = traced[0], traced[1][:bindings_max]
        alternates = [binding for binding in followed if binding.uid == IMPLICIT_UID and binding.to_exchange]
        return RouteTrace(
            queues,
            tuple([_binding_record(binding) for binding in followed if binding not in alternates]),
            tuple([(binding.source.record.name, binding.destination.record.name) for binding in alternates]),
        )

    def find_queue(self, vhost: str, name: str, owner: Owner) -> QueueRecord | SoftError:
        """The queue, or 404, or 405 if it is exclusive to another owner. For methods that need no command."""
        record = self.queue(vhost, name)
        if record is None:
            return NotFound(f"no {describe_queue(vhost, name)}")
        if record.owner is not None and record.owner != owner:
            return locked_error(record)
        return record

    def preview_queue_record(self, vhost: str, name: str, table: bytes) -> QueueRecord | None:
        """A record with the policies that a new queue would have. None: the name is taken, or the vhost is gone."""
        host = self._vhosts.get(vhost)
        if host is None or name in host.queues:
            return None
        lookup = PolicyLookup(host.vhost_policies, settings_of(table).type, name)
        return QueueRecord(0, vhost, name, 0, True, False, table, None, lookup)

    def find_exchange(self, vhost: str, name: str) -> ExchangeRecord | SoftError:
        """The exchange, or 404."""
        return self.exchange(vhost, name) or NotFound(f"no {describe_exchange(vhost, name)}")

    # -- for the machine

    def add_queue(  # noqa: PLR0917 - the fields of its record
        self,
        uid: int,
        host: Vhost,
        name: str,
        group: int,
        durable: bool,
        auto_delete: bool,
        table: bytes,
        owner: Owner | None,
        place: Callable[[QueueRecord], int] | None = None,
        *,
        version: int,
    ) -> QueueRecord:
        """`place` may choose another group, by the settings that the queue will have."""
        table = intern_table(table)
        lookup = PolicyLookup(host.vhost_policies, settings_of(table).type, name)
        record = QueueRecord(uid, host.name, name, group, durable, auto_delete, table, owner, lookup)
        if version <= OLD_QUEUE_VERSION:
            record.declared_in = OLD_QUEUE_VERSION
        if place is not None:
            record.group = group = place(record)
        node = self._queues[uid] = host.add_queue(record)
        self._by_group.setdefault(group, {})[uid] = None
        if owner is not None:
            self._exclusive_by_owner.setdefault(owner.node, {}).setdefault(owner.session, {})[uid] = node
        self._report_put(record)
        return record

    def put_online_arguments(self, node: QueueNode, record: QueueRecord) -> None:
        self._drop_online_arguments(node.record)
        self._context.rows.put(RowKind.ONLINE, record.changed, OnlineArgumentsRow(record.uid, record.online))
        self._vhosts[record.vhost].change_queue(node, record)
        self._report_put(record)

    def replace_queue(self, record: QueueRecord) -> None:
        """Give a queue a record with another group, or other declared arguments."""
        node = self._queues[record.uid]
        self._remove_from_group_index(node.record)
        self._by_group.setdefault(record.group, {})[record.uid] = None
        self._context.rows.put(RowKind.QUEUE, record.uid, record)
        self._vhosts[record.vhost].change_queue(node, record)
        self._report_put(record)

    def _report_put(self, record: QueueRecord) -> None:
        for on_put in self.on_put:
            on_put(record)

    def _remove_from_group_index(self, record: QueueRecord) -> None:
        uids = self._by_group[record.group]
        del uids[record.uid]
        if not uids:
            del self._by_group[record.group]

    def _drop_online_arguments(self, record: QueueRecord) -> None:
        if record.changed:
            self._context.rows.drop(RowKind.ONLINE, record.changed)

    def drop_queues(self, uids: list[int], reason: QueueEndReason) -> Steps[None]:
        for number, uid in enumerate(uids, 1):
            yield from self.drop_queue(uid, reason)
            if not number % STEP_QUEUES:
                yield

    def drop_queue(self, uid: int, reason: QueueEndReason) -> Steps[None]:
        """All that leads to the queue goes first, so no reader is led to a queue without a record."""
        node = self._queues[uid]
        record = node.record
        self._drop_online_arguments(record)
        for on_dropping in self.on_dropping:
            yield from on_dropping(uid)
        yield from self._vhosts[record.vhost].remove_queue(node)
        del self._queues[record.uid]
        self._remove_from_group_index(record)
        for on_drop in self.on_drop:
            on_drop(uid)
        if record.owner is not None:
            sessions = self._exclusive_by_owner[record.owner.node]
            del sessions[record.owner.session][record.uid]
            if not sessions[record.owner.session]:
                del sessions[record.owner.session]
            if not sessions:
                del self._exclusive_by_owner[record.owner.node]
        if reason is not QueueEndReason.VHOST_DELETED:
            self._tombstones.add(record)
        self._context.effects.append(QueueDeleted(record, reason))

    def drop_exclusive_queues(self, node: int, session: int | None = None) -> Steps[None]:
        """Delete the exclusive queues of one session, or of all sessions of a node."""
        sessions = self._exclusive_by_owner.get(node, {})
        if session is None:
            uids, reason = [uid for owned in sessions.values() for uid in owned], QueueEndReason.ORIGIN_GONE
        else:
            uids, reason = list(sessions.get(session, ())), QueueEndReason.SESSION_CLOSED
        return self.drop_queues(sorted(uids), reason)  # the order of the sessions differs after a restore

    def restore_row(self, kind: RowKind, uid: int, fields: list[Any]) -> None:
        match kind:
            case RowKind.QUEUE:
                vhost, name, group, durable, auto_delete, arguments, exclusive, node, session = fields
                owner = Owner(node & ~DECLARED_SINCE_1_1_BIT, session) if exclusive else None
                host = self._vhosts[vhost]
                version = Behaviour.RELEASE_1_1 if node & DECLARED_SINCE_1_1_BIT else OLD_QUEUE_VERSION
                self.add_queue(
                    uid, host, name, group, durable, auto_delete, arguments, owner, version=version
                )
            case RowKind.BINDING:
                vhost, source, to_exchange, destination, key, arguments = fields
                host = self._vhosts[vhost]
                target = (host.exchanges if to_exchange else host.queues)[destination]
                host.bind(uid, host.exchanges[source], target, key, arguments)
            case RowKind.EXCHANGE:
                vhost, name, type_, durable, auto_delete, internal, raw = fields
                host, table = self._vhosts[vhost], decode_table(raw)
                policy_lookup = PolicyLookup(host.vhost_policies, "exchange", name)
                host.add_exchange(
                    ExchangeRecord(
                        uid, vhost, name, type_, durable, auto_delete, internal, table, policy_lookup
                    )
                )
            case RowKind.ONLINE:
                node = self._queues[fields[0]]
                self.put_online_arguments(node, replace(node.record, online=fields[1], changed=uid))


def _binding_record(binding: Binding) -> BindingRecord:
    return BindingRecord(
        binding.source.record.vhost,
        binding.source.record.name,
        binding.destination.record.name,
        binding.to_exchange,
        binding.routing_key,
        decode_table(binding.arguments),
    )
