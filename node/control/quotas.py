"""Finds the vhosts that have reached their `max-stored-bytes`.

A node counts in its own replicas. For the other shards it has what their leaders have counted last.
"""

from collections.abc import Mapping, Sequence
from hashlib import blake2b

from cluster.host import Host
from cluster.raft.membership import is_voter
from node.broker.metadata.accounts.limits import STORED_BYTES, is_reached
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import Scope
from node.broker.queues.machine import QueueMachine
from node.relay.endpoint import NoteKind
from node.relay.postbox import Postbox


class StorageQuotas:
    def __init__(
        self, host: Host, metadata: MetadataMachine, queues: Mapping[int, QueueMachine], postbox: Postbox
    ) -> None:
        self._host = host
        self._metadata = metadata
        self._queues = queues
        self._postbox = postbox
        self._reported: dict[int, dict[int, int]] = {}  # by shard and `_key` of the vhost: stored bytes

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
        relayed = [each for shard, each in self._reported.items() if shard in self._host.replicas.gateways]
        counted: dict[int, list[int]] = {}  # by group: pairs of key and bytes
        full = {}
        for vhost, limits in limited.items():
            key, local = _key(vhost), self._count(vhost)
            for group, size_bytes in local.items():
                counted.setdefault(group, []).extend((key, size_bytes))
            if is_reached(
                limits, STORED_BYTES, sum([*local.values(), *(each.get(key, 0) for each in relayed)])
            ):
                full[vhost] = limits[STORED_BYTES]
        self._report(counted)
        return full

    def receive(self, node: int, shard: int, numbers: Sequence[int]) -> None:
        handle = self._host.handles.get(shard)
        if handle is not None and handle.leader == node:
            self._reported[shard] = dict(zip(numbers[::2], numbers[1::2], strict=True))

    def _count(self, vhost: str) -> dict[int, int]:
        """The stored bytes of a vhost in this node's groups, where it has any."""
        counts: dict[int, int] = {}
        for record in self._metadata.topology.queues(vhost):
            machine = self._queues.get(record.group)
            if machine is not None and (size_bytes := machine.stored_bytes(record.uid)) > 0:
                counts[record.group] = counts.get(record.group, 0) + size_bytes
        return counts

    def _report(self, counted: Mapping[int, list[int]]) -> None:
        for shard, group in self._host.groups.items():
            if group.is_relayed and group.leads:
                for node in self._host.peers:
                    if not is_voter(group.configuration, node):
                        self._postbox.put(node, shard, NoteKind.STORED_BYTES, counted.get(shard, []))


def _key(vhost: str) -> int:
    """Notes have only numbers."""
    return int.from_bytes(blake2b(vhost.encode(errors="surrogatepass"), digest_size=8).digest())
