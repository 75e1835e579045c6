"""All groups of a node as one pure machine: envelopes, ticks, commands and durable turns go in, turns come out.

A turn joins the writes of all groups to one transaction, and all messages for a peer to one envelope. Some messages may
leave only when a write is durable. They wait here under the number of the turn that has this write.
"""

from collections import deque
from collections.abc import Callable, Container, Mapping
from dataclasses import dataclass, field
from typing import Any

from cluster.backup.manager import BackupManager
from cluster.cluster_time import TICK_MS, Clock, LogTime
from cluster.gateways import Gateways
from cluster.interfaces import AnyGroup, DamagedRow, GroupWrite, LogStore, Stream
from cluster.membership.availability import Availability
from cluster.membership.failure_detector import FailureDetector
from cluster.membership.leader_balancer import LeaderBalancer
from cluster.membership.leases import Leases
from cluster.membership.manager import MembershipManager
from cluster.membership.peer import Peer
from cluster.membership.peer_validation import PeerValidator, check_shard
from cluster.membership.session_expiry import SessionExpiry
from cluster.membership.stall_detector import LATE_MS, PAUSE_MS_MAX, StallDetector
from cluster.membership.upgrade import Upgrade
from cluster.raft.core import Raft, RaftOptions
from cluster.raft.rpc import AppendEntries, Heartbeat, HeartbeatReply, RaftMessage
from cluster.repair.consistency_check import ConsistencyCheck
from cluster.repair.entry_repair import EntryRepair
from cluster.repair.snapshot_receivers import SnapshotReceivers
from cluster.repair.snapshot_senders import SnapshotSenders
from cluster.replica_set import ReplicaSet
from cluster.replication.envelope import (
    Batch,
    Envelope,
    Expect,
    Health,
    HealthReport,
)
from cluster.replication.gateway import Gateway
from cluster.replication.group import Group, Handle
from cluster.replication.messenger import Messenger
from cluster.replication.origin import BOOT_MAX, EPOCH_SHIFT, OriginStream
from cluster.replication.relay import Relay, RelayInterface
from cluster.replication.state_machine import StateMachine
from cluster.replication.transient_group import TransientGroup, TransientLink
from cluster.replication.turn import GroupOutput, Turn
from cluster.replication.version import FIRST, RELEASE_0_4
from cluster.roster import Roster, State
from cluster.types import METADATA_GROUP, owner_of, transient_group_of

RESEND_MS = 1_000
"""If the oldest batch of a stream makes no progress for this long, the stream is sent again."""
TICK_TASKS = 10
"""Ticks between two rounds of the host's background tasks."""
STATUS_REPORTS = 4
"""A gateway knows no leader if it has had no status for so many periods of the health reports."""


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
        processor_ms: the processor time that this process has used, and that it has waited for.
    """

    node: int
    roster: Roster
    boot: int
    election_ticks: int = 20
    heartbeat_ticks: int = 2
    silent_ms_max: int = 5_000
    marks: Mapping[int, int] = field(default_factory=dict)
    version: int = FIRST
    dead_node_ms: int = 600_000
    copy_bytes_per_s_max: int = 0
    processor_ms: Callable[[], tuple[int, int]] = lambda: (0, 0)


@dataclass(slots=True)
class _Waiting:
    """What a group does when a turn is durable."""

    turn: int
    group: Group
    ready_number: int
    messages: list[RaftMessage]
    checkpoint: bool
    install: bool


class _AllGroups(dict[int, AnyGroup]):
    """The metadata may still have exclusive queues of a removed node. A link to that node reports them as lost."""

    def __init__(self, open_link: Callable[[int], TransientLink]) -> None:
        self._open_link = open_link

    def __missing__(self, group: int) -> AnyGroup:
        if not owner_of(group):
            raise KeyError(group)
        return self._open_link(owner_of(group))


class Host:
    def __init__(
        self,
        options: HostOptions,
        store: LogStore,
        machines: Mapping[int, StateMachine],
        draw: Callable[[int, int], int],
        now_ms: int,
        *,
        frames: RelayInterface,
    ) -> None:
        """Args: machines: one for each replicated group of the roster, and one for this node's transient group."""
        self.options = options
        self.node = options.node
        self.now_ms = now_ms
        self.clock = Clock(now_ms, len(options.roster.node_names))
        self.all: dict[int, AnyGroup] = _AllGroups(self._open_link)  # groups of every kind
        self._draw = draw
        replicated = {gid: machine for gid, machine in machines.items() if not owner_of(gid)}
        self.replicas = ReplicaSet(self.node, options.boot << EPOCH_SHIFT, store, replicated, self._new_group)
        self.groups, self.handles = self.replicas.groups, self.replicas.handles
        self.on_handle_changed: Callable[[int], None] = lambda _: None  # set from outside
        self._touched: dict[int, Group] = {}
        self.active: dict[int, AnyGroup] = {}  # groups that had something to do in the open turn
        self._uncommitted: dict[int, None] = {}  # groups that this node leads, and that wait for a majority
        self._touched_next: dict[int, Group] = {}  # these take part in the next turn, not in this one
        self.peers: dict[int, Peer] = {}  # the other members of the roster, ascending
        self.links: dict[int, TransientLink] = {}
        self._dirty_links: dict[int, TransientLink] = {}
        self._store = store
        self._turn = Turn(0)
        self._durable = self._written = 0
        self._waiting: deque[_Waiting] = deque()
        self.failure_detector = FailureDetector(self.node, self.peers, options.silent_ms_max)
        self.stalls = StallDetector(
            options.silent_ms_max, usual_ms=self._usual_ms, processor_ms=options.processor_ms
        )
        self.shortage = Health(0)  # set from outside: what this node is low on
        self.is_drained = False  # set from outside: this node is leaving, and its clients have gone
        self.has_stalled = False  # it stood still for so long that it may count as dead; cleared from outside
        self.messenger = Messenger(self._envelope, self.peers)
        self.messenger.on(HealthReport, self._receive_report)
        self.balancer = LeaderBalancer(self.node, self.groups, self.peers, self.failure_detector)
        self.consistency_check = ConsistencyCheck(
            self.node,
            self.groups,
            self.peers,
            self.clock,
            self.messenger,
            unrecovered=self.replicas.unrecovered,
        )
        self.upgrade = Upgrade(options.version, self.groups, self.peers)
        self._session_expiry = SessionExpiry(self.groups, self.peers, self.links, self.failure_detector)
        self._open_transfers()
        self._open_relay(frames)
        # Heartbeat replies that can wait, by peer.
        self._deferred_replies: dict[int, list[tuple[int, RaftMessage]]] = {}
        self._answered: dict[tuple[int, int], int] = {}  # (group, leader) -> last token
        self._ticks = 0
        self._pause_ms_max = min(PAUSE_MS_MAX, options.silent_ms_max // 2)
        self.leases = Leases(self.handles, self.failure_detector)
        self._open_groups(machines[transient_group_of(self.node)])
        self._validator = PeerValidator(self.groups, self.transient, self.links, options.version)
        self.availability = Availability(self.handles, self.failure_detector, self.leases, now_ms)
        self._turn = Turn(1)
        self._open_membership()

    def _open_transfers(self) -> None:
        """Whatever copies entries or states outside of Raft."""
        store, clock, messenger = self._store, self.clock, self.messenger
        self.repair = EntryRepair(
            self.node, self.groups, self.peers, store, clock, messenger=messenger, dispatch=self._dispatch
        )
        self.backups = BackupManager(
            self.node,
            self.groups,
            self.peers,
            store,
            self.clock,
            handles=self.handles,
            roster=lambda: self.roster,
            repair=self.repair,
            messenger=messenger,
            dispatch=self._dispatch,
        )
        rate = self.options.copy_bytes_per_s_max
        self.senders = SnapshotSenders(
            self.groups, store, clock, entry=self.repair.entry, bytes_per_s_max=rate, messenger=messenger
        )
        self.receivers = SnapshotReceivers(
            self.groups, store, clock, dispatch=self._dispatch, bytes_per_s_max=rate, messenger=messenger
        )

    def _open_relay(self, frames: RelayInterface) -> None:
        self.relay = Relay(self.groups, self.peers, self.messenger, frames, self.entry_data)
        self.gateways = Gateways(
            self.replicas,
            frames,
            self.clock,
            messenger=self.messenger,
            dispatch=self._dispatch_stream,
            delete=self._delete_replica,
        )

    def _open_groups(self, transient: StateMachine) -> None:
        epoch, time = self.options.boot << EPOCH_SHIFT, LogTime(self.clock, self.now_ms)
        self.transient = TransientGroup(transient, self.node, epoch, time)
        self.all[self.transient.id] = self.transient
        # As of the last turn. A store that was lost knows all shards by the time that its metadata has recovered.
        self._is_intact = not self._store.view(METADATA_GROUP).initial_state()[0].recovering
        self.replicas.on_change = self._handle_changed
        self.replicas.follow(self.options.roster, is_intact=self._is_intact)

    def _new_group(self, machine: StateMachine, stream: OriginStream, gateway: Gateway | None) -> Group:
        view, own = self._store.view(stream.group), self.options
        options = RaftOptions(self.node, stream.group, own.heartbeat_ticks, own.election_ticks)
        raft = Raft(options, view, self._draw, view.snapshot_meta().index, self.clock)
        raft.ticks = self._ticks  # so that the heartbeats of all groups leave together
        # A gateway that is silent for longer is taken for dead.
        outbox_ticks = (own.silent_ms_max + RESEND_MS) // TICK_MS
        return Group(
            raft,
            machine,
            self._store,
            stream,
            self._touched,
            gateway=gateway,
            newest=own.version,
            outbox_ticks=outbox_ticks,
        )

    def _open_link(self, node: int) -> TransientLink:
        group = transient_group_of(node)
        link = TransientLink(OriginStream(self.node, group, self.transient.epoch), self._dirty_links)
        self.all[group] = self.links[group] = link
        return link

    # -- the roster ------------------------------------------------------------------------------------

    def _open_membership(self) -> None:
        options = self.options
        self.membership = MembershipManager(
            self.node,
            options.roster,
            self.groups,
            self.peers,
            self.failure_detector,
            handles=self.handles,
            transfers=self.balancer.transfers,
            messenger=self.messenger,
            dead_node_ms=options.dead_node_ms,
        )
        self._update_peers(options.roster)
        self._adopt_applied_roster()

    @property
    def roster(self) -> Roster:
        return self.membership.roster

    def adopt_roster(self, roster: Roster) -> None:
        """Go by a committed roster from now on, unless this node has a newer one. `Turn.roster` reports it."""
        if roster.revision > self.roster.revision:
            self.membership.follow(roster)
            self._turn.roster = roster
            self._update_peers(roster)
            self.replicas.follow(roster, is_intact=self._is_intact)

    def _adopt_applied_roster(self) -> None:
        roster = self.groups[METADATA_GROUP].register.roster
        if roster is not None:
            self.adopt_roster(roster)

    def _update_peers(self, roster: Roster) -> None:
        now_ms = self.now_ms
        for node in [node for node in self.peers if node not in roster.members]:
            self.peer_down(node, refused=False)
            self.senders.drop_peer(node)
            self.relay.drop_peer(node)
            self._deferred_replies.pop(node, None)
            self._turn.envelopes.pop(node, None)
            del self.peers[node]
        for node, member in roster.members.items():
            if node == self.node:
                continue
            if node not in self.peers:
                self.peers[node] = Peer(
                    mark=self.options.marks.get(node, 0), heard_ms=now_ms, alive_ms=now_ms
                )
                if transient_group_of(node) not in self.links:
                    self._open_link(node)
            self.peers[node].is_active = member.state is State.ACTIVE
        self.receivers.can_resume = roster.generation == 0
        names = {node: member.profile.node_name for node, member in roster.members.items()}
        joined = {names[node] for node, member in roster.members.items() if member.state is not State.JOINING}
        self.clock.set_nodes(len(joined), names, self.node)
        self.failure_detector.update(now_ms)

    # -- inputs ----------------------------------------------------------------------------------------

    def submit(self, group: int, parts: tuple[bytes, ...], *, is_deferred: bool = False) -> None:
        """Submit one command, in pieces, on this node's stream into any group; see `Group.submit`."""
        self.all[group].submit(parts, is_deferred=is_deferred)

    def submit_background(self, group: int, parts: tuple[bytes, ...]) -> None:
        """Submit a command that leaves now, but may wait for a tick at the leader (origin.py)."""
        handle = self.handles.get(group)
        if handle is None or handle.version < RELEASE_0_4:
            self.submit(group, parts)
        else:
            handle.stream.submit_background(parts)
            handle.touch()

    def stream(self, group: int) -> Stream:
        return self.all[group].stream

    def log_time(self, group: int) -> int:
        """The present time in the log of a group. The group's queues go by this time."""
        if group == self.transient.id:
            return self.transient.time.now()
        return self.groups[METADATA_GROUP if group in self.replicas.gateways else group].raft.time.now()

    def barrier(self, group: int, request_id: int) -> None:
        """Put the request id into `Turn.passed` once this replica of the group is current."""
        self.handles[group].barrier(request_id)

    def entry_data(self, group: int, index: int) -> bytes:
        """Data of a live entry. Raises KeyError if it is gone, RepairPending while it is repaired."""
        if group == self.transient.id:
            return self.transient.entries[index]
        try:
            return self._store.data(group, index)
        except (KeyError, DamagedRow):
            return self.repair.entry(group, index).data

    def entry_time(self, group: int, index: int) -> int:
        """When a live entry was made, by the time of its log. 0: it is unreadable here, or in a transient group."""
        if group not in self.groups:
            return 0
        try:
            return self._store.time(group, index)
        except (KeyError, DamagedRow):
            return 0

    def tick(self, now_ms: int) -> None:
        """About 50 ms have passed. After a pause it may be more, but it is still one tick."""
        self.set_clock(now_ms)
        self._ticks += 1
        self._check_progress()
        for group in self.groups.values():
            if messages := group.tick():
                self._send(group, messages)
            if group.stream.pending and group.raft.leader:
                self._resend_overdue(self.handles[group.id], group.raft.leader)
        for gateway in self.replicas.gateways.values():
            gateway.tick(self.now_ms, STATUS_REPORTS * self.failure_detector.report_ms)
            if gateway.stream.pending and gateway.leader:
                self._resend_overdue(gateway, gateway.leader)
        self.transient.hurry()
        # Replies that wait leave together with the heartbeats. So in a quiet cluster one envelope has both.
        if self._ticks % self.options.heartbeat_ticks == 0:
            for node in list(self._deferred_replies):
                self._envelope(node)
        self._check_links()
        for link in self.links.values():
            if link.overdue(now_ms):
                self._send_batches(link, link.resend(now_ms))
        self.repair.tick(self.roster)
        self.backups.tick(is_low_on_disk=Health.LOW_ON_DISK in self.shortage or self._store.is_full)
        self.upgrade.tick()
        self.membership.tick(self.now_ms)
        if self._ticks % TICK_TASKS == 0:
            self._expire_sessions()
            self._check_own_boot(self.newest_boot(self.node))
            self.balancer.stand_aside()
            self.balancer.avoid_broken_links(self.now_ms)
            self.balancer.rebalance(self.roster, self.now_ms)
            self.senders.drop_stalled(is_low_on_disk=Health.LOW_ON_DISK in self.shortage)
            self.consistency_check.tick()

    def broadcast_if_stalled(self, now_ms: int) -> bool:
        """Make sure that no commit waits for a slow member. Returns whether to call this again in some milliseconds."""
        self.set_clock(now_ms)
        for gid in list(self._uncommitted):
            group = self.groups.get(gid)
            if group is None or not group.raft.broadcast_if_stalled():
                del self._uncommitted[gid]
            elif group.raft.has_ready():
                group.touch()
        return bool(self._uncommitted)

    def set_clock(self, now_ms: int) -> None:
        """Take the present time. A tick or a turn does so, too."""
        pause_ms = now_ms - self.now_ms
        self.now_ms = max(self.now_ms, now_ms)
        # Even if no time has passed: the clocks that others have reported must count before this node can lead.
        self.clock.advance(self.now_ms)
        if pause_ms > self._pause_ms_max:
            self._resume(pause_ms)

    def _resume(self, pause_ms: int) -> None:
        """This node stood still. That is no silence of the others, but they may have taken it for dead."""
        detector = self.failure_detector
        if self.peers and pause_ms > detector.grace_ms - 2 * detector.report_ms:
            self.has_stalled = True
        self.availability.resume(self.now_ms)
        self._check_links()
        for peer in self.peers.values():
            peer.heard_ms = peer.alive_ms = self.now_ms
        for link in self.links.values():
            link.progress_ms = self.now_ms

    def _check_progress(self) -> None:
        stalls, detector = self.stalls, self.failure_detector
        backlog_ms = detector.backlog_ms(self.now_ms)
        stalls.tick(self.now_ms, written=self._written, durable=self._durable, backlog_ms=backlog_ms)
        detector.write_ms, detector.pause_ms = stalls.disk.peak_ms, stalls.loop.peak_ms
        if stalls.wants_probe(is_compared=detector.longest_write_ms >= LATE_MS and not self._store.is_full):
            self._turn.writes.append(GroupWrite(METADATA_GROUP))

    def _usual_ms(self) -> int | None:
        return self.failure_detector.usual_ms(self.groups[METADATA_GROUP].configuration.voters, self.now_ms)

    def _check_links(self) -> None:
        """Update the failure detector, the leases and the readiness, and send the health reports that are due."""
        detector, now_ms = self.failure_detector, self.now_ms
        detector.update(now_ms)
        detector.health = self.stalls.health  # the leases depend on this part, and the rest on them
        self.leases.update()
        detector.health |= self._health()
        self.availability.update(now_ms)
        for node, report in detector.due_reports(now_ms, self._turn.envelopes):
            self.messenger.send(node, report)
            self.relay.report_to(node)
        for link in self.links.values():
            via = link.owner if link.owner in detector.contacts else detector.relay_to(link.owner)
            if via != link.via:
                link.via = via
                self._send_batches(link, link.resend(now_ms))

    def _health(self) -> Health:
        health = self.shortage | Health.DRAINED if self.is_drained else self.shortage
        is_stuck = self.leases.lapsed and self._store.is_full
        if is_stuck or self.replicas.is_recovering:
            health |= Health.RECOVERING
        return health if self.leases.lapsed else health | Health.LEASED

    def _receive_report(self, node: int, report: HealthReport) -> None:
        previous = self.peers[node].report
        self.failure_detector.receive(node, report, self.now_ms)
        if previous is None or previous.contacts != report.contacts:
            self._expire_sessions()  # this peer may have been the last one to vouch for a dead node

    def _send_batches(self, link: TransientLink, batches: list[Batch]) -> None:
        if batches:
            self._envelope(link.via).batches += batches

    def _resend_overdue(self, group: Handle, leader: int) -> None:
        stream = group.stream
        if self.now_ms - stream.resent_at_ms < RESEND_MS:
            return
        oldest = stream.pending[0].seq
        # Its Expect may be lost; a leader that is not ready ignores the batches.
        stream.leader = leader
        if stream.resend_mark == oldest:
            output = GroupOutput()
            group.resend(oldest, self.now_ms, output)
            self._dispatch_any(group, output)
        stream.resend_mark = oldest
        stream.resent_at_ms = self.now_ms

    def peer_up(self, node: int, boot: int, version: int) -> None:
        peer = self.peers.get(node)
        if peer is None or boot < peer.boot:
            return
        self._note_boot(node, boot)
        peer.up, peer.ended, peer.version = True, False, version
        peer.heard_ms = peer.since_ms = peer.contact_ms = self.now_ms
        self.failure_detector.reset_reported(node)
        self.relay.drop_peer(node)
        self._check_links()
        for group in self.groups.values():
            if group.leads:
                self._envelope(node).expects.append(group.intake.expect_of(node))
        # The leader's link to this node may have been up first, and its request has found no way back.
        for handle in self.handles.values():
            stream = handle.stream
            if stream.pending and stream.leader == node:
                output = GroupOutput()
                handle.resend(stream.pending[0].seq, self.now_ms, output)
                self._dispatch_any(handle, output)

    def peer_down(self, node: int, *, refused: bool) -> None:
        """The link broke. `refused`: the peer's address refuses connections, so its process has ended."""
        peer = self.peers.get(node)
        if peer is None:
            return
        if peer.up:
            peer.up = False
            for group in self.groups.values():
                group.raft.peer_lost(node)
                group.touch()
            self.gateways.peer_down(node)
            self._check_links()
        if refused and not peer.ended:
            peer.ended = True
            self._expire_sessions()

    def _expire_sessions(self) -> None:
        self._turn.expired_sessions += self._session_expiry.end_origins(self.roster, self.now_ms)
        lost, unreachable = self._session_expiry.give_up_links(self.now_ms)
        self._turn.lost += lost
        self._turn.unreachable += unreachable

    def _note_boot(self, node: int, boot: int) -> None:
        """A peer has sent something; a higher boot epoch means that it has restarted."""
        peer = self.peers[node]
        if boot <= peer.boot:
            return
        peer.boot, peer.ended, peer.version = boot, False, 0
        peer.report, peer.clock_ms = None, 0
        self._follow_owner(self.links[transient_group_of(node)], boot)
        self.senders.drop_peer(node)
        self._deferred_replies.pop(node, None)

    def newest_boot(self, node: int) -> int:
        """The highest boot epoch of a node that this process has met, or that a replica here has a batch of."""
        epoch = max([group.origins.get(node)[0] for group in self.groups.values()])
        return max(epoch >> EPOCH_SHIFT, self.peers[node].boot if node in self.peers else 0)

    def _check_own_boot(self, boot: int) -> None:
        if max(self.options.boot, self._turn.later_boot) < boot < BOOT_MAX:
            self._turn.later_boot = boot

    def _follow_owner(self, link: TransientLink, boot: int) -> None:
        if link.follow(boot):
            self._turn.lost.append(link.id)

    def receive(self, envelope: Envelope) -> None:
        """An envelope of a peer arrived. Raises PeerProtocolError if no correct peer can have sent it."""
        node, validator = envelope.sender, self._validator
        peer = self.peers.get(node)
        if peer is None or envelope.boot < peer.boot or envelope.to_boot not in (0, self.options.boot):
            return
        validator.check_process(envelope)
        self._note_boot(node, envelope.boot)
        peer.heard_ms = self.now_ms
        peer.mark = max(peer.mark, envelope.mark)
        if peer.report is None:
            # An older release echoes nothing, so receiving from it must be enough.
            peer.contact_ms = self.now_ms
        if (
            envelope.clock_ms and envelope.clock_ms >= peer.clock_ms
        ):  # one from the bulk lane may be seconds old
            peer.clock_ms = envelope.clock_ms
            self.clock.observe(node, envelope.clock_ms)
        for gid, message in envelope.messages:
            if gid in self.groups or self._creates_replica(gid, message):
                group = validator.check_message(gid, message)
                self._send(group, group.step(message))
        for batch in envelope.batches:
            if batch.group not in self.groups and not owner_of(batch.group):
                check_shard(batch.group)  # its next leader requests the batch
                continue
            validator.check_batch(node, envelope.boot, batch)
            if batch.group == self.transient.id:
                self._emit(
                    batch.group, self.transient.receive_batch(node, batch, self.transient.time.stamp())
                )
            elif batch.group not in self.groups:
                self._relay_batch(batch)
            else:
                group = self.groups[batch.group]
                output = GroupOutput()
                group.receive_batch(node, batch, output)
                self._dispatch(group, output)
        for expect in envelope.expects:
            validator.check_expect(node, expect)
            self._receive_expect(node, expect)
        for each in envelope.peer_messages:
            if validator.admits(each):
                self.messenger.receive(node, each)

    def _creates_replica(self, gid: int, message: RaftMessage) -> bool:
        check_shard(gid)
        return isinstance(message, AppendEntries | Heartbeat) and self.replicas.create(gid) is not None

    def _relay_batch(self, batch: Batch) -> None:
        """Pass on a batch for the transient group of a third node. An older release would take it for a fault."""
        owner = owner_of(batch.group)
        if owner in self.peers and self.peers[owner].report is not None:
            self._envelope(owner).batches.append(batch)

    def _receive_expect(self, node: int, expect: Expect) -> None:
        if expect.origin in (0, self.node):
            self._check_own_boot(expect.epoch >> EPOCH_SHIFT)
        if owner_of(expect.group):
            if expect.origin not in (0, self.node):
                self._envelope(expect.origin).expects.append(expect)
            elif (link := self.links.get(expect.group)) is not None:
                self._emit(link.id, link.receive_expect(expect, self.now_ms))
            return
        if (group := self.handles.get(expect.group)) is not None:
            output = GroupOutput()
            group.receive_expect(node, expect, self.now_ms, output)
            self._dispatch_any(group, output)

    def persisted(self, number: int) -> None:
        self._durable = max(self._durable, number)
        self.replicas.persisted(number)
        self._finish_durable()

    def _finish(self, waiting: _Waiting) -> None:
        group = waiting.group
        if waiting.install:
            output = GroupOutput()
            group.installed(output)
            self._dispatch(group, output)
        if waiting.ready_number:
            group.raft.on_persisted(waiting.ready_number)
        if waiting.checkpoint:
            group.compactor.on_persisted()
        self._send(group, waiting.messages + group.raft.take_messages())
        if group.raft.has_ready():
            group.touch()

    # -- replicas that come and go --------------------------------------------------------------------

    def _delete_replica(self, group: Group) -> None:
        self._turn.writes.append(self.replicas.delete(group, self._turn.number))
        self._waiting = deque([waiting for waiting in self._waiting if waiting.group is not group])
        for groups in (self._touched, self._touched_next, self.active):
            groups.pop(group.id, None)
        self._uncommitted.pop(group.id, None)
        for part in (self.senders, self.receivers, self.repair, self.consistency_check):
            part.drop_group(group.id)

    def _handle_changed(self, gid: int) -> None:
        if gid not in self.all:
            self.leases.revoke(gid)
        self.all[gid] = self.handles[gid]
        self.on_handle_changed(gid)

    # -- the turn --------------------------------------------------------------------------------------

    def flush(self, now_ms: int) -> Turn:
        self.collect(now_ms)
        return self.close_turn()

    def collect(self, now_ms: int) -> Turn:
        """Put everything there is to do into the open turn. New commands that its effects cause can still join it."""
        self.set_clock(now_ms)
        turn = self._turn
        # Twice: what the first pass applies makes room for the next batch. The new commit index then travels with this
        # batch, and not in an envelope of its own.
        for _ in range(2):
            if not self._touched:
                break
            touched = list(self._touched.values())
            self.active.update(self._touched)
            self._touched.clear()
            for group in touched:
                output = GroupOutput()
                group.collect(turn.number, self.now_ms, output)
                self._dispatch(group, output)
                if group.raft.awaits_commit:
                    self._uncommitted[group.id] = None
                else:
                    self._uncommitted.pop(group.id, None)
        if self.replicas.touched_gateways:
            self.gateways.collect(turn.number)
        if METADATA_GROUP in self.active:
            self._adopt_applied_roster()
            self._is_intact = not self.groups[METADATA_GROUP].raft.recovering
            # Behind a broken link, only the metadata shows a restart, and it does so before it has its queues.
            origins = self.groups[METADATA_GROUP].origins
            for link in self.links.values():
                self._follow_owner(link, origins.get(link.owner)[0] >> EPOCH_SHIFT)
        if self.backups.running is not None or self.backups.served:
            self.backups.collect()
        if self.transient.dirty:
            self.active[self.transient.id] = self.transient
            effects, expects = self.transient.collect(self.transient.time.stamp())
            self._emit(self.transient.id, effects)
            for node, expect in expects:
                self._envelope(node).expects.append(expect)
        for link in self._dirty_links.values():
            self._send_batches(link, link.collect(turn.number, self.now_ms))
        self._dirty_links.clear()
        if self.senders.is_busy:
            self.senders.send()
        if self.receivers.is_busy:
            self.receivers.send(open_turn=turn.number, durable_turn=self._durable)
        self._finish_durable()
        return turn

    def close_turn(self) -> Turn:
        """Return the open turn, which must now be carried out, and begin the next one."""
        turn = self._turn
        if turn.envelopes:
            mark, now_ms = self._store.mark, self.now_ms
            for envelope in turn.envelopes.values():
                envelope.mark, envelope.clock_ms = mark, now_ms
        if turn.writes:
            self._store.note(turn.writes)
            self.repair.noted()
            self._written = turn.number
            for write in turn.writes:
                if write.compact_to is not None and write.group in self.groups:
                    self.groups[write.group].raft.log_compacted()
        if self.consistency_check.has_pending_work:
            self.consistency_check.report(turn)
        self._turn = Turn(turn.number + 1)
        self.active.clear()
        self._touched.update(self._touched_next)
        self._touched_next.clear()
        if self.gateways.postponed:
            self.gateways.follow_postponed()
        turn.awaits_commit, turn.more = bool(self._uncommitted), self.has_work()
        return turn

    @property
    def addressed(self) -> Container[int]:
        """The peers that get an envelope in the open turn."""
        return self._turn.envelopes

    def has_work(self) -> bool:
        """Whether another `flush` would do something now."""
        return bool(
            self._touched or self.transient.dirty or self._dirty_links or self.replicas.touched_gateways
        )

    def has_pending_work(self) -> bool:
        """Whether a `flush` would do or send anything now. Often what came in changes nothing."""
        if self.has_work():
            return True
        turn = self._turn
        output = (
            turn.envelopes or turn.effects or turn.writes or turn.passed or turn.lost or turn.expired_sessions
        )
        output = output or turn.unreachable
        return (
            bool(output or turn.roster or turn.later_boot) or self.senders.is_busy or self.receivers.is_busy
        )

    def _finish_durable(self) -> None:
        """Finish what waited for a turn that is durable now. What waits for no write is finished at once."""
        while self._waiting and self._waiting[0].turn <= self._durable:
            self._finish(self._waiting.popleft())

    def _dispatch(self, group: Group, output: GroupOutput) -> None:
        """Put a group's output where it belongs in the turn."""
        write = output.write
        if write is not None:
            self._turn.writes.append(write)
        if output.ready_number or write is not None:
            self._waiting.append(
                _Waiting(
                    turn=self._turn.number if self._turn.writes else self._written,
                    group=group,
                    ready_number=output.ready_number,
                    messages=output.messages_after_persist,
                    checkpoint=write is not None and write.checkpoint is not None,
                    install=write is not None and write.install is not None,
                )
            )
        self._send(group, output.messages)
        if output.has_taken_over:
            self.replicas.on_take_over(group)
        for node, expect in output.expects:
            if node != self.node:
                self._envelope(node).expects.append(expect)
            else:
                resent = GroupOutput()
                group.receive_expect(self.node, expect, self.now_ms, resent)
                self._dispatch(group, resent)
        self._dispatch_stream(group.id, output)
        if (group.outboxes.fresh or group.has_new_status) and group.leads:
            self.relay.publish(group)
        for report in output.checksums:
            self.consistency_check.applied(group, report)
        if output.goes_on:
            self._touched_next[group.id] = group
        for peer in output.snapshots_wanted:
            self.senders.offer(group, peer)

    def _dispatch_any(self, handle: Handle, output: GroupOutput) -> None:
        if isinstance(handle, Group):
            self._dispatch(handle, output)
        else:
            self._dispatch_stream(handle.id, output)

    def _dispatch_stream(self, gid: int, output: GroupOutput) -> None:
        """The part of an output that concerns this node's own commands and sessions."""
        for node, batch in output.batches:
            if node in self.peers:
                self._envelope(node).batches.append(batch)
        if output.effects:
            self._turn.effects.append((gid, output.effects))
        if output.passed:
            self._turn.passed += self.leases.renew(gid, output.passed)
        if output.reset:
            self._turn.resets.append(gid)
            self.leases.revoke(gid)

    def _emit(self, group: int, effects: list[Any]) -> None:
        if effects:
            self._turn.effects.append((group, effects))

    def _send(self, group: Group, messages: list[RaftMessage]) -> None:
        for message in messages:
            if type(message) is HeartbeatReply:
                if self.stalls.waiting_ms > PAUSE_MS_MAX and self._backs_off(group):
                    continue
                if self._can_wait(group.id, message):
                    self._deferred_replies.setdefault(message.target, []).append((group.id, message))
                    continue
            self._envelope(message.target).messages.append((group.id, message))

    def _backs_off(self, group: Group) -> bool:
        """After each answer to a heartbeat, a leader sends again what still waits for this disk."""
        detector = self.failure_detector
        return Health.STALLED in detector.health and detector.can_spare(group.configuration.voters)

    def _can_wait(self, group: int, reply: HeartbeatReply) -> bool:
        """Whether a reply can wait for the next envelope or heartbeat, because no read waits for it."""
        key = (group, reply.target)
        previous, self._answered[key] = self._answered.get(key), reply.token
        return previous == reply.token

    def _envelope(self, node: int) -> Envelope:
        """This turn's envelope to a peer. That to a node outside the roster is never sent."""
        envelope = self._turn.envelopes.get(node)
        if envelope is None:
            if node not in self.peers:
                return Envelope(self.node, self.options.boot, 0)
            peer = self.peers[node]
            envelope = Envelope(self.node, self.options.boot, peer.boot)
            envelope.messages = self._deferred_replies.pop(node, [])
            self._turn.envelopes[node] = envelope
        return envelope
