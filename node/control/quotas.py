"""Finds the vhosts that have reached their `max-stored-bytes`.

A node counts in its own replicas. For the other shards it has what their leaders have counted last.
"""

from collections import Counter, deque
from collections.abc import Container, Mapping
from itertools import chain

from cluster.cluster_time import TICK_MS
from cluster.multiraft.host import Host
from cluster.raft.membership import is_voter
from cluster.replication.envelope import StoredBytes
from node.broker.metadata.accounts.limits import STORED_BYTES, is_reached
from node.broker.metadata.records import Scope
from node.broker.queues.machine import QueueMachine
from node.session.context import SessionContext
from node.session.control_loop import ControlLoop

QUEUES_PER_CHECK_MAX = 4096
"""A check begins no further group after so many queues with messages. The others keep their counts until their turn."""
EMPTY_QUEUE_COST_DIVISOR = 8
"""So many empty queues cost as much as one of those."""
SETTLING_CHECKS = 4
"""For so long, the counts of two shards may have a queue that has moved between them twice, or not at all."""


class StorageQuotas(ControlLoop):
    period_ticks = 250 // TICK_MS

    def __init__(self, host: Host, context: SessionContext, queues: Mapping[int, QueueMachine]) -> None:
        self._directory = host.directory
        self._messenger = host.messenger
        self._metadata = context.node.metadata
        self._pressure = context.pressure
        self._queues = queues
        self._reported_bytes: dict[int, Counter[str]] = {}  # by shard and vhost
        # By group, the oldest first: the state that was counted, and its bytes by vhost.
        self._counted_by_group: dict[int, tuple[object, Counter[str]]] = {}
        self._recent_checks: deque[dict[str, int]] = deque(maxlen=SETTLING_CHECKS)  # by the last checks
        self._full_vhosts: dict[str, int] = {}
        self._settling_checks_left = 0
        host.messenger.on(StoredBytes, self._receive)

    def note_cutover(self) -> None:
        self._settling_checks_left = SETTLING_CHECKS

    def tick(self) -> bool:
        """Tell the sessions which vhosts are full. As a leader, tell the gateways what is stored here."""
        self._recent_checks.append(full := self._find_full())
        if self._settling_checks_left:  # only what all recent checks have found changes a verdict
            self._settling_checks_left -= 1
            full = {
                vhost: quota
                for vhost, quota in (self._full_vhosts | full).items()
                if (any if vhost in self._full_vhosts else all)(vhost in each for each in self._recent_checks)
            }
        self._full_vhosts = full
        self._pressure.set_full_vhosts(full)
        return False

    def _find_full(self) -> dict[str, int]:
        limited = {
            vhost: limits
            for vhost, limits in self._metadata.limits.all(Scope.VHOST).items()
            if STORED_BYTES in limits
        }
        if not limited:
            self._reported_bytes.clear()
            self._counted_by_group.clear()
            return {}
        relayed = [each for shard, each in self._reported_bytes.items() if shard in self._directory.gateways]
        self._recount(limited)
        stored: Counter[str] = Counter()
        for by_vhost in chain(relayed, [by_vhost for _, by_vhost in self._counted_by_group.values()]):
            stored.update(by_vhost)
        self._report()
        return {
            vhost: limits[STORED_BYTES]
            for vhost, limits in limited.items()
            if is_reached(limits, STORED_BYTES, stored[vhost])
        }

    def _recount(self, limited: Container[str]) -> None:
        """Count the groups that have changed."""
        metadata, left = self._metadata, QUEUES_PER_CHECK_MAX
        counted = self._counted_by_group = {
            gid: each for gid, each in self._counted_by_group.items() if gid in self._queues
        }
        for gid in [*[gid for gid in self._queues if gid not in counted], *counted]:
            machine, queue_count = self._queues[gid], len(metadata.topology.uids_in(gid))
            state = (id(machine), machine.changes, metadata.revision, queue_count)
            if left <= 0 or (gid in counted and counted[gid][0] == state):
                continue
            by_uid, by_vhost = machine.stored_bytes_by_uid(), Counter[str]()
            for uid, size_bytes in by_uid.items():
                record = metadata.topology.queue_by_uid(uid) or metadata.tombstones.get(uid)
                if record is not None and record.group == gid and record.vhost in limited and size_bytes > 0:
                    by_vhost[record.vhost] += size_bytes
            left -= len(by_uid) + queue_count // EMPTY_QUEUE_COST_DIVISOR
            counted.pop(gid, None)
            counted[gid] = (state, by_vhost)

    def _receive(self, node: int, stored: StoredBytes) -> None:
        handle = self._directory.handles.get(stored.group)
        if handle is not None and handle.leader == node:
            self._reported_bytes[stored.group] = stored.by_vhost

    def _report(self) -> None:
        for shard, group in self._directory.groups.items():
            if group.supports_gateways and group.leads and shard in self._counted_by_group:
                for node in self._messenger.peers:
                    if not is_voter(group.configuration, node):
                        self._messenger.send(node, StoredBytes(shard, self._counted_by_group[shard][1]))
