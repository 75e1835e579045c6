"""The shell of a standby around the product's follower, and all that can go wrong on its side.

Invariant: before and after each step of applying, the copy has the rows that the primary's replicas had at one cut, and
all entries that are live in these.
"""

import random
from collections import Counter
from collections.abc import Callable, Sized
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple

from cluster.backup.export import Pause
from cluster.backup.manager import Backup
from cluster.backup.stream import Aborted, BackupFailed, End, GroupStart, Header, Lost, encode
from cluster.standby.copy import RecoveryPoint
from cluster.standby.follower import Follower, Refused
from cluster.types import Entry
from node.broker.metadata.sites import Predecessor, predecessor_row
from node.broker.version import NEWEST
from node.core import NodeCore
from tests.cluster.standby.memory_copy import MemoryCopy
from tests.node.parts import backups_of
from tests.sim.backups import RestoredCluster, Taken, machine_of
from tests.sim.checks.history import Violation, require
from tests.sim.checks.hollow import serves
from tests.sim.cluster import SimCluster
from tests.sim.standby.cuts import Cuts
from tests.sim.world import SimNode

NO_CUT = "copy is no cut"
RECORDS_A_READ = 8
STALLS_MS = (100, 400, 2_000)
FAILURES = ("breaks", "is abandoned", "stalls", "is damaged")


class Crashed(Exception):
    """The standby's process ends."""


class Moment(NamedTuple):
    """The cluster's time at the node that serves a round, the world's step, and how many messages were confirmed."""

    time_ms: int
    step: int
    confirmed: int


@dataclass(slots=True)
class Round:
    """A connection to the primary. `is_sent`: the node has ended its answer, of which `unread` is on its way."""

    sim: SimNode
    core: NodeCore
    backup: Backup
    moments: list[Moment]
    unread: bytearray = field(default_factory=bytearray)
    is_sent: bool = False

    def last_before(self, time_ms: int) -> Moment:
        """Before the node's clock first showed this time. That clock may be wrong, and may go back."""
        count = next(
            (at for at, each in enumerate(self.moments) if each.time_ms >= time_ms), len(self.moments)
        )
        return self.moments[max(count - 1, 0)]


class Held(NamedTuple):
    """What a copy must have since a commit, by group. `before` is a moment before the instant that it reports."""

    instant: RecoveryPoint
    machines: list[Any]
    rows: list[dict[bytes, bytes]]
    live: list[dict[int, Entry]]
    begun: Moment
    before: Moment


class Site:
    """Follows a cluster until it `is_stopped`.

    Attributes:
        is_failing: whether anything may go wrong now.
        is_away: it begins no round.
        confirmed: the messages that the primary has confirmed.
        on_commit: gets each new instant. `on_step` is called before each step of applying, and after the last.
    """

    def __init__(
        self, cluster: SimCluster, cuts: Cuts, rng: random.Random, seen: Counter[str], pause_ms_max: int
    ) -> None:
        self._cluster, self._world, self._cuts, self._rng, self._seen = (
            cluster,
            cluster.world,
            cuts,
            rng,
            seen,
        )
        self._pause_ms_max = pause_ms_max
        self._crash_ratio, self._break_ratio = rng.choice((0, 0.02, 0.08)), rng.choice((0, 0.01, 0.05))
        self._copy = MemoryCopy()
        self._copy.on_step = self._before_step
        self._follower = Follower(self._copy, NEWEST)
        self._round: Round | None = None
        self._node = 0
        self._lost: set[tuple[int, int]] = set()
        self.held: Held | None = None
        self.is_stopped = self.is_away = False
        self.is_failing: Callable[[], bool] = lambda: False
        self.confirmed: Sized = ()
        self.on_commit: Callable[[Held], None] = lambda _: None
        self.on_step: Callable[[], None] = lambda: None
        self._world.on_flush.append(self._note_moment)
        self._world.after(0, self._begin)

    def has_round_since(self, step: int) -> bool:
        return self.held is not None and self.held.begun.step > step

    def dead_entries(self) -> set[tuple[int, int]]:
        assert self.held is not None
        return {
            (group, index)
            for group, live in enumerate(self.held.live)
            for index in self._copy.entries[group].keys() - live.keys()
            if index <= self.held.instant.groups[group].index
        }

    def promote(self) -> Taken | None:
        """What a founder would get if the process ended now. None: there is no copy, or it lacks lost entries."""
        return None if self._copy.instant is None or self._lost else taken_of(self._copy)

    # -- the connection --------------------------------------------------------------------------------

    def _begin(self) -> None:
        if self.is_stopped:
            return
        if self.is_away or not (running := self._cluster.running()):
            self._end()
            return
        if self._node not in running or self._rng.random() < 0.3:
            self._node = self._rng.choice(running)
        sim, core = self._world.nodes[self._node], self._cluster.cores[self._node]
        self._world.rouse(sim)
        try:
            backup = backups_of(core).begin_round(
                cluster_id="c", cluster_name="c", request=self._follower.begin()
            )
        except BackupFailed:
            self._follower.fail()
            self._end()
            return
        self._world.note(f"n{sim.id}", "round begins")
        self._world.wake(sim)
        self._round = Round(sim, core, backup, [self._moment(core)])
        self._world.after(1, partial(self._go_on, self._round, self._rng.choice((1, 5, 30))))

    def _end(self) -> None:
        """The follower's own pauses would leave a run no second round."""
        self._round = None
        self._world.after(self._rng.randint(1, self._pause_ms_max), self._begin)

    def _go_on(self, running: Round, pace_ms: int) -> None:
        failure = self._rng.choice(FAILURES) if self._strikes(self._break_ratio) else ""
        if failure:
            self._world.note("standby", "its stream", failure)
            self._seen[f"a round {failure}"] += 1
        self._send(running)
        try:
            is_over = self._receive(running, failure)
        except Crashed:
            self._copy.crash()
            self._follower, is_over = Follower(self._copy, NEWEST), True
        if self._copy.instant is not None:
            self._check_copy()
        if not is_over:
            delay_ms = 10 if running.backup.search else self._rng.randint(1, pace_ms)
            delay_ms = self._rng.choice(STALLS_MS) if failure == "stalls" else delay_ms
            self._world.after(delay_ms, partial(self._go_on, running, pace_ms))
            return
        if running.sim.process is running.core and failure != "is abandoned":
            backups_of(running.core).end(running.backup)
            self._world.wake(running.sim)
        self._end()

    def _send(self, running: Round) -> None:
        sim, manager = running.sim, backups_of(running.core)
        running.is_sent |= sim.process is not running.core
        if running.is_sent or sim.paused:
            return
        self._world.wake(sim)
        try:
            for _ in range(RECORDS_A_READ):
                if (record := manager.read(running.backup)) is Pause.WAIT:
                    return
                if record is not Pause.YIELD:
                    running.unread += encode(End() if record is None else record)
                if record is None:
                    break
                self._note(record)
            else:
                return
        except BackupFailed as error:
            self._world.note(f"n{sim.id}", "round fails", error)
            require(bool(self._world.damaged) or "damaged" not in str(error), "cut is not held", str(error))
            running.unread += encode(Aborted(str(error)))
        running.is_sent = True
        manager.end(running.backup)

    def _note(self, record: object) -> None:
        if isinstance(record, Lost):
            require(record in self._world.damaged, "lost", f"entry {record}, which nothing has damaged")
            self._lost.add(record)
        elif isinstance(record, GroupStart):
            self._seen["groups sent whole" if record.is_whole else "groups sent as changes"] += 1

    def _receive(self, running: Round, failure: str) -> bool:
        """Returns whether the round is over."""
        unread = running.unread
        if failure == "is damaged" and unread:
            unread[self._rng.randrange(len(unread))] ^= 1 << self._rng.randrange(8)
        size = self._rng.choice((len(unread), len(unread), self._rng.randint(0, len(unread))))
        data, running.unread = bytes(unread[:size]), unread[size:]
        try:
            if outcome := self._follower.feed(data):
                self._seen["full rounds" if outcome.is_full else "incremental rounds"] += 1
                return True
        except BackupFailed as error:
            if isinstance(error, Refused) or "not a round" in str(error):
                raise Violation("round is refused", str(error)) from error
        else:
            if failure not in ("breaks", "is abandoned") and (running.unread or not running.is_sent):
                return False
        self._follower.fail()
        return True

    def _strikes(self, ratio: float) -> bool:
        return self.is_failing() and self._rng.random() < ratio

    def _moment(self, core: NodeCore) -> Moment:
        return Moment(core.clock.ts, self._world.steps, len(self.confirmed))

    def _note_moment(self, sim: SimNode, _: object) -> None:
        if self._round is not None and sim.process is self._round.core:
            self._round.moments.append(self._moment(self._round.core))

    # -- the copy --------------------------------------------------------------------------------------

    def _before_step(self, step: str) -> None:
        if self._copy.instant is not None:
            self._check_copy()
        if self._strikes(self._crash_ratio * (4 if step in ("commit", "delete_dead") else 1)):
            self._world.note("standby", "crashes before", step)
            self._seen[f"standby crashes before {step}"] += 1
            raise Crashed

    def _check_copy(self) -> None:
        copy = self._copy
        if self.held is None or self.held.instant is not copy.instant:
            self.held = self._check_commit()
            self.on_commit(self.held)
        for group, (rows, live) in enumerate(zip(self.held.rows, self.held.live, strict=True)):
            require(copy.rows[group] == rows, NO_CUT, f"rows of g{group} have changed without a commit")
            for index, entry in live.items():  # a hollow copy may have replaced it
                is_kept = serves(copy.entries[group].get(index), entry, self.held.machines[group])
                require(is_kept, NO_CUT, f"g{group} has lost a live entry")
        self.on_step()

    def _check_commit(self) -> Held:
        instant, running = self._copy.instant, self._round
        assert instant is not None and running is not None
        self._world.note("standby", "holds", [cut.index for cut in instant.groups])
        held = Held(instant, [], [], [], running.moments[0], running.last_before(instant.time_ms))
        for group, position in enumerate(instant.groups):
            rows, entries = self._copy.rows[group], self._copy.entries[group]
            replica = next((each for each in self._cuts.at(group, position) if each.rows == rows), None)
            if replica is None:
                raise Violation(NO_CUT, f"no replica had these rows of g{group} at {position.index}")
            machine = machine_of(group, position, sorted(rows.items()))
            live = [index for index in machine.live() if (group, index) not in self._lost]
            for index in live:
                is_right = serves(entries.get(index), replica.entries[index], machine)
                require(is_right, NO_CUT, f"entry {index} of g{group}")
            held.machines.append(machine)
            held.rows.append(replica.rows)
            held.live.append({index: entries[index] for index in live})
        return held


def taken_of(held: MemoryCopy) -> Taken:
    """A copy as a backup, without what an unfinished round has added."""
    instant = held.instant
    assert instant is not None
    copy, taken = MemoryCopy(), Taken()
    copy.instant = instant
    copy.entries |= {group: dict(entries) for group, entries in held.entries.items()}
    copy.discard()
    time_ms = max(instant.time_ms, *[cut.ts for cut in instant.groups])
    taken.header = Header(instant.lineage, instant.cluster_name, time_ms, 0, False, instant.groups)
    for group in range(len(instant.groups)):
        taken.rows[group] = sorted(held.rows[group].items())
        taken.live[group] = sorted(copy.entries[group])
        taken.entries |= {(group, index): entry for index, entry in copy.entries[group].items()}
    return taken


def promoted(taken: Taken, retirement_id: int = 0, now_ms: int = 0) -> RestoredCluster:
    """One node that was founded with a copy."""
    predecessor = Predecessor("c", taken.header.time_ms, taken.header.time_ms, retirement_id)

    return RestoredCluster(
        taken,
        lambda rows: rows.update([predecessor_row(predecessor)]),
        is_rollback=not retirement_id,
        now_ms=now_ms,
    )
