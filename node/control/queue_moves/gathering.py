"""Brings a colocation group that is in several shards into the one that has most of its bytes.

Only a replica knows the size of a queue, so the leaders of those shards tell all members, and each can say why a group
stays apart. The leader of the metadata plans the move of one queue, and the others follow (`Moves`). A group with a
plan is on its way, and is left alone.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

from cluster.backoff import Backoff
from cluster.multiraft.host import Host
from cluster.replication.envelope import ColocatedBytes
from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import COLOCATED_MOVES_MAX, MOVE_PLANS_MAX, ColocationKey, MoveReason
from node.broker.queues.machine import QueueMachine
from node.control.queue_moves import explanation
from node.control.queue_moves.coordinator import MoveCoordinator
from node.control.queue_moves.disk_balance import is_as_safe

GROUPS_PER_PASS_MAX: Final = 32
SAMPLED_QUEUES_MAX: Final = 256
"""Groups that one pass weighs, and the queues of each in one shard. They stand for the others."""
QUEUE_OVERHEAD_BYTES: Final = 4096
"""What the move of an empty queue counts for."""
OWN_PLANS_MAX: Final = MOVE_PLANS_MAX // 4
"""It adds no plan beyond so many, which leaves room for operators and for full disks."""
RETRY_MS_MIN: Final = 10_000
RETRY_MS_MAX: Final = 600_000
"""After a plan that was cancelled, or has not come about."""


@dataclass(slots=True)
class _SplitGroup:
    sizes: dict[int, int] = field(default_factory=dict)  # by shard
    planned_bytes: int = 0
    lacks_room: bool = False
    retry: Backoff = field(default_factory=lambda: Backoff(RETRY_MS_MIN, RETRY_MS_MAX))


class Colocator:
    def __init__(
        self,
        host: Host,
        metadata: MetadataMachine,
        shards: Mapping[int, QueueMachine],
        mover: MoveCoordinator,
    ) -> None:
        self._host = host
        self._moves = metadata.moves
        self._colocation = metadata.colocation
        self._shards = shards
        self._mover = mover
        self._reported_splits: dict[ColocationKey, _SplitGroup] = {}
        self._passes = 0
        host.messenger.on(ColocatedBytes, self._receive)

    def start_pass(self) -> None:
        """Call this about once a second."""
        split, handle = self._colocation.split, self._host.handles[METADATA_GROUP]
        self._reported_splits = {key: each for key, each in self._reported_splits.items() if key in split}
        if not split or not handle.leader:
            return
        self._host.idle_mode.note_activity()
        self._passes += 1
        start = self._passes % -(-len(split) // GROUPS_PER_PASS_MAX) * GROUPS_PER_PASS_MAX
        keys = list(islice(split, start, start + GROUPS_PER_PASS_MAX))
        groups = [self._colocation.groups[key] for key in keys]
        for shard, machine in self._shards.items():
            parts = [group[shard] for group in groups if shard in group]
            if parts and self._host.handles[shard].leads:
                report = ColocatedBytes(shard, tuple([_weigh(machine, uids) for uids in parts]))
                self._receive(self._host.membership.node, report)
                for node in self._host.health.detector.contacts:
                    self._host.messenger.send(node, report)
        if handle.leads:
            self._cancel_without_room()
        self._plan_moves(keys, may_plan=handle.leads)

    def explain(self) -> list[str]:
        """Why groups are apart although no move is planned."""
        if not (split := self._colocation.split):
            return []
        if stuck := [
            each.sizes for key, each in self._reported_splits.items() if each.lacks_room and key in split
        ]:
            return [
                explanation.explain_split_groups(len(stuck), min([sum(sizes.values()) for sizes in stuck]))
            ]
        return [explanation.COLOCATING_TEXT]

    def _receive(self, _node: int, report: ColocatedBytes) -> None:
        for uid, size_bytes in report.counts:
            if (key := self._colocation.key_of(uid)) is not None:
                self._reported_splits.setdefault(key, _SplitGroup()).sizes[report.group] = size_bytes

    def _plan_moves(self, keys: list[ColocationKey], *, may_plan: bool) -> None:
        now_ms, count = self._host.clock.now_ms, len(self._moves.plans)
        on_their_way = set(map(self._colocation.key_of, [*self._moves.plans, *self._moves.active]))
        reserved = sum(
            [each.planned_bytes for key, each in self._reported_splits.items() if key in on_their_way]
        )
        for key in filter(self._reported_splits.__contains__, keys):
            shards, group = self._colocation.groups[key], self._reported_splits[key]
            if key in on_their_way:
                group.sizes, group.lacks_room = {}, False
                group.retry.due_ms = now_ms + group.retry.delay_ms
            elif shards.keys() <= group.sizes.keys():
                sizes = group.sizes = {shard: group.sizes[shard] for shard in shards}
                target = self._choose_target(sizes, reserved)
                group.lacks_room = not target
                if target and may_plan and count < OWN_PLANS_MAX and group.retry.is_due(now_ms):
                    sources = sorted(shards.keys() - {target})
                    uid = shards[sources[0]][0]
                    self._mover.begin(uid, source=sources[0], target=target, reason=MoveReason.COLOCATION)
                    group.retry.start(now_ms)
                    group.planned_bytes = sum(sizes.values()) - sizes.get(target, 0)
                    reserved += group.planned_bytes
                    count += min(sum([len(shards[source]) for source in sources]), COLOCATED_MOVES_MAX)

    def _choose_target(self, sizes: dict[int, int], reserved_bytes: int) -> int:
        """One of the group's shards, or else any other. 0: none has room, beside the groups that are on their way."""
        total = reserved_bytes + sum(sizes.values())
        roomy = [shard for shard in sorted(sizes) if self._has_room(shard, total - sizes[shard])]
        if roomy:
            return max(roomy, key=sizes.__getitem__)
        roster, free = self._host.roster, self._host.membership.lifecycle.usage.free
        homes = [each.voters for shard, each in enumerate(roster.placements) if shard in sizes]
        rooms = {
            shard: min([free.get(node, 0) for node in voters], default=0)
            for shard, (voters, _) in enumerate(roster.placements)
            if shard != METADATA_GROUP and self._has_room(shard, total)
            if all(is_as_safe(roster, voters, home) for home in homes)
        }
        return max([shard for shard in rooms if rooms[shard] >= total], key=rooms.__getitem__, default=0)

    def _cancel_without_room(self) -> None:
        """Such a copy would keep the disk alarm on. Whoever has moved a member on purpose decides for that group."""
        plans, key_of = self._moves.plans, self._colocation.key_of
        spared = {key_of(uid) for uid, plan in plans.items() if plan.reason is not MoveReason.COLOCATION}
        for uid, plan in plans.items():
            if key_of(uid) not in spared and not self._has_room(plan.target, 1):
                spared.add(key_of(uid))
                self._host.directory[METADATA_GROUP].submit(changes.cancel_move_plan(0, uid, plan.id))

    def _has_room(self, shard: int, size_bytes: int) -> bool:
        free, handle = self._host.membership.lifecycle.usage.free, self._host.handles.get(shard)
        voters = handle.configuration.voters if handle is not None else ()
        return all(free.get(node, size_bytes) >= size_bytes for node in voters)


def _weigh(machine: QueueMachine, uids: Collection[int]) -> tuple[int, int]:
    """One of the queues, and the bytes of all."""
    sample = list(islice(uids, SAMPLED_QUEUES_MAX))
    return sample[0], (sum(map(machine.stored_bytes, sample)) // len(sample) + QUEUE_OVERHEAD_BYTES) * len(
        uids
    )
