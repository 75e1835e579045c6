"""Tells all nodes the limits of the publishers who outrun a copy that this node sends: a moving queue, or a replica.

convergence.py decides a limit, and node/session/flow_control/copy_limits.py applies it.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from cluster.multiraft.host import Host
from cluster.raft.membership import is_voter
from cluster.repair.snapshot import SnapshotSender
from cluster.replication.envelope import Health, PublishLimit
from cluster.replication.group import Group
from cluster.roster import node_name_of
from cluster.types import METADATA_GROUP
from node.broker.queues.machine import QueueMachine
from node.control.convergence import Convergence
from node.control.queue_moves.transfers import Transfer
from node.session.context import SessionContext
from node.session.flow_control.copy_limits import LEASE_MS, WAIT_MS_MAX, WHOLE_SHARD
from node.session.interfaces import CopyOutrun

RENEW_MS: Final = LEASE_MS // 4
ACTIVE_WRITER_WINDOW_MS: Final = 2 * WAIT_MS_MAX
"""The nodes that have published to a queue, or written to a shard, within this time share its limit evenly."""
LEARNER_WATCH_MS: Final = 5_000
"""A learner that keeps up is watched for so long, in case that it falls behind before it gets its vote."""
ROUND_MS_MIN: Final = 500

CopyKey = tuple[int, int, int]
"""A shard, with the uid of a queue and 0, or with `WHOLE_SHARD` and the member that gets a replica."""
LastWriteByNode = dict[int, tuple[object, int]]
"""By node: a value that changes with its writes, and when it last did."""


class CopyPacing:
    """`limited`: the copies of this node that limit publishers now, each with its bytes a second."""

    def __init__(self, host: Host, transfers: Mapping[int, Transfer], context: SessionContext) -> None:
        self._host = host
        self._queue_transfers = transfers
        self._context = context
        self._publish_limits = context.throttles.copies
        self._replicas: dict[tuple[int, int], ReplicaCopy] = {}  # by shard and member
        self._last_writes_by_target: dict[tuple[int, int], LastWriteByNode] = {}  # by shard and uid
        self._renewed_ms = 0
        self.limited: dict[CopyKey, int] = {}
        host.messenger.on(PublishLimit, self._on_publish_limit)

    def tick(self) -> bool:
        """True: it needs the next tick."""
        now_ms = self._host.clock.now_ms
        if self._publish_limits.active:
            self._publish_limits.expire(now_ms)
        if self._queue_transfers or self._replicas or self._host.senders.transfers or self.limited:
            self._track_replica_copies(now_ms)
            limited = {copy: limit for copy, limit in self._wanted_limits(now_ms) if limit}
            new = [copy for copy in limited if copy not in self.limited]
            self.limited = limited
            for copy in new:
                self._report_throttling(copy)
            if new or not limited or now_ms - self._renewed_ms >= RENEW_MS:
                self._broadcast_limits(now_ms)
        return bool(self._publish_limits.active)

    def _track_replica_copies(self, now_ms: int) -> None:
        host = self._host
        for key, sender in host.senders.transfers.items():
            if key not in self._replicas and sender.group != METADATA_GROUP:
                self._replicas[key] = ReplicaCopy(sender)
        for key, copy in list(self._replicas.items()):
            group = host.groups.get(key[0])
            is_led = group is not None and group.raft.is_leader and key[1] in group.raft.progress
            is_alive = is_led and key[1] in host.health.detector.contacts
            if not (is_alive and copy.follow(host.groups[key[0]], host.senders.transfers.get(key), now_ms)):
                del self._replicas[key]

    def _wanted_limits(self, now_ms: int) -> Iterator[tuple[CopyKey, int]]:
        """A majority exists to hide an ailing member, so nobody waits for one."""
        for uid, transfer in self._queue_transfers.items():
            yield (transfer.plan.source, uid, 0), transfer.publish_limit()
        for (shard, member), copy in self._replicas.items():
            if not self._host.health.detector.reports_health(member, Health.DEGRADED):
                yield (shard, WHOLE_SHARD, member), copy.convergence.limit(now_ms)

    def _broadcast_limits(self, now_ms: int) -> None:
        host, self._renewed_ms = self._host, now_ms
        by_falling_limit = sorted(self.limited.items(), key=lambda each: -each[1])
        lowest = {copy[:2]: limit for copy, limit in by_falling_limit if copy[0] in host.groups}
        self._last_writes_by_target = {key: self._last_writes(*key, now_ms) for key in lowest}
        for (shard, uid), limit in lowest.items():
            writers = sum(
                [
                    now_ms - since_ms < ACTIVE_WRITER_WINDOW_MS
                    for _, since_ms in self._last_writes_by_target[shard, uid].values()
                ]
            )
            message = PublishLimit(shard, uid, max(limit // max(writers, 1), 1))
            self._on_publish_limit(0, message)
            for node in host.health.detector.contacts:
                host.messenger.send(node, message)

    def _last_writes(self, shard: int, uid: int, now_ms: int) -> LastWriteByNode:
        group, before = self._host.groups[shard], self._last_writes_by_target.get((shard, uid), {})
        assert isinstance(group.machine, QueueMachine)
        positions: Mapping[int, object] = (
            {node: group.origins.get(node) for node in self._host.roster.members}
            if uid == WHOLE_SHARD
            else group.machine.published_by_node(uid)
        )
        return before | {
            node: before[node] if node in before and before[node][0] == position else (position, now_ms)
            for node, position in positions.items()
        }

    def _on_publish_limit(self, _node: int, limit: PublishLimit) -> None:
        self._publish_limits.renew(limit.group, limit.uid, limit.bytes_per_s, self._host.clock.now_ms)
        self._host.idle_mode.note_activity()

    def _report_throttling(self, copy: CopyKey) -> None:
        shard, uid, member = copy
        if member:
            subject = f"shard {shard} to {node_name_of(self._host.membership.names[member])}"
        elif (record := self._context.node.metadata.topology.queue_by_uid(uid)) is not None:
            subject = f"the queue {record.name!r} in the vhost {record.vhost!r}"
        else:
            return
        self._context.outputs.append(CopyOutrun(subject, self.limited[copy]))


class ReplicaCopy:
    """Follows a member from a snapshot until it keeps up. A round ends where the log ended when the round began.

    The first snapshot limits nobody: it waits for `copy_bytes_per_s_max`, and what follows it may be much faster.
    """

    def __init__(self, first: SnapshotSender) -> None:
        self.convergence = Convergence()
        self._member, self._first_transfer_id = first.peer, first.transfer
        self._snapshot_progress = (0, 0)  # the number of the last one, and its bytes that are counted
        self._copied_index = self._sent_bytes = self._entry_bytes = 0
        self._round: tuple[int, int, int] | None = None  # its first and last index, and when it began
        self._caught_up_since_ms = 0

    def follow(self, group: Group, sender: SnapshotSender | None, now_ms: int) -> bool:
        """False: the copy has ended."""
        if group.raft.is_peer_caught_up(self._member) and sender is None:
            self._caught_up_since_ms, self._round = self._caught_up_since_ms or now_ms, None
            self.convergence.interrupt()
            return (
                not is_voter(group.configuration, self._member)
                and now_ms - self._caught_up_since_ms < LEARNER_WATCH_MS
            )
        self._caught_up_since_ms = 0
        self._count_sent_bytes(group, sender)
        if self._copied_index and (sender is None or sender.transfer != self._first_transfer_id):
            self._evaluate_round(group.raft.last_index, now_ms)
        return True

    def _count_sent_bytes(self, group: Group, sender: SnapshotSender | None) -> None:
        if sender is not None:
            number, counted_bytes = self._snapshot_progress
            self._sent_bytes += sender.sent_bytes - (counted_bytes if number == sender.transfer else 0)
            self._snapshot_progress = (sender.transfer, sender.sent_bytes)
            self._copied_index = max(self._copied_index, sender.sent_index)
            return
        # The log is on the path of every message, and counts no bytes. So they are estimated by those in flight.
        progress = group.raft.progress[self._member]
        self._sent_bytes += max(progress.match_index - self._copied_index, 0) * self._entry_bytes
        self._copied_index = max(self._copied_index, progress.match_index)
        self._entry_bytes = progress.inflight_bytes // max(progress.next_index - 1 - progress.match_index, 1)

    def _evaluate_round(self, last_index: int, now_ms: int) -> None:
        if self._round is not None:
            first, last, began_ms = self._round
            self.convergence.observe(
                self._sent_bytes, now_ms, done=self._copied_index - first, added=last_index - last
            )
            if self._copied_index < last or now_ms - began_ms < ROUND_MS_MIN:
                return
            self.convergence.end_round(self._sent_bytes, now_ms)
        self._round = (self._copied_index, last_index, now_ms)
        self.convergence.begin_round(self._sent_bytes, now_ms)
