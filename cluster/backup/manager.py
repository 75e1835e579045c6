"""The backups of one node: it serves one at a time, and ends one that would hold the disk for too long."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from cluster.backup.cut import CutSearch
from cluster.backup.export import Base, Export, Pause
from cluster.backup.freeze import Freezer
from cluster.backup.stream import BackupFailed, Header, Record
from cluster.cluster_time import Clock
from cluster.membership.peer import Peer
from cluster.ports import LogStore
from cluster.repair.entry_repair import EntryRepair
from cluster.replication import version
from cluster.replication.envelope import Envelope, Freeze
from cluster.replication.group import Group, Handle
from cluster.replication.turn import GroupOutput
from cluster.types import METADATA_GROUP

STALLED_MS_MAX = 120_000
"""A backup ends if its client reads nothing for this long."""
PINNED_BYTES_MAX = 1 << 30
"""A backup ends if the logs grow by this much before its client has read the rows."""
LOW_ON_DISK = (
    "this node is low on disk, and a backup keeps it from freeing space: use another node, or add space"
)
NOT_ALL_SHARDS = "this node has no replica of some shards, so it cannot serve a backup"


class BackupBusy(BackupFailed):
    """This node serves another backup."""


@dataclass(slots=True)
class Backup:
    """One backup. It has a `search`, then an `export` with its `records`, and neither once it has ended."""

    cluster_id: str
    cluster_name: str
    base: Base | None
    read_ms: int
    groups: Mapping[int, Group]
    search: CutSearch | None
    export: Export | None = None
    records: Iterator[Record | Pause] | None = None
    failure: str = ""


class BackupManager:
    def __init__(
        self,
        node: int,
        groups: Mapping[int, Group],
        peers: Mapping[int, Peer],
        store: LogStore,
        clock: Clock,
        *,
        handles: Mapping[int, Handle],
        repair: EntryRepair,
        envelope: Callable[[int], Envelope],
        dispatch: Callable[[Group, GroupOutput], None],
    ) -> None:
        """`envelope` and `dispatch` are as in `EntryRepair`."""
        self._node = node
        self._groups = groups
        self._handles = handles
        self._peers = peers
        self._store = store
        self._clock = clock
        self._repair = repair
        self._envelope = envelope
        self._is_low_on_disk = False
        self.freezer = Freezer(groups, clock, dispatch)
        self.running: Backup | None = None

    def begin(self, *, cluster_id: str, cluster_name: str, base: Base | None = None) -> Backup:
        """Begin to search for a cut. The caller must `end` the backup. Raises BackupFailed."""
        if self.running is not None:
            raise BackupBusy("this node is serving another backup: wait for its end, or use another node")
        if any(group.machine.version < version.ROSTER for group in self._groups.values()):
            raise BackupFailed("a backup needs all nodes to have run the newest release: finish the upgrade")
        if self._is_low_on_disk:
            raise BackupFailed(LOW_ON_DISK)
        if self._handles != self._groups:
            raise BackupFailed(NOT_ALL_SHARDS)
        search = CutSearch(self._groups, self._clock, self._broadcast)
        self.running = Backup(cluster_id, cluster_name, base, self._clock.now_ms, dict(self._groups), search)
        return self.running

    def read(self, backup: Backup) -> Record | Pause | None:
        """The next record, or None after the last one. Not during a turn. Raises BackupFailed."""
        self._check(backup)
        if backup.failure:
            raise BackupFailed(backup.failure)
        backup.read_ms = self._clock.now_ms
        return Pause.WAIT if backup.records is None else next(backup.records, None)

    def end(self, backup: Backup, failure: str = "the backup has ended") -> None:
        """Release all that a backup holds. Nothing happens if it has ended already."""
        if backup is not self.running:
            return
        if backup.search is not None:
            backup.search.close()
        if backup.export is not None:
            backup.export.release()
        backup.search = backup.export = backup.records = self.running = None
        backup.failure = failure

    def tick(self, *, is_low_on_disk: bool) -> None:
        self._is_low_on_disk = is_low_on_disk
        self.freezer.tick()
        if self.running is not None:
            self._check(self.running)
        if self.running is not None and self.running.search is not None:
            self._groups[METADATA_GROUP].touch()  # the search goes on in turns

    def collect(self) -> None:
        """Do the share of a turn, after the groups have done theirs."""
        backup = self.running
        if backup is not None:
            self._check(backup)
        if backup is None or backup.search is None:
            return
        try:
            if not backup.search.step():
                return
        except BackupFailed as error:
            self.end(backup, str(error))
            return
        lineage = f"{backup.cluster_id}/{self._generation()}"
        header = Header(lineage, backup.cluster_name, 0, backup.search.pause_ms, False, ())
        backup.search, backup.export = None, Export(self._groups, self._store, self._repair, self._clock)
        backup.records = backup.export.records(header, backup.base)

    def _generation(self) -> int:
        """How many recoveries the cut has behind it. Each may have given log indexes to other entries."""
        roster = self._groups[METADATA_GROUP].register.roster
        return 0 if roster is None else roster.generation

    def _check(self, backup: Backup) -> None:
        cuts = backup.export.cuts if backup.export is not None else []
        if self._is_low_on_disk:
            self.end(backup, LOW_ON_DISK)
        elif backup.groups != self._handles:
            self.end(backup, "a shard was added, or has left this node: try again")
        elif self._clock.now_ms - backup.read_ms > STALLED_MS_MAX:
            self.end(backup, f"the client has read nothing for {STALLED_MS_MAX // 1000} s")
        elif any(cut.is_replaced for cut in cuts):
            self.end(backup, "this node fell behind, and got a snapshot in the place of the cut: try again")
        elif sum(cut.pinned_bytes for cut in cuts) > PINNED_BYTES_MAX:
            self.end(
                backup,
                f"the logs grew by {PINNED_BYTES_MAX >> 20} MiB before the client had read the state of the "
                "queues: use a faster link or target, or try again under less load",
            )

    def _broadcast(self, freeze: Freeze) -> None:
        for node, peer in self._peers.items():
            if peer.up:
                self._envelope(node).rare.append(freeze)
        self.freezer.receive(self._node, freeze)
