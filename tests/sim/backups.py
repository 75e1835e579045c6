"""Backups during the faults of a run, each restored into a new cluster.

Invariants: a cut is what was committed at one instant of its backup; the stream holds the state at the cut; a restore
equals the cut, so each dead letter that was on its way between shards arrives once; nothing stays held.
"""

import random
from collections import Counter
from dataclasses import dataclass, field

from cluster.backup.export import Pause
from cluster.backup.manager import Backup
from cluster.backup.merge import Base
from cluster.backup.restore import FOUNDER, first_rows, first_snapshot
from cluster.backup.stream import BackupFailed, Entries, Header, Live, Lost, Record, Rows
from cluster.replication import checkpoint
from cluster.types import Entry, HardState
from node.broker.metadata.machine import MetadataMachine
from node.broker.queues.machine import QueueMachine
from node.message.field_types import Table
from tests.amqp_client import Received
from tests.sim.checks.history import Message, Violation, require
from tests.sim.checks.hollow import serves
from tests.sim.checks.queues import state_of
from tests.sim.clients.actors import Actor
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.disk import GroupImage
from tests.sim.features.base import FeaturePublisher, Plain
from tests.sim.run import Report, Run
from tests.sim.scenarios.test_partitions import client_of, publish, wait
from tests.sim.world import SimNode

EVENTS = 3_000
RELAYS = 2
RESTORES_MAX = 3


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
            case Live(group, indexes):
                self.live.setdefault(group, []).extend(indexes)
            case Entries(group, entries):
                self.entries |= {(group, entry.index): entry for entry in entries}
                self.sent += [(group, entry.index) for entry in entries]
            case Lost(group, index):
                self.lost.add((group, index))

    def as_base(self) -> Base:
        indexes = {group: position.index for group, position in enumerate(self.header.groups)}
        cuts = {
            gid: (each.index, each.incarnation)
            for gid, each in enumerate(self.header.groups)
            if each.incarnation
        }
        return Base(self.header.lineage, self.header.time_ms, indexes, cuts)


class RestoredCluster(SimCluster):
    """One node that was restored a minute after the backup."""

    def __init__(self, taken: Taken) -> None:
        self._taken = taken
        super().__init__(1, 1, len(taken.header.groups) - 1)

    def _form(self, sim: SimNode, *, recovering: bool) -> None:
        if sim.id != FOUNDER:
            super()._form(sim, recovering=recovering)
            return
        taken = self._taken
        self.world.now_ms = taken.header.time_ms + 60_000
        for group, position in enumerate(taken.header.groups):
            index, term = position[:2]
            image = GroupImage(first_snapshot(position), HardState(term, 0, index), index, term, index)
            image.rows = dict(first_rows(taken.rows[group]))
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

    def cast(self) -> list[Actor]:
        return [FeaturePublisher(self)]


class BackupClient:
    """Takes one backup after the other, from any node. It reads at its own pace, and sometimes goes away."""

    def __init__(self, run: "BackupRun", name: str) -> None:
        self.run, self.rng = run, random.Random(f"{name} of {run.seed}")
        self.is_stopped = False
        self._base: Taken | None = None
        self._begin()

    def _begin(self) -> None:
        run = self.run
        if self.is_stopped:
            return
        if running := run.cluster.running():
            self._sim = run.world.nodes[self.rng.choice(running)]
            self._manager = run.cluster.cores[self._sim.id].host.backups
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
            world.after(self.rng.randint(0, 50), self._begin)
        else:
            delay_ms = 20 if backup.search else self.rng.randint(1, pace_ms)
            world.after(delay_ms, lambda: self._read(backup, taken, begun_step, pace_ms))

    def _read_some(self, backup: Backup, taken: Taken, begun_step: int) -> bool:
        for _ in range(4):
            record = self._manager.read(backup)
            if record is None:
                self.run.check(taken, begun_step)
                self._base = None if taken.lost else taken
                return True
            if not isinstance(record, Pause):
                taken.add(record)
        return False


class BackupRun(Run):
    def __init__(
        self, seed: int, events: int = EVENTS, *, keep_trace: bool = False, has_fixed_members: bool = False
    ) -> None:
        super().__init__(seed, events, keep_trace=keep_trace, has_fixed_members=has_fixed_members)
        self.backup_clients: tuple[str, ...] = ("first", "second")
        self._restorable: list[Taken] = []
        rng = random.Random(f"relays of {seed}")
        self.shards = 3
        self.relays = [Relay(self, rng, f"relay{number}") for number in range(RELAYS)]
        self.features = [*self.features[:1], *self.relays]
        self.taken: list[Taken] = []
        self._committed: dict[tuple[int, int], tuple[int, Entry]] = {}  # with the step at which it was known

    def execute_and_restore(self) -> Report:
        """The run, and then the restores of its backups."""
        report = self.execute()
        self.changes["backups"] = len(self.taken)
        if not report.failure:
            try:
                self.check_restores()
            except Violation as violation:
                report.failure = str(violation)
        report.changes = +self.changes
        return report

    def _watch(self) -> None:
        super()._watch()
        self.model.on_commit.append(
            lambda group, entry: self._committed.update({(group, entry.index): (self.world.steps, entry)})
        )

    def _create_clients(self) -> None:
        super()._create_clients()
        self._begin_backups()

    def _begin_backups(self) -> None:
        self._clients = [BackupClient(self, name) for name in self.backup_clients]

    def _drain(self) -> dict[str, int]:
        self._end_backups()
        return super()._drain()

    def _end_backups(self) -> None:
        """The faults have stopped, so a backup succeeds. Those during the drain would lack dead letters."""
        if all(client.is_stopped for client in self._clients):
            return
        count = len(self.taken)
        self._until(lambda: len(self.taken) > count, "a backup succeeds")
        self._restorable = [taken for taken in self.taken if not taken.lost]
        for client in self._clients:
            client.is_stopped = True

    def _execute(self) -> None:
        super()._execute()
        if self.seed % 4:  # the others end with nodes that have halted
            self._until(self._holds_nothing, "all backups are released")

    def _holds_nothing(self) -> bool:
        compactors = [
            group.compactor for core in self.cluster.cores.values() for group in core.host.groups.values()
        ]
        return not any(
            each.checkpoint_pins or each._pinned_indexes or each._pinned_trims for each in compactors
        )

    def check(self, taken: Taken, begun_step: int) -> None:
        self._check_instant(taken.header, begun_step)
        groups = {group for (group, _), (step, _) in self._committed.items() if step < begun_step}
        require(groups <= set(taken.rows), "backup is not the cut", f"of {groups} it has {set(taken.rows)}")
        for group, position in enumerate(taken.header.groups):
            machine = QueueMachine(1) if group else MetadataMachine(1)
            machine.version = position.version
            try:
                checkpoint.restore(taken.rows[group], position.index, checkpoint.GroupState(machine))
            except (ValueError, LookupError, AssertionError) as error:
                raise Violation("backup is not the cut", f"rows of g{group}: {error!r}") from error
            state, live = state_of(machine), taken.live.get(group, [])
            known = self.queue_checks._states.get((group, position.index), state)
            require(state == known, "backup is not the cut", f"state of g{group} at {position.index}")
            counts = (sorted(machine.live()), len(live), sum(machine.live().values()) - _being_read(machine))
            require(
                counts == (live, position.live, position.messages),
                "backup is not the cut",
                f"live of g{group}",
            )
            for key in [(group, index) for index in live]:
                is_right = key in taken.lost or serves(
                    taken.entries.get(key), self._committed[key][1], machine
                )
                require(is_right, "backup is not the cut", f"entry {key}")
        self.taken.append(taken)

    def _check_instant(self, header: Header, begun_step: int) -> None:
        """At some step since the backup began, the cut's entries were known to be committed, and no others."""
        ends = [(group, position.index) for group, position in enumerate(header.groups)]
        first = max(begun_step, *[self._committed[end][0] for end in ends])
        for group, index in ends:
            if (after := self._committed.get((group, index + 1))) is not None and after[0] < first:
                raise Violation(
                    "cut is no instant", f"{ends}: g{group} went on at step {after[0]}, before {first}"
                )

    def check_restores(self) -> None:
        rng = random.Random(self.seed)
        with self.limits.applied():
            for taken in rng.sample(self._restorable, min(RESTORES_MAX, len(self._restorable))):
                self._check_restore(taken)

    def _check_restore(self, taken: Taken) -> None:
        cluster = RestoredCluster(taken)
        core = cluster.cores[FOUNDER]
        require(core.host.roster == cluster.first_roster, "restore keeps old members", f"{core.host.roster}")
        wait(cluster, 1_500)
        consumers = [key for machine in core.queues.values() for key in machine._engine.consumers.by_key]
        exclusive = [
            record.name for record in core.metadata.topology.queues() if record.group not in core.shards
        ]
        require(not consumers and not exclusive, "restore keeps old sessions", f"{consumers} {exclusive}")
        self._check_restored(cluster, client_of(cluster, FOUNDER), taken)

    def _check_restored(self, cluster: SimCluster, client: SimClient, taken: Taken) -> None:
        for relay in self.relays:
            require(publish(cluster, client, relay.name) == [True], "restore does not serve", relay.name)
            client.amqp.consume(1, relay.dead_letter_queue, relay.name, no_ack=True)
            client.flush()
            found = self._receive_all(cluster, client.events, relay)
            arrived = self._arrived(taken, relay)
            confirmed = {
                message for message in taken.confirmed if self.history.targets[message] == (relay.name,)
            }
            require(confirmed <= arrived, "restore is not the cut", f"{relay.name} lacks confirmed messages")
            expected = Counter([b"x", *[b"<%d:%d>" % message for message in arrived]])
            difference = f"{relay.name}: missing {expected - found}, extra {found - expected}"
            require(found == expected, "restore is not the cut", difference)

    def _receive_all(self, cluster: SimCluster, events: list[object], relay: Relay) -> Counter[bytes]:
        core = cluster.cores[FOUNDER]
        records = [core.metadata.topology.queue("/", name) for name in (relay.name, relay.dead_letter_queue)]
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

    def _arrived(self, taken: Taken, relay: Relay) -> set[Message]:
        """What publishers had got into the relay by the cut, as the committed log says."""
        end = taken.header.groups[self.groups[relay.name]].index
        return {
            message
            for message, places in relay.model.messages.items()
            if self.history.targets[message] == (relay.name,) and places[0][0] <= end
        }


def _being_read(machine: QueueMachine | MetadataMachine) -> int:
    queues = machine._queues.values() if isinstance(machine, QueueMachine) else ()
    readers = [each for queue in queues if queue.stream for each in queue.consumers.by_key.values()]
    return sum(run[3] for each in readers for chunk in each.chunks.values() for _, run in chunk if run[0])


def run(seed: int, *, keep_trace: bool = False) -> Report:
    return BackupRun(seed, keep_trace=keep_trace).execute_and_restore()


def failure(seed: int) -> str:
    """What a seed violates; empty if nothing."""
    report = run(seed)
    return f"{report.failure}\n{report.where}".strip()
