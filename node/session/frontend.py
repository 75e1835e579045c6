"""The frontend has all client sessions of one node. It stands between their sockets and the groups.

    receive -> protocol core -> session -> channel -> publish / consume / declare / settle -> NodeInterface.submit
    on_effects -> pending requests (replies, confirms), consumers (deliveries) -> protocol core -> take_output

The shell passes in its events, and then takes all output of the turn at once. Nothing here waits. The time of a
turn depends on its runs and effects, and not on the number of connections.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sized
from functools import partial
from itertools import islice
from typing import Any, Final

from cluster.types import METADATA_GROUP, transient_group_of
from node.broker.effects import (
    ALL_REFUSED,
    ActiveConsumerChanged,
    Cancelled,
    Deliver,
    DeliverMany,
    DeliveryTimes,
    LivenessChallenge,
    LivenessConfirmed,
    QueueProbed,
    Recall,
    Reply,
    Rewound,
    StreamGrew,
    TracedDelivery,
)
from node.broker.metadata.effects import LimitsChanged, QueueDeleted, RowsChanged, UserChanged, VhostDeleted
from node.broker.metadata.records import Scope
from node.broker.queues import commands
from node.broker.topics.subscriptions import SubscriptionsChanged
from node.connection.lifecycle import CLOSED, State
from node.errors import ConnectionForced
from node.limits import OVERLOAD_EXTENSION_MS, REQUEUE_TIMEOUT_MS, SHUTDOWN_REQUEUE_TIMEOUT_MS
from node.session.access.connection_limits import register_open_connections
from node.session.access.remote_grant import Answers
from node.session.access.revocation import Revocation
from node.session.access.token_scopes import Grant, Identity
from node.session.clients.client import ClientSession, SessionFactory
from node.session.clients.connection import ClientConnection
from node.session.clients.opening import Original
from node.session.clients.shared_port import SharedPort, UndecidedClient
from node.session.clients.withheld_output import WithheldOutput
from node.session.context import SessionContext, SessionOptions
from node.session.control_loop import Service
from node.session.delivery.chunk_reader import ChunkReader
from node.session.delivery.client_credit import ClientCredit
from node.session.delivery.fanouts import Fanouts
from node.session.delivery.surplus import return_surplus
from node.session.flow_control import charges
from node.session.flow_control.held_input import HeldInput
from node.session.flow_control.memory_guard import UNMEASURED_ROOM, Room
from node.session.flow_control.unread_deliveries import SocketBacklog
from node.session.interfaces import (
    NETWORK,
    NO_SOCKET,
    ClientKind,
    ClientsClosed,
    Close,
    LocalEnd,
    NodeInterface,
    Output,
    RequestRefused,
    Write,
)
from node.session.monitoring.counters import NodeCounters

CUT_OFF_TEXT = "the node is cut off from its cluster; connect to another node"
GROUP_RESET_TEXT = "the node lost its place in the cluster; connect again"
STALLED_PER_TURN_MAX: Final = 1_000

_ALL_GROUPS: Final = range(1 << 64)
_new: Final = tuple.__new__  # makes a named tuple in a third of the time


class Frontend:
    """The entry point of the shell (sockets, time) and of the node core (effects) into the sessions.

    Attributes:
        begin_opening: gets each new client of the network, on a node of several processes (clients/handovers.py).
        effect_handlers: by the type of an effect that is rare, or that only one protocol knows.
        left_over: the deliveries and the closes that wait for the next turn. If there are any, call `take_output` soon.
        services: those of the protocols. The active ones take their step before the output is taken.
    """

    __slots__ = (
        "_context",
        "_fanouts",
        "_held",
        "_is_retired",
        "_lease",
        "_node",
        "_on_alarm",
        "_pending_close_reasons",
        "_revocation",
        "_sessions",
        "_undecided_clients",
        "_unleased_groups",
        "_withheld_output",
        "begin_opening",
        "effect_handlers",
        "is_cut_off",
        "is_draining",
        "lag_control",
        "left_over",
        "moves",
        "services",
    )  # fmt: skip

    def __init__(self, options: SessionOptions, node: NodeInterface) -> None:
        self._node = node
        self._sessions: dict[int, ClientSession] = {}  # by connection
        self._undecided_clients: dict[int, UndecidedClient] = {}
        self._pending_close_reasons: dict[int, str] = {}  # why each is closed, while it waits in `ClosePacer`
        self._context = SessionContext(options, node, self._sessions)
        self._revocation = Revocation(self._context, self._sessions)
        self._fanouts = Fanouts(self._context.consumers)
        self._withheld_output = WithheldOutput()
        self._lease = node.lease
        self._held = HeldInput(self._sessions, self._context.gate, self._context.input_budget)
        self.lag_control = self._context.lag_control
        self.moves = self._context.moves
        self.effect_handlers: dict[type, Callable[[Any], None]] = {
            Rewound: self._on_rewound,
            StreamGrew: self._on_stream_grew,
            Cancelled: self._on_cancelled,
            TracedDelivery: self._context.consumers.notes.on_effect,
            DeliveryTimes: partial(_pass_to_chunk_reader, self._context.consumers.by_id, ChunkReader.dated),
            ActiveConsumerChanged: self._on_active_consumer_changed,
        }
        self.left_over: tuple[Sized, ...] = (
            self._context.stalled,
            self._context.consumers.due,
            self._context.closes.waiting,
        )
        self.services: tuple[Service, ...] = ()
        self.begin_opening: Callable[[ClientSession], None] | None = None
        self.is_cut_off = self._is_retired = False
        self._on_alarm: Callable[..., None] | None = None
        self._unleased_groups: Collection[int] = ()
        self.is_draining = False  # the node leaves its cluster or is in maintenance, and takes no new clients

    # The shell's side: sockets and time

    def connect(
        self,
        new_session: SessionFactory,
        conn: int,
        peer: str,
        *,
        loopback: bool,
        certified_user: str | None = None,
        local: LocalEnd = NO_SOCKET,
        kind: ClientKind = NETWORK,
    ) -> None:
        """Begin a session for a new socket.

        Args:
            new_session: creates the session for the protocol of the port.
            conn: the shell's number for the socket, never used twice.
            loopback: True: the client is on this host.
            certified_user: whom the client's certificate names; "": it has shown none; None: it speaks without TLS.
        """
        session = self._sessions[conn] = new_session(
            self._context, conn, peer=peer, is_loopback=loopback, certified_user=certified_user
        )
        session.local, session.kind = local, kind
        if isinstance(new_session, SharedPort):
            self._undecided_clients[conn] = UndecidedClient(new_session, certified_user)
        if self.begin_opening is not None and kind is NETWORK:
            self.begin_opening(session)
        if refusal := self._context.memory.take(session, charges.CONNECTION):
            self._context.outputs.append(RequestRefused(conn, refusal))
        is_away = (self.is_cut_off or self.is_draining) and not session.is_internal
        if refusal or is_away or self._is_retired:
            # Before the handshake: some clients take an end during the login for a wrong password, and give up.
            self.disconnect(conn)
            self._context.outputs.append(Close(conn))
        else:
            session.on_timer(self._node.now_ms())

    def hang_up(self, conn: int) -> bool:
        """The client sends no more. What it has sent counts, also if that is not handled yet.

        True: the session stays for that or for its turn in `ClosePacer`, and ends with a Close.
        False: call `disconnect`.
        """
        session = self._sessions.get(conn)
        if session is None:
            return False
        if not (session.has_hung_up or session.has_input or self._context.closes.defer(session, self._drop)):
            return False
        session.has_hung_up = True
        return True

    def disconnect(self, conn: int) -> None:
        """End the session of a socket that is gone, for whatever reason. The shell also calls this after a Close."""
        if conn in self._sessions:
            self._context.dirty.pop(conn, None)
            self._remove(self._sessions[conn])

    def receive(self, conn: int, data: bytes) -> None:
        """Handle bytes from a client. With b"", resume with the buffered ones: its socket is read again."""
        session = self._sessions.get(conn)
        if session is None:
            return
        try:
            if session.opening is not None:
                session.opening.note_input(data)
            if session.is_ending:
                self._fail_pending_close(session)
            if session is self._context.expansions.stepping and not data:
                session.touch()  # it may have hung up
                self._context.expansions.step(session)
                return
            if session.held_input or not self._lease.is_valid:
                data = self._held.exchange(session, data, is_leased=self._lease.is_valid)
                if session.has_hung_up:
                    session.touch()
            if session.throttle is not None:
                self._context.throttles.receive(session, session.throttle, data)
            elif conn in self._undecided_clients:
                self._receive_protocol_header(session, data)
            elif data:
                session.receive(data)
        except Exception as error:  # noqa: BLE001 - also a MemoryError, which the event loop would only log
            self._context.faults.crash(session, error)

    def _receive_protocol_header(self, session: ClientSession, data: bytes) -> None:
        conn = session.conn
        client = self._undecided_clients[conn]
        client.received += data
        chosen = client.port.choose(client.received)
        if chosen is None:
            return
        del self._undecided_clients[conn]
        if chosen is not client.port.own and not session.ended:
            self.disconnect(conn)
            self.connect(
                chosen,
                conn,
                session.peer,
                loopback=session.is_loopback,
                certified_user=client.certified_user,
                local=session.local,
                kind=session.kind,
            )
        elif isinstance(session.opening, Original):
            session.opening.forget_input()
        self.receive(conn, client.received)

    def answer_ping(self, conn: int, data: bytes) -> bytes:
        """The answer to a read that is just a ping, which needs no turn. With b"", `receive` must get the bytes."""
        session = self._sessions.get(conn)
        if session is None or not session.writable or session.held_input:
            return b""
        return session.answer_ping(data)

    def unread(self, conn: int, size_bytes: int, pinned_bytes: int = 0, *, is_full: bool = False) -> None:
        """Record how many bytes wait in the socket's write buffer, and how many sent ones they keep in memory.

        While the socket `is_full`, its client gets no deliveries, however few bytes wait.
        """
        session = self._sessions.get(conn)
        if session is not None:
            session.is_socket_full = is_full
            session.set_unread_output(size_bytes, pinned_bytes)

    @property
    def context(self) -> SessionContext:
        return self._context

    def tick(self) -> None:
        """Run timeouts, timers and batched work. Call this a few times a second."""
        context, now_ms = self._context, self._node.now_ms()
        if context.requests.deadlines:
            context.requests.expire()
        if self._held.waiting:
            self._held.release(is_leased=self._lease.is_valid)
        if self._withheld_output.conns:
            self._release_or_revoke_withheld()
        context.memory.tick()
        if context.consumers.assigned_since_tick or self.lag_control.unread.by_uid:
            self.lag_control.watch(context.consumers.assigned_since_tick, now_ms)
        context.windows.tick()
        if context.consumers.is_busy:
            context.consumers.tick()
            if context.consumers.blocked:
                return_surplus(context.consumers)
        self._fanouts.tick()
        context.locator.tick()
        if context.locator.chunks.by_key:
            context.locator.chunks.tick(now_ms, context.memory.own_room.budget_bytes)
        if context.requests.readable.waits:
            context.requests.readable.fire()
        if context.timers.due_ms <= now_ms:
            context.timers.tick()
        if context.counters.due_ms <= now_ms:
            context.requests.run(context.counters.sample)
            context.tracer.expire_deleted()

    def tick_due_ms(self) -> int:
        """When `tick` has work that somebody waits for. What it only cleans up or reports may wait for a later one."""
        context = self._context
        is_busy = (
            context.requests.deadlines or context.requests.readable.waits or self._held.waiting
            or context.memory.is_busy or context.windows.is_busy or context.consumers.is_busy
            or self.lag_control.unread.by_uid
        )  # fmt: skip
        return 0 if is_busy else context.timers.due_ms

    def set_cluster_overloaded(self, *, is_busy: bool) -> None:
        """Deadlines wait for a cluster that is slow but works; see cluster/membership/overload.py."""
        self._context.requests.overload_extension_ms = OVERLOAD_EXTENSION_MS if is_busy else 0

    def admit(self, conn: int) -> None:
        """A client has had to wait before its first bytes are read. The time for its handshake begins only now."""
        if (session := self._sessions.get(conn)) is not None:
            session.core.restart_timeout(self._node.now_ms())

    def is_bare_handshake(self, conn: int, data: bytes) -> bool:
        session = self._sessions.get(conn)
        return session is None or session.core.is_bare_handshake(data)

    def state_of(self, conn: int) -> State:
        session = self._sessions.get(conn)
        return CLOSED if session is None else session.core.state

    def is_held(self, conn: int) -> bool:
        """Whether its socket must not be read. The PauseReading for it may still wait for `take_output`."""
        return conn in self._context.gate.paused

    def awaited_bytes(self, conn: int) -> int:
        """What is still missing of the messages that a client has begun."""
        session = self._sessions.get(conn)
        return 0 if session is None else max(session.partial_bytes - session.core.arrived_bytes, 0)

    def is_connected(self, conn: int) -> bool:
        """Whether the answer to a CheckLogin could still reach its client."""
        session = self._sessions.get(conn)
        return session is not None and not session.ended

    def login_result(self, conn: int, answer: Identity | str) -> None:
        """Answer a CheckLogin with who the client is, or with why it is refused, for the log."""
        session = self._sessions.get(conn)
        if session is not None:
            session.login_result(answer)

    def access_result(self, request_id: int, answers: Answers, valid_ms: int) -> None:
        """Answer all questions of a CheckAccess. After `valid_ms` they are asked again."""
        self._context.requests.answer(request_id, (answers, valid_ms))

    def set_shortage(self, reason: str | None, *, is_low_on_memory: bool = False) -> None:
        """Block publishers, because a node has a disk or memory alarm. None: unblock them."""
        if (reason is None) != (self._context.pressure.shortage is None) and self._on_alarm is not None:
            self._on_alarm(is_on=reason is not None)
        self._context.memory.has_any_alarm = is_low_on_memory
        self._context.pressure.set_shortage(reason)
        if reason is None:
            self._context.events.sender.alarm_sent_bytes = self._context.firehose.sender.alarm_sent_bytes = 0
        if not is_low_on_memory:
            self._context.memory.alarm_ended.fire()

    def set_headroom(
        self, own: Room, of_peers: list[Room], input_bytes: int = UNMEASURED_ROOM.free_bytes
    ) -> None:
        """Follow a measurement of memory. The budgets shrink with the room: they are shares of the whole limit."""
        context, options = self._context, self._context.options
        context.memory.set_headroom(own, of_peers)
        context.output_budget.resize(min(options.budget_bytes_max, own.budget_bytes))
        context.pressure.resize(min(options.node_bytes_max, own.unstored_bytes_max(1 + len(of_peers))))
        context.pressure.follow_rooms([room.free_bytes for room in (own, *of_peers)])
        context.input_budget.set_headroom(input_bytes)

    def set_alarms(self, *, disk: bool, memory: bool) -> None:
        """Record this node's own alarms. Each change is published as an event."""
        if memory and not self._context.memory.has_local_alarm:
            self._context.router.evict_all()
        self._context.memory.has_local_alarm = memory
        self._context.events.set_alarms(disk=disk, memory=memory)

    def set_cut_off(self, *, is_cut_off: bool) -> None:
        """While the node is cut off from its cluster, it has no clients: they are closed with 320, or refused."""
        if is_cut_off and not self.is_cut_off:
            self._revoke_withheld()
            self._report_closes(self._sessions.values(), "cut_off", CUT_OFF_TEXT)
        self.is_cut_off = is_cut_off
        if is_cut_off and self._sessions:
            self.lag_control.release_all()
            self._force_close(self._sessions.values(), CUT_OFF_TEXT)

    def watch_leases(self, groups: Collection[int]) -> None:
        """Deliver no message of a group while it is among these. The caller keeps them up to date."""
        self._unleased_groups = self._context.locator.lapsed = groups

    def set_retired(self, *, is_retired: bool) -> None:
        """A node of a retired cluster takes no new client of any kind, and delivers nothing from queues."""
        self._is_retired = is_retired
        self._context.locator.lapsed = _ALL_GROUPS if is_retired else self._unleased_groups

    def watch_sockets(
        self,
        backlog_of: Callable[[int], SocketBacklog],
        has_unread: Callable[[int], bool] = lambda _: False,
        on_alarm: Callable[..., None] | None = None,
    ) -> None:
        """They tell how much the socket of a connection holds for its client, and whether it holds input.

        `on_alarm` gets `is_on` when an alarm begins to block publishers, and when the last one ends.
        """
        self._on_alarm = on_alarm
        self.lag_control.unread.backlog_of = backlog_of
        self._context.timers.has_unread = has_unread

    def withhold_deliveries(self, outputs: list[Output]) -> list[Output]:
        """Return outputs without what is written to clients that consume; see withheld_output.py."""
        sessions = [self._sessions.get(output.conn) for output in outputs if isinstance(output, Write)]
        consuming = [each.conn for each in sessions if each is not None and each.consumes and not each.ended]
        self._withheld_output.add(consuming, self._node.now_ms())
        for conn in consuming:
            self._sessions[conn].set_withheld(is_withheld=True)
        return self._withheld_output.filter(outputs)

    def _release_or_revoke_withheld(self) -> None:
        requests = self._context.requests
        if not self._unleased_groups:
            for session in filter(None, map(self._sessions.get, self._withheld_output.conns)):
                session.set_withheld(is_withheld=False)
            self._context.outputs.extend(self._withheld_output.take())
        elif (
            self._node.now_ms() - self._withheld_output.since_ms
            > requests.timeout_ms + requests.overload_extension_ms
        ):
            self._revoke_withheld()

    def _revoke_withheld(self) -> None:
        """Close these clients with 320. Nothing else may follow the gap in their output."""
        revoked = [self._sessions[conn] for conn in self._withheld_output.conns if conn in self._sessions]
        self._context.outputs.extend(
            [each for each in self._withheld_output.take() if isinstance(each, Close)]
        )
        self._report_closes(revoked, "session_expired", GROUP_RESET_TEXT)
        for session in revoked:
            self._context.faults.guard(session, session.core.data_to_send)
        self._fail_now(revoked, GROUP_RESET_TEXT)

    def session(self, conn: int) -> ClientSession | None:
        return self._sessions.get(conn)

    def sessions(self) -> list[ClientSession]:
        return list(self._sessions.values())

    @property
    def counters(self) -> NodeCounters:
        """The counters of this node, with all that was published so far."""
        self._context.counters.collect()
        return self._context.counters

    def close(self, conn: int, text: str) -> None:
        """Close a connection with 320, once its messages are back in their queues. Confirms that wait go first."""
        self.lag_control.release_all()
        if conn in self._sessions:
            self._context.closes.run(self._sessions[conn], partial(self._close, text, REQUEUE_TIMEOUT_MS))

    def close_all(self, text: str) -> None:
        """`close` every connection, because the node stops or is retired."""
        self.lag_control.release_all()  # without its confirm, a publisher would send a stored message again
        for session in self.sessions():
            self._context.closes.run(session, partial(self._close, text, SHUTDOWN_REQUEUE_TIMEOUT_MS))

    def fail_all(self, text: str) -> None:
        """Close every connection with 320 in this turn, however many there are: none may get another answer."""
        self._fail_now(self.sessions(), text)

    def _fail_now(self, sessions: Iterable[ClientConnection], text: str) -> None:
        for session in sessions:
            self._context.faults.guard(session, session.fail, ConnectionForced(text))

    def _close(self, text: str, timeout_ms: int, session: ClientSession) -> None:
        if session.conn in self._sessions:
            self.lag_control.release_all()
            session.close(ConnectionForced(text), timeout_ms)

    def has_pending_work(self) -> bool:
        """Whether `take_output` would do anything."""
        context = self._context
        has_output = context.dirty or context.outputs or context.stalled or context.consumers.due
        return bool(has_output or context.closes.waiting or self._revocation.has_news)

    @property
    def connection_count(self) -> int:
        return len(self._sessions)

    @property
    def channel_count(self) -> int:
        return sum(self._context.channel_counts.values())

    @property
    def consumer_count(self) -> int:
        return len(self._context.consumers.by_id)

    def consumers_by_protocol(self) -> Counter[str]:
        """Without those whose client is gone."""
        consumers = self._context.consumers.by_id.values()
        return Counter([each.writer.session.protocol_label for each in consumers if each.writer is not None])

    @property
    def pending_bytes(self) -> int:
        """Bytes that publishers have submitted and that no group has applied yet."""
        return self._context.pressure.pending_bytes

    @property
    def partial_bytes(self) -> int:
        """Bytes of messages that clients have begun to send and not finished."""
        return self._context.input_budget.budget.size_bytes

    @property
    def waiting_count(self) -> int:
        """Number of connections that are not read until others have finished their messages."""
        return len(self._context.input_budget.waiting.owners)

    @property
    def overdraft_bytes(self) -> int:
        """By how much more waits for the groups than the node's budget allows. Negative: there is room."""
        return self._context.pressure.pending_bytes - self._context.pressure.submitted.bytes_max

    def is_within_share(self, conn: int) -> bool:
        """Whether the user of a connection is within its share of that budget."""
        return conn not in self._sessions or self._context.pressure.submitted.is_within_share(
            self._sessions[conn]
        )

    @property
    def unread_bytes(self) -> int:
        """Bytes of output that stay in memory until clients have read on."""
        return self._context.output_budget.budget.size_bytes

    @property
    def open_requests(self) -> int:
        return len(self._context.requests)

    # The node's side: what the groups have applied

    def on_effects(self, group: int, effects: Iterable[object]) -> None:
        """Dispatch the effects of `group` to waiters and consumers, in order."""
        if self._node.metadata.accounts.change_count != self._revocation.seen:
            self._revocation.follow_accounts()
        answer = self._context.requests.answer
        consumers, fed = self._context.consumers.by_id, self._context.consumers.assigned_since_tick
        for effect in effects:
            kind = type(effect)
            try:
                if kind is Reply:
                    answer(effect.request_id, effect.value)  # type: ignore[attr-defined]  # narrowed by `kind`
                elif kind is Deliver:
                    consumer = consumers.get(effect.consumer)  # type: ignore[attr-defined]
                    if consumer is not None:
                        fed[consumer] = None
                        consumer.is_ordered = effect.is_ordered  # type: ignore[attr-defined]
                        if effect.joined_runs:  # type: ignore[attr-defined]
                            consumer.note_joined_runs(effect.joined_runs)  # type: ignore[attr-defined]
                        consumer.deliver(effect.slices, is_late=effect.is_late)  # type: ignore[attr-defined]
                elif kind is DeliverMany:
                    self._fanouts.assign(group, effect)  # type: ignore[arg-type]
                elif kind is Recall:
                    self._context.consumers.recall(group, effect)  # type: ignore[arg-type]
                elif kind is QueueProbed:
                    answer_to = transient_group_of(effect.origin)  # type: ignore[attr-defined]
                    self._node.submit(answer_to, commands.answer_probe(effect.request_id, effect.is_here))  # type: ignore[attr-defined]
                elif kind is LivenessChallenge or kind is LivenessConfirmed:
                    self._context.successions.receive(group, effect)  # type: ignore[arg-type]
                elif group == METADATA_GROUP:
                    self._on_metadata_effect(effect)
                elif kind in self.effect_handlers:
                    self.effect_handlers[kind](effect)
            except Exception as error:  # noqa: BLE001 - the boundary
                consumer = consumers.get(getattr(effect, "consumer", 0))
                owner = consumer.writer.session if consumer is not None and consumer.writer else None
                self._context.faults.contain(owner, error)

    def _on_rewound(self, effect: Rewound) -> None:
        if (consumer := self._context.consumers.by_id.get(effect.consumer)) is not None:
            consumer.rewound()

    def _on_stream_grew(self, effect: StreamGrew) -> None:
        if (consumer := self._context.consumers.by_id.get(effect.consumer)) is not None:
            consumer.flush()

    def _on_active_consumer_changed(self, effect: ActiveConsumerChanged) -> None:
        consumer = self._context.consumers.by_id.get(effect.consumer)
        if isinstance(consumer, ChunkReader):
            consumer.on_activation_changed(effect)
        elif (
            consumer is not None
            and consumer.writer is not None
            and isinstance(credit := consumer.writer.limit, ClientCredit)
        ):
            credit.tell_active(is_active=effect.is_active)

    def _on_cancelled(self, effect: Cancelled) -> None:
        consumer = self._context.consumers.by_id.get(effect.consumer)
        if consumer is not None:
            consumer.catch_up()
        if consumer is not None and consumer.writer is not None:
            consumer.writer.cancelled(consumer)

    def on_records_fetched(self) -> None:
        """Resume the deliveries and the scripts that wait for `NodeInterface.fetch_records`."""
        self._context.consumers.retry_pending_reads()
        self._context.requests.readable.fire()

    def on_replica_gone(self, group: int) -> None:
        """No `StreamGrew` will wake the local readers of a shard any more. The next tick does."""
        consumers = self._context.consumers
        for consumer in consumers.by_id.values():
            if consumer.reads_chunks and consumer.group == group:
                consumers.awaiting[consumer.id] = consumer

    def on_lease(self) -> None:
        """Resume what has waited for the lease on the metadata, which is valid now."""
        self._held.release(is_leased=True)
        self._context.metadata_sync.release()

    def on_barrier(self, request_id: int) -> None:
        """Resume what waited for `NodeInterface.barrier`: the metadata is current."""
        self._context.requests.answer(request_id, None)

    def on_group_reset(self, group: int) -> None:
        """Close the connections that have something in `group`: this node's epoch there has ended, and its sessions."""
        self._revoke_withheld()
        waiters = self._context.requests.take_group(group)
        if group == METADATA_GROUP:
            self._context.metadata_sync.restart()
        self._context.router.forget_created_queues()
        affected: dict[int, ClientConnection] = {}
        for waiter in waiters:
            self._context.faults.guard(waiter.session, waiter.abandoned)
            if waiter.session is not None:
                affected[waiter.session.id] = waiter.session
        idle = []  # only these can wait: they have nothing under way that would go on in the next epoch
        for session in self._sessions.values():
            if (group == METADATA_GROUP and session.has_metadata_state) or session.is_known_to(group):
                has_request = session.id in self._context.requests.waits and session.waiting_login is None
                if has_request or session.pending_bytes or session.id in affected:
                    affected[session.id] = session
                else:
                    idle.append(session)
        self._report_closes([*affected.values(), *idle], "session_expired", GROUP_RESET_TEXT)
        self._fail_now(affected.values(), GROUP_RESET_TEXT)
        self._force_close(idle, GROUP_RESET_TEXT)

    def on_group_lost(self, group: int) -> None:
        """Complete all requests to a transient group: its node has ended, and its queues are gone."""
        for waiter in self._context.requests.take_group(group):
            self._context.faults.guard(waiter.session, waiter.answered, 0)

    def on_group_unreachable(self, group: int) -> None:
        """Fail all requests to a transient group that may still have its queues: no message counts as stored."""
        for waiter in self._context.requests.take_group(group):
            self._context.faults.guard(waiter.session, waiter.answered, ALL_REFUSED)

    # Output

    def take_output(self) -> list[Output]:  # noqa: C901 - the hot path
        """Return everything that the shell has to do, in order. There is at most one Write for each connection."""
        context, revocation = self._context, self._revocation
        try:
            for service in self.services:
                if service.is_active:
                    service.step()
            if context.closes.work:
                context.closes.begin_turn()
            if self._node.metadata.accounts.change_count != revocation.seen:  # not every change has an effect
                revocation.follow_accounts()
            if revocation.has_news:
                revocation.tell_clients()
        except Exception as error:  # noqa: BLE001 - the boundary
            context.faults.contain(None, error)
        if context.consumers.due:
            self._fanouts.step()
        if context.stalled:
            self._flush_stalled()
        outputs: list[Output] = []
        if context.outputs:
            outputs += context.outputs
            context.outputs.clear()
        dirty = context.dirty
        if not dirty and not self._withheld_output.conns:
            return outputs
        budget_bytes = context.options.output_bytes_max
        context.output_budget.sent()
        context.dirty = {}
        for conn, connection in dirty.items():
            core = connection.core
            try:
                chunks = core.data_to_send()
            except Exception as error:  # noqa: BLE001 - the boundary
                core.lose()  # its output has a gap
                context.faults.contain(connection, error)
                chunks = []
            connection.budget_bytes = budget_bytes
            if (session := self._sessions.get(conn)) is None:
                continue
            if chunks:
                outputs.append(_new(Write, (conn, chunks)))
                if session.opening is not None:
                    session.opening.note_output(chunks)
                if not session.writable:
                    session.charge_unread_replies(chunks)
            is_over = core.state is CLOSED or (session.has_hung_up and not session.has_input)
            if is_over and not context.closes.defer(session, self._drop):
                outputs.append(self._remove(session))
        return self._withheld_output.filter(outputs) if self._withheld_output.conns else outputs

    def _drop(self, session: ClientSession) -> None:
        if self._sessions.get(session.conn) is session:
            self._context.outputs.append(self._remove(session))

    def _remove(self, session: ClientSession) -> Close:
        del self._sessions[session.conn]
        self._undecided_clients.pop(session.conn, None)
        self._context.stalled.pop(session.conn, None)
        self._context.faults.guard(session, session.lose)
        self._context.output_budget.remove(session)  # its socket reports unread bytes also after `end`
        return Close(session.conn, session.core.client_closes_first, session.awaits_reader)

    def _flush_stalled(self) -> None:
        stalled = self._context.stalled
        for session in [stalled.pop(conn) for conn in list(islice(stalled, STALLED_PER_TURN_MAX))]:
            for consumer in list(session.stalled.values()):
                self._context.faults.guard(session, consumer.flush)

    def _on_metadata_effect(self, effect: object) -> None:
        if isinstance(effect, QueueDeleted):
            self._context.queue_creator.created.pop(effect.record.uid, None)
            self._context.tracer.on_queue_deleted(effect.record)
            self._context.queue_watchers.on_queue_deleted(effect.record.uid)
        elif isinstance(effect, SubscriptionsChanged):
            for topic_filter in effect.filters:
                self._context.topics.changed(effect.vhost, topic_filter)
        elif isinstance(effect, RowsChanged):
            self._context.events.on_rows_changed(effect)
        elif isinstance(effect, VhostDeleted):
            gone = [session for session in self._sessions.values() if session.vhost == effect.name]
            self._force_close(gone, f"vhost '{effect.name}' is deleted")
            self._context.throttles.changed(Scope.VHOST, effect.name)
            self._context.tracer.on_vhost_deleted(effect.name)
        elif isinstance(effect, UserChanged) and effect.deleted:
            users = [session for session in self._sessions.values() if not isinstance(session.grant, Grant)]
            gone = [session for session in users if session.user == effect.name]
            self._force_close(gone, f"user '{effect.name}' is deleted")
            self._context.throttles.changed(Scope.USER, effect.name)
        elif isinstance(effect, LimitsChanged):
            register_open_connections(session for session in self._sessions.values() if session.vhost)
            self._context.throttles.changed(effect.scope, effect.name)

    def _report_closes(self, sessions: Iterable[ClientConnection], cause: str, text: str) -> None:
        count = sum(
            [
                not (each.ended or each.is_internal or each.conn in self._pending_close_reasons)
                for each in sessions
            ]
        )
        if count:
            self._context.counters.forced_closes[cause] += count
            self._context.outputs.append(ClientsClosed(count, text))

    def _force_close(self, sessions: Iterable[ClientSession], text: str) -> None:
        for session in list(sessions):
            self._pending_close_reasons.setdefault(session.conn, text)
            self._context.closes.run(session, self._fail_pending_close)

    def _fail_pending_close(self, session: ClientSession) -> None:
        """One that sends something does not wait for its turn: none of that may be executed."""
        text = self._pending_close_reasons.pop(session.conn, None)
        if text is not None and session.conn in self._sessions:
            session.fail(ConnectionForced(text))


def _pass_to_chunk_reader(
    consumers: Mapping[int, object], method: Callable[[ChunkReader, Any], None], effect: DeliveryTimes
) -> None:
    if isinstance(reader := consumers.get(effect.consumer), ChunkReader):
        method(reader, effect)
