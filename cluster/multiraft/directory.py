"""The groups of a node as their users see them: to submit to, to read entries from, and to ask the time."""

from cluster.cluster_time import Clock
from cluster.interfaces import AnyGroup, DamagedRow, LogStore
from cluster.multiraft.replica_set import ReplicaSet
from cluster.multiraft.transients import Transients
from cluster.repair.entry_repair import EntryRepair
from cluster.types import METADATA_GROUP, Entry, transient_owner_of


class GroupDirectory(dict[int, AnyGroup]):
    """The groups of every kind, by id. `groups`, `handles` and `gateways` are those of `ReplicaSet`."""

    def __init__(
        self, replicas: ReplicaSet, transients: Transients, store: LogStore, repair: EntryRepair, clock: Clock
    ) -> None:
        self.clock = clock
        self.groups, self.handles, self.gateways = replicas.groups, replicas.handles, replicas.gateways
        self[transients.own.id] = self._transient = transients.own
        self._proxy = transients.proxy
        self._store = store
        self._repair = repair

    def __missing__(self, group: int) -> AnyGroup:
        """The metadata may still have exclusive queues of a removed node. A proxy to that node reports them as lost."""
        if not transient_owner_of(group):
            raise KeyError(group)
        return self.setdefault(group, self._proxy(group))

    def submit_background(self, group: int, parts: tuple[bytes, ...]) -> None:
        """Submit a command that leaves now, but may wait for a tick at the leader (origin.py)."""
        handle = self.handles.get(group)
        if handle is None:
            self[group].submit(parts)
        else:
            handle.pipeline.submit_background(parts)
            handle.touch()

    def log_time(self, group: int) -> int:
        """The present time in the log of a group. The group's queues go by this time."""
        if group == self._transient.id:
            return self._transient.time.now()
        return self.groups[METADATA_GROUP if group in self.gateways else group].raft.time.now()

    def entry(self, group: int, index: int) -> Entry:
        """Like `entry_nowait`, but it waits for the disk. An entry of a transient group has no time here."""
        if group == self._transient.id:
            return self.entry_nowait(group, index)._replace(ts=0)
        return self._repair.entry(group, index)

    def entry_nowait(self, group: int, index: int) -> Entry:
        """A live entry. Raises KeyError if it is gone, RepairPending while it is repaired or prefetched."""
        if group == self._transient.id:
            try:
                return self._transient.entries[index]
            except KeyError:
                return self._transient.read_spilled(index)
        try:
            return self._store.entry_nowait(group, index)
        except KeyError, DamagedRow:
            return self._repair.entry(group, index)

    def entry_data(self, group: int, index: int) -> bytes:
        return self.entry_nowait(group, index).data

    def entry_time(self, group: int, index: int) -> int:
        """When a live entry was made, by the time of its log. 0: it is unreadable here, or in a transient group."""
        if group not in self.groups:
            return 0
        try:
            return self._store.time(group, index)
        except KeyError, DamagedRow:
            return 0
