"""What must hold of effects, whether a replica or a gateway serves them, and of what the relay keeps in memory.

A reference machine applies each shard's committed log and keeps the effects for all nodes. It never restarts, installs
no snapshot and has no outbox. What the nodes receive, and what the replicas keep for them, is compared with it.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any
from unittest.mock import patch

from cluster.cluster_time import TICK_MS
from cluster.multiraft.group_runner import GroupRunner
from cluster.multiraft.replica_set import ReplicaSet
from cluster.raft.membership import is_voter
from cluster.replication import outbox, version
from cluster.replication.envelope import Envelope, RecordsRequest, RelayFrame
from cluster.replication.group import Group, Handle
from cluster.replication.incarnations import Incarnations
from cluster.replication.origin import BATCH_HEADER, ORIGIN_GONE_LAYOUT, Origins
from cluster.replication.outages import OUTAGE_LAYOUT
from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import finish
from cluster.replication.turn import GroupOutput, Turn
from cluster.roster import NODE_ID_MAX
from cluster.types import METADATA_GROUP, Entry, EntryKind
from node.broker.effects import Recall, StreamGrew, TracedDelivery
from node.broker.queues.machine import QueueMachine
from node.relay import record_cache
from tests.node.parts import groups_of, handles_of, replica_set_of
from tests.sim.checks.history import Violation
from tests.sim.disk import is_deletion
from tests.sim.world import SimNode

if TYPE_CHECKING:
    from tests.sim.run import Run

NOBODY = 0
Epoch = tuple[int, int]
"""A node, and an epoch of its stream."""


@dataclass(slots=True)
class Expected:
    """All effects of one epoch, and the log index of each."""

    indexes: list[int] = field(default_factory=list)
    effects: list[str] = field(default_factory=list)

    def between(self, after: int, upto: int) -> list[tuple[int, str]]:
        start, end = bisect_right(self.indexes, after), bisect_right(self.indexes, upto)
        return list(zip(self.indexes[start:end], self.effects[start:end], strict=True))


def comparable(effects: Iterable[object]) -> list[str]:
    """A restarted replica has fewer idle timers, so it repeats fewer recalls. It also follows fewer messages.

    Which local readers are woken depends on how far they have read, which is in no log.
    """
    return [repr(effect) for effect in effects if type(effect) not in (Recall, StreamGrew, TracedDelivery)]


class Reference:
    """The reference machine of one shard."""

    def __init__(self, first_version: int) -> None:
        self.expected: dict[Epoch, Expected] = defaultdict(Expected)
        self._machine = QueueMachine(NOBODY)
        self._machine.version, self._machine.relayed = first_version, range(1, NODE_ID_MAX + 1)
        self._origins = Origins()
        self._incarnations = Incarnations()
        self._ts = self._term = 0

    def apply(self, entry: Entry) -> None:
        machine, origins = self._machine, self._origins
        self._ts = max(self._ts, entry.ts)
        if entry.term != self._term:
            self._begin_incarnation(entry)
        if entry.kind == EntryKind.VERSION:
            machine.version = version.decode(entry.data)
            self._begin_incarnation(entry)
        elif entry.kind == EntryKind.OUTAGE:
            finish(machine.skip_outage(OUTAGE_LAYOUT.unpack(entry.data)[0], self._ts))
        elif entry.kind == EntryKind.ORIGIN_GONE:
            node, epoch = ORIGIN_GONE_LAYOUT.unpack(entry.data)
            if origins.end(node, epoch):
                self._keep(entry, machine.origin_gone(self._meta(entry, node)))
        elif entry.kind == EntryKind.BATCH and origins.accepts(*BATCH_HEADER.unpack_from(entry.data)):
            node, epoch, seq = BATCH_HEADER.unpack_from(entry.data)
            known, next_seq = origins.get(node)
            if known != epoch:
                self._begin_incarnation(entry)
            meta = self._meta(entry, node)
            if known != epoch and next_seq:
                self._keep(entry, machine.origin_gone(meta))
            origins.advance(node, epoch, seq)
            self._keep(entry, machine.apply(meta, entry.data, BATCH_HEADER.size))

    def _begin_incarnation(self, entry: Entry) -> None:
        self._term = entry.term
        if self._machine.version >= version.RELEASE_1_0:
            self._incarnations.begin(entry)

    def _meta(self, entry: Entry, node: int) -> ApplyContext:
        return ApplyContext(entry.index, self._ts, node, self._incarnations.present)

    def _keep(self, entry: Entry, effects: list[Any]) -> None:
        for node, own in effects[-1].by_origin.items() if effects else ():
            expected = self.expected[node, self._origins.get(node)[0]]
            expected.effects += comparable(own)
            expected.indexes += [entry.index] * (len(expected.effects) - len(expected.indexes))


@contextmanager
def watching(run: Run) -> Iterator[None]:
    """A turn does not say to which epoch its effects belong, so they are noted as they enter it."""
    dispatch_batches, on_replica_caught_up = GroupRunner.dispatch_batches, ReplicaSet.on_replica_caught_up

    def is_own(replicas: ReplicaSet) -> bool:
        """A part may have another cluster."""
        return any(replica_set_of(core) is replicas for core in run.cluster.cores.values())

    def dispatch(runner: GroupRunner, gid: int, output: GroupOutput) -> None:
        if run.relay_checks is not None and output.effects and is_own(runner._replicas):
            run.relay_checks.note(runner._replicas.handles[gid], output)
        dispatch_batches(runner, gid, output)

    def count(replicas: ReplicaSet, group: Group) -> None:
        run.changes["take-overs"] += is_own(replicas)
        on_replica_caught_up(replicas, group)

    with (
        patch.object(GroupRunner, "dispatch_batches", dispatch),
        patch.object(ReplicaSet, "on_replica_caught_up", count),
    ):
        yield


class RelayChecks:
    """Call `check` when a replica has moved. What has happened is counted in `Run.changes`."""

    def __init__(self, run: Run) -> None:
        self._run, self._counts = run, run.changes
        self._references: dict[int, Reference] = {}
        self._unchecked: list[tuple[int, Epoch, list[str]]] = []
        self._received: dict[tuple[int, Epoch], int] = defaultdict(int)
        # By node, group, origin.
        self._compared: dict[tuple[int, int, int], tuple[outbox.RelayBuffer, int]] = {}
        run.model.on_commit.append(self._committed)
        run.world.on_flush.append(self._check_turn)
        run.world.on_send.append(self._count)

    def _reference(self, gid: int) -> Reference:
        if gid not in self._references:
            self._references[gid] = Reference(self._run.cluster.first_version_of(gid))
        return self._references[gid]

    def _committed(self, gid: int, entry: Entry) -> None:
        if gid != METADATA_GROUP:
            self._reference(gid).apply(entry)

    # -- what sessions receive -------------------------------------------------------------------------

    def note(self, handle: Handle, output: GroupOutput) -> None:
        if output.effects and handle.id != METADATA_GROUP:
            epoch = (handle.pipeline.node, handle.pipeline.epoch)
            self._unchecked.append((handle.id, epoch, comparable(output.effects)))
            self._counts["relayed effects"] += len(output.effects) * (not isinstance(handle, Group))

    def _check_turn(self, sim: SimNode, turn: Turn) -> None:
        for gid, epoch, effects in self._unchecked:
            start = self._received[gid, epoch]
            self._received[gid, epoch] += len(effects)
            expected = self._reference(gid).expected[epoch].effects[start : start + len(effects)]
            if effects != expected:
                raise Violation("wrong effects", f"n{epoch[0]} g{gid} gets {effects}, not {expected}")
        self._unchecked.clear()
        self._check_cache(sim)
        for write in filter(is_deletion, turn.writes):
            self._check_deletion(sim, write.group)

    def missing(self) -> str:
        """Which node lacks effects of its present epoch; empty if none does."""
        for node, core in self._run.cluster.cores.items():
            for gid, reference in self._references.items():
                epoch = (node, handles_of(core)[gid].pipeline.epoch)
                if lacking := reference.expected[epoch].effects[self._received[gid, epoch] :]:
                    return f"n{node} g{gid} lacks {lacking[:3]}"
        return ""

    # -- what replicas keep ----------------------------------------------------------------------------

    def check(self, sim: SimNode, group: Group) -> None:
        for origin, box in group.outboxes.items():
            who, key = f"n{sim.id} g{group.id} for n{origin}", (sim.id, group.id, origin)
            if len(box.items) > outbox.ENTRIES_MAX:
                raise Violation("unbounded outbox", f"{who} has {len(box.items)} entries")
            known, index = self._compared.get(key, (None, 0))
            after = max(box.floor, index if known is box else 0)
            self._compared[key] = (box, group.applied)
            kept = [(index, each) for index, effects in box.after(after) for each in comparable(effects)]
            epoch = (origin, group.origins.get(origin)[0])
            if kept != (expected := self._reference(group.id).expected[epoch].between(after, group.applied)):
                raise Violation("effects differ", f"{who} keeps {kept}, not {expected}")

    def _check_deletion(self, sim: SimNode, gid: int) -> None:
        configuration = self._run.model.groups[gid].configuration
        if is_voter(configuration, sim.id) and not sim.disk.lacks(gid):
            raise Violation("voter deletes its replica", f"n{sim.id} g{gid} in {configuration}")

    def _check_cache(self, sim: SimNode) -> None:
        cache = self._run.cluster.cores[sim.id].relay.cache
        if len(cache._payloads) > 1 and sum(size for _, size, _ in cache._payloads) > record_cache.BYTES_MAX:
            raise Violation("unbounded cache", f"n{sim.id} has {cache.size_bytes} bytes")

    def check_idle(self) -> None:
        """In a cluster without clients, the relay soon holds nothing."""
        run = self._run
        limit_ms = max(record_cache.AGE_MS_MAX, run.limits.silent_ms_max + 1_000) + 40 * TICK_MS
        deadline_ms = run.world.now_ms + limit_ms
        while leftover := self._leftover():
            if run.world.now_ms > deadline_ms:
                raise Violation("relay keeps garbage", leftover)
            run.world.run(until_ms=run.world.now_ms + 100)

    def _leftover(self) -> str:
        for node, core in self._run.cluster.cores.items():
            if core.relay.cache.size_bytes or core.relay.cache._runs:
                return f"n{node} caches messages"
            for gid, group in groups_of(core).items():
                if any(box.items for box in group.outboxes.values()):
                    return f"n{node} g{gid} keeps effects"
        return ""

    def _count(self, _: SimNode, envelope: Envelope) -> None:
        for message in envelope.peer_messages:
            if isinstance(message, RecordsRequest):
                self._counts["fetches"] += 1
            elif isinstance(message, RelayFrame):
                self._counts["epochs that the relay ended"] += message.is_over
