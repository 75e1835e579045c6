"""The backups of one node. It serves one at a time beside the standbys' rounds, and pins replicas for its peers."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial

from cluster.backup import merge
from cluster.backup.cut import SEARCH_MS_MAX, CutSearch
from cluster.backup.export import Pause
from cluster.backup.merge import BaseBackup
from cluster.backup.pin_set import AnyPinSet, PinSet, PinSetContext, low_on_disk_text
from cluster.backup.remote import ROUNDS_MAX, SLOT_SHIFT, PinSetServer, RemotePinSet
from cluster.backup.rounds import RoundRequest
from cluster.backup.stream import AnyRecord, BackupFailed, Header
from cluster.cluster_time import Clock
from cluster.interfaces import LogStore
from cluster.membership.peer import Peer
from cluster.repair.entry_repair import EntryRepair
from cluster.replication.envelope import BackupReply, BackupRequest, Freeze, Health
from cluster.replication.group import Group, Handle
from cluster.replication.messenger import Messenger
from cluster.replication.turn import GroupOutput
from cluster.roster import Roster
from cluster.types import METADATA_GROUP

STALLED_MS_MAX = 900_000
"""A backup ends if its client reads nothing for this long. The client may be waiting out an outage of its target."""
ROUND_STALLED_MS_MAX = 30_000
"""The same for a round, which is soon repeated."""
PREFER_LAST_HOLDERS_MS = 3_000
"""For so long a round's search prefers the replicas that know the standby's cut ids. One of them may lag."""
THIS_NODE_TEXT = "this node"
UNHEALTHY_FLAGS = Health.LOW_ON_DISK | Health.RECOVERING | Health.DEGRADED


class BackupBusy(BackupFailed):
    """This node serves another backup, or too many rounds."""


@dataclass(slots=True, eq=False)
class Backup:
    """One backup, or one round of a standby. It has a `search`, then `records`, and neither once it has ended.

    Args:
        generation: of the roster. Each recovery may give log indexes to other entries.
        on_progress: called when `read` may have more than `Pause.WAIT`.
        request, slot: only a round has them.
    """

    cluster_id: str
    cluster_name: str
    base: BaseBackup | None
    generation: int
    read_ms: int
    on_progress: Callable[[], None]
    pin_sets: list[AnyPinSet] = field(default_factory=list)
    search: CutSearch | None = None
    records: Iterator[AnyRecord | Pause] | None = None
    failure: str = ""
    request: RoundRequest | None = None
    slot: int = 0

    @property
    def lineage(self) -> str:
        return f"{self.cluster_id}/{self.generation}"

    def release(self) -> None:
        while self.pin_sets:
            self.pin_sets.pop().release()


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
        self._replicas = PinSetContext(groups, store, repair, clock)
        self._pin_set_server = PinSetServer(
            self._replicas, peers, where=lambda: self._name(node), send=messenger.send
        )
        self._freezer = Freezer(groups, clock, dispatch)
        self._pin_set_count = 0
        self.served = self._pin_set_server.served
        self.running: list[Backup] = []
        messenger.on(BackupRequest, self._receive_request)
        messenger.on(BackupReply, self._receive_reply)
        messenger.on(Freeze, self._freezer.receive)

    def begin(
        self,
        *,
        cluster_id: str,
        cluster_name: str,
        base: BaseBackup | None = None,
        on_progress: Callable[[], None] = lambda: None,
    ) -> Backup:
        """Begin to search for a cut. The caller must `end` the backup. Raises BackupFailed."""
        if any(backup.request is None for backup in self.running):
            raise BackupBusy("this node is serving another backup: wait for its end, or use another node")
        generation, now_ms = self._roster().generation, self._clock.now_ms
        return self._start(Backup(cluster_id, cluster_name, base, generation, now_ms, on_progress))

    def begin_round(
        self,
        *,
        cluster_id: str,
        cluster_name: str,
        request: RoundRequest,
        on_progress: Callable[[], None] = lambda: None,
    ) -> Backup:
        """Like `begin`, for a standby. Rounds run beside each other, and beside a backup."""
        slots = set(range(1, ROUNDS_MAX + 1)) - {backup.slot for backup in self.running}
        if not slots:
            raise BackupBusy(f"this node is serving {ROUNDS_MAX} standbys: use another node")
        roster = self._roster()
        backup = Backup(cluster_id, cluster_name, None, roster.generation, self._clock.now_ms, on_progress)
        fits = request.lineage == backup.lineage and len(request.groups) <= len(roster.placements)
        if request.partial is not None and request.partial.lineage != backup.lineage:
            request = request._replace(partial=None)
        backup.request, backup.slot = request if fits else RoundRequest(partial=request.partial), min(slots)
        return self._start(backup)

    def _start(self, backup: Backup) -> Backup:
        if self._replicas.is_low_on_disk:
            raise BackupFailed(low_on_disk_text(THIS_NODE_TEXT))
        self.running.append(backup)
        self._start_cut_search(backup)
        return backup

    def _start_cut_search(self, backup: Backup) -> None:
        backup.records = None
        backup.search = CutSearch(
            backup.pin_sets,
            self._clock,
            choose=partial(self._choose_holders, backup.request, self._clock.now_ms),
            open_pin_set=partial(self._open_pin_set, backup.slot),
            broadcast=self._broadcast_freeze,
            request=backup.request,
        )
        self._request_turn()

    def read(self, backup: Backup) -> AnyRecord | Pause | None:
        """The next record, or None after the last one. Not during a turn, but one must follow. Raises BackupFailed."""
        self._end_if_failed(backup)
        if backup.failure:
            raise BackupFailed(backup.failure)
        self.note_read(backup)
        return Pause.WAIT if backup.records is None else next(backup.records, None)

    def note_read(self, backup: Backup) -> None:
        """The client has not stalled."""
        backup.read_ms = self._clock.now_ms

    def end(self, backup: Backup, failure: str = "the backup has ended") -> None:
        """Release all that a backup pins. Nothing happens if it has ended already."""
        if backup not in self.running:
            return
        if backup.search is not None:
            backup.search.close()
        backup.release()
        self.running.remove(backup)
        backup.search = backup.records = None
        backup.failure = failure

    @property
    def is_busy(self) -> bool:
        """Whether `tick` is needed in each tick. If not, it only takes note of the disk."""
        return bool(self.running or self.served or self._freezer.requesters)

    def tick(self, *, is_low_on_disk: bool) -> None:
        self._replicas.is_low_on_disk = is_low_on_disk
        self._freezer.tick()
        self._pin_set_server.tick()
        for backup in self.running[:]:
            self._end_if_failed(backup)
        for _, pin_set in self._remote_pin_sets():
            pin_set.tick()
        if self._pin_set_server.is_working or any(backup.search is not None for backup in self.running):
            self._request_turn()

    def collect(self) -> None:
        """Do the share of a turn, after the groups have done theirs."""
        if self._pin_set_server.collect():
            self._request_turn()
        for backup in self.running[:]:
            if backup.search is not None:
                self._step_cut_search(backup, backup.search)

    def _step_cut_search(self, backup: Backup, search: CutSearch) -> None:
        try:
            positions = search.step()
        except BackupFailed as error:
            self.end(backup, str(error))
            return
        if positions is None:
            return
        time_ms = max(self._clock.ts, *[position.ts for position in positions])
        header = Header(
            backup.lineage, backup.cluster_name, time_ms, search.pause_ms, False, tuple(positions)
        )
        if backup.request is None:
            backup.records = merge.records(backup.pin_sets, header, backup.base)
        else:
            header = header._replace(time_ms=search.instant_ms, is_incremental=bool(backup.request.groups))
            backup.records = self._round_records(backup, header)
        backup.search = None
        backup.on_progress()

    def _round_records(self, backup: Backup, header: Header) -> Iterator[AnyRecord | Pause]:
        # Another node may hold the metadata. Only a roster as new as that of the cut shows that no shard is missing.
        while self._groups[METADATA_GROUP].applied < header.groups[METADATA_GROUP].index:
            if self._clock.ts - header.time_ms > SEARCH_MS_MAX:
                raise BackupFailed("this node lags behind in the metadata: use another node")
            yield Pause.WAIT
        if len(self._roster().placements) != len(header.groups):
            raise BackupFailed("shards were added during the round: try again")
        if (counted := (yield from merge.header_with_counts(backup.pin_sets, header))) is not None:
            yield counted
            yield from merge.body(backup.pin_sets)
        else:  # the logs have gone back, and the pin sets have only what a standby with that past would need
            backup.release()
            assert backup.request is not None
            backup.request = RoundRequest(partial=backup.request.partial)
            self._start_cut_search(backup)
            yield Pause.WAIT

    def _end_if_failed(self, backup: Backup) -> None:
        try:
            if self._replicas.is_low_on_disk:
                raise BackupFailed(low_on_disk_text(THIS_NODE_TEXT))
            stalled_ms_max = STALLED_MS_MAX if backup.request is None else ROUND_STALLED_MS_MAX
            if self._clock.now_ms - backup.read_ms > stalled_ms_max:
                raise BackupFailed(f"the client has read nothing for {stalled_ms_max // 1000} s")
            if self._roster().generation != backup.generation:
                raise BackupFailed("the cluster was recovered during the backup: try again")
            for pin_set in backup.pin_sets if backup.search is None else ():  # a search chooses other holders
                pin_set.check()
        except BackupFailed as error:
            self.end(backup, str(error))

    def _choose_holders(self, request: RoundRequest | None, begun_ms: int) -> dict[int, int]:
        holders = choose_holders(self._node, self._roster(), self._handles, self._peers)
        if request is not None and self._clock.now_ms - begun_ms < PREFER_LAST_HOLDERS_MS:
            for gid, since in enumerate(request.groups):
                if holders.get(gid) and self._still_holds(since.holder, gid):
                    holders[gid] = since.holder
        return holders

    def _still_holds(self, node: int, gid: int) -> bool:
        """So a round follows the changes even if a leader has changed, or a load balancer has chosen another node."""
        peer, roster = self._peers.get(node), self._roster()
        if peer is None or not peer.up or (peer.report is not None and peer.report.health & UNHEALTHY_FLAGS):
            return False
        if gid == METADATA_GROUP:
            return node in roster.members
        return node in roster.placements[gid].voters and node in self._handles[gid].configuration.voters

    def _open_pin_set(self, slot: int, node: int, gids: list[int]) -> AnyPinSet:
        if node == self._node:
            return PinSet(self._replicas, gids, THIS_NODE_TEXT)
        self._pin_set_count += 1
        return RemotePinSet(
            slot << SLOT_SHIFT | self._pin_set_count,
            gids,
            self._peers[node],
            self._clock,
            where=self._name(node),
            send=lambda request: self._messenger.send(node, request),
        )

    def _remote_pin_sets(self) -> list[tuple[Backup, RemotePinSet]]:
        return [
            (backup, each)
            for backup in self.running
            for each in backup.pin_sets
            if isinstance(each, RemotePinSet)
        ]

    def _receive_request(self, node: int, request: BackupRequest) -> None:
        self._pin_set_server.receive(node, request)
        self._request_turn()

    def _receive_reply(self, _node: int, reply: BackupReply) -> None:
        for backup, pin_set in self._remote_pin_sets():
            if pin_set.number == reply.pin_set:
                pin_set.receive(reply)
                backup.on_progress()
                self._request_turn()

    def _request_turn(self) -> None:
        self._groups[METADATA_GROUP].touch()

    def _name(self, node: int) -> str:
        member = self._roster().members.get(node)
        return f"node {member.profile.node_name}" if member is not None else "a removed node"

    def _broadcast_freeze(self, freeze: Freeze) -> None:
        """The searches of this node share a freeze, which the last of them ends."""
        frozen = [each for each in self.running if each.search is not None and each.search.is_frozen]
        if not freeze.duration_ms and len(frozen) > 1:
            return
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
        gid: _choose_holder(node, placement.voters, handles[gid], peers)
        for gid, placement in enumerate(roster.placements)
    }


def _choose_holder(node: int, wanted: tuple[int, ...], handle: Handle, peers: Mapping[int, Peer]) -> int:
    if handle.pipeline.awaited_version:  # a shard that was just added, or old data
        return 0
    local = node if isinstance(handle, Group) else 0
    if handle.id == METADATA_GROUP or (local and node in wanted):
        return local

    def unfitness(voter: int) -> tuple[bool, bool, bool]:
        report = peers[voter].report
        is_ailing = report is not None and bool(report.health & UNHEALTHY_FLAGS)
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
