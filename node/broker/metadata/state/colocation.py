"""`metadata.colocation`: the queues of a vhost that `x-colocate` keeps in one shard.

It is an index without rows of its own. The order of its keys differs after a restore, so `apply` must not depend on
that.
"""

from bisect import bisect_left, insort
from collections.abc import Callable, Mapping, Sequence

from cluster.replication.steps import Steps
from node.broker.metadata.policies.policy import Policy
from node.broker.metadata.records import ColocationKey, QueueRecord
from node.broker.metadata.state.context import MetadataContext, MetadataPart
from node.broker.metadata.state.topology import Topology
from node.broker.metadata.stepping import each_in_steps
from node.broker.queue_arguments import COLOCATE
from node.sizes import Holder, Sizes

_KEY_BYTES = COLOCATE.encode()


class Colocation(MetadataPart):
    """Queues that cannot move belong to no group.

    Attributes:
        groups: the uids of each group, by shard. They ascend, so that all replicas find the same next wave at once.
        split: the groups that are in several shards.
    """

    def __init__(
        self, context: MetadataContext, topology: Topology, *, is_bound: Callable[[int], bool]
    ) -> None:
        self._context = context
        self._topology = topology
        self._is_tied_to_shard = is_bound
        self._key_and_shard_by_uid: dict[int, tuple[ColocationKey, int]] = {}
        self.groups: dict[ColocationKey, dict[int, list[int]]] = {}
        self.split: dict[ColocationKey, None] = {}
        topology.on_put.append(self.update)
        topology.on_drop.append(self._drop)

    def key_of(self, uid: int) -> ColocationKey | None:
        return self._key_and_shard_by_uid[uid][0] if uid in self._key_and_shard_by_uid else None

    def by_shard(self, uid: int) -> Mapping[int, Sequence[int]]:
        """The group of a queue, or else the queue alone. Do not keep it."""
        if uid in self._key_and_shard_by_uid:
            return self.groups[self._key_and_shard_by_uid[uid][0]]
        record = self._topology.queue_by_uid(uid)
        return {} if record is None else {record.group: (uid,)}

    def members(self, uid: int) -> list[int]:
        return sorted([member for uids in self.by_shard(uid).values() for member in uids])

    # -- for the machine

    def update(self, record: QueueRecord) -> None:
        key = key_for(record)
        if key is None or self._is_tied_to_shard(record.uid):
            self._drop(record.uid)
        elif self._key_and_shard_by_uid.get(record.uid) != (key, record.group):
            self._drop(record.uid)
            self._key_and_shard_by_uid[record.uid] = (key, record.group)
            shards = self.groups.setdefault(key, {})
            insort(shards.setdefault(record.group, []), record.uid)
            if len(shards) > 1:
                self.split[key] = None

    def on_policies_changed(self, changed: Sequence[Policy]) -> Steps[None]:
        """Takes a policy before and after a change. One without the key matters too, if it hides one with it."""
        host = self._context.vhosts[changed[0].vhost]

        def update_if_matched(record: QueueRecord) -> None:
            if any(policy.applies_to(record.type, record.name) for policy in changed):
                self.update(record)

        if host.vhost_policies.has_colocation or any(policy.colocates for policy in changed):
            yield from each_in_steps(host.queues.values(), lambda node: update_if_matched(node.record))

    def finish_restore(self) -> Steps[None]:
        """The row of a policy may come after those of its queues."""
        for host in self._context.vhosts.values():
            if host.vhost_policies.has_colocation:
                yield from each_in_steps(host.queues.values(), lambda node: self.update(node.record))

    def count_memory(self, sizes: Sizes) -> None:
        sizes.measure(Holder.DEFINITIONS, self._key_and_shard_by_uid, self.groups, self.split)

    def _drop(self, uid: int) -> None:
        if uid not in self._key_and_shard_by_uid:
            return
        key, shard = self._key_and_shard_by_uid.pop(uid)
        shards = self.groups[key]
        del shards[shard][bisect_left(shards[shard], uid)]
        if not shards[shard]:
            del shards[shard]
        if len(shards) <= 1:
            self.split.pop(key, None)
        if not shards:
            del self.groups[key]


def key_for(record: QueueRecord) -> ColocationKey | None:
    """It resolves no policy in a vhost that does not colocate by policies."""
    lookup = record.policy_lookup
    by_policy = lookup is not None and lookup.vhost_policies.has_colocation
    if record.exclusive or not (by_policy or _KEY_BYTES in record.table or _KEY_BYTES in record.online):
        return None
    return (record.vhost, name) if (name := record.settings.colocate) else None
