"""Serves statistics queries about this node's clients, counters and log, as batches of rows."""

from bisect import insort
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import dataclass, field
from itertools import chain
from typing import Any, Final

from cluster.roster import node_name_of
from cluster.types import transient_group_of
from node.core import NodeCore
from node.management import recovery
from node.management.stats import mqtt
from node.management.stats.history import History
from node.management.stats.message_stats import churn_rates
from node.management.stats.replicas import Replicas
from node.management.stats.time_series import PROCESS, Key, Samples, key_of
from node.management.stats.totals import own_totals
from node.protocols.mqtt.session.service import MqttService
from node.session.client import ClientSession, Kind, Row
from node.system.cooperative import yield_if_due
from node.system.log_buffer import LogBuffer, LogQuery

ROWS_MAX: Final = 100
"""Rows per batch. Encoding one as JSON takes less than a millisecond."""
CLOSED: Final = "Closed via management plugin"
"""RabbitMQ's text for a connection closed without a reason."""


@dataclass
class LocalStats:
    """This node's side of `ClusterStats`.

    Args:
        socket_of: the socket statistics of a connection; None if it is closed.
        name_of: only its name, which takes much less time.
        wake: makes the driver process what was submitted.
        describe: the statistics of the process and its machine.
        history: of the cluster's totals.
        samples: the time series of what it counts itself.
        sampled_groups: those that it had at the last round of sampling.
        copied_bytes: for the moves in flight; None while there is none.
        scrape: the metrics of this process, for the first process of its node.
        search: serves the search of a node that has no replica of the queue.
    """

    name: str
    core: NodeCore
    socket_of: Callable[[int], Row | None]
    name_of: Callable[[int], str]
    wake: Callable[[], None]
    describe: Callable[[], Row]
    lines: LogBuffer
    history: History = field(default_factory=History)
    samples: Samples = field(default_factory=Samples)
    sampled_groups: list[int] = field(default_factory=list)
    log_bytes: Callable[[int], int] = lambda _group: 0
    copied_bytes: Callable[[], int | None] = lambda: None
    scrape: Callable[[Row], AsyncIterator[bytes]] = field(init=False)
    search: Callable[[NodeCore, Row], AsyncIterator[list[Any]]] = field(init=False)

    @property
    def _origin(self) -> Row:
        """Where a client is."""
        node = node_name_of(self.name)
        return {"node": node} if node == self.name else {"node": node, "process": self.name}

    async def answer(self, query: dict[str, Any]) -> AsyncIterator[list[Any]]:
        """The rows for a query, in batches. A query that this release does not know yields none."""
        if query == {"about": "totals"}:
            yield [await own_totals(self.core)]
            return
        if "scrape" in query:
            async for text in self.scrape(query["scrape"]):
                yield [text.decode()]
            return
        if "recovery" in query:
            reply = recovery.answer(self.core, query["recovery"])
            self.wake()
            yield [reply]
            return
        if query.get("about") == "messages":
            async for found in self.search(self.core, query):
                yield found
            return
        part: list[Any] = []
        for row in self._rows(query):
            if row is not None:
                part.append(row)
            if len(part) == ROWS_MAX:
                yield part
                part = []
            await yield_if_due()
        yield part

    def _rows(self, query: dict[str, Any]) -> Iterator[Any]:
        """None stands for a skipped item, so that the caller can yield."""
        match query:
            case {"about": "sizes", "shards": list(gids)}:
                return iter([(gid, self.log_bytes(gid)) for gid in gids if gid in self.core.shards])
            case {"about": "copied"}:
                return iter([self.copied_bytes()])
            case {"shards": list(gids)}:
                replicas = Replicas(self.core, self.samples, gids)
                return chain([list(replicas.machines)], replicas.rows(query))
            case {"about": "traffic"}:
                return self._traffic(query.get("queues"))
            case {"about": "node"}:
                return iter([self._node()])
            case {"about": "samples", "keys": list(keys), "times": list(times_s)}:
                return self._changes(keys, times_s)
            case {"about": "history"}:
                return iter([(self.name, *row) for row in self.history.rows()])
            case {"about": "log", "node": node, "wanted": criteria}:
                lines = (
                    self.lines.find(LogQuery(*criteria))
                    if node in ("", self.name, node_name_of(self.name))
                    else []
                )
                return iter([{"node": self.name, **line} for line in lines])
        return self._client_rows(query)

    def _client_rows(self, query: dict[str, Any]) -> Iterator[Any]:
        match query:
            case {"about": "consumers", "queue": [str(vhost), str(name)]}:
                return self._of_clients("consumers", queue={"vhost": vhost, "name": name})
            case {"about": "connections", "first": int(count), "text": str(text), "user": user}:
                return self._first_connections(count, text.lower(), user)
            case {"about": "connections" | "channels" | "consumers" as kind}:
                return self._of_clients(kind, query.get("connection"))
            case {"about": "mqtt connections", "sessions": list(named)}:
                return mqtt.connections(self.core.service(MqttService), named, self.name_of)
            case {"about": "mqtt filters", "sessions": list(named)}:
                return mqtt.filters(self.core.service(MqttService), named)
            case {"close": str(name), "reason": str(reason)}:
                return self._close(name, reason)
            case {"close user": str(user), "reason": str(reason)}:
                return self._close_all(user, reason)
        return iter(())

    def _node(self) -> Row:
        rates = self.samples.rates(("node", self.name))
        details = {f"{name}_details": {"rate": round(rates.get(name, 0.0), 2)} for name in PROCESS}
        churn = self.core.frontend.counters.churn.counted(self.core.now_ms())
        return self.describe() | details | churn_rates(churn)

    def _changes(self, keys: list[Any], times_s: list[int]) -> Iterator[Any]:
        """Rows with the index of a key, the index of a time, and what has changed then."""
        for number, (kind, name) in enumerate(keys):
            yield None
            for index, changes in self.samples.changes(key_of(kind, name), times_s):
                yield [number, index, changes]

    def _of_clients(
        self, kind: Kind, connection: str | None = None, queue: dict[str, str] | None = None
    ) -> Iterator[Row | None]:
        """Optionally only the rows of one `connection`, or the consumers of one `queue`."""
        for session in self.core.frontend.sessions():
            yield None  # thousands of sessions may have no row
            if connection is not None and self.name_of(session.conn) != connection:
                continue
            # As in RabbitMQ, a connection is listed only once it has opened a vhost.
            if session.ended or not session.vhost:
                continue
            socket = None
            for row in session.rows(kind):
                is_wanted = queue in (None, row.get("queue"))
                if is_wanted and (socket := socket or self.socket_of(session.conn)):
                    yield self._complete(kind, row, socket)
                else:
                    yield None

    def _first_connections(self, count: int, text: str, user: str | None) -> Iterator[Any]:
        """See `ClusterStats.first_connections`. A row takes far longer than a name, and there may be 100,000."""
        first: list[tuple[str, str, int, ClientSession]] = []
        matching = others = 0
        for session in self.core.frontend.sessions():
            yield None
            if session.ended or not session.vhost or user not in (None, session.user):
                continue
            if not (name := self.name_of(session.conn)):  # an internal client
                continue
            if text not in name.lower():
                others += 1
                continue
            insort(first, (session.vhost, name, session.conn, session))
            if len(first) > count:
                first.pop()
                matching += 1
        yield [matching, others]
        for *_, session in first:
            if not session.ended and (socket := self.socket_of(session.conn)):
                yield from [self._complete("connections", row, socket) for row in session.rows("connections")]

    def _complete(self, kind: Kind, row: Row, socket: Row) -> Row:
        """Add what the session does not know: the node, and names that are made of the addresses of the socket."""
        name = socket["name"]
        peer = {"peer_host": socket["peer_host"], "peer_port": socket["peer_port"]}
        if kind == "connections":
            return {**row, **socket, **self._origin, "type": "network"}
        if kind == "channels":
            return {
                **row,
                "name": f"{name} ({row['number']})",
                **self._origin,
                "connection_details": {"name": name, **peer},
            }
        number = row.pop("channel_number")
        details = {"name": f"{name} ({number})", "number": number, "connection_name": name, **peer}
        return {**row, "channel_details": {**details, **self._origin, "user": row.pop("user")}}

    def _traffic(self, uids: list[int] | None) -> Iterator[Any]:
        """All counters that have counted something, each with what it belongs to. Args: uids: only of these queues."""
        counters, now_ms = self.core.frontend.counters, self.core.now_ms()
        yield ["churn", "", counters.churn.counted(now_ms)]
        frontend = self.core.frontend
        yield ["open", "connections", frontend.connection_count]
        yield ["open", "channels", frontend.channel_count]
        queues = counters.queues
        if uids is not None:
            queues = {uid: queues[uid] for uid in uids if uid in queues}
        for kind, by_key in (("vhost", counters.vhosts), ("exchange", counters.exchanges), ("queue", queues)):
            for key, traffic in list(by_key.items()):
                counted = traffic.counted(now_ms)
                yield [kind, key, counted] if counted else None
        # The other nodes know of the exclusive queues of this one, but not what is in them.
        machine = self.core.queues[transient_group_of(self.core.node_id)]
        for uid in list(machine.queue_uids()):
            yield ["held", uid, machine.counts(uid)]
            yield from self._growth(("exclusive queue", uid))
        for vhost in list(self.core.metadata.vhosts.names()):
            yield from self._growth(("exclusive vhost", vhost))

    def _growth(self, key: Key) -> Iterator[Any]:
        """Queue depth rates, shaped like counters so that older nodes accept and ignore them."""
        rates = self.samples.rates(key)
        yield [*key, {name: (0, rate) for name, rate in rates.items()}] if rates else None

    def _close(self, name: str, reason: str) -> Iterator[bool | None]:
        """Close a connection by name. Yields True if it was on this node."""
        for session in self.core.frontend.sessions():
            if self.name_of(session.conn) == name:
                self.core.frontend.close(session.conn, reason or CLOSED)
                self.wake()
                yield True
            else:
                yield None

    def _close_all(self, user: str, reason: str) -> Iterator[str | None]:
        """Close the listed connections of a user. Yields their names."""
        for session in self.core.frontend.sessions():
            name = self.name_of(session.conn) if session.user == user and session.vhost else ""
            if name:
                self.core.frontend.close(session.conn, reason or CLOSED)
                self.wake()
            yield name or None
