"""Gives the replicated groups of a node their ticks and their shares of a turn, and puts their output into the turn.

All that a node does for each group and turn is here and in `Group.collect`. Only a touched group takes part in a turn.
"""

from collections.abc import Container
from operator import attrgetter

from cluster.cluster_time import TICK_MS, Clock
from cluster.membership.stall_detector import PAUSE_MS_MAX
from cluster.multiraft.health_monitor import HealthMonitor
from cluster.multiraft.open_turn import OpenTurn
from cluster.multiraft.replica_set import ReplicaSet
from cluster.raft.rpc import HeartbeatReply, RaftMessage
from cluster.repair.consistency_check import ConsistencyCheck
from cluster.repair.snapshot_senders import SnapshotSenders
from cluster.replication.envelope import Expect, Health
from cluster.replication.group import IDLE_CHECK_TICKS, Group, Handle
from cluster.replication.relay import Relay
from cluster.replication.turn import GroupOutput
from cluster.timeouts import RESEND_MS

STATUS_TIMEOUT_PERIODS = 4
"""A gateway knows no leader if it has had no status for so many periods of the health reports."""
# A group rounds `outbox_retention_ticks` down to whole `IDLE_CHECK_TICKS`.
assert IDLE_CHECK_TICKS * TICK_MS <= RESEND_MS, "a gateway that is silent within its grace finds its effects"


def outbox_retention_ticks(grace_ms: int) -> int:
    """How long a leader keeps effects for a gateway. One that is silent for longer is taken for dead."""
    return (grace_ms + RESEND_MS) // TICK_MS


class GroupRunner:
    """Attributes:
    groups_awaiting_commit: the groups that this node leads, and that wait for a majority.
    next_turn_groups: the groups that take part in the next turn, not in this one.
    """

    def __init__(
        self,
        replicas: ReplicaSet,
        peers: Container[int],
        clock: Clock,
        open_turn: OpenTurn,
        *,
        health: HealthMonitor,
        relay: Relay,
        consistency_check: ConsistencyCheck,
        senders: SnapshotSenders,
    ) -> None:
        self.groups_awaiting_commit: dict[int, None] = {}
        self.next_turn_groups: dict[int, Group] = {}
        self._replicas = replicas
        self._peers = peers
        self._clock = clock
        self._open = open_turn
        self._health = health
        self._relay = relay
        self._consistency_check = consistency_check
        self._snapshot_senders = senders

    # -- inputs ----------------------------------------------------------------------------------------

    def tick(self) -> None:
        replicas, ticks = self._replicas, self._clock.ticks
        for group in replicas.groups.values():
            if ticks >= group.check_idle_at:
                group.check_idle()
            if group.is_quiescent:
                continue
            if messages := group.tick():
                self.send(group, messages)
            if group.pipeline.pending and group.raft.leader:
                self._resend_overdue(replicas.handles[group.id], group.raft.leader)

    def tick_gateways(self) -> None:
        for gateway in self._replicas.gateways.values():
            gateway.tick(self._clock.now_ms, STATUS_TIMEOUT_PERIODS * self._health.detector.report_period_ms)
            if gateway.pipeline.pending and gateway.leader:
                self._resend_overdue(gateway, gateway.leader)

    def _resend_overdue(self, handle: Handle, leader: int) -> None:
        pipeline, now_ms = handle.pipeline, self._clock.now_ms
        if now_ms - pipeline.resent_at_ms < RESEND_MS * pipeline.resend_delay_factor:
            return
        oldest = pipeline.pending[0].seq
        # Its Expect may be lost; a leader that is not ready ignores the batches.
        pipeline.leader = leader
        if pipeline.oldest_seq_at_check == oldest:
            self._resend(handle)
        pipeline.oldest_seq_at_check = oldest
        pipeline.resent_at_ms = now_ms

    def _resend(self, handle: Handle) -> None:
        output = GroupOutput()
        handle.resend(handle.pipeline.pending[0].seq, self._clock.now_ms, output)
        self._dispatch_any(handle, output)

    def receive_expect(self, handle: Handle, leader: int, expect: Expect) -> None:
        output = GroupOutput()
        handle.receive_expect(leader, expect, self._clock.now_ms, output)
        self._dispatch_any(handle, output)

    def peer_up(self, node: int) -> None:
        for group in self._replicas.groups.values():
            if group.leads:
                self._open.envelope(node).expects.append(group.intake.next_batch_request(node))
        # The leader's link to this node may have been up first, and its request has found no way back.
        for handle in self._replicas.handles.values():
            if handle.pipeline.pending and handle.pipeline.leader == node:
                self._resend(handle)

    def peer_down(self, node: int) -> None:
        for group in self._replicas.groups.values():
            group.raft.peer_lost(node)
            group.touch()

    def broadcast_if_stalled(self) -> None:
        for gid in list(self.groups_awaiting_commit):
            group = self._replicas.groups[gid]
            if not group.raft.broadcast_if_stalled():
                del self.groups_awaiting_commit[gid]
            elif group.raft.has_ready():
                group.touch()

    def drop_group(self, gid: int) -> None:
        self.next_turn_groups.pop(gid, None)
        self.groups_awaiting_commit.pop(gid, None)

    # -- a turn ----------------------------------------------------------------------------------------

    def collect(self) -> None:
        """Twice: what the first pass applies makes room for the next batch.

        The new commit index then travels with this batch, and not in an envelope of its own.
        """
        touched, number, now_ms = self._replicas.touched, self._open.turn.number, self._clock.now_ms
        for _ in (1, 2):
            if not touched:
                break
            groups = [*touched.values()]
            if self._open.budget.is_behind:  # whoever has waited longest for a share goes first
                groups.sort(key=attrgetter("served_turn"))
            self._open.active.update(touched)
            touched.clear()
            for group in groups:
                output, raft = GroupOutput(), group.raft
                group.collect(number, now_ms, output)
                self.dispatch(group, output)
                if raft.is_leader and raft.log.commit < raft.log.last_index:
                    self.groups_awaiting_commit[group.id] = None
                elif group.id in self.groups_awaiting_commit:
                    del self.groups_awaiting_commit[group.id]

    def finish_durable(self) -> None:
        """Finish what waited for a turn that is durable now. What waits for no write is finished at once."""
        waiting, reached, late_turns = self._open.waiting, self._open.reached, self._open.late_turns
        while waiting and waiting[0].turn <= reached:
            turn, group, ready_number, messages, write = first = waiting.popleft()
            if group.id in late_turns and turn >= late_turns[group.id]:
                self._open.overtaken.append(first)
                continue
            raft = group.raft
            if write is not None and write.install is not None:
                output = GroupOutput()
                group.installed(output)
                self.dispatch(group, output)
            if ready_number:
                raft.on_persisted(ready_number)
            if write is not None and write.checkpoint is not None:
                group.compactor.on_persisted()
            if raft.messages:
                messages = messages + raft.take_messages()
            if messages:
                self.send(group, messages)
            if raft.has_ready():
                group.touch()

    # -- output ----------------------------------------------------------------------------------------

    def dispatch(self, group: Group, output: GroupOutput) -> None:
        """Put a group's output where it belongs in the turn."""
        if output.ready_number or output.write is not None:
            self._open.write(group, output)
        if output.messages:
            self.send(group, output.messages)
        if output.has_replaced_gateway:
            self._replicas.on_replica_caught_up(group)
        for node, expect in output.expects:
            if node == group.node:
                self.receive_expect(group, node, expect)
            else:
                self._open.envelope(node).expects.append(expect)
        if output.batches or output.effects or output.passed or output.reset:
            self.dispatch_batches(group.id, output)
        if group.raft.is_leader and (group.outboxes.fresh or group.is_relay_status_due) and group.leads:
            self._relay.publish(group)
        for report in output.checksums:
            self._consistency_check.applied(group, report)
        if output.goes_on:
            self.next_turn_groups[group.id] = group
        for peer in output.snapshots_wanted:
            self._snapshot_senders.offer(group, peer)

    def _dispatch_any(self, handle: Handle, output: GroupOutput) -> None:
        if isinstance(handle, Group):
            self.dispatch(handle, output)
        else:
            self.dispatch_batches(handle.id, output)

    def dispatch_batches(self, gid: int, output: GroupOutput) -> None:
        """The part of an output that concerns this node's own commands and sessions."""
        turn = self._open.turn
        for node, batch in output.batches:
            if node in self._peers:
                self._open.envelope(node).batches.append(batch)
        if output.effects:
            turn.effects.append((gid, output.effects))
        if output.passed:
            turn.passed += self._health.leases.renew(gid, output.passed)
        if output.reset:
            turn.reset_groups.append(gid)
            self._health.leases.revoke(gid)

    def send(self, group: Group, messages: list[RaftMessage]) -> None:
        for message in messages:
            if type(message) is not HeartbeatReply:
                self._open.envelope(message.target).messages.append((group.id, message))
            elif not (
                self._health.stalls.write_wait_ms > PAUSE_MS_MAX and self._withholds_heartbeat_reply(group)
            ):
                self._open.reply(group.id, message)

    def _withholds_heartbeat_reply(self, group: Group) -> bool:
        """After each answer to a heartbeat, a leader sends again what still waits for this disk."""
        detector = self._health.detector
        return Health.STALLED in detector.health and detector.can_spare_this_node(group.configuration.voters)
