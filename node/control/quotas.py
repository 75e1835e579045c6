"""Finds the vhosts that have reached their `max-stored-bytes`.

A node counts in its own replicas. For the other shards it has what their leaders have counted last.
"""

from collections import Counter, defaultdict
from collections.abc import Mapping
from itertools import chain

from cluster.multiraft.directory import GroupDirectory
from cluster.raft.membership import is_voter
from cluster.replication.envelope import StoredBytes
from cluster.replication.messenger import Messenger
from node.broker.metadata.accounts.limits import STORED_BYTES, is_reached
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import Scope
from node.broker.queues.machine import QueueMachine


class StorageQuotas:
    def __init__(
        self,
        directory: GroupDirectory,
        messenger: Messenger,
        metadata: MetadataMachine,
        queues: Mapping[int, QueueMachine],
    ) -> None:
        self._directory = directory
        self._messenger = messenger
        self._metadata = metadata
        self._queues = queues
        self._reported: dict[int, Counter[str]] = {}  # by shard and vhost
        messenger.on(StoredBytes, self._receive)

    def check(self) -> dict[str, int]:
        """The vhosts that are full, with their quotas. As a leader, tell the gateways what is stored here."""
        limited = {
            vhost: limits
            for vhost, limits in self._metadata.limits.all(Scope.VHOST).items()
            if STORED_BYTES in limits
        }
        if not limited:
            self._reported.clear()
            return {}
        relayed = [each for shard, each in self._reported.items() if shard in self._directory.gateways]
        counted: defaultdict[int, Counter[str]] = defaultdict(Counter)  # by group and vhost
        full = {}
        for vhost, limits in limited.items():
            for record in chain(
                self._metadata.topology.queues(vhost), self._metadata.tombstones.records(vhost)
            ):
                machine = self._queues.get(record.group)
                if machine is not None and (size_bytes := machine.stored_bytes(record.uid)) > 0:
                    counted[record.group][vhost] += size_bytes
            if is_reached(limits, STORED_BYTES, sum([each[vhost] for each in (*counted.values(), *relayed)])):
                full[vhost] = limits[STORED_BYTES]
        self._report(counted)
        return full

    def _receive(self, node: int, stored: StoredBytes) -> None:
        handle = self._directory.handles.get(stored.group)
        if handle is not None and handle.leader == node:
            self._reported[stored.group] = stored.by_vhost

    def _report(self, counted: defaultdict[int, Counter[str]]) -> None:
        for shard, group in self._directory.groups.items():
            if group.is_relayed and group.leads:
                for node in self._messenger.peers:
                    if not is_voter(group.configuration, node):
                        self._messenger.send(node, StoredBytes(shard, counted[shard]))
