"""A node without IO: the groups, their state machines and the client sessions, wired together.

The driver feeds it envelopes, ticks and write completions, and executes the turn that `flush` returns. The simulator
does the same with many nodes in one process. On a message's path it stands between `session` and `cluster`: commands
go from the sessions to the host's command pipelines, and the effects of applied entries go back to the sessions.
"""

import itertools
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from cluster.cluster_time import TICK_MS
from cluster.interfaces import LogStore
from cluster.multiraft.host import Host, HostOptions
from cluster.replication.group import Group, Handle
from cluster.replication.spill import SpillFile
from cluster.replication.state_machine import StateMachine
from cluster.replication.turn import Turn
from cluster.roster import Roster, node_name_of, process_of
from cluster.types import METADATA_GROUP, transient_group_of, transient_owner_of
from node.broker.effects import QueueState, Rejection, Reply, Slice
from node.broker.metadata.audit.trail import AuditLogEffect
from node.broker.metadata.effects import QueueDeleted
from node.broker.metadata.machine import MetadataMachine
from node.broker.queues import commands
from node.broker.queues.commands.costs import ShardCosts
from node.broker.queues.machine import QueueMachine
from node.broker.queues.observer import Observations
from node.broker.queues.streams import commands as streams
from node.broker.queues.streams.local_reading import LocalSlices
from node.broker.queues.transient import TransientQueueMachine, decode_rejection
from node.control.alarms import propagate_alarms
from node.control.arrival_times import ArrivalTimes
from node.control.exit_counts import ExitCounts
from node.control.held_answers import HeldAnswers
from node.control.loops import ControlLoops
from node.control.memory_reports import MemoryReports
from node.control.observations import ObservationReader
from node.control.standby_reports import StandbyReports
from node.control.usage_reports import DiskGauges
from node.relay.endpoint import RelayEndpoint
from node.relay.frames import FrameCodec
from node.session.context import SessionOptions
from node.session.control_loop import Service
from node.session.delivery.block_indexes import BlockIndexes
from node.session.delivery.consumer_ids import first_consumer_id
from node.session.frontend import Frontend
from node.session.interfaces import Output


class _Query(NamedTuple):
    """It waits for a read barrier. `command` stands in for `read` if the node has no replica by then."""

    group: int
    read: Callable[[QueueMachine], QueueState | Rejection | bytes]
    command: commands.Parts


class NodeCore:
    """Implements `NodeInterface` for the sessions, and the interface that `cluster/driver.py` drives.

    Attributes:
        names: of the nodes, by id, for texts. It follows the roster.
        shards: the queue machines of the replicas that serve this node's sessions. They come and go.
        queues: these, and the machine of this node's transient queues.
        relayed: the other shards.
    """

    def __init__(
        self,
        options: HostOptions,
        sessions: SessionOptions,
        store: LogStore,
        *,
        draw: Callable[[int, int], int],
        draw_bytes: Callable[[int], bytes],
        now_ms: int,
        services: Callable[[NodeCore], Iterable[Service]],
        disk: DiskGauges,
        spill_file: SpillFile,
        moves_queues: bool = False,
    ) -> None:
        """Args:
        draw: a random integer within bounds.
        draw_bytes: so many random bytes.
        services: makes those of the client protocols.
        spill_file: takes the backlogs of transient queues.
        moves_queues: the setting `move_queues`.
        """
        self.node_id = options.node
        self.cluster_id = sessions.cluster_id
        self.metadata = MetadataMachine(options.node)
        self._transient = TransientQueueMachine(options.node)
        self.exit_counts = ExitCounts(self.leads)
        self.exit_counts.watch(transient_group_of(options.node), self._transient)
        self._observations = Observations()
        self._transient.report_to(self._observations, transient_group_of(options.node))
        self.shards: dict[int, QueueMachine] = {}
        self.queues: dict[int, QueueMachine] = {transient_group_of(options.node): self._transient}
        shards = {gid: QueueMachine(options.node) for gid in range(1, options.roster.shard_count + 1)}
        machines: dict[int, StateMachine] = {METADATA_GROUP: self.metadata, **shards, **self.queues}
        self.block_indexes = BlockIndexes(store)
        frames = FrameCodec(self.block_indexes)
        self.host = Host(
            options, store, machines, draw, now_ms, frames=frames, on_handle=self._on_group_handle
        )
        self.receive, self.persisted = self.host.receive, self.host.persisted
        self.relayed, self.entry_nowait = self.host.replicas.gateways, self.host.directory.entry_nowait
        self.lend_entries, self.release_entry = store.lend_entries, store.release_entry
        self.next_id = itertools.count(1).__next__
        self.next_consumer_id = itertools.count(first_consumer_id(options.boot)).__next__
        self.set_clock = self.host.set_clock
        self.names: Mapping[int, str] = self.host.membership.names
        self.lease, self.clock = self.host.lease, self.host.clock
        self._held_answers = HeldAnswers(self.metadata, self.host.invalidations)
        self._seen_metadata_changes: object = None  # `MetadataMachine.change_count`, as the loops know it
        self.frontend = Frontend(sessions, self)
        self.host.groups[METADATA_GROUP].evict_caches = self.frontend.context.router.evict_all
        self._request_batcher = self.frontend.context.batcher
        self._faults = self.frontend.context.faults
        self._shared_runs = self.frontend.context.shared_runs
        self.frontend.watch_leases(self.host.health.leases.lapsed)
        self.relay = RelayEndpoint(
            self.host,
            frames,
            on_records=self.frontend.on_records_fetched,
            budget_bytes=lambda: self.frontend.context.memory.own_room.budget_bytes,
        )
        self.arrival_times = ArrivalTimes(self.host.directory, store, self.metadata)
        self.observations = ObservationReader(
            self._observations, self.host.directory, store, self.frontend.context.tracer
        )
        self._open_control(store, disk, spill_file, moves_queues=moves_queues)
        self._services = self.frontend.services = tuple(services(self))
        self.loops.start(self._services)
        self.take_output = self.frontend.take_output
        self._random_bytes = draw_bytes
        self._queue_queries: dict[int, _Query] = {}  # by request id
        # For each transient group of another node: positions in its command pipeline, with the requests up to there.
        self._forwarded_requests: dict[int, deque[tuple[int, list[int]]]] = {}

    def _open_control(
        self, store: LogStore, disk: DiskGauges, spill_file: SpillFile, *, moves_queues: bool
    ) -> None:
        host, frontend = self.host, self.frontend
        self.memory_reports = reports = MemoryReports(host, frontend)
        self.loops = ControlLoops(
            host,
            frontend,
            store,
            disk,
            reports,
            spill_file=spill_file,
            shards=self.shards,
            queues=self.queues,
            moves_queues=moves_queues,
        )
        self.standby_reports = StandbyReports(frontend.context)

    def service[S: Service](self, kind: type[S]) -> S:
        return next(service for service in self._services if isinstance(service, kind))

    def _on_group_handle(self, handle: Handle) -> None:
        if handle.id != METADATA_GROUP:
            handle.pipeline.costs = ShardCosts()
        if isinstance(handle, Group) and isinstance(handle.machine, QueueMachine):
            self.shards[handle.id] = self.queues[handle.id] = handle.machine
            self.exit_counts.watch(handle.id, handle.machine)
            handle.machine.report_to(self._observations, handle.id)
        elif handle.id in self.shards:
            del self.shards[handle.id], self.queues[handle.id]
            self.frontend.on_replica_gone(handle.id)

    # -- NodeInterface --------------------------------------------------------------------------------------

    def submit(self, group: int, parts: tuple[bytes, ...], *, is_deferred: bool = False) -> None:
        """Append one command, or several that belong together, to this node's command pipeline of a group.

        An epoch can end between two turns. Until the sessions have learnt that, their commands end with it: in the
        next epoch, a channel's later messages would be stored without its earlier ones.
        """
        if group in self._shared_runs.groups:
            self._shared_runs.submit()
        if group in self.host.open.turn.reset_groups:
            return
        if group <= METADATA_GROUP:
            if group < 0:
                self.frontend.moves.diversions.submit(group, parts)
                return
            parts = self.loops.auditor.prefix_with_actor(parts)
        self.host.directory[group].submit(parts, is_deferred=is_deferred)
        if group in self.host.transients.proxies and (request_ids := commands.request_ids(parts)):
            # Another node's transient group replies only locally. Here, "applied" stands in for the reply.
            forwarded = self._forwarded_requests.setdefault(group, deque())
            forwarded.append((self.host.directory[group].pipeline.submitted, request_ids))

    def submit_held(self, group: int, parts: tuple[bytes, ...]) -> None:
        self.submit(group, parts, is_deferred=True)
        if handle := self.host.handles.get(group):
            handle.pipeline.hold_last()

    def hurry(self, group: int) -> None:
        if (handle := self.host.handles[group]).pipeline.has_unbatched:
            handle.pipeline.hurry()
            handle.touch()

    def submit_background(self, group: int, parts: tuple[bytes, ...]) -> None:
        self._submit_shared_runs()
        self.host.directory.submit_background(group, parts)

    def _submit_shared_runs(self) -> None:
        if self._shared_runs.groups:
            self._shared_runs.submit()

    def has_group(self, group: int) -> bool:
        return group in self.host.directory

    @property
    def node_name(self) -> str:
        return self.names[self.node_id]

    def leads(self, group: int) -> bool:
        return self.host.directory[group].leads

    def sibling_with_replica(self, group: int) -> int:
        roster, own = self.host.roster, self.host.membership.member
        if own is None or not METADATA_GROUP < group <= roster.shard_count:
            return 0
        voters = roster.placements[group].voters
        for member in roster.processes_of(own.profile.node_name):
            if member.id in voters:
                return 0 if own.id in voters else process_of(member.name)
        return 0

    def placement_of(self, group: int) -> tuple[str | None, list[str]]:
        if owner := transient_owner_of(group):
            name = node_name_of(self.names[owner])
            return name, [name]
        handle = self.host.handles[group]
        leader = node_name_of(self.names[handle.leader]) if handle.leader in self.names else None
        return leader, [node_name_of(self.names[voter]) for voter in sorted(handle.configuration.voters)]

    def has_version(self, group: int, version: int) -> bool:
        """Whether a group has reached a behaviour version."""
        # A transient group has no log. It goes by the metadata's version, which every node supports.
        handles = self.host.handles
        return handles[group if group in handles else METADATA_GROUP].version >= version

    def round_ms(self, group: int) -> int:
        """The last measured time from submit to apply in a group."""
        handle = self.host.handles.get(group)
        return 0 if handle is None else handle.answers.last_ms

    def query_queue(self, group: int, uid: int, request_id: int) -> None:
        """Request the state of a queue. A shard's local replica answers after a read barrier, without a log entry."""
        self._submit_shared_runs()
        command = commands.probe(request_id, uid)
        if group in self.shards:
            self._queue_queries[request_id] = _Query(group, lambda shard: shard.state(uid), command)
            self.host.handles[group].barrier(request_id)
        else:
            self.host.submit(group, command)

    def query_stream(self, group: int, uid: int, request_id: int, name: bytes, place: streams.Seek) -> None:
        self._submit_shared_runs()
        command = streams.query_stream(request_id, uid, name, place)
        if group in self.shards:
            self._queue_queries[request_id] = _Query(
                group, lambda shard: shard.stream_facts(uid, name, place), command
            )
            self.host.handles[group].barrier(request_id)
        else:
            self.host.submit(group, command)

    def knows_queue(self, group: int, uid: int) -> bool:
        """Whether the local replica has the queue. True for another node's transient group: its owner creates them."""
        machine = self.queues.get(group)
        return group not in self.relayed if machine is None else machine.has_queue(uid)

    def knows_name(self, group: int, uid: int, name: bytes, *, is_publisher: bool) -> bool:
        stream = self.shards[group].stream(uid) if group in self.shards else None
        return stream is not None and name in (stream.publishing_ids if is_publisher else stream.offsets)

    def local_slices(
        self, group: int, consumer: int, next_id: int, *, slices_max: int, bytes_max: int
    ) -> LocalSlices | None:
        if group not in self.shards:
            return None
        return self.shards[group].local_slices(consumer, next_id, slices_max=slices_max, bytes_max=bytes_max)

    def has_sealed(self, group: int, uid: int) -> bool:
        return (
            group in self.shards
            and self.shards[group].is_sealed(uid)
            and not self.host.groups[group].is_mid_apply
        )

    def is_empty(self, group: int, uid: int) -> bool:
        return group in self.shards and self.shards[group].is_empty(uid)

    def idle_consumer(self, uid: int) -> tuple[int, int] | None:
        """The consumer that would at once get a plain message of a local transient queue."""
        group = self.host.transients.own
        return (
            self._transient.idle_consumer(uid)
            if group.applied == group.submitted and not group.received
            else None
        )

    def barrier(self, request_id: int) -> None:
        self.host.handles[METADATA_GROUP].barrier(request_id)

    def lease_proves(self, uid: int = 0) -> bool:
        pipeline = self.host.groups[METADATA_GROUP].pipeline
        return (
            self.lease.is_valid
            and pipeline.applied == pipeline.submitted
            and (not uid or self.host.invalidations.is_settled(self._metadata_index_of(uid)))
        )

    def await_peers(self, request_id: int, uid: int) -> None:
        self._held_answers.hold_request(request_id, self._metadata_index_of(uid))

    def _metadata_index_of(self, uid: int) -> int:
        return min(self.metadata.index_of(uid), self.host.groups[METADATA_GROUP].begun)

    def subscribe_metadata(self, *, is_needed: bool) -> None:
        """Whether this node needs every metadata change at once, and so must not be a lazy follower."""
        self.metadata.is_used_locally = is_needed

    def entry_data(self, group: int, index: int) -> bytes:
        return self.host.directory.entry_data(group, index)

    def relayed_records(self, group: int, piece: Slice) -> tuple[bytes, int, int, bool]:
        return self.relay.locate(group, piece)

    def fetch_records(self, group: int, slices: Iterable[Slice]) -> None:
        if group in self.relayed:
            self.relay.fetch(group, slices)
        else:
            self.block_indexes.prefetch(group, slices)

    def place(self, vhost: str, name: str, *, is_stream: bool = False, earlier: int | None = None) -> int:
        return self.loops.placement.choose_shard(vhost, name, is_stream=is_stream, earlier=earlier)

    def now_ms(self) -> int:
        return self.host.clock.now_ms

    def run_ms(self) -> int:
        return self.host.clock.run_ms

    def random_bytes(self, size_bytes: int) -> bytes:
        return self._random_bytes(size_bytes)

    @property
    def shard_count(self) -> int:
        return self.host.roster.shard_count

    def cluster_ms(self) -> int:
        """It is the node's own clock until the node has heard another."""
        return self.host.transients.own.time.now() or self.clock.ts

    def applied_index(self, group: int) -> int:
        return self.relayed[group].cursor if group in self.relayed else self.host.groups[group].begun

    def heard_ms(self, node: int) -> int:
        peer = self.host.peers.get(node)
        return peer.heard_ms if peer is not None else 0

    def reachable_peers(self) -> dict[int, int]:
        peers = self.host.peers
        # The link to a removed node keeps its `next_hop` until the next tick.
        owners = [
            proxy.owner
            for proxy in self.host.transients.proxies.values()
            if proxy.next_hop and proxy.owner in peers
        ]
        return {owner: peers[owner].boot for owner in owners}

    def keeps_sessions(self, peer: int) -> bool:
        return self.host.session_expiry.keeps_sessions(peer, self.now_ms())

    # -- for the driver -------------------------------------------------------------------------------

    def prefetched(self) -> None:
        """Resume all that may have got `ReadPending`. Snapshots go on in the next turn, backups after a tick."""
        self.frontend.on_records_fetched()
        self.relay.serve_waiting()
        self.loops.notify("on_prefetch")

    def peer_up(self, node: int, boot: int, version: int, holds_upgrade: bool = False) -> None:
        self.host.peer_up(node, boot, version, holds_upgrade)

    def peer_down(self, node: int, *, refused: bool) -> None:
        self.host.peer_down(node, refused=refused)

    def adopt_roster(self, roster: Roster) -> None:
        self.host.adopt_roster(roster)

    def tick(self, now_ms: int) -> bool:
        """Run the periodic work. Called every `TICK_MS`, unless it returns True and `plan_tick` says otherwise."""
        host = self.host
        self._submit_shared_runs()
        host.tick(now_ms)
        try:
            if not host.is_idle_tick:
                self._follow_health()
            self.frontend.tick()
            if self.observations.is_busy:
                self.observations.tick()
        except Exception as error:  # noqa: BLE001 - the boundary
            self._faults.contain(None, error)
        if not host.is_idle_tick:
            self.loops.tick()
        return host.idle_mode.is_on

    def plan_tick(self, now_ms: int, *, may_sleep: bool) -> int:
        """When the next tick is due; see cluster/multiraft/idle_mode.py."""
        self.set_clock(now_ms)
        may_sleep = may_sleep and not self.observations.is_busy
        return self.host.idle_mode.plan_sleep(self.frontend.tick_due_ms() if may_sleep else 0)

    def _follow_health(self) -> None:
        host, frontend = self.host, self.frontend
        frontend.set_cluster_overloaded(is_busy=host.health.is_slow_from_load())
        has_news, host.health.has_news = host.health.has_news, False
        if has_news:
            frontend.set_cut_off(is_cut_off=host.health.availability.readiness.is_cut_off)
            propagate_alarms(host.health, host.membership, frontend)
            self.loops.notify("on_contacts")
        if has_news or self.relay.is_busy:
            self.relay.tick()
        if self.block_indexes.by_entry or self.block_indexes.reads:
            self.block_indexes.tick(self.clock.now_ms, frontend.context.memory.own_room.budget_bytes)

    def broadcast_if_stalled(self, now_ms: int) -> bool:
        """This is the core's only timer below a tick, so it also ends the wait of a batch."""
        is_awaited = self.host.broadcast_if_stalled(now_ms)
        if self._request_batcher.is_batching:
            self._request_batcher.send_if_due()
        return is_awaited or self._request_batcher.is_batching

    def has_pending_work(self) -> bool:
        if self.host.has_pending_work() or self.frontend.has_pending_work() or self._held_answers.is_due:
            return True
        if self._shared_runs.groups:
            return True
        for service in self._services:
            if service.is_active and service.has_pending_work():
                return True
        for loop in self.loops.in_turns:  # noqa: SIM110 - a generator would cost a call for each loop
            if loop.has_more and loop.is_active:
                return True
        return False

    def revoke_stale(self, outputs: list[Output], now_ms: int) -> list[Output]:
        """Return outputs without the deliveries that a long pause may have made stale. Call this just before sending.

        They were made under a lease, but meanwhile other consumers may have got the same messages.
        """
        host = self.host
        if now_ms - host.clock.now_ms > TICK_MS:
            host.set_clock(now_ms)
        if not host.health.has_stalled:
            return outputs
        host.health.forget_stall()
        return self.frontend.withhold_deliveries(outputs)

    def flush(self, now_ms: int) -> Turn:
        """Process all input since the last turn. Returns what to write to the disk, to peers and to clients."""
        host, frontend, loops = self.host, self.frontend, self.loops
        turn, resets, has_more = host.open.turn, [], False
        self._submit_shared_runs()
        self._shared_runs.seen = None
        if self._request_batcher.is_batching:
            host.set_clock(now_ms)
            self._request_batcher.send_if_due()
        # Two passes, so that commands caused by the first pass's effects share this turn's write and envelopes.
        for _ in (1, 2):
            host.collect(now_ms)
            resets += turn.reset_groups
            self._dispatch_effects(turn)
            if not host.has_work():
                break
        loops.changed_groups |= host.open.active
        for loop in loops.in_turns:
            if loop.is_active:
                try:
                    loop.on_turn()
                except Exception as error:  # noqa: BLE001 - the boundary
                    loops.contain(loop, error)
                has_more |= loop.has_more
        if host.messenger.waiting:
            host.messenger.release(turn.envelopes)
        outputs = frontend.take_output()
        if host.health.has_stalled:
            outputs = self.revoke_stale(outputs, now_ms)
        if self._observations.losses or self._observations.steps:
            self._faults.guard(None, self.observations.read)
        if host.transients.own.fresh or host.transients.own.needs_eviction:
            host.transients.own.evict_dead_entries()
        host.close_turn()
        self._shared_runs.seen, self._shared_runs.has_company = set(), False
        turn.reset_groups, turn.outputs = resets, outputs
        turn.awaits_commit |= self._request_batcher.is_batching
        turn.more = turn.more or has_more or self._held_answers.is_due
        for waiting in frontend.left_over:
            if waiting:
                turn.more = True
        for service in self._services:
            turn.more = turn.more or (service.has_pending_work() if service.is_active else False)
        return turn

    def _dispatch_effects(self, turn: Turn) -> None:
        frontend = self.frontend
        for group in turn.lost:
            self._restart_proxy(group)
            frontend.on_group_lost(group)
        for group in turn.unreachable:
            self._restart_proxy(group)
            frontend.on_group_unreachable(group)
        while turn.reset_groups:
            self._on_group_reset(turn.reset_groups.pop(0))
        if METADATA_GROUP in self.host.open.active:
            self._follow_metadata_turn()
        for group, effects in turn.effects:
            if group == METADATA_GROUP:
                self._follow_metadata(effects)
                effects = self._held_answers.hold_replies(effects)
            elif group in self.host.transients.proxies:
                effects = list(map(decode_rejection, effects))
            frontend.on_effects(group, effects)
        if self.metadata.dependencies and not self.host.groups[METADATA_GROUP].is_mid_apply:
            self.metadata.dependencies.clear()  # of an earlier epoch, whose replies nobody gets
        if self._forwarded_requests:
            self._reply_to_forwarded()
        for request_id in turn.passed:
            self._on_barrier(request_id)
        turn.lost, turn.unreachable, turn.effects, turn.passed = [], [], [], []
        if turn.has_lease_update or self._held_answers.is_due:
            has_news, turn.has_lease_update = turn.has_lease_update, False
            frontend.on_effects(
                METADATA_GROUP, self._held_answers.take_settled(self.host.groups[METADATA_GROUP].applied)
            )
            if has_news and self.lease.is_valid:
                frontend.on_lease()

    def _follow_metadata_turn(self) -> None:
        self.loops.notify("on_metadata_turn")
        if (change_count := self.metadata.change_count) != self._seen_metadata_changes:
            self._seen_metadata_changes = change_count
            self.loops.notify("on_metadata")

    def _follow_metadata(self, effects: list[object]) -> None:
        for effect in effects:
            if isinstance(effect, QueueDeleted) and self.loops.reconciler.on_queue_deleted(effect.record):
                # By its leader only, so that the cluster counts it once.
                self.frontend.context.counters.churn.queue_deleted += 1
            elif isinstance(effect, AuditLogEffect):
                self.loops.auditor.on_audited(effect)

    def _on_barrier(self, request_id: int) -> None:
        if request_id in self._queue_queries:
            group, read, command = self._queue_queries.pop(request_id)
            if group in self.shards:
                self.frontend.on_effects(group, (Reply(request_id, read(self.shards[group])),))
            else:
                self.host.submit(group, command)
        else:
            self.frontend.on_barrier(request_id)

    def _on_group_reset(self, group: int) -> None:
        self._queue_queries = {
            request_id: query for request_id, query in self._queue_queries.items() if query.group != group
        }
        self.relay.cache.clear()  # a recovery may give the indexes to other entries
        self.frontend.context.locator.clear()
        self.frontend.on_group_reset(group)
        for service in self._services:
            service.on_group_reset(group)

    def _restart_proxy(self, group: int) -> None:
        self._forwarded_requests.pop(group, None)
        for service in self._services:
            service.on_proxy_restarted(group)

    def _reply_to_forwarded(self) -> None:
        for group, forwarded in list(self._forwarded_requests.items()):
            applied = self.host.directory[group].pipeline.applied
            replies: list[Reply] = []
            while forwarded and forwarded[0][0] <= applied:
                replies += [Reply(request_id, 0) for request_id in forwarded.popleft()[1]]
            if not forwarded:
                del self._forwarded_requests[group]
            if replies:
                self.frontend.on_effects(group, replies)
