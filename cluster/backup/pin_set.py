"""A pin set: one node's share of a backup. It pins some of the node's replicas at the cut, and reads them.

The node that serves the backup asks for one step after the other, and polls for the answer. It uses its own pin set
directly, and those of other nodes through remote.py.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from itertools import islice
from typing import Protocol

from cluster.backup.export import CutReader, Export, Pause, position_of
from cluster.backup.rounds import BaseCut, ReceivedUpTo, RoundExport
from cluster.backup.stream import AnyRecord, BackupFailed, End, Header, Position
from cluster.cluster_time import Clock
from cluster.interfaces import LogStore
from cluster.repair.entry_repair import EntryRepair
from cluster.replication.group import Group
from cluster.replication.read_barriers import Barrier

PINNED_BYTES_MAX = 1 << 30
"""A backup ends if the logs of a node grow by this much before the client has read the rows."""

Answer = AnyRecord | End


class PinSetStep(IntEnum):
    """The first three and the last are answered with a `Header` that has only the positions of the pin set's groups."""

    SAVE = 1  # save the changed rows, so that few are left for the freeze
    PROBE = 2  # catch up to a ReadIndex; pin the replicas if they are at the given indexes then
    COUNT = 3  # count the live entries, and check the base that has the given indexes and time
    READ = 4  # the next record. An `End` follows the state of all groups, and another one their entries.
    KEEP = 5  # between nodes: the backup goes on
    RELEASE = 6  # between nodes: it needs the pin set no more
    FOLLOW = 7  # in the place of SAVE, for a standby's round: the indexes are `RoundRequest.numbers`


class AnyPinSet(Protocol):
    gids: Sequence[int]

    def ask(self, step: PinSetStep, indexes: Sequence[int] = (), time_ms: int = 0) -> None:
        """Begin a step, once the last one is answered. `indexes` are in the order of `gids`."""

    def poll(self) -> Answer | Pause:
        """The answer to the step, once. Raises BackupFailed."""

    def unanswered(self) -> Sequence[int]:
        """The groups for which the step waits."""

    def check(self) -> None:
        """Raises BackupFailed if the backup cannot go on with this pin set."""

    def release(self) -> None:
        """Unpin all replicas. This may be repeated."""


@dataclass(slots=True)
class PinSetContext:
    """What pin sets need of their node."""

    groups: Mapping[int, Group]
    store: LogStore
    repair: EntryRepair
    clock: Clock
    is_low_on_disk: bool = False
    round_count: int = 0


class PinSet:
    """Implements `AnyPinSet` on this node. `where` is what failures call the node."""

    def __init__(self, replicas: PinSetContext, gids: Sequence[int], where: str) -> None:
        self.gids = gids
        self._replicas = replicas
        self._node_description = where
        self._groups = [replicas.groups[gid] for gid in gids if gid in replicas.groups]
        self._barriers: dict[Group, Barrier] = {}
        self._export: Export | RoundExport | None = None
        self._base_cuts: dict[int, BaseCut] | None = None  # None: it is for a backup
        self._received_by_group: dict[int, ReceivedUpTo] = {}
        self._step_script: Iterator[Answer | Pause] = iter(())

    def ask(self, step: PinSetStep, indexes: Sequence[int] = (), time_ms: int = 0) -> None:
        self.check()
        if step is PinSetStep.SAVE:
            self._step_script = self._gather_changed_rows()
        elif step is PinSetStep.FOLLOW:
            numbers = iter(indexes)
            self._base_cuts = {gid: BaseCut(*islice(numbers, len(BaseCut._fields))) for gid in self.gids}
            self._received_by_group = {
                gid: ReceivedUpTo(*islice(numbers, len(ReceivedUpTo._fields))) for gid in self.gids
            }
            self._step_script = self._gather_changed_rows()
        elif step is PinSetStep.PROBE:
            self._barriers = {group: group.read_index() for group in self._groups}
            self._step_script = self._catch_up_and_pin(list(indexes))
        elif step is PinSetStep.COUNT and isinstance(self._export, RoundExport):
            self._step_script = self._export.records()
        elif step is PinSetStep.COUNT and isinstance(self._export, Export):
            self._step_script = self._export.records(dict(zip(self.gids, indexes, strict=True)), time_ms)

    def poll(self) -> Answer | Pause:
        self.check()
        if (answer := next(self._step_script, None)) is None:
            raise BackupFailed(f"{self._node_description} does not hold the cut: try again")
        return answer

    def unanswered(self) -> list[int]:
        return [
            group.id
            for group, barrier in self._barriers.items()
            if group.installing or not 0 < barrier.index <= group.applied
        ]

    def is_at(self, indexes: list[int]) -> bool:
        return [group.applied for group in self._groups] == indexes

    def check(self) -> None:
        where, cuts = self._node_description, self._export.cuts if self._export is not None else []
        if moved := set(self.gids) - {group.id for group in self._groups if self._exists(group)}:
            raise BackupFailed(f"shard {min(moved)} has moved away from {where} during the backup: try again")
        if self._replicas.is_low_on_disk:
            raise BackupFailed(low_on_disk_text(where))
        if any(cut.is_replaced for cut in cuts):
            raise BackupFailed(f"{where} fell behind, and got a snapshot in the place of the cut: try again")
        if sum(cut.pinned_bytes for cut in cuts) > PINNED_BYTES_MAX:
            raise BackupFailed(
                f"the logs grew by {PINNED_BYTES_MAX >> 20} MiB on {where} before the client had read the state "
                "of the queues: use a faster link or target, or try again under less load"
            )

    def release(self) -> None:
        for group, barrier in self._barriers.items():
            group.cancel(barrier)
        self._unpin()
        self._barriers, self._step_script = {}, iter(())

    def _exists(self, group: Group) -> bool:
        """A deleted replica must not be touched: it would take part in a turn again."""
        return self._replicas.groups.get(group.id) is group

    def _unpin(self) -> None:
        if self._export is not None:
            for cut in self._export.cuts:
                if self._exists(cut.group):
                    self._export.release(cut)
        self._export = None

    def _gather_changed_rows(self) -> Iterator[Answer | Pause]:
        for group in self._groups:
            group.compactor.gather_rows_ahead(is_mid_apply=group.is_mid_apply)
        while any(group.compactor.is_gathering_rows for group in self._groups):
            yield Pause.WAIT
        for group in self._groups:
            if group.is_mid_apply:
                continue
            if self._base_cuts is None:
                group.compactor.gather()
            elif group.applied != self._base_cuts[group.id].index:
                group.compactor.gather_cut_changes()
            else:
                continue
            yield Pause.YIELD
        yield self._positions()

    def _catch_up_and_pin(self, expected: list[int]) -> Iterator[Answer | Pause]:
        while self.unanswered() or (self.is_at(expected) and any(each.is_mid_apply for each in self._groups)):
            for group, barrier in self._barriers.items():
                if not barrier.index and not group.is_barrier_waiting(
                    barrier
                ):  # dropped, as when this node's epoch ends
                    self._barriers[group] = group.read_index()
            yield Pause.WAIT
        if not self.is_at(expected):
            self._unpin()
        elif self._export is None:
            self._export = self._pin()
        yield self._positions()

    def _pin(self) -> Export | RoundExport:
        replicas = self._replicas
        reader = CutReader(replicas.repair, replicas.clock, self._node_description)
        if self._base_cuts is None:
            return Export(self._groups, replicas.store, reader)
        replicas.round_count += 1
        held = {gid: (since, self._received_by_group[gid]) for gid, since in self._base_cuts.items()}
        return RoundExport(self._groups, replicas.store, reader, held, replicas.round_count)

    def _positions(self) -> Header:
        return Header.of([position_of(group) for group in self._groups])


def positions_in(pin_set: AnyPinSet, answer: Answer) -> dict[int, Position]:
    """By group. Raises BackupFailed."""
    if not isinstance(answer, Header) or len(answer.groups) != len(pin_set.gids):
        raise BackupFailed(f"another node has sent no positions of groups {list(pin_set.gids)}: try again")
    return dict(zip(pin_set.gids, answer.groups, strict=True))


def low_on_disk_text(where: str) -> str:
    return f"{where} is low on disk, and a backup keeps it from freeing space: use another node, or add space"
