"""The backups of one node. It serves one at a time, and pins its replicas for those that other nodes serve."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field

from cluster.backup import merge
from cluster.backup.cut import CutSearch
from cluster.backup.export import Pause
from cluster.backup.merge import Base
from cluster.backup.pin_set import AnyPinSet, PinSet, Replicas, low_on_disk
from cluster.backup.remote import PinSetServer, RemotePinSet
from cluster.backup.stream import BackupFailed, Header, Position, Record
from cluster.cluster_time import Clock
from cluster.interfaces import LogStore
from cluster.membership.peer import Peer
from cluster.repair.entry_repair import EntryRepair
from cluster.replication import version
from cluster.replication.envelope import BackupReply, BackupRequest, Freeze, Health
from cluster.replication.group import Group, Handle
from cluster.replication.messenger import Messenger
from cluster.replication.turn import GroupOutput
from cluster.roster import Roster
from cluster.types import METADATA_GROUP

STALLED_MS_MAX = 900_000
"""A backup ends if its client reads nothing for this long. The client may be waiting out an outage of its target."""
HERE = "this node"
AILING = Health.LOW_ON_DISK | Health.RECOVERING | Health.DEGRADED


class BackupBusy(BackupFailed):
    """This node serves another backup."""


@dataclass(slots=True)
class Backup:
    """One backup. It has a `search`, then `records`, and neither once it has ended.

    Args:
        generation: of the roster. Each recovery may give log indexes to other entries.
        on_progress: called when `read` may have more than `Pause.WAIT`.
    """

    cluster_id: str
    cluster_name: str
    base: Base | None
    generation: int
    read_ms: int
    on_progress: Callable[[], None]
    pin_sets: list[AnyPinSet] = field(default_factory=list)
    search: CutSearch | None = None
    records: Iterator[Record | Pause] | None = None
    failure: str = ""


class BackupManager:
    """`served`: the pin sets for other nodes. `collect` has no work without them, unless a backup is `running`."""

    def __init__(
        self,
        node: int,
        groups: Mapping[int, Group],
        peers: Mapping[int, Peer],
        store: LogStore,
        clock: Clock,
        *,
        handles: Mapping[int, Handle],
        roster: Callable[[], Roster],
        repair: EntryRepair,
        messenger: Messenger,
        dispatch: Callable[[Group, GroupOutput], None],
    ) -> None:
        """`dispatch` is `GroupRunner.dispatch`."""
        self._node = node
        self._groups = groups
        self._handles = handles
        self._peers = peers
        self._clock = clock
        self._roster = roster
        self._messenger = messenger
        self._replicas = Replicas(groups, store, repair, clock)
        self._server = PinSetServer(
            self._replicas, peers, where=lambda: self._name(node), send=messenger.send
        )
        self._freezer = Freezer(groups, clock, dispatch)
        self._pin_set_count = 0
        self.served = self._server.served
        self.running: Backup | None = None
        messenger.on(BackupRequest, self._receive_request)
        messenger.on(BackupReply, self._receive_reply)
        messenger.on(Freeze, self._freezer.receive)

    def begin(
        self,
        *,
        cluster_id: str,
        cluster_name: str,
        base: Base | None = None,
        on_progress: Callable[[], None] = lambda: None,
    ) -> Backup:
        """Begin to search for a cut. The caller must `end` the backup. Raises BackupFailed."""
        if self.running is not None:
            raise BackupBusy("this node is serving another backup: wait for its end, or use another node")
        if self._groups[METADATA_GROUP].version < version.RELEASE_0_4:
            raise BackupFailed("a backup needs all nodes to have run the newest release: finish the upgrade")
        if self._replicas.is_low_on_disk:
            raise BackupFailed(low_on_disk(HERE))
        backup = self.running = Backup(
            cluster_id, cluster_name, base, self._roster().generation, self._clock.now_ms, on_progress
        )
        backup.search = CutSearch(
            backup.pin_sets,
            self._clock,
            choose=self._choose,
            open_pin_set=self._open_pin_set,
            broadcast=self._broadcast,
        )
        self._request_turn()
        return backup

    def read(self, backup: Backup) -> Record | Pause | None:
        """The next record, or None after the last one. Not during a turn, but one must follow. Raises BackupFailed."""
        self._check(backup)
        if backup.failure:
            raise BackupFailed(backup.failure)
        backup.read_ms = self._clock.now_ms
        return Pause.WAIT if backup.records is None else next(backup.records, None)

    def end(self, backup: Backup, failure: str = "the backup has ended") -> None:
        """Release all that a backup pins. Nothing happens if it has ended already."""
        if backup is not self.running:
            return
        if backup.search is not None:
            backup.search.close()
        while backup.pin_sets:
            backup.pin_sets.pop().release()
        backup.search = backup.records = self.running = None
        backup.failure = failure

    @property
    def is_busy(self) -> bool:
        """Whether `tick` is needed in each tick. If not, it only takes note of the disk."""
        return bool(self.running is not None or self.served or self._freezer.requesters)

    def tick(self, *, is_low_on_disk: bool) -> None:
        self._replicas.is_low_on_disk = is_low_on_disk
        self._freezer.tick()
        self._server.tick()
        if self.running is not None:
            self._check(self.running)
        for pin_set in self._remote_pin_sets():
            pin_set.tick()
        if self._server.is_working or (self.running is not None and self.running.search is not None):
            self._request_turn()

    def collect(self) -> None:
        """Do the share of a turn, after the groups have done theirs."""
        if self._server.collect():
            self._request_turn()
        backup = self.running
        if backup is None or backup.search is None:
            return
        try:
            positions = backup.search.step()
        except BackupFailed as error:
            self.end(backup, str(error))
            return
        if positions is not None:
            header = self._header(backup, positions, backup.search.pause_ms)
            backup.search, backup.records = None, merge.records(backup.pin_sets, header, backup.base)
            backup.on_progress()

    def _header(self, backup: Backup, positions: list[Position], pause_ms: int) -> Header:
        lineage = f"{backup.cluster_id}/{backup.generation}"
        time_ms = max(self._clock.ts, *[position.ts for position in positions])
        return Header(lineage, backup.cluster_name, time_ms, pause_ms, False, tuple(positions))

    def _check(self, backup: Backup) -> None:
        try:
            if self._replicas.is_low_on_disk:
                raise BackupFailed(low_on_disk(HERE))
            if self._clock.now_ms - backup.read_ms > STALLED_MS_MAX:
                raise BackupFailed(f"the client has read nothing for {STALLED_MS_MAX // 1000} s")
            if self._roster().generation != backup.generation:
                raise BackupFailed("the cluster was recovered during the backup: try again")
            for pin_set in backup.pin_sets if backup.search is None else ():  # a search chooses other holders
                pin_set.check()
        except BackupFailed as error:
            self.end(backup, str(error))

    def _choose(self) -> dict[int, int]:
        return choose_holders(self._node, self._roster(), self._handles, self._peers)

    def _open_pin_set(self, node: int, gids: list[int]) -> AnyPinSet:
        if node == self._node:
            return PinSet(self._replicas, gids, HERE)
        self._pin_set_count += 1
        return RemotePinSet(
            self._pin_set_count,
            gids,
            self._peers[node],
            self._clock,
            where=self._name(node),
            send=lambda request: self._messenger.send(node, request),
        )

    def _remote_pin_sets(self) -> list[RemotePinSet]:
        pin_sets = self.running.pin_sets if self.running is not None else []
        return [pin_set for pin_set in pin_sets if isinstance(pin_set, RemotePinSet)]

    def _receive_request(self, node: int, request: BackupRequest) -> None:
        self._server.receive(node, request)
        self._request_turn()

    def _receive_reply(self, _node: int, reply: BackupReply) -> None:
        for pin_set in self._remote_pin_sets():
            if pin_set.number == reply.pin_set and self.running is not None:
                pin_set.receive(reply)
                self.running.on_progress()
                self._request_turn()

    def _request_turn(self) -> None:
        self._groups[METADATA_GROUP].touch()

    def _name(self, node: int) -> str:
        member = self._roster().members.get(node)
        return f"node {member.profile.node_name}" if member is not None else "a removed node"

    def _broadcast(self, freeze: Freeze) -> None:
        for node, peer in self._peers.items():
            if peer.up:
                self._messenger.send(node, freeze)
        self._freezer.receive(self._node, freeze)


def choose_holders(
    node: int, roster: Roster, handles: Mapping[int, Handle], peers: Mapping[int, Peer]
) -> dict[int, int]:
    """Which node's replica of each group a backup reads. Any is right; these are likely to be current, and to stay.

    For every group, a node; 0 if there is none now. `node` serves the backup.
    """
    return {
        gid: _holder(node, placement.voters, handles[gid], peers)
        for gid, placement in enumerate(roster.placements)
    }


def _holder(node: int, wanted: tuple[int, ...], handle: Handle, peers: Mapping[int, Peer]) -> int:
    if handle.version < version.RELEASE_0_4:  # a shard that was just added
        return 0
    local = node if isinstance(handle, Group) else 0
    if handle.id == METADATA_GROUP or (local and node in wanted):
        return local

    def unfitness(voter: int) -> tuple[bool, bool, bool]:
        report = peers[voter].report
        is_ailing = report is not None and bool(report.health & AILING)
        return is_ailing, voter not in wanted, voter != handle.leader

    voters = [voter for voter in handle.configuration.voters if voter in peers and peers[voter].up]
    return min(voters, key=unfitness) if voters and handle.leader else local


class Freezer:
    """The freeze: for a moment, the leaders on this node propose no batches, so that all logs come to rest.

    It only helps a cut to succeed (cut.py). No cut is wrong because a `Freeze` was lost, late or ignored, or because
    a leader changed. Each freeze ends by itself, so a node that asks for one and dies blocks nobody.
    """

    def __init__(
        self, groups: Mapping[int, Group], clock: Clock, dispatch: Callable[[Group, GroupOutput], None]
    ) -> None:
        self._groups = groups
        self._clock = clock
        self._dispatch = dispatch
        self.requesters: dict[int, None] = {}  # the nodes that wait for this freeze
        self._until_ms = 0

    def receive(self, node: int, freeze: Freeze) -> None:
        """Begin or end the freeze for a node. A second request joins the first one, and does not prolong it."""
        if freeze.duration_ms:
            if not self.requesters:
                self._until_ms = self._clock.now_ms + freeze.duration_ms
                for group in self._groups.values():
                    group.intake.freeze()
            self.requesters[node] = None
        elif node in self.requesters:
            del self.requesters[node]
            if not self.requesters:
                self._thaw()

    def tick(self) -> None:
        if self.requesters and self._clock.now_ms >= self._until_ms:
            self.requesters.clear()
            self._thaw()

    def _thaw(self) -> None:
        for group in self._groups.values():
            output = GroupOutput()
            if group.intake.thaw(output):
                group.touch()
            self._dispatch(group, output)
