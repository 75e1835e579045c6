"""One virtual host: its exchanges, queues and bindings as a graph, with routing and a route cache.

The caller has validated each change. An operation takes time only for what it touches: to delete a queue costs one
step for each of its bindings.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from sys import getsizeof

from cluster.replication.steps import Steps
from node.broker.argument_tables import EMPTY, intern_table
from node.broker.compact import with_item, without_item
from node.broker.events import EXCHANGE_VERSIONS_MIN, is_event_exchange
from node.broker.exchanges.exchange_type import KeyIndex
from node.broker.exchanges.routable import RoutableMessage
from node.broker.metadata.graph import IMPLICIT_UID, Binding, ExchangeNode, QueueNode
from node.broker.metadata.policies.definition import ALTERNATE
from node.broker.metadata.policies.lookup import PolicyLookup, VhostPolicies
from node.broker.metadata.records import (
    CONFINED_EXCHANGE,
    CONFINED_QUEUE,
    AuthorRows,
    ExchangeRecord,
    QueueRecord,
)
from node.broker.metadata.rows import MetadataRows, RowKind
from node.broker.metadata.stepping import each_in_steps
from node.broker.topics.names import TEMPORARY_KEY_PREFIX
from node.sizes import Holder, Sizes, shallow_bytes

EMPTY_VHOST_MEMORY_BYTES = 10 << 10
"""The memory of an empty one, with its predeclared exchanges."""
ROUTE_CACHE_WEIGHT_MAX = 1 << 18
"""The cached routes of a vhost take some 16 MiB at most. This limit counts routes, and the queues in them."""
COSTLY_VISITS_MIN = 256
"""A match that visits so many nodes of an index takes longer than all else that a message needs."""
INDEXED_EXCHANGES_MAX = 16
"""Each message is looked up in all `key_indexes` of its exchange, also in those of exchanges that it will not pass."""

PREDECLARED_EXCHANGES = (
    ("amq.direct", "direct"),
    ("amq.fanout", "fanout"),
    ("amq.headers", "headers"),
    ("amq.match", "headers"),
    ("amq.topic", "topic"),
)


class RoutesVersion:
    """A counter that rises with every change, so that a cache can detect that it is stale.

    Attributes:
        topology_change_count: how many of these changes have only added or removed a binding, a queue or an exchange.
        on_opening: each gets a vhost and one of its exchanges, which may now lead more messages to queues that are not
            exclusive, and whether these are all temporary. None in place of the exchange: any may. They are called
            during `apply`, so they only take note.
    """

    __slots__ = ("on_opening", "topology_change_count", "value")

    def __init__(self) -> None:
        self.value = self.topology_change_count = 0
        self.on_opening: list[Callable[[str, str | None, bool], None]] = []

    def increment(self) -> None:
        self.value += 1


class Vhost:
    """A virtual host.

    Args:
        rows: records each change for the next checkpoint.
        version: rises with every change that can alter a route, unless the route led to no queue.

    Attributes:
        costly_visits: the sum of `last_visit_count` over the costly matches. Whoever paces them resets it.
    """

    __slots__ = (
        "_alternate_use_counts",
        "_authors",
        "_cache_weight",
        "_exchange_edge_count",
        "_exchanges_with_cache",
        "_has_cached_queue_lookups",
        "_routes_version",
        "_rows",
        "costly_visits",
        "exchanges",
        "name",
        "queues",
        "uid",
        "vhost_policies",
    )

    def __init__(
        self, uid: int, name: str, rows: MetadataRows, version: RoutesVersion, authors: AuthorRows
    ) -> None:
        self.uid = uid
        self.name = name
        self.queues: dict[str, QueueNode] = {}
        self.exchanges: dict[str, ExchangeNode] = {}
        self.vhost_policies = VhostPolicies()
        self.costly_visits = 0
        self._rows = rows
        self._authors = authors
        self._routes_version = version
        self._exchanges_with_cache: dict[ExchangeNode, None] = {}  # exchanges with cached routes
        self._cache_weight = 0  # of all cached routes
        # How many bindings lead to exchanges, and how many exchanges were declared with an alternate one.
        self._exchange_edge_count = 0
        self._alternate_use_counts: Counter[str] = Counter()  # how many exchanges were declared with each
        # Whether a cached route may have missed a queue of the default exchange: that is the alternate exchange of
        # another, or only some of several routing keys named a queue.
        self._has_cached_queue_lookups = False
        self.exchanges[""] = ExchangeNode(ExchangeRecord(0, name, "", "direct"))
        for exchange, kind in PREDECLARED_EXCHANGES:
            policy_lookup = PolicyLookup(self.vhost_policies, "exchange", exchange)
            self.exchanges[exchange] = ExchangeNode(
                ExchangeRecord(0, name, exchange, kind, policy_lookup=policy_lookup)
            )
        for exchange in EXCHANGE_VERSIONS_MIN:
            if is_event_exchange(name, exchange):
                # No policy applies to it: an alternate exchange would show events to users who may not read them.
                self.exchanges[exchange] = ExchangeNode(
                    ExchangeRecord(0, name, exchange, "topic", internal=True)
                )

    @property
    def _has_exchange_chains(self) -> bool:
        """Whether a route can lead through several exchanges."""
        return self._exchange_edge_count > 0 or self.vhost_policies.has_alternates

    def add_queue(self, record: QueueRecord) -> QueueNode:
        """Add a queue. Its name must be free."""
        node = self.queues[record.name] = QueueNode(record)
        self._rows.put(RowKind.QUEUE, record.uid, record)
        if self._has_cached_queue_lookups:
            self._has_cached_queue_lookups = False
            self._invalidate(None)
        return node

    def change_queue(self, node: QueueNode, record: QueueRecord) -> None:
        """Give a queue a new record, also in the cached routes."""
        node.record, node.route = record, ()
        self.invalidate_routes()

    def invalidate_routes(self) -> None:
        """Drop all cached routes, here and in the sessions, as after a policy change."""
        self.clear_route_cache()
        self._routes_version.increment()
        self._report_opening(None)

    def set_storage_quota(self, *, is_needed: bool) -> None:
        """Whether the queues must count their bytes from now on."""
        if self.vhost_policies.has_storage_quota != is_needed:
            self.vhost_policies.has_storage_quota = is_needed
            self.invalidate_routes()

    def remove_queue(self, node: QueueNode) -> Steps[None]:
        """Remove a queue and its bindings. Auto-delete exchanges that have no binding then are removed, too.

        The queue itself goes in the last step.
        """
        self._rows.drop(RowKind.QUEUE, node.record.uid)
        self._drop_author(CONFINED_QUEUE, node.record.name)
        if node.incoming:
            bindings = list(node.incoming)
            yield from each_in_steps(bindings, self._remove_binding)
            yield from self._auto_delete(bindings)
        del self.queues[node.record.name]
        self._invalidate(None)

    def add_exchange(self, record: ExchangeRecord) -> ExchangeNode:
        """Add an exchange. Its name must be free."""
        node = self.exchanges[record.name] = ExchangeNode(record)
        self._rows.put(RowKind.EXCHANGE, record.uid, record)
        self._exchange_edge_count += ALTERNATE in record.arguments
        self._alternate_use_counts[str(record.arguments.get(ALTERNATE))] += 1
        self._on_exchange_added()
        self._report_opening(record.name)
        return node

    def remove_exchange(self, node: ExchangeNode) -> Steps[None]:
        """Remove an exchange and its bindings. Auto-delete exchanges that have no binding then are removed, too."""
        yield from self._auto_delete((yield from self._detach_exchange(node)))

    def clear(self) -> Steps[None]:
        """Remove every exchange and binding, before the vhost itself goes. The queues must be gone already."""
        nodes = list(self.exchanges.values())
        yield from each_in_steps(
            [each for node in nodes for each in node.outgoing.values()], self._remove_binding
        )
        for node in nodes:
            if node.record.uid:
                yield from self._detach_exchange(node)
                yield
        self.invalidate_routes()

    def discard(self) -> None:
        """A restore has replaced it. Break its cycles, because the collector may never look at so old objects."""
        for queue in self.queues.values():
            queue.incoming = ()
        for node in self.exchanges.values():
            node.forget_bindings()
        self._report_opening(None)

    def bind(
        self,
        uid: int,
        source: ExchangeNode,
        destination: QueueNode | ExchangeNode,
        key: str,
        arguments: bytes,
    ) -> bool:
        """Add a binding. Returns False if it exists already."""
        binding = Binding(uid, source, destination, key, intern_table(arguments))
        identity = (type(destination) is ExchangeNode, destination.record.name, key, binding.arguments)
        if source.outgoing.setdefault(identity, binding) is not binding:
            return False
        destination.incoming = with_item(destination.incoming, binding)
        source.matcher.add(binding)
        if isinstance(destination, ExchangeNode):
            self._exchange_edge_count += 1
            source.links[destination] = source.links.get(destination, 0) + 1
        self._rows.put(RowKind.BINDING, uid, binding)
        self._invalidate(source)
        if self._routes_version.on_opening:
            if isinstance(destination, ExchangeNode):
                self._report_opening(source.record.name)
            elif not destination.record.exclusive:
                self._report_opening(source.record.name, is_temporary=destination.record.is_temporary)
        return True

    def unbind(self, binding: Binding) -> Steps[None]:
        """Remove a binding. If it was the last one of an auto-delete exchange, remove this exchange too."""
        self._remove_binding(binding)
        yield from self._auto_delete([binding])

    def route(
        self, exchange: str, routing_key: str, message: RoutableMessage
    ) -> tuple[QueueRecord, ...] | None:
        """The queues that a message reaches, each once, in the order of their uids. None: there is no such exchange."""
        if not exchange:
            queue = self.queues.get(routing_key)
            if queue is None:
                return ()
            if not queue.route:
                queue.route = (queue.record,)
            return queue.route
        node = self.exchanges.get(exchange)
        if node is None:
            return None
        key = routing_key if self._has_exchange_chains or node.matcher.uses_routing_key else ""
        route = node.routes.get(key)
        if route is not None:
            return route
        route, is_cacheable, _ = self._follow_bindings(node, (routing_key,), message)
        if is_cacheable:
            self._cache_route(node, key, route)
        return route

    def route_all(
        self, exchange: str, routing_keys: Sequence[str], message: RoutableMessage
    ) -> tuple[QueueRecord, ...] | None:
        """Like `route`, for a message with several routing keys."""
        if not exchange:
            records = {key: self.queues[key].record for key in routing_keys if key in self.queues}
            if records and len(records) < len(set(routing_keys)):
                self._has_cached_queue_lookups = True
            return tuple(sorted(records.values(), key=lambda record: record.uid))
        node = self.exchanges.get(exchange)
        return self._follow_bindings(node, routing_keys, message)[0] if node is not None else None

    def key_indexes(self, exchange: str) -> tuple[KeyIndex, ...] | None:
        """Those of an exchange and of all that it may lead to; see `ExchangeType.key_indexes`."""
        if (names := self.exchanges_behind(exchange)) is None or "" in names:
            return None
        indexes: tuple[KeyIndex, ...] = ()
        for node in filter(None, map(self.exchanges.get, names)):
            if (own := node.matcher.key_indexes()) is None:
                return None
            indexes += own
        # Several hashes would divide the keys into nearly as many classes as there are keys.
        return indexes if sum(map(callable, indexes)) <= 1 else None

    def exchanges_behind(self, exchange: str) -> list[str] | None:
        """The names of an exchange and of all that it may lead to, also of missing ones. None: they are too many."""
        names = [exchange]
        for name in names:  # which grow meanwhile
            if (node := self.exchanges.get(name)) is None:
                continue
            if max(len(names), len(node.links)) > INDEXED_EXCHANGES_MAX:
                return None
            for target in (*[each.record.name for each in node.links], node.record.alternate):
                if target is not None and target not in names:
                    names.append(target)
        return names

    def may_lead_to(self, exchange: str) -> bool:
        """Whether a message can come to an exchange from another one."""
        return (
            bool(self.exchanges[exchange].incoming or self._alternate_use_counts[exchange])
            or self.vhost_policies.has_alternates
        )

    def route_via(
        self,
        exchange: str,
        routing_keys: Sequence[str],
        message: RoutableMessage,
        via: str,
        follows: Callable[[int], bool] | None = None,
        *,
        alternates: Mapping[str, str | None] | None = None,
    ) -> tuple[tuple[QueueRecord, ...], bool]:
        """Like `route_all`, and whether the message passes the exchange `via`.

        `follows` tells by its uid whether the message follows a matching binding of the first exchange.
        `alternates` takes the place of the alternate exchanges of some exchanges, by their names.
        """
        node = self.exchanges.get(exchange)
        if node is None:
            return (), False
        # Each new topic comes here, and `amq.topic` often has subscribers but no bindings.
        if exchange and not (node.outgoing or alternates) and node.record.alternate is None:
            return (), exchange == via
        route, _, visited = self._follow_bindings(node, routing_keys, message, follows, alternates)
        return route, self.exchanges[via] in visited

    def trace(
        self, exchange: str, routing_keys: Sequence[str], message: RoutableMessage
    ) -> tuple[tuple[QueueRecord, ...], list[Binding]] | None:
        """Like `route_all`, and also the bindings that the message follows, from exchange to exchange."""
        node = self.exchanges.get(exchange)
        if node is None:
            return None
        route, _, visited = self._follow_bindings(node, routing_keys, message)
        # An exchange may name a binding twice if there are several routing keys.
        return route, list(dict.fromkeys([binding for bindings in visited.values() for binding in bindings]))

    def _follow_bindings(
        self,
        start: ExchangeNode,
        routing_keys: Sequence[str],
        message: RoutableMessage,
        follows: Callable[[int], bool] | None = None,
        alternates: Mapping[str, str | None] | None = None,
    ) -> tuple[tuple[QueueRecord, ...], bool, dict[ExchangeNode, Collection[Binding]]]:
        """Follow the bindings from exchange to exchange. Each exchange is visited once, so a cycle of bindings ends.

        Returns the queues, whether they depend on the routing keys alone, and the bindings followed from each exchange.
        """
        records: dict[int, QueueRecord] = {}
        visited: dict[ExchangeNode, Collection[Binding]] = {start: ()}
        work = [start]
        is_cacheable = True
        while work:
            node = work.pop()
            is_cacheable = is_cacheable and not node.matcher.uses_message
            matched = self._matching_bindings(node, routing_keys, message, alternates)
            if follows is not None and node is start:
                matched = [binding for binding in matched if follows(binding.uid)]
            visited[node] = matched
            for binding in matched:
                target = binding.destination
                if isinstance(target, QueueNode):
                    records[target.record.uid] = target.record
                elif target not in visited:
                    visited[target] = ()
                    work.append(target)
        return tuple(records[uid] for uid in sorted(records)), is_cacheable, visited

    def _matching_bindings(
        self,
        node: ExchangeNode,
        routing_keys: Sequence[str],
        message: RoutableMessage,
        alternates: Mapping[str, str | None] | None,
    ) -> Collection[Binding]:
        if node.record.name:
            matched = node.matcher.match(routing_keys, message)
            if (visits := node.matcher.last_visit_count()) >= COSTLY_VISITS_MIN:
                self.costly_visits += visits
            if node.record.name == "amq.topic" and TEMPORARY_KEY_PREFIX in "".join(routing_keys):
                matched = _without_wildcards_for_temporary_topics(node, routing_keys, message)
        else:  # the default exchange is the alternate exchange of another one, or a message is being traced
            self._has_cached_queue_lookups = True
            queue_names = [key for key in routing_keys if key in self.queues]
            matched = [Binding(IMPLICIT_UID, node, self.queues[key], key, EMPTY) for key in queue_names]
        if matched:
            return matched
        alternate = node.record.alternate
        if alternates:
            alternate = alternates.get(node.record.name, alternate)
        if alternate is None or alternate not in self.exchanges:
            return matched
        if is_event_exchange(self.name, alternate):
            return ()  # nobody may forge events
        return (Binding(IMPLICIT_UID, node, self.exchanges[alternate], "", EMPTY),)

    def _drop_author(self, component: str, name: str) -> None:
        if self._authors and (row := self._authors.pop((self.name, component, name), None)) is not None:
            self._rows.drop(RowKind.AUTHOR, row[0])

    def _cache_route(self, node: ExchangeNode, key: str, route: tuple[QueueRecord, ...]) -> None:
        weight = len(route) + 4
        if self._cache_weight + weight > ROUTE_CACHE_WEIGHT_MAX:
            self.clear_route_cache()
        node.routes[key] = route
        self._exchanges_with_cache[node] = None
        self._cache_weight += weight

    def _on_exchange_added(self) -> None:
        """A new exchange has taken a name that was free: drop the cached routes that this can alter.

        Only a route through several exchanges can have missed this name, for a missing alternate exchange.
        """
        if self._has_exchange_chains:
            self._invalidate(None)

    def _invalidate(self, node: ExchangeNode | None) -> None:
        """Drop the cached routes that a change of this exchange can alter. None: a name was taken or became free."""
        self._routes_version.topology_change_count += 1
        self._routes_version.increment()
        if not self._exchanges_with_cache:
            return
        if self._has_exchange_chains:
            self.clear_route_cache()
        elif node is not None and node.routes:
            self._cache_weight -= sum(len(route) + 4 for route in node.routes.values())
            node.routes.clear()
            del self._exchanges_with_cache[node]

    def _report_opening(self, exchange: str | None, *, is_temporary: bool = False) -> None:
        for on_opening in self._routes_version.on_opening:
            on_opening(self.name, exchange, is_temporary)

    def clear_route_cache(self) -> None:
        for node in self._exchanges_with_cache:
            node.routes.clear()
        self._exchanges_with_cache.clear()
        self._cache_weight = 0

    def _remove_binding(self, binding: Binding) -> None:
        self._unlink_binding(binding)
        self._drop_row(binding)

    def _drop_row(self, binding: Binding) -> None:
        self._rows.drop(RowKind.BINDING, binding.uid)

    def _unlink_binding(self, binding: Binding) -> None:
        del binding.source.outgoing[binding.key]
        binding.destination.incoming = without_item(binding.destination.incoming, binding)
        binding.source.matcher.remove(binding)
        self._invalidate(binding.source)
        if self._routes_version.on_opening and _has_fallback(binding.source):
            self._report_opening(binding.source.record.name)
        if isinstance(binding.destination, ExchangeNode):
            self._exchange_edge_count -= 1
            links = binding.source.links
            links[binding.destination] -= 1
            if not links[binding.destination]:
                del links[binding.destination]

    def _detach_exchange(self, node: ExchangeNode) -> Steps[list[Binding]]:
        """Remove an exchange and its bindings. Returns those that led to it.

        It is out of reach before it loses a binding of its own. So a message follows all of these, or none.
        """
        bindings = [binding for binding in node.incoming if binding.source is not node]
        yield from each_in_steps(bindings, self._unlink_binding)
        self._invalidate(node)
        del self.exchanges[node.record.name]
        yield from each_in_steps(node.outgoing.values(), self._remove_binding)
        yield from each_in_steps(bindings, self._drop_row)
        self._rows.drop(RowKind.EXCHANGE, node.record.uid)
        self._drop_author(CONFINED_EXCHANGE, node.record.name)
        self._exchange_edge_count -= ALTERNATE in node.record.arguments
        alternate = str(node.record.arguments.get(ALTERNATE))
        self._alternate_use_counts[alternate] -= 1
        if not self._alternate_use_counts[alternate]:
            self._alternate_use_counts.pop(alternate)
        return bindings

    def _auto_delete(self, removed: Iterable[Binding]) -> Steps[None]:
        """Remove auto-delete exchanges that have lost their last binding, and cascade."""
        work = [binding.source for binding in removed if binding.source.record.auto_delete]
        while work:
            node = work.pop()
            exists = self.exchanges.get(node.record.name) is node
            if node.record.auto_delete and not node.outgoing and exists:
                bindings = yield from self._detach_exchange(node)
                work += [binding.source for binding in bindings]
            if work:
                yield

    def count_memory(self, sizes: Sizes) -> None:
        """What is in no row."""
        sizes.add(Holder.DEFINITIONS, EMPTY_VHOST_MEMORY_BYTES + shallow_bytes(self))
        sizes.count_each(self._exchanges_with_cache, _count_route_memory)


def _has_fallback(node: ExchangeNode) -> bool:
    """Whether the messages of a binding can take another way out of its exchange, once that binding is gone."""
    return node.matcher.picks_one or node.record.alternate is not None


def _without_wildcards_for_temporary_topics(
    node: ExchangeNode, routing_keys: Sequence[str], message: RoutableMessage
) -> list[Binding]:
    temporary = dict.fromkeys([key for key in routing_keys if key.startswith(TEMPORARY_KEY_PREFIX)])
    others = [key for key in routing_keys if key not in temporary]
    exact = [each for each in node.matcher.match(list(temporary), message) if each.routing_key in temporary]
    return [*node.matcher.match(others, message), *exact]


def _count_route_memory(node: ExchangeNode, sizes: Sizes) -> None:
    routes = node.routes
    sizes.add(Holder.ROUTES, sum(map(getsizeof, (routes, *routes, *routes.values()))))
