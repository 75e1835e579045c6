"""The queries about a node's own clients, counters and log, and their answers."""

from bisect import insort
from collections.abc import AsyncIterator, Callable, Generator, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from cluster.roster import node_name_of
from cluster.types import Query, transient_group_of
from node.config.addresses import Address
from node.management.actions import NodeActions
from node.management.alarms.privacy import with_visible_alarms
from node.management.name_search import matches_search
from node.management.queries import Queries, read_row
from node.management.stats import deliveries, replicas
from node.management.stats.capacity import read_capacity
from node.management.stats.history import History
from node.management.stats.message_stats import churn_rates
from node.management.stats.shard_levels import BacklogLevelCache, BacklogLevels
from node.management.stats.time_series import PROCESS_COLUMNS, Key, Samples, key_of
from node.management.stats.totals import own_totals
from node.management.view.node import NodeView
from node.session.clients.client import ClientSession, Row, RowKind
from node.session.delivery.consumer import ClientConsumer
from node.system.log_buffer import LogBuffer, LogQuery

DEFAULT_CLOSE_REASON: Final = "Closed via management plugin"
"""RabbitMQ's text for a connection closed without a reason."""
SESSION_SCAN_BATCH: Final = 100
"""Between two checks of the time slice."""
CONNECTION_SEARCH_COLUMNS: Final = ("user_provided_name", "client_id", "protocol", "user", "node")
"""The columns in which a search for connections looks, beside the vhost and the name."""


class Clients(Query, about="clients"):
    """Optionally only those of one `connection`, or the consumers of one `queue`: a vhost and a name.

    With a `choice` of consumers, the first row has two counts; see `deliveries.select_consumers`. Without one,
    `vhost` and `user` narrow the rows, `fields` are those that suffice, and `head` asks for only so many rows by vhost
    and name, after the number of the others.
    """

    kind: RowKind
    connection: str | None = None
    queue: Sequence[str] | None = None
    choice: Sequence[Any] | None = None
    vhost: str | None = None
    user: str | None = None
    fields: Sequence[str] | None = None
    head: int | None = None


class DeliverySummary(Query, about="deliveries"):
    """See `deliveries.summarize`."""

    choice: Sequence[Any]


class SessionsOf(Query, about="sessions of a connection"):
    """See `ClientSession.session_rows`."""

    connection: str


class ClientsOfQueues(Query, about="clients of queues"):
    """Rows of a uid, the id and the tag of its sole consumer, and its owner; see sole_clients.py.

    `queues`: each uid with the id of that consumer, or with None for an exclusive queue of the node.
    """

    queues: Sequence[tuple[int, int | None]]


class FirstConnections(Query, about="first connections"):
    """See `ClusterStats.first_connections`."""

    first: int
    text: str
    user: str | None
    is_search: bool = False


class CloseConnection(Query, about="close"):
    """The node that had the connection answers True."""

    name: str
    reason: str


class CloseUserConnections(CloseConnection, about="close user"):
    """Closes the listed connections of the user `name`. The rows are their names."""


class Traffic(Query, about="traffic"):
    """All counters that have counted something, each with what it belongs to. `queues`: only of these uids.

    `is_fine` is always true. Without it, a node of release 1.3 would send its latencies in coarse buckets.
    """

    queues: list[int] | None = None
    is_only_queues: bool = False
    is_fine: bool = True


class OwnSamples(Query, about="samples"):
    """Rows with the index of a key, the index of a time (in seconds), and what has changed then."""

    keys: list[Any]
    times: list[int]


class LogLines(Query, about="log"):
    """`node`: a node or a process; empty: all. `wanted`: a `LogQuery`."""

    node: str
    wanted: Sequence[Any]


class NodeInfo(Query, about="node"):
    """One row, with the statistics of the process and its machine."""

    has_subjects: bool = False  # of alarms; then the asker must pass the row through `with_visible_alarms`


class OwnTotals(Query, about="totals"):
    """One row, with the node's share of the next row of the history."""


class HistoryRows(Query, about="history"):
    """The cluster's history as the node has recorded it. Each row begins with the node's name."""


@dataclass
class LocalStats:
    """This node's side of `ClusterStats`.

    Args:
        socket_stats_of: the socket statistics of a connection; None if it is closed.
        name_of: only its name, which takes much less time.
        describe_process: the statistics of the process and its machine.
        attention: its alarms, partitions and lagging replicas, which take longer to find.
        history: of the cluster's totals.
        samples: the time series of what it counts itself.
        last_sampled_levels, sampled_traffic: what the last round of sampling has seen.
    """

    name: str
    view: NodeView
    socket_stats_of: Callable[[int], Row | None]
    name_of: Callable[[int], str]
    actions: NodeActions
    describe_process: Callable[[], Row]
    lines: LogBuffer
    attention: Callable[[], Row] = dict
    history: History = field(default_factory=History)
    samples: Samples = field(default_factory=Samples)
    last_sampled_levels: dict[int, BacklogLevels] = field(default_factory=dict)
    sampled_traffic: object = None

    def __post_init__(self) -> None:
        self.levels = BacklogLevelCache(self.view)

    @property
    def origin(self) -> Row:
        """Where a client is."""
        node = node_name_of(self.name)
        return {"node": node} if node == self.name else {"node": node, "process": self.name}

    def describe(self) -> Row:
        """This node's row in `/api/nodes`."""
        return self.describe_process() | self.attention()

    def serve(self, queries: Queries) -> None:
        queries.serve(Clients, self._client_rows)
        queries.serve(DeliverySummary, partial(self._read_filtered_consumers, deliveries.summarize))
        queries.serve(SessionsOf, self._sessions_of)
        queries.serve(ClientsOfQueues, self._clients_of_queues)
        queries.serve(FirstConnections, self._first_connections)
        queries.serve(CloseConnection, self._close_connection)
        queries.serve(CloseUserConnections, self._close_user_connections)
        queries.serve(Traffic, self._traffic_rows)
        queries.serve(OwnSamples, self._sample_deltas)
        queries.serve(LogLines, self._log_lines)
        queries.serve(NodeInfo, self._node_rows)
        queries.serve(OwnTotals, self._totals)
        queries.serve(HistoryRows, lambda _: [(self.name, *row) for row in self.history.rows()])
        replicas.register_queries(queries, self.view, self.samples, self.levels)

    async def _totals(self, _: OwnTotals) -> AsyncIterator[list[Any]]:
        yield [await own_totals(self.view, self.levels)]

    def _log_lines(self, query: LogLines) -> list[Row]:
        if query.node not in ("", self.name, node_name_of(self.name)):
            return []
        return [{"node": self.name, **line} for line in self.lines.find(read_row(LogQuery, query.wanted))]

    def _node_rows(self, query: NodeInfo) -> list[Row]:
        rates = self.samples.rates(("node", self.name))
        details = {f"{name}_details": {"rate": round(rates.get(name, 0.0), 2)} for name in PROCESS_COLUMNS}
        churn = self.view.clients.counters.churn.counted(self.view.now_ms())
        row = self.describe() | details | churn_rates(churn)
        return [row if query.has_subjects else with_visible_alarms(row, None)]

    def _sample_deltas(self, query: OwnSamples) -> Iterator[Any]:
        for number, (kind, name) in enumerate(query.keys):
            yield None
            for index, changes in self.samples.changes(key_of(kind, name), query.times):
                yield [number, index, changes]

    def _read_filtered_consumers(
        self, read: Callable[..., Iterator[Any]], query: Clients | DeliverySummary
    ) -> Iterator[Any]:
        return read(
            self.view, read_row(deliveries.ConsumerFilter, query.choice), self.name_of, self._consumer_row
        )

    def _consumer_row(self, session: ClientSession, consumer: ClientConsumer) -> Row | None:
        socket = self.socket_stats_of(session.conn) if consumer.writer is not None else None
        return socket and self._with_socket_details("consumers", session.consumer_row(consumer), socket)

    def _client_rows(self, query: Clients) -> Iterator[Any]:
        if query.choice is not None:
            yield from self._read_filtered_consumers(deliveries.select_consumers, query)
            return
        kind, fields = query.kind, query.fields
        queue = None if query.queue is None else {"vhost": query.queue[0], "name": query.queue[1]}
        sessions = yield from self._sessions_for(query)
        if query.head is not None:
            sessions = yield from self._first_sessions(sessions, kind, query.head)
        for session in sessions:
            yield None  # thousands of sessions may have no row
            socket = None
            for row in () if session.ended else session.rows(kind):
                is_wanted = queue in (None, row.get("queue"))
                if is_wanted and (socket := socket or self.socket_stats_of(session.conn)):
                    whole = self._with_socket_details(kind, row, socket)
                    yield whole if fields is None else {name: whole[name] for name in fields if name in whole}
                else:
                    yield None

    def _sessions_for(self, query: Clients) -> Generator[None, None, list[ClientSession]]:
        """As in RabbitMQ, a connection is listed only once it has opened a vhost."""
        sessions, found = self.view.clients.sessions(), []
        if query.queue is not None and (record := self.view.metadata.topology.queue(*query.queue)):
            consumers = self.view.consumers().values()
            conns = {
                each.writer.session.conn
                for each in consumers
                if each.uid == record.uid and each.writer is not None
            }
            sessions = [each for each in sessions if each.conn in conns]
        for start in range(0, len(sessions), SESSION_SCAN_BATCH):
            found += [
                each
                for each in sessions[start : start + SESSION_SCAN_BATCH]
                if each.vhost
                and query.vhost in (None, each.vhost)
                and query.user in (None, each.user)
                and (query.connection is None or self.name_of(each.conn) == query.connection)
            ]
            yield None
        return found

    def _first_sessions(
        self, sessions: list[ClientSession], kind: RowKind, count: int
    ) -> Generator[Any, None, list[ClientSession]]:
        """Enough of them for the first `count` rows. It yields the number of the others' rows."""
        first: list[tuple[str, str, int, int, ClientSession]] = []
        others = 0
        for session in sessions:
            yield None
            if not session.ended and (name := self.name_of(session.conn)):
                if rows := 1 if kind == "connections" else sum(1 for _ in session.rows(kind)):
                    insort(first, (session.vhost, name, session.conn, rows, session))
                others += first.pop()[3] if len(first) > count else 0
        yield others
        return [each[-1] for each in first]

    def _sessions_of(self, query: SessionsOf) -> Iterator[Row | None]:
        for session in self.view.clients.sessions():
            yield None
            if not session.ended and self.name_of(session.conn) == query.connection:
                yield from session.session_rows()

    def _clients_of_queues(self, query: ClientsOfQueues) -> Iterator[Any]:
        view, conns = self.view, {}
        if any(consumer_id is None for _, consumer_id in query.queues):
            for session in view.clients.sessions():
                conns[session.id] = session.conn
                yield None
        transient, consumers = view.queues[transient_group_of(view.node_id)], view.consumers()
        for uid, given_id in query.queues:
            consumer_id, owner = given_id, None
            if given_id is None and (record := view.metadata.topology.queue_by_uid(uid)) and record.owner:
                _, consumer_id = transient.sole_consumer(uid) or (None, None)
                socket = (
                    self.socket_stats_of(conns[record.owner.session])
                    if record.owner.session in conns
                    else None
                )
                owner = socket and {name: socket[name] for name in ("name", "peer_host", "peer_port")}
            consumer = None if consumer_id is None else consumers.get(consumer_id)
            yield [uid, consumer_id, consumer and consumer.tag, owner]

    def _first_connections(self, query: FirstConnections) -> Iterator[Any]:
        """A row takes far longer than a name, and there may be 100,000."""
        first: list[tuple[str, str, int, ClientSession]] = []
        matching, others, text = 0, 0, query.text.lower()
        for session in self.view.clients.sessions():
            yield None
            if session.ended or not session.vhost or query.user not in (None, session.user):
                continue
            if not (name := self.name_of(session.conn)):  # an internal client
                continue
            if not (self._matches_search(text, session, name) if query.is_search else text in name.lower()):
                others += 1
                continue
            insort(first, (session.vhost, name, session.conn, session))
            if len(first) > query.first:
                first.pop()
                matching += 1
        yield [matching, others]
        for *_, session in first:
            if not session.ended and (socket := self.socket_stats_of(session.conn)):
                yield from [
                    self._with_socket_details("connections", row, socket)
                    for row in session.rows("connections")
                ]

    def _matches_search(self, text: str, session: ClientSession, name: str) -> bool:
        """By the columns `CONNECTION_SEARCH_COLUMNS`."""
        given = session.handshake.client_properties.get("connection_name")
        names = (given if isinstance(given, str) else None, session.client_id, session.protocol, session.user)
        return matches_search(text, session.vhost, name, *names, self.origin["node"])

    def _with_socket_details(self, kind: RowKind, row: Row, socket: Row) -> Row:
        """Add what the session does not know: the node, and names that are made of the addresses of the socket."""
        name = socket["name"]
        peer = {"peer_host": socket["peer_host"], "peer_port": socket["peer_port"]}
        if kind == "connections":
            return {**row, **socket, **self.origin, "type": "network"}
        if kind == "channels":
            return {
                **row,
                "name": f"{name} ({row['number']})",
                **self.origin,
                "connection_details": {"name": name, **peer},
            }
        number = row.pop("channel_number")
        details = {"name": f"{name} ({number})", "number": number, "connection_name": name, **peer}
        user, progress = row.pop("user"), row.pop("progress")
        address = str(Address(peer["peer_host"], peer["peer_port"]))
        return {
            **row,
            "user": user,
            "channel_details": {**details, **self.origin, "user": user},
            "client_address": address,
            **progress,
        }

    def _traffic_rows(self, query: Traffic) -> Iterator[Any]:
        counters, now_ms = self.view.clients.counters, self.view.now_ms()
        yield ["churn", "", counters.churn.counted(now_ms)]
        yield ["open", "connections", self.view.clients.connection_count]
        yield ["open", "channels", self.view.clients.channel_count]
        queues = counters.queues
        if query.queues is not None:
            queues = {uid: queues[uid] for uid in query.queues if uid in queues}
        others = (
            () if query.is_only_queues else (("vhost", counters.vhosts), ("exchange", counters.exchanges))
        )
        for kind, by_key in (*others, ("queue", queues)):
            for key, traffic in dict(by_key).items():
                counted = traffic.counted(now_ms)
                yield [kind, key, counted] if counted else None
        timed = counters.queue_latencies
        for uid in list(timed) if query.queues is None else query.queues:
            recent = timed[uid].recent(self.view.stopwatch_ms()) if uid in timed else None
            yield recent and ["fine latencies", uid, recent]
        # The other nodes know of the exclusive queues of this one, but not what is in them.
        group, wanted = transient_group_of(self.view.node_id), set(query.queues or ())
        machine, cluster_ms = self.view.queues[group], self.view.cluster_ms()
        for uid in list(machine.queue_uids() & wanted if query.is_only_queues else machine.queue_uids()):
            yield ["held", uid, machine.counts(uid)]
            if losses := machine.losses(uid, cluster_ms):
                yield ["losses", uid, losses]
            if query.queues is None or uid in wanted:
                found = replicas.read_queue_stats(
                    self.view, self.samples, machine, group, uid, has_books=True
                )
                yield ["stats", uid, found]
            if (capacity := read_capacity(self.samples, machine, uid)) is not None:
                yield ["capacity", uid, capacity]
            if growth := replicas.read_growth(self.samples, machine, uid, "exclusive queue"):
                yield ["grown", uid, growth]
            yield from self._length_rate_rows(("exclusive queue", uid))
        for vhost in () if query.is_only_queues else list(self.samples.names("exclusive vhost")):
            yield from self._length_rate_rows(("exclusive vhost", vhost))

    def _length_rate_rows(self, key: Key) -> Iterator[Any]:
        """Queue depth rates, shaped like counters so that `ClusterTraffic` sums them alike."""
        rates = self.samples.rates(key)
        yield [*key, {name: (0, rate) for name, rate in rates.items()}] if rates else None

    def _close_connection(self, query: CloseConnection) -> Iterator[bool | None]:
        for session in self.view.clients.sessions():
            if self.name_of(session.conn) == query.name:
                self.actions.close_connection(session.conn, query.reason or DEFAULT_CLOSE_REASON)
                yield True
            else:
                yield None

    def _close_user_connections(self, query: CloseUserConnections) -> Iterator[str | None]:
        for session in self.view.clients.sessions():
            name = self.name_of(session.conn) if session.user == query.name and session.vhost else ""
            if name:
                self.actions.close_connection(session.conn, query.reason or DEFAULT_CLOSE_REASON)
            yield name or None
