"""All groups of a node as one pure machine: envelopes, ticks, commands and durable turns go in, turns come out.

The host only builds its parts and calls them. `ReplicaSet` and `Transients` have the groups, and `GroupDirectory` finds
them. `GroupRunner` and `Gateways` run them, `HealthMonitor` watches the node, and `OpenTurn` gathers all output.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial

from cluster.backup.manager import BackupManager
from cluster.cluster_time import TICK_MS, Clock
from cluster.interfaces import NO_LATE_TURNS, LogStore
from cluster.membership.failure_detector import FailureDetector
from cluster.membership.invalidations import Invalidations
from cluster.membership.leader_balancer import LeaderBalancer
from cluster.membership.manager import MembershipManager
from cluster.membership.peer import Peer
from cluster.membership.peer_validation import PeerValidator, check_shard
from cluster.membership.session_expiry import SessionExpiry
from cluster.membership.upgrade import Upgrade
from cluster.multiraft.directory import GroupDirectory
from cluster.multiraft.gateways import Gateways
from cluster.multiraft.group_runner import GroupRunner, outbox_retention_ticks
from cluster.multiraft.health_monitor import HealthMonitor
from cluster.multiraft.idle_mode import ROUTINE_MESSAGES, IdleMode
from cluster.multiraft.open_turn import OpenTurn
from cluster.multiraft.quiescence import Quiescence
from cluster.multiraft.replica_set import ReplicaSet
from cluster.multiraft.send_windows import SendWindows
from cluster.multiraft.transients import Transients
from cluster.raft.core import Raft, RaftOptions
from cluster.raft.rpc import AppendEntries, Heartbeat, RaftMessage
from cluster.repair.consistency_check import ConsistencyCheck
from cluster.repair.entry_repair import EntryRepair
from cluster.repair.snapshot_receivers import SnapshotReceivers
from cluster.repair.snapshot_senders import SnapshotSenders
from cluster.repair.store_repair import StoreRepair
from cluster.replication.checkpoint import StagedCheckpoint
from cluster.replication.envelope import (
    STATE_REPORTS,
    Batch,
    Envelope,
    Expect,
    Health,
    HealthReport,
)
from cluster.replication.gateway import Gateway
from cluster.replication.group import Group, Handle
from cluster.replication.messenger import Messenger
from cluster.replication.origin import BOOT_MAX, EPOCH_SHIFT, CommandPipeline
from cluster.replication.relay import EffectCodec, Relay
from cluster.replication.state_machine import StateMachine
from cluster.replication.steps import TurnBudget
from cluster.replication.transient_group import TransientProxy
from cluster.replication.turn import GroupOutput, Turn
from cluster.replication.version import FIRST
from cluster.roster import Roster, State
from cluster.timeouts import SESSION_GRACE_MS
from cluster.types import METADATA_GROUP, transient_group_of, transient_owner_of

TASK_PERIOD_TICKS = 500 // TICK_MS
"""Ticks between two rounds of the host's background tasks."""


@dataclass(slots=True)
class HostOptions:
    """What the host must know about its node and the cluster.

    Args:
        roster: the newest one that this node has stored.
        boot: boot epoch of this process, different from those of all earlier ones, and as a rule higher.
        marks: for each other node, the highest mark of its store that earlier processes of this node have seen.
        silent_ms_max: a peer that is silent for longer is taken for dead. Its unacked messages go to other consumers.
        dead_node_ms: a member that is silent for longer is replaced, if others can take its votes. 0: never.
        copy_bytes_per_s_max: for all snapshots that this node sends, and for all that it receives. 0: no limit.
        version: the newest version that the state machines of this program know (cluster/replication/version.py).
        floor: the version that all peers are sure to know, and that a group has before this node uses it.
        holds_upgrade, is_new_cluster: see `Upgrade`.
        processor_ms: the processor time that this process has used, and that it has waited for.
        work_clock_ns: the clock by which a turn's budget is spent (cluster/replication/steps.py).
        loaded: by group, stored checkpoints that are loaded already. The host takes them out.
    """

    node: int
    roster: Roster
    boot: int
    election_ticks: int = 20
    heartbeat_ticks: int = 2
    silent_ms_max: int = SESSION_GRACE_MS
    marks: Mapping[int, int] = field(default_factory=dict)
    version: int = FIRST
    floor: int = FIRST
    holds_upgrade: bool = False
    is_new_cluster: bool = False
    dead_node_ms: int = 600_000
    copy_bytes_per_s_max: int = 0
    processor_ms: Callable[[], tuple[int, int]] = lambda: (0, 0)
    work_clock_ns: Callable[[], int] = int
    loaded: dict[int, StagedCheckpoint] = field(default_factory=dict)


class Host:
    """Builds the parts, and hands each input to them in the right order. Its own loops get parts, not the host.

    `groups` and `handles` are those of `replicas`. `is_idle_tick`: the last tick only moved the clock (idle_mode.py).
    """

    def __init__(
        self,
        options: HostOptions,
        store: LogStore,
        machines: Mapping[int, StateMachine],
        draw: Callable[[int, int], int],
        now_ms: int,
        *,
        frames: EffectCodec,
        on_handle: Callable[[Handle], None] = lambda _: None,
    ) -> None:
        """Args:
        machines: one for each replicated group of the roster, and one for this node's transient group.
        on_handle: gets the first handle of each replicated group, and each one that replaces it.
        """

        def use(handle: Handle) -> None:
            self._register_handle(handle)
            on_handle(handle)

        node, epoch = options.node, options.boot << EPOCH_SHIFT
        self.options, self.node, self._store = options, node, store
        self.clock = Clock(now_ms, len(options.roster.node_names))
        self.peers: dict[int, Peer] = {}  # the other members of the roster, ascending
        self.budget = TurnBudget(options.work_clock_ns)
        self.open = OpenTurn(node, options.boot, self.peers, self.budget)
        self.messenger = Messenger(self.open.envelope, self.peers)
        self.messenger.on(HealthReport, self._receive_report)
        transient = machines[transient_group_of(node)]
        self.transients = Transients(
            node, epoch, transient, self.clock, peers=self.peers, open_turn=self.open
        )
        replicated = {gid: machine for gid, machine in machines.items() if not transient_owner_of(gid)}
        self.replicas = ReplicaSet(
            node,
            epoch,
            store,
            replicated,
            floor=options.floor,
            new_group=partial(self._new_group, draw),
            on_handle=use,
        )
        self.groups, self.handles = self.replicas.groups, self.replicas.handles
        self.windows = SendWindows(self.groups, self.handles, self.transients.proxies)
        self._build_repair_parts()
        self.directory = GroupDirectory(self.replicas, self.transients, store, self.repair, self.clock)
        self.replicas.follow(options.roster)
        self._build_runners(frames)
        self._build_control_loops()
        self._update_peers(options.roster)
        self._adopt_applied_roster()
        self.lease.update()

    def _register_handle(self, handle: Handle | TransientProxy) -> None:
        self.directory[handle.id] = handle
        handle.pipeline.admits = partial(self.windows.admits_batch, handle.id)

    def _new_group(
        self,
        draw: Callable[[int, int], int],
        machine: StateMachine,
        pipeline: CommandPipeline,
        gateway: Gateway | None,
    ) -> Group:
        view, own = self._store.view(pipeline.group), self.options
        options = RaftOptions(
            self.node, pipeline.group, own.heartbeat_ticks, own.election_ticks, first_tick=self.clock.ticks
        )
        raft = Raft(options, view, draw, view.snapshot_meta().index, self.clock)
        raft.admits = partial(self.windows.admits, pipeline.group)
        return Group(
            raft,
            machine,
            self._store,
            pipeline,
            self.replicas.touched,
            gateway=gateway,
            floor=own.floor,
            newest=own.version,
            outbox_retention_ticks=outbox_retention_ticks(own.silent_ms_max),
            budget=self.budget,
            loaded=own.loaded.pop(pipeline.group, None),
        )

    def _build_repair_parts(self) -> None:
        """Whatever compares or copies entries or states outside of Raft."""
        groups, store, clock, messenger = self.groups, self._store, self.clock, self.messenger
        rate = self.options.copy_bytes_per_s_max
        self.consistency_check = ConsistencyCheck(
            self.node, groups, self.peers, clock, messenger, unrecovered=self.replicas.count_unrecovered
        )
        lock = self.consistency_check.resync_lock
        self.store_repair = StoreRepair(
            groups, self.peers, store, lock, unrecovered=self.replicas.leaders_of_unrecovered
        )
        self.repair = EntryRepair(
            groups,
            self.peers,
            store,
            clock,
            messenger=messenger,
            write=self.open.write,
            lock=lock,
            store_repair=self.store_repair,
        )
        self.senders = SnapshotSenders(
            groups,
            store,
            clock,
            entry=self.repair.entry,
            write=self.open.write,
            bytes_per_s_max=rate,
            messenger=messenger,
        )
        self.receivers = SnapshotReceivers(
            groups,
            store,
            clock,
            write=self.open.write,
            delete_replica=self._delete_replica,
            bytes_per_s_max=rate,
            messenger=messenger,
        )

    def _build_runners(self, frames: EffectCodec) -> None:
        replicas, peers, clock, messenger = self.replicas, self.peers, self.clock, self.messenger
        self.relay = Relay(self.groups, peers, messenger, frames, self.directory.entry_nowait)
        self.health = HealthMonitor(
            FailureDetector(self.node, peers, self.options.silent_ms_max),
            clock,
            self._store,
            replicas=replicas,
            transients=self.transients,
            relay=self.relay,
            messenger=messenger,
            open_turn=self.open,
            processor_ms=self.options.processor_ms,
        )
        self.quiescence = Quiescence(
            replicas,
            self.health.detector,
            clock,
            messenger,
            store=self._store,
            heartbeat_ticks=self.options.heartbeat_ticks,
            election_ticks=self.options.election_ticks,
        )
        self._runner = GroupRunner(
            replicas,
            peers,
            clock,
            self.open,
            health=self.health,
            relay=self.relay,
            consistency_check=self.consistency_check,
            senders=self.senders,
        )
        self.gateways = Gateways(
            replicas,
            frames,
            clock,
            messenger=messenger,
            dispatch=self._runner.dispatch_batches,
            delete=self._delete_replica,
        )
        self._validator = PeerValidator(
            self.groups, self.transients.own, self.transients.proxies, self.options.version
        )

    def _build_control_loops(self) -> None:
        options, groups, peers, detector = self.options, self.groups, self.peers, self.health.detector
        self.balancer = LeaderBalancer(self.node, groups, peers, detector)
        self.lease = self.health.metadata_lease
        self.invalidations = Invalidations(
            groups[METADATA_GROUP],
            self.lease,
            detector,
            self.clock,
            self.messenger,
            self.open.flag_lease_update,
        )
        self.upgrade = Upgrade(
            options.version, groups, peers, holds=options.holds_upgrade, is_new_cluster=options.is_new_cluster
        )
        self.session_expiry = SessionExpiry(
            groups, peers, self.transients.proxies, detector, self.health.overload
        )
        self.membership = MembershipManager(
            self.node,
            options.roster,
            groups,
            peers,
            detector,
            handles=self.handles,
            transfers=self.balancer.transfers,
            messenger=self.messenger,
            dead_node_ms=options.dead_node_ms,
        )
        self.backups = BackupManager(
            self.node,
            groups,
            peers,
            self._store,
            self.clock,
            handles=self.handles,
            roster=lambda: self.roster,
            repair=self.repair,
            messenger=self.messenger,
            dispatch=self._runner.dispatch,
        )
        self.idle_mode = IdleMode(
            self.replicas,
            self.health,
            transients=self.transients,
            membership=self.membership,
            backups=self.backups,
            repair=self.repair,
            periods=(self.quiescence.period_ticks, TASK_PERIOD_TICKS),
        )
        self.is_idle_tick = False

    # -- the roster ------------------------------------------------------------------------------------

    @property
    def roster(self) -> Roster:
        return self.membership.roster

    def adopt_roster(self, roster: Roster) -> None:
        """Go by a committed roster from now on, unless this node has a newer one. `Turn.roster` reports it."""
        if roster.revision > self.roster.revision:
            self.membership.follow(roster)
            self.idle_mode.note_activity()
            self.health.healthy_until_ms = 0
            self.open.turn.roster = roster
            self._update_peers(roster)
            for gid in self.replicas.follow(roster):
                self.health.leases.revoke(gid)

    def _adopt_applied_roster(self) -> None:
        roster = self.groups[METADATA_GROUP].register.roster
        if roster is not None:
            self.adopt_roster(roster)

    def _update_peers(self, roster: Roster) -> None:
        now_ms = self.clock.now_ms
        for node in [node for node in self.peers if node not in roster.members]:
            self.peer_down(node, refused=False)
            self.senders.drop_peer(node)
            self.relay.drop_peer(node)
            self.open.drop_replies(node)
            self.open.turn.envelopes.pop(node, None)
            del self.peers[node]
        for node, member in roster.members.items():
            if node == self.node:
                continue
            if node not in self.peers:
                self.peers[node] = Peer(
                    mark=self.options.marks.get(node, 0), heard_ms=now_ms, alive_ms=now_ms
                )
                self._register_handle(self.transients.proxy(transient_group_of(node)))
            self.peers[node].is_active = member.state is State.ACTIVE
        self.receivers.follow(roster)
        names = {node: member.profile.node_name for node, member in roster.members.items()}
        joined = {names[node] for node, member in roster.members.items() if member.state is not State.JOINING}
        self.clock.set_nodes(len(joined), names, self.node)
        self.health.detector.update(now_ms)

    def _delete_replica(self, group: Group) -> None:
        self.open.delete(group, self.replicas.delete(group, self.open.turn.number))
        for part in (self._runner, self.senders, self.receivers, self.repair, self.consistency_check):
            part.drop_group(group.id)
        self.idle_mode.note_activity()

    # -- commands, time and the disk -------------------------------------------------------------------

    def submit(self, group: int, parts: tuple[bytes, ...], *, is_deferred: bool = False) -> None:
        """Submit one command, in pieces, on this node's pipeline into any group; see `Group.submit`."""
        self.directory[group].submit(parts, is_deferred=is_deferred)

    def set_clock(self, now_ms: int) -> None:
        """Take the present time. A tick or a turn does so, too."""
        if self.idle_mode.ticks_to_sleep:
            self.idle_mode.add_slept_ticks(now_ms)
        pause_ms = now_ms - self.clock.now_ms
        # Even if no time has passed: the clocks that others have reported must count before this node can lead.
        self.clock.advance(now_ms if pause_ms > 0 else self.clock.now_ms)
        if now_ms >= self.lease.ends_ms:
            self.lease.update()
        if pause_ms > self.health.pause_ms_max:
            self.health.resume(pause_ms)

    def tick(self, now_ms: int) -> None:
        """About 50 ms have passed since the last tick that was run or slept through. A pause is still one tick."""
        self.set_clock(now_ms)
        health, idle_mode = self.health, self.idle_mode
        self.clock.ticks = ticks = self.clock.ticks + 1
        is_beat_due, are_tasks_due = ticks % self.quiescence.period_ticks == 0, ticks % TASK_PERIOD_TICKS == 0
        is_periodic = is_beat_due or are_tasks_due
        health.check_progress(is_periodic=is_periodic)
        idle_mode.tick()
        self.is_idle_tick = idle_mode.is_on and not is_periodic and self.clock.now_ms < health.report_due_ms
        if not self.is_idle_tick:
            self._tick_groups(is_beat_due=is_beat_due)
            health.tick(
                is_pass=is_periodic and not idle_mode.skips_group_passes, are_reports_due=are_tasks_due
            )
            self._tick_control_loops()
            if are_tasks_due and not idle_mode.skips_group_passes:
                self._run_periodic_tasks()
        self.transients.tick(now_ms)

    def _tick_groups(self, *, is_beat_due: bool) -> None:
        if not self.idle_mode.skips_group_passes:
            self._runner.tick()
        if self.replicas.gateways:
            self._runner.tick_gateways()
        if self.windows.waiting:
            self.windows.wake_next()
        if is_beat_due:
            self.quiescence.beat(is_unchanged=self.idle_mode.skips_group_passes)
        # Replies that wait leave together with the heartbeats. So in a quiet cluster one envelope has both.
        if self.clock.ticks % self.options.heartbeat_ticks == 0:
            self.open.send_deferred_replies()

    def _tick_control_loops(self) -> None:
        if self.health.has_news:  # not a periodic task: the ticks of a starved node are seconds apart
            self.balancer.step_down_if_degraded()
        if self.invalidations.is_busy:
            self.invalidations.tick()
            self.idle_mode.note_activity()
        if not self.idle_mode.skips_group_passes:
            self.repair.tick(self.membership.roster)
            if self.health.has_news or self.backups.is_busy:
                is_low_on_disk = Health.LOW_ON_DISK in self.health.shortage
                self.backups.tick(is_low_on_disk=is_low_on_disk or self._store.is_full)
            self.upgrade.tick()
        self.membership.tick(self.clock.now_ms)

    def _run_periodic_tasks(self) -> None:
        self._expire_sessions()
        self._check_own_boot(self.newest_boot(self.node))
        self.balancer.yield_to_fitter_voters(self.clock.now_ms)
        self.balancer.rebalance(self.roster, self.clock.now_ms)
        self.senders.drop_stalled(is_low_on_disk=Health.LOW_ON_DISK in self.health.shortage)
        self.receivers.drop_outdated()
        self.store_repair.tick()
        self.consistency_check.tick()

    def broadcast_if_stalled(self, now_ms: int) -> bool:
        """Make sure that no commit waits for a slow member. Returns whether to call this again in some milliseconds."""
        self.set_clock(now_ms)
        if self._runner.groups_awaiting_commit:
            self._runner.broadcast_if_stalled()
        return bool(self._runner.groups_awaiting_commit)

    def persisted(self, number: int, late_turns: Mapping[int, int] = NO_LATE_TURNS) -> None:
        """All turns up to this one are durable, but the writes of a group in `late_turns` only before its turn there.

        So the writes of one group become durable in their order, but those of different groups need not.
        """
        open_turn = self.open
        if late_turns or open_turn.late_turns:
            open_turn.note_late(number, late_turns)
        elif number > open_turn.reached:
            open_turn.reached = open_turn.durable = number
        if self.replicas.deleting:
            self.replicas.persisted(open_turn.durable)
        self._runner.finish_durable()

    # -- peers -----------------------------------------------------------------------------------------

    def receive(self, envelope: Envelope) -> None:
        """An envelope of a peer arrived. Raises PeerProtocolError if no correct peer can have sent it."""
        node, validator = envelope.sender, self._validator
        peer = self.peers.get(node)
        if peer is None or envelope.boot < peer.boot or envelope.to_boot not in (0, self.options.boot):
            return
        validator.check_envelope_header(envelope)
        if envelope.boot > peer.boot:
            self._peer_restarted(node, envelope.boot)
        if peer.record_envelope(envelope, self.clock.now_ms):
            self.clock.observe(node, envelope.clock_ms)
        for gid, message in envelope.messages:
            if gid in self.groups or self._try_create_replica(gid, message):
                group = validator.check_message(gid, message)
                if messages := group.step(message):
                    self._runner.send(group, messages)
        for batch in envelope.batches:
            if batch.group in self.groups:
                validator.check_batch(node, envelope.boot, batch)
                group, output = self.groups[batch.group], GroupOutput()
                group.receive_batch(node, batch, output)
                self._runner.dispatch(group, output)
            else:
                self._receive_batch_without_replica(envelope, batch)
        for expect in envelope.expects:
            self._receive_expect(node, expect)
        for each in envelope.peer_messages:
            if each.__class__ not in ROUTINE_MESSAGES:
                self.idle_mode.last_active_tick = self.clock.ticks
            if validator.admits(each) and (
                each.__class__ not in STATE_REPORTS or peer.accept_if_newest(each, envelope.clock_ms)
            ):
                self.messenger.receive(node, each)
        if self.windows.waiting:
            self.windows.wake_next()

    def _receive_batch_without_replica(self, envelope: Envelope, batch: Batch) -> None:
        if transient_owner_of(batch.group):
            self._validator.check_batch(envelope.sender, envelope.boot, batch)
            self.transients.receive_batch(envelope.sender, batch)
        else:
            check_shard(batch.group)  # its next leader requests the batch

    def _try_create_replica(self, gid: int, message: RaftMessage) -> bool:
        check_shard(gid)
        return isinstance(message, AppendEntries | Heartbeat) and self.replicas.create(gid) is not None

    def _receive_expect(self, node: int, expect: Expect) -> None:
        self._validator.check_expect(node, expect)
        if expect.origin in (0, self.node):
            self._check_own_boot(expect.epoch >> EPOCH_SHIFT)
        if expect.group in self.handles:
            self._runner.receive_expect(self.handles[expect.group], node, expect)
        elif transient_owner_of(expect.group):
            self.transients.receive_expect(expect)

    def _receive_report(self, node: int, report: HealthReport) -> None:
        previous = self.peers[node].report
        self.health.detector.receive(node, report, self.clock.now_ms)
        self.lease.receive(node, report)
        self.invalidations.receive_report(node, report)
        if previous is None or previous[1:] != report[1:]:
            self.health.healthy_until_ms = 0
        if previous is None or previous.contacts != report.contacts:
            self._expire_sessions()  # this peer may have been the last one to vouch for a dead node

    def peer_up(self, node: int, boot: int, version: int, holds_upgrade: bool = False) -> None:
        peer = self.peers.get(node)
        if peer is None or boot < peer.boot:
            return
        if boot > peer.boot:
            self._peer_restarted(node, boot)
        peer.up, peer.ended, peer.version = True, False, max(version, FIRST)
        peer.holds_upgrade = holds_upgrade
        self.upgrade.note_peer(peer)
        peer.heard_ms = peer.since_ms = peer.contact_ms = self.clock.now_ms
        self.health.detector.make_report_due(node)
        self.relay.drop_peer(node)
        self.quiescence.drop_peer(node)
        self.health.update()
        self._runner.peer_up(node)
        self.senders.end_transfers_to(node)
        self.receivers.repeat_answers(node)
        self.transients.own.repeat_reply(node)

    def peer_down(self, node: int, *, refused: bool) -> None:
        """The link broke. `refused`: the peer's address refuses connections, so its process has ended."""
        peer = self.peers.get(node)
        if peer is None:
            return
        if peer.up:
            peer.up = False
            self.quiescence.drop_peer(node)
            self._runner.peer_down(node)
            self.gateways.peer_down(node)
            self.health.update()
        if refused and not peer.ended:
            peer.ended = True
            self._expire_sessions()

    def _peer_restarted(self, node: int, boot: int) -> None:
        peer = self.peers[node]
        peer.boot, peer.ended, peer.is_dead, peer.version = boot, False, False, 0
        peer.report, peer.clock_ms, peer.report_clocks_ms = None, 0, {}
        self.quiescence.drop_peer(node)
        self.transients.note_owner_boot(self.transients.proxies[transient_group_of(node)], boot)
        self.senders.drop_peer(node)
        self.repair.drop_peer(node)
        self.open.drop_replies(node)

    def _expire_sessions(self) -> None:
        self.session_expiry.end_dead_origins(self.roster, self.clock.now_ms, self.open.turn)
        self.session_expiry.give_up_proxies(self.clock.now_ms, self.open.turn)

    def newest_boot(self, node: int) -> int:
        """The highest boot epoch of a node that this process has met, or that a replica here has a batch of."""
        epoch = max([group.origins.get(node)[0] for group in self.groups.values()])
        return max(epoch >> EPOCH_SHIFT, self.peers[node].boot if node in self.peers else 0)

    def _check_own_boot(self, boot: int) -> None:
        if max(self.options.boot, self.open.turn.later_boot) < boot < BOOT_MAX:
            self.open.turn.later_boot = boot

    # -- the turn --------------------------------------------------------------------------------------

    def flush(self, now_ms: int) -> Turn:
        self.collect(now_ms)
        return self.close_turn()

    def collect(self, now_ms: int) -> Turn:
        """Put everything there is to do into the open turn. New commands that its effects cause can still join it."""
        self.set_clock(now_ms)
        turn, transients = self.open.turn, self.transients
        if self.replicas.touched:
            self._runner.collect()
            self.idle_mode.last_active_tick = self.clock.ticks
        if self.replicas.touched_gateways:
            self.gateways.collect(turn.number)
        if METADATA_GROUP in self.open.active:
            self._adopt_applied_roster()
            self.replicas.update_store_intact()
            # Behind a broken link, only the metadata shows a restart, and it does so before it has its queues.
            origins = self.groups[METADATA_GROUP].origins
            for proxy in transients.proxies.values():
                transients.note_owner_boot(proxy, origins.get(proxy.owner)[0] >> EPOCH_SHIFT)
            self.lease.update()
            if self.invalidations.is_busy:
                self.invalidations.advance()
        if self.backups.running or self.backups.served:
            self.backups.collect()
        if transients.own.dirty or transients.dirty_proxies:
            transients.collect()
            self.idle_mode.last_active_tick = self.clock.ticks
        if self.windows.waiting:
            self.windows.after_turn()
        if self.senders.transfers:
            self.senders.send()
            self.idle_mode.note_activity()
        if self.receivers.is_busy:
            self.receivers.send(open_turn=turn.number, durable_turn=self.open.durable)
        if self.open.waiting and self.open.waiting[0].turn <= self.open.reached:
            self._runner.finish_durable()
        return turn

    def close_turn(self) -> Turn:
        """Return the open turn, which must now be carried out, and begin the next one."""
        turn, runner = self.open.turn, self._runner
        if turn.envelopes:
            if self.lease.unstamped:
                self.lease.stamp()
            mark, now_ms = self._store.mark, self.clock.now_ms
            for envelope in turn.envelopes.values():
                envelope.mark, envelope.clock_ms = mark, now_ms
        if turn.writes:
            self._store.note(turn.writes)
            if self.repair.received:
                self.repair.noted()
            for write in turn.writes:
                if write.compact_to is not None and write.group in self.groups:
                    self.groups[write.group].raft.log_compacted()
        if self.consistency_check.unreported or self.consistency_check.resync_lock.reason:
            self.consistency_check.report(turn)
        self.open.close()
        if runner.next_turn_groups:
            self.replicas.touched.update(runner.next_turn_groups)
            runner.next_turn_groups.clear()
        if self.gateways.postponed_statuses:
            self.gateways.apply_postponed_statuses()
        turn.awaits_commit, turn.more = bool(runner.groups_awaiting_commit), self.has_work()
        return turn

    def has_work(self) -> bool:
        """Whether another `flush` would do something now."""
        replicas, transients = self.replicas, self.transients
        return bool(
            replicas.touched or transients.own.dirty or transients.dirty_proxies or replicas.touched_gateways
        )

    def has_pending_work(self) -> bool:
        """Whether a `flush` would do or send anything now. Often what came in changes nothing."""
        turn, replicas, transients = self.open.turn, self.replicas, self.transients
        return bool(
            replicas.touched or turn.envelopes or transients.own.dirty or transients.dirty_proxies
            or replicas.touched_gateways or turn.effects or turn.writes or turn.passed or turn.lost
            or turn.expired_sessions or turn.unreachable or turn.roster or turn.later_boot or turn.has_lease_update
            or self.senders.transfers or self.receivers.is_busy
        )  # fmt: skip
