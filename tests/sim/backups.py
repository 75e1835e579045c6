"""Backups during the faults of a run, each restored into a new cluster.

Invariants: a cut is what was committed at one instant of its backup; the stream holds the state at the cut; a restore
equals the cut, so each dead letter that was on its way between shards arrives once; nothing stays held.
"""

import random
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

from cluster.backup.export import Pause
from cluster.backup.manager import Backup
from cluster.backup.merge import BaseBackup
from cluster.backup.restore import FOUNDER_NODE_ID, first_snapshot, restored_rows
from cluster.backup.stream import BackupFailed, Entries, Header, LiveIndexes, Lost, Position, Record, Rows
from cluster.replication import checkpoint
from cluster.types import METADATA_GROUP, Entry, HardState
from node.broker.metadata.machine import MetadataMachine
from node.broker.queues.commands.special_ids import AUDIT_STREAMS
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.states import MoveStates
from node.broker.queues.state.queue import Queue
from node.message.field_types import Table
from node.runtime.restore import MetadataRowsEdit, new_cluster_rows
from tests.amqp_client import Received
from tests.node.parts import backups_of, groups_of, roster_at
from tests.sim.checks.history import Message, Violation, require
from tests.sim.checks.hollow import serves
from tests.sim.checks.queues import state_of
from tests.sim.clients.actors import Actor
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.disk import GroupImage
from tests.sim.features.base import FeaturePublisher, Plain
from tests.sim.part import Part
from tests.sim.run import STALL_TIMEOUT_MS, Run
from tests.sim.steps import client_of, publish, wait
from tests.sim.world import SimNode

RESTORES_MAX = 3

StoredRows = Iterable[tuple[bytes, bytes]]


@dataclass
class Taken:
    """What a client has of a backup. `entries` begins with those of its base."""

    entries: dict[tuple[int, int], Entry] = field(default_factory=dict)
    header: Header = field(init=False)
    rows: dict[int, list[tuple[bytes, bytes]]] = field(default_factory=dict)
    live: dict[int, list[int]] = field(default_factory=dict)
    sent: list[tuple[int, int]] = field(default_factory=list)  # the keys of the entries in its own stream
    lost: set[tuple[int, int]] = field(default_factory=set)
    confirmed: set[Message] = field(default_factory=set)  # before it began

    def add(self, record: Record) -> None:
        match record:
            case Header():
                self.header = record
                if not record.is_incremental:
                    self.entries = {}
            case Rows(group, rows):
                self.rows.setdefault(group, []).extend(rows)
            case LiveIndexes(group, indexes):
                self.live.setdefault(group, []).extend(indexes)
            case Entries(group, entries):
                self.entries |= {(group, entry.index): entry for entry in entries}
                self.sent += [(group, entry.index) for entry in entries]
            case Lost(group, index):
                self.lost.add((group, index))

    def queue(self, uid: int) -> Queue | None:
        """As of the cut, in whichever shard has had it last."""
        shards: list[Any] = [
            machine_of(gid, each, self.rows.get(gid, ()))
            for gid, each in enumerate(self.header.groups)
            if gid
        ]
        return (
            max(
                shards,
                key=lambda each: (
                    each.has_queue(uid),
                    each.is_sealed(uid),
                    each.state_of(MoveStates).get(uid).move,
                ),
            )
            .stored_queues()
            .get(uid)
        )

    def as_base(self) -> BaseBackup:
        indexes = {group: position.index for group, position in enumerate(self.header.groups)}
        cuts = {
            gid: (each.index, each.incarnation)
            for gid, each in enumerate(self.header.groups)
            if each.incarnation
        }
        return BaseBackup(self.header.lineage, self.header.time_ms, indexes, cuts)


class RestoredCluster(SimCluster):
    """One node that was restored at `now_ms`, or a minute after the backup. `change` edits its metadata's rows."""

    def __init__(
        self,
        taken: Taken,
        change: MetadataRowsEdit = lambda _: None,
        *,
        is_rollback: bool = True,
        now_ms: int = 0,
    ) -> None:
        self._taken, self._change, self.is_rollback = taken, change, is_rollback
        self._begin_ms = now_ms or taken.header.time_ms + 60_000
        super().__init__(1, 1, len(taken.header.groups) - 1)

    def _form(self, sim: SimNode, *, recovering: bool) -> None:
        if sim.id != FOUNDER_NODE_ID:
            super()._form(sim, recovering=recovering)
            return
        taken = self._taken
        self.world.now_ms = self._begin_ms
        for group, position in enumerate(taken.header.groups):
            index, term = position[:2]
            image = GroupImage(first_snapshot(position), HardState(term, 0, index), index, term, index)
            rows = restored_rows(taken.rows[group], is_rollback=self.is_rollback)
            if group == METADATA_GROUP:
                rows = new_cluster_rows(rows, [(taken.header.lineage, index)], change=self._change)
            image.rows = dict(rows)
            image.live = {index: taken.entries[group, index] for index in taken.live.get(group, ())}
            sim.disk.durable[group], sim.disk.images[group] = image, image.copy()


class Relay(Plain):
    """Every message soon becomes a dead letter, and stays in its queue of dead letters until the run ends."""

    reasons = ("expired",)

    def __init__(self, run: Run, rng: random.Random, name: str) -> None:
        super().__init__(run, rng)
        self.name = name

    def arguments(self) -> Table:
        return {"x-message-ttl": self.rng.choice((0, 20))}

    def prepare(self) -> None:
        """Its dead letters are no source."""

    def cast(self) -> list[Actor]:
        return [FeaturePublisher(self)]

    def check_restore(self, cluster: SimCluster, client: SimClient, taken: Taken) -> None:
        require(publish(cluster, client, self.name) == [True], "restore does not serve", self.name)
        client.amqp.consume(1, self.dead_letter_queue, self.name, no_ack=True)
        client.flush()
        found, arrived = self._receive_all(cluster, client.events), self._arrived(taken)
        confirmed = {each for each in taken.confirmed if self.run.history.targets[each] == (self.name,)}
        require(confirmed <= arrived, "restore is not the cut", f"{self.name} lacks confirmed messages")
        expected = Counter([b"x", *[b"<%d:%d>" % message for message in arrived]])
        difference = f"{self.name}: missing {expected - found}, extra {found - expected}"
        require(found == expected, "restore is not the cut", difference)

    def _receive_all(self, cluster: SimCluster, events: list[object]) -> Counter[bytes]:
        core = cluster.cores[FOUNDER_NODE_ID]
        records = [core.metadata.topology.queue("/", name) for name in (self.name, self.dead_letter_queue)]
        for _ in range(100):
            wait(cluster, 200)
            if not any(
                sum(core.queues[each.group].counts(each.uid)[:2])
                + sum(core.queues[each.group].waiting(each.uid))
                for each in records
                if each is not None
            ):
                break
        return Counter([event.body.rstrip(b".") for event in events if isinstance(event, Received)])

    def _arrived(self, taken: Taken) -> set[Message]:
        """What publishers had got into the relay by the cut, as the committed logs say."""
        run = self.run
        return {
            message
            for gid, cut in enumerate(taken.header.groups)
            if gid in run.homes[self.name]
            for message, places in run.model.groups[gid].messages.items()
            if run.history.targets[message] == (self.name,) and places[0][0] <= cut.index
        }


class BackupClient:
    """Takes one backup after the other, from any node. It reads at its own pace, and sometimes goes away."""

    def __init__(self, part: Backups, name: str) -> None:
        self.part, self.run, self.rng = part, part.run, random.Random(f"{name} of {part.run.seed}")
        self.is_stopped = False
        self._base: Taken | None = None
        self._begin()

    def _begin(self) -> None:
        run = self.run
        if self.is_stopped:
            return
        if running := run.cluster.running():
            self._sim = run.world.nodes[self.rng.choice(running)]
            self._manager = backups_of(run.cluster.cores[self._sim.id])
            self._boot, base = self._sim.boot, self._base
            try:
                backup = self._manager.begin(cluster_id="c", cluster_name="c", base=base and base.as_base())
            except BackupFailed:
                pass
            else:
                run.world.note(f"n{self._sim.id}", "backup begins")
                taken = Taken(dict(base.entries if base else {}), confirmed=set(run.history.confirmed))
                self._read(backup, taken, run.world.steps, self.rng.choice((1, 5, 30)))
                return
        run.world.after(100, self._begin)

    def _read(self, backup: Backup, taken: Taken, begun_step: int, pace_ms: int) -> None:
        world = self.run.world
        is_over = self._sim.process is None or self._sim.boot != self._boot
        if not is_over and not self._sim.paused:
            try:
                is_over = self.rng.random() < 0.005 or self._read_some(backup, taken, begun_step)
            except BackupFailed as error:
                world.note(f"n{self._sim.id}", "backup fails", error)
                require(bool(world.damaged) or "damaged" not in str(error), "cut is not held", str(error))
                is_over = True
            if is_over:
                self._manager.end(backup)
            world.wake(self._sim)
        if is_over:
            world.after(self.rng.randint(0, self.part.pause_ms_max), self._begin)
        else:
            delay_ms = 20 if backup.search else self.rng.randint(1, pace_ms)
            world.after(delay_ms, lambda: self._read(backup, taken, begun_step, pace_ms))

    def _read_some(self, backup: Backup, taken: Taken, begun_step: int) -> bool:
        for _ in range(4):
            record = self._manager.read(backup)
            if record is None:
                self.part.check_backup(taken, begun_step)
                self._base = None if taken.lost else taken
                return True
            if not isinstance(record, Pause):
                taken.add(record)
        return False


class Commits:
    """The committed entries of a run, each with the step at which that was known."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self._committed: dict[tuple[int, int], tuple[int, Entry]] = {}

    def watch(self) -> None:
        self._run.queue_checks.compare_every = 1  # a cut may be at any entry
        self._run.model.on_commit.append(
            lambda group, entry: self._committed.update(
                {(group, entry.index): (self._run.world.steps, entry)}
            )
        )

    def entry(self, group: int, index: int) -> Entry:
        return self._committed[group, index][1]

    def has_state(self, group: int, position: Position, machine: QueueMachine | MetadataMachine) -> bool:
        """Whether the replicas had this state there, as far as any was seen at that index."""
        state = state_of(machine)
        return self._run.queue_checks._states.get((group, position.index), state) == state

    def check_instant(self, cut: Sequence[Position], begun_step: int) -> None:
        """At some step from this one on, the cut's entries were known to be committed, and no others."""
        ends = [(group, position.index) for group, position in enumerate(cut)]
        first = max(begun_step, *[self._committed[end][0] for end in ends])
        for group, index in ends:
            if (after := self._committed.get((group, index + 1))) is not None and after[0] < first:
                raise Violation(
                    "cut is no instant", f"{ends}: g{group} went on at step {after[0]}, before {first}"
                )
        for group in range(len(cut), len(self._run.model.groups)):
            added = self._committed.get((group, 1))
            require(added is None or added[0] >= begun_step, "backup is not the cut", f"it lacks g{group}")


class Backups(Part):
    """Each of `clients` takes backups. In the end `restores` of them are restored, and all parts check those."""

    def __init__(
        self,
        run: Run,
        clients: tuple[str, ...] = ("first",),
        restores: int = RESTORES_MAX,
        pause_ms_max: int = 50,
    ) -> None:
        super().__init__(run)
        self._names, self._restores, self.pause_ms_max = clients, restores, pause_ms_max
        self._restorable: list[Taken] = []
        self.taken: list[Taken] = []
        self._commits = Commits(run)

    def watch(self) -> None:
        self._commits.watch()

    def begin(self) -> None:
        self._clients = [BackupClient(self, name) for name in self._names]

    def finish(self) -> None:
        """The faults have stopped, so a backup succeeds. Those during the drain would lack dead letters."""
        count = len(self.taken)
        self.run.until(lambda: len(self.taken) > count, "a backup succeeds")
        self._restorable = [taken for taken in self.taken if not taken.lost]
        for client in self._clients:
            client.is_stopped = True

    def check(self) -> None:
        self.run.until(lambda: holds_nothing(self.run.cluster), "all backups are released")

    def check_backup(self, taken: Taken, begun_step: int) -> None:
        self._commits.check_instant(taken.header.groups, begun_step)
        for group, position in enumerate(taken.header.groups):
            machine, live = machine_of(group, position, taken.rows.get(group, ())), taken.live.get(group, [])
            is_known = self._commits.has_state(group, position, machine)
            require(is_known, "backup is not the cut", f"state of g{group} at {position.index}")
            counts = (sorted(machine.live()), len(live), sum(machine.live().values()) - _no_messages(machine))
            require(
                counts == (live, position.live, position.messages),
                "backup is not the cut",
                f"live of g{group}: its state has {counts}, its header {(live, position.live, position.messages)}",
            )
            for key in [(group, index) for index in live]:
                is_right = key in taken.lost or serves(
                    taken.entries.get(key), self._commits.entry(*key), machine
                )
                require(is_right, "backup is not the cut", f"entry {key}")
        self.taken.append(taken)
        self.run.changes["backups"] += 1

    def conclude(self) -> None:
        rng = random.Random(self.run.seed)
        for taken in rng.sample(self._restorable, min(self._restores, len(self._restorable))):
            check_restored(RestoredCluster(taken), taken, self.run.parts)
            self.run.changes["restores"] += 1


def begin(cluster: SimCluster, node: int) -> Backup:
    return backups_of(cluster.cores[node]).begin(cluster_id="c", cluster_name="c")


def finish(cluster: SimCluster, node: int, backup: Backup, taken: Taken | None = None) -> Taken:
    taken, backups_ = taken or Taken(), backups_of(cluster.cores[node])
    try:
        while (record := backups_.read(backup)) is not None:
            cluster.world.wake(cluster.world.nodes[node])
            if record is Pause.WAIT:
                wait(cluster, 10)
            elif record is not Pause.YIELD:
                taken.add(record)
    finally:
        backups_.end(backup)
    return taken


def holds_nothing(cluster: SimCluster) -> bool:
    compactors = [group.compactor for core in cluster.cores.values() for group in groups_of(core).values()]
    return not any(each.checkpoint_pins or each._pinned_indexes or each._pinned_trims for each in compactors)


def machine_of(group: int, position: Position, rows: StoredRows) -> QueueMachine | MetadataMachine:
    machine = QueueMachine(1) if group else MetadataMachine(1)
    machine.version = position.version
    try:
        checkpoint.restore(rows, position.index, checkpoint.GroupState(machine))
    except (ValueError, LookupError, AssertionError) as error:
        raise Violation("backup is not the cut", f"rows of g{group}: {error!r}") from error
    return machine


def check_restored(cluster: RestoredCluster, taken: Taken, parts: Sequence[Part]) -> None:
    core = cluster.cores[FOUNDER_NODE_ID]
    require(roster_at(core) == cluster.first_roster, "restore keeps old members", f"{roster_at(core)}")
    wait(cluster, 1_500)
    deadline_ms = cluster.world.now_ms + STALL_TIMEOUT_MS
    while core.metadata.moves.plans or core.metadata.moves.active:
        require(cluster.world.now_ms < deadline_ms, "restore does not serve", "a move does not end")
        wait(cluster, 100)
    # What MQTT's sessions and links had not acked is reserved for them, under the node 0.
    consumers = [key for each in core.queues.values() for key in each._engine.consumers.by_key if key[0]]
    exclusive = [record.name for record in core.metadata.topology.queues() if record.group not in core.shards]
    require(not consumers and not exclusive, "restore keeps old sessions", f"{consumers} {exclusive}")
    for part in parts:
        if type(part).check_restore is not Part.check_restore:
            part.check_restore(cluster, client_of(cluster, FOUNDER_NODE_ID), taken)


def _no_messages(machine: QueueMachine | MetadataMachine) -> int:
    """The references that a backup does not count: what readers of streams hold, and the pages of the audit trail."""
    if not isinstance(machine, QueueMachine):
        return 0
    queues = machine._engine.stored.values()
    readers = [
        each for queue in queues if queue.settings.is_stream for each in queue.consumers.by_key.values()
    ]
    held = sum(run[3] for each in readers for chunk in each.chunks.values() for _, run in chunk if run[0])
    incoming = machine.state_of(MoveStates).incoming
    held += sum(pin[3] for uid in incoming.by_uid for pin in incoming.pins(uid))
    return held + sum(machine.counts(uid)[0] for uid in AUDIT_STREAMS if machine.has_queue(uid))
