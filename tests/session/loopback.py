"""A broker of one node, pure: a Frontend on real machines, where every submitted command is applied at once.

`held` groups apply nothing, as if they had no quorum. Time passes only by `tick`.
"""

from collections.abc import Iterable, Sequence
from types import SimpleNamespace
from typing import Any

from cluster.cluster_time import Clock
from cluster.interfaces import LostEntry
from cluster.replication.state_machine import ApplyContext
from cluster.types import METADATA_GROUP, TRANSIENT_GROUP_BASE, Entry, EntryKind
from node.broker.effects import QueueProbed, Reply
from node.broker.metadata import changes
from node.broker.metadata.effects import QueueDeleted, QueueEndReason
from node.broker.metadata.machine import MetadataMachine
from node.broker.queues import commands
from node.broker.queues.commands.framing import CommandKind, frames
from node.broker.queues.machine import QueueMachine
from node.broker.queues.streams import commands as streams
from node.broker.queues.transient import TransientQueueMachine
from node.control.dead_letter_jobs import DeadLetterJobs
from node.control.jobs import Jobs
from node.protocols.amqp091.session.session import AmqpSession
from node.session.access.token_scopes import Identity
from node.session.clients.client import SessionFactory
from node.session.context import SessionOptions
from node.session.delivery.block_indexes import BlockIndexes
from node.session.flow_control.output_budget import UNREAD_BYTES_MAX
from node.session.frontend import Frontend
from node.session.interfaces import (
    BAD_CREDENTIALS,
    Abort,
    CheckLogin,
    ClientsClosed,
    Close,
    EventsDropped,
    Fault,
    PauseReading,
    ResumeReading,
    Write,
)
from tests.node.parts import context_of
from tests.session.client import Client

NODE = 1
OTHER_NODE = 2
SHARDS = 2
HEADER_BYTES = 18


class Loopback:
    """Implements `node.session.interfaces.NodeInterface` and the shell's part."""

    def __init__(self, **bounds: Any) -> None:
        self.node_id = NODE
        self.node_name = "n1"
        self.is_leader = True
        self.relayed: Any = ()
        self.dropped_events: list[int] = []  # for the log
        self.metadata = MetadataMachine(NODE)
        self.machines: dict[int, QueueMachine] = {group: QueueMachine(NODE) for group in range(1, SHARDS + 1)}
        self.machines[TRANSIENT_GROUP_BASE + NODE] = TransientQueueMachine(NODE)
        self.other_memory = TransientQueueMachine(OTHER_NODE)
        self.entries: dict[tuple[int, int], bytes] = {}
        self.entry_times: dict[tuple[int, int], int] = {}
        self.clock = Clock(1000)
        self.held: dict[int, None] = {}
        self.damaged: dict[
            int, type[Exception]
        ] = {}  # groups whose entries cannot be read, and the exception
        self.deferred = 0  # of these, commands that nobody waits for
        self.submitted = 0
        self.commands: list[tuple[int, bytes]] = []  # of this node: group, command
        self._indexes: dict[int, int] = {}
        self._waiting: dict[int, list[tuple[int, tuple[bytes, ...]]]] = {}
        self._barriers: list[int] = []
        self._queries: list[tuple[int, int, int]] = []  # group, uid, request id
        self._now_ms = 1000
        self._ids = 0
        self._conns = 0
        self.lease = SimpleNamespace(is_valid=True)
        no_store: Any = None
        self.block_indexes = BlockIndexes(no_store)
        self.frontend = Frontend(SessionOptions(**bounds), self)
        context = context_of(self.frontend)
        no_directory: Any = None
        kinds = DeadLetterJobs(context)
        self.dead_letter_jobs = Jobs(kinds.forwarding(), context.requests, no_directory, context.memory)
        self.retry_jobs = Jobs(kinds.retries(), context.requests, no_directory, context.memory)
        self.clients: dict[int, Client] = {}
        self.faults: list[Fault] = []  # for the log
        self.tokens: dict[str, Identity | str] = {}  # the result of checking them

    # NodeInterface

    def submit_background(self, group: int, parts: tuple[bytes, ...]) -> None:
        self.submit(group, parts)

    def submit_held(self, group: int, parts: tuple[bytes, ...]) -> None:
        self.submit(group, parts, is_deferred=True)

    def hurry(self, group: int) -> None:
        """Nothing is deferred here."""

    def submit(self, group: int, parts: tuple[bytes, ...], *, is_deferred: bool = False) -> None:
        """Queue a command of this node. The enqueue commands of a burst come together, and are recorded apart."""
        data = b"".join(parts)
        found = frames(data, 0) if group != METADATA_GROUP else []
        is_burst = bool(found) and all(CommandKind(kind).name.startswith("ENQUEUE") for kind, *_ in found)
        recorded = [data[start:end] for _, start, _, end in found] if is_burst else [data]
        self.submitted += len(recorded)
        self.deferred += is_deferred * len(recorded)
        self.commands += [(group, command) for command in recorded]
        assert self.has_group(group)
        self._waiting.setdefault(group, []).append((NODE, parts))

    def has_group(self, group: int) -> bool:
        """Two nodes and the shards."""
        return group in {METADATA_GROUP, TRANSIENT_GROUP_BASE + OTHER_NODE, *self.machines}

    def leads(self, group: int) -> bool:
        """All groups, or none."""
        return self.is_leader

    def sibling_with_replica(self, group: int) -> int:
        return 0

    def placement_of(self, group: int) -> tuple[str | None, list[str]]:
        return self.node_name, [self.node_name]

    def has_version(self, group: int, version: int) -> bool:
        """Whether the local replica has come so far."""
        return self.metadata.version >= version

    def round_ms(self, group: int) -> int:
        """Rounds take no time here."""
        return 0

    def query_queue(self, group: int, uid: int, request_id: int) -> None:
        """Answered when all that was submitted before is applied."""
        if group <= SHARDS:
            self._queries.append((group, uid, request_id))
        else:
            self.submit(group, commands.probe(request_id, uid))

    def query_stream(self, group: int, uid: int, request_id: int, name: bytes, place: streams.Seek) -> None:
        self.submit(group, streams.query_stream(request_id, uid, name, place))

    def knows_queue(self, group: int, uid: int) -> bool:
        """Whether the group has the queue, as far as this node may know."""
        return group not in self.machines or self.machines[group].has_queue(uid)

    def knows_name(self, group: int, uid: int, name: bytes, *, is_publisher: bool) -> bool:
        stream = self.machines[group].stream(uid) if group not in self.relayed else None
        return stream is not None and name in (stream.publishing_ids if is_publisher else stream.offsets)

    def local_slices(self, group: int, consumer: int, next_id: int, **bounds: int) -> Any:
        return (
            None if group in self.relayed else self.machines[group].local_slices(consumer, next_id, **bounds)
        )

    def has_sealed(self, group: int, uid: int) -> bool:
        return group not in self.relayed and self.machines[group].is_sealed(uid)

    def is_empty(self, group: int, uid: int) -> bool:
        return group <= SHARDS and group not in self.relayed and self.machines[group].is_empty(uid)

    def idle_consumer(self, uid: int) -> tuple[int, int] | None:
        """Nobody, while commands wait for the memory of this node."""
        machine: Any = self.machines[TRANSIENT_GROUP_BASE + NODE]
        return None if TRANSIENT_GROUP_BASE + NODE in self._waiting else machine.idle_consumer(uid)

    def barrier(self, request_id: int) -> None:
        """Passed when all that was submitted before is applied."""
        self._barriers.append(request_id)

    def lease_proves(self, uid: int = 0) -> bool:
        """Not while the metadata is held, or has something to apply."""
        is_level = METADATA_GROUP not in self.held and METADATA_GROUP not in self._waiting
        return is_level and self.lease.is_valid

    def await_peers(self, request_id: int, uid: int) -> None:
        """Answered together with the barriers."""
        self._barriers.append(request_id)

    def subscribe_metadata(self, *, is_needed: bool) -> None:
        """The last value of `subscribe_metadata`."""
        self.metadata.is_used_locally = is_needed

    def fetch_records(self, group: int, slices: Any) -> None:
        """Nothing is relayed."""

    def entry_data(self, group: int, index: int) -> bytes:
        """Data of a live entry. While the disk is damaged, no entry can be read."""
        if group in self.damaged:
            raise self.damaged[group] if (group, index) in self.entries else LostEntry
        return self.entries[group, index]

    def lend_entries(self, group: int, indexes: Iterable[int], bytes_max: int) -> None:
        """All entries are in memory."""

    def release_entry(self, group: int, index: int) -> None:
        """Nothing is cached."""

    def entry_nowait(self, group: int, index: int) -> Entry:
        data = self.entry_data(group, index)
        return Entry(index, 0, EntryKind.BATCH, self.entry_times[group, index], data)

    def place(self, vhost: str, name: str, *, is_stream: bool = False, earlier: int | None = None) -> int:
        """Any shard."""
        return 1 + len(vhost + name) % SHARDS

    def cluster_ms(self) -> int:
        return self._now_ms

    def now_ms(self) -> int:
        """Time of the test."""
        return self._now_ms

    def run_ms(self) -> int:
        return self._now_ms

    def next_id(self) -> int:
        """The next number."""
        self._ids += 1
        return self._ids

    next_consumer_id = next_id

    def random_bytes(self, size_bytes: int) -> bytes:
        """Not random, but never the same."""
        return self.next_id().to_bytes(size_bytes, "little")

    # The rest of the cluster

    def submit_elsewhere(self, group: int, parts: tuple[bytes, ...]) -> None:
        """A command of another node."""
        self._waiting.setdefault(group, []).append((OTHER_NODE, parts))

    def drop_held(self, group: int) -> None:
        """The node's epoch in a group ends: what was submitted and not applied never will be."""
        del self.held[group]
        self._waiting.pop(group, None)

    def waiting(self, group: int) -> list[tuple[bytes, ...]]:
        """What was submitted to a group and is not applied, in pieces."""
        return [parts for _, parts in self._waiting.get(group, [])]

    @property
    def barriers_waiting(self) -> int:
        """How many have been asked for and have not passed."""
        return len(self._barriers)

    def drop_barriers(self) -> None:
        """The node's epoch ends: no barrier passes that was asked for in it."""
        self._barriers.clear()

    # The shell

    def connect(self, *, loopback: bool = True, sessions: SessionFactory = AmqpSession) -> Client:
        """A new socket; nothing has been sent on it."""
        self._conns += 1
        client = Client(self._conns, self._receive)
        self.clients[client.conn] = client
        self.frontend.connect(sessions, client.conn, "127.0.0.1", loopback=loopback)
        return client

    def lose(self, client: Client) -> None:
        """The socket breaks."""
        del self.clients[client.conn]
        self.frontend.disconnect(client.conn)
        self.run()

    def tick(self, time_ms: int) -> None:
        """Let time pass."""
        self.clock.now_ms = self.clock.ts = self._now_ms = self._now_ms + time_ms
        self.frontend.tick()
        self._report_flows()
        self.frontend.lag_control.tick(self._now_ms)
        for group, machine in self.machines.items():
            if 0 < machine.due_ts <= self._now_ms:
                self.submit(group, commands.tick())
        self.run()

    def drop_tombstones(self) -> None:
        """As the leaders do each second, if no deleted queue has dead letters."""
        tombstones, revision = self.metadata.tombstones, self.metadata.revision
        uids = [uid for group in tombstones.groups for uid in tombstones.uids_in(group, revision)]
        self.submit(METADATA_GROUP, changes.drop_tombstones(uids))
        self.run()

    def pass_time(self, time_ms: int) -> None:
        """Let time pass between two ticks."""
        self.clock.now_ms = self.clock.ts = self._now_ms = self._now_ms + time_ms
        self.run()

    def writable(self, client: Client, *, is_writable: bool) -> None:
        """The socket's buffer is full, or is not."""
        self.frontend.unread(client.conn, 0 if is_writable else UNREAD_BYTES_MAX + 1)
        self.run()

    def run(self) -> None:
        """Turns until nothing moves."""
        while self._apply() or self._answer() or self._output():
            pass
        self._forward_dead_letters()

    def _forward_dead_letters(self) -> None:
        """What the leader's node does for dead letters."""
        before = (self.submitted, len(self._barriers))
        self.dead_letter_jobs.step(self.machines)
        self.retry_jobs.step(self.machines)
        if (self.submitted, len(self._barriers)) != before:
            self.run()

    def _receive(self, client: Client, data: bytes) -> None:
        self.frontend.receive(client.conn, data)
        self.run()

    def _apply(self) -> bool:
        groups = [group for group in self._waiting if group not in self.held]
        for group in groups:
            for origin, parts in self._waiting.pop(group):
                index = self._indexes[group] = self._indexes.get(group, 0) + 1
                data = bytes(HEADER_BYTES) + b"".join(parts)
                meta = ApplyContext(index, self._now_ms, origin)
                if group == TRANSIENT_GROUP_BASE + OTHER_NODE:
                    self._apply_elsewhere(meta, data, parts)
                    continue
                machine = self.machines.get(group, self.metadata)
                self.entries[group, index], self.entry_times[group, index] = data, meta.ts
                effects = machine.apply(meta, data, HEADER_BYTES)
                self._dispatch_effects(group, effects)
                self._drop_transient_queues(effects)
                for dead in machine.take_dead():
                    del self.entries[group, dead], self.entry_times[group, dead]
                if index not in machine.live():
                    self.entries.pop((group, index), None)
                    self.entry_times.pop((group, index), None)
        if self.frontend.lag_control.throttled_uids:
            self._report_flows()
        return bool(groups)

    def _report_flows(self) -> None:
        for machine in self.machines.values():
            self.frontend.lag_control.observe(machine.take_flows())

    def _dispatch_effects(self, group: int, effects: Sequence[object]) -> None:
        self.metadata.dependencies.clear()  # no other node has a lease
        self.frontend.on_effects(group, effects)

    def _apply_elsewhere(self, meta: ApplyContext, data: bytes, parts: tuple[bytes, ...]) -> None:
        """What the other node does, and what this one makes of it."""
        for effect in self.other_memory.apply(meta, data, HEADER_BYTES):
            if isinstance(effect, QueueProbed):
                self.submit_elsewhere(
                    TRANSIENT_GROUP_BASE + effect.origin,
                    commands.answer_probe(effect.request_id, effect.is_here),
                )
        replies = [Reply(request_id, 0) for request_id in commands.request_ids(parts)]
        self.frontend.on_effects(TRANSIENT_GROUP_BASE + OTHER_NODE, replies)

    def _drop_transient_queues(self, effects: Sequence[object]) -> None:
        for effect in effects:
            if isinstance(effect, QueueDeleted) and effect.reason is not QueueEndReason.DELETED:
                uid = effect.record.uid
                delete = commands.delete_queue(0, uid, if_unused=False, if_empty=False)
                self.submit(effect.record.group, delete)

    def _answer(self) -> bool:
        """Pass barriers, and answer the queries for queues."""
        passed: list[int] = []
        if METADATA_GROUP not in self.held:
            passed, self._barriers = self._barriers, []
        asked = [question for question in self._queries if question[0] not in self.held]
        self._queries = [question for question in self._queries if question[0] in self.held]
        for request_id in passed:
            self.frontend.on_barrier(request_id)
        for group, uid, request_id in asked:
            self.frontend.on_effects(group, [Reply(request_id, self.machines[group].state(uid))])
        return bool(passed or asked)

    def _output(self) -> bool:
        submitted, outputs = self.submitted, self.frontend.take_output()
        for output in outputs:
            if isinstance(output, ClientsClosed):
                continue
            if isinstance(output, EventsDropped):
                self.dropped_events.append(output.events)
                continue
            if isinstance(output, Fault):
                self.faults.append(output)
                continue
            client = self.clients.get(output.conn)
            assert client is not None, f"{output} for a socket that is gone"
            match output:
                case Write(_, chunks):
                    client.feed(chunks)
                case Close(conn):
                    client.is_closed = True
                    del self.clients[conn]
                    self.frontend.disconnect(conn)
                case Abort(conn):
                    client.is_closed = True
                    del self.clients[conn]
                    self.frontend.disconnect(conn)
                case PauseReading():
                    client.paused = True
                case ResumeReading():
                    client.paused = False
                    self.frontend.receive(output.conn, b"")
                case CheckLogin(conn, _, user, password, _):
                    is_right = password == user and self.metadata.accounts.user(user) is not None
                    answer = Identity(user) if is_right else BAD_CREDENTIALS
                    self.frontend.login_result(conn, self.tokens.get(password, answer))
        return bool(outputs) or self.submitted > submitted or any(self.frontend.left_over)
