"""Read repair: entries whose rows are damaged on this disk are fetched from other members, in the background.

A row is checked when somebody needs it: a consumer, a member that is sent a snapshot, or Raft. Whoever needs a damaged
row gets `RepairPending` and tries again later. Meanwhile this node asks the group's other members for it, one by one.
Only committed entries are requested, so any member's copy will do, unless it is hollow. It is stored beside the log,
and read in place of the damaged row. The scrubber has rows repaired that nobody needs yet (`rewrite`). What happens
if nobody has a copy is up to decision.py.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import islice

from cluster.cluster_time import Clock
from cluster.interfaces import DamagedRow, GroupWrite, LogStore, LostEntry, RepairPending
from cluster.membership.peer import Peer
from cluster.raft import damaged_entries
from cluster.raft.membership import is_voter, members
from cluster.repair.decision import Copy, Extent, Need, Situation, Step, decide
from cluster.repair.resync import ResyncLock
from cluster.repair.store_repair import StoreRepair
from cluster.replication import hollow, roster_register
from cluster.replication.envelope import RepairReply, RepairRequest
from cluster.replication.group import Group
from cluster.replication.messenger import Messenger
from cluster.replication.turn import GroupOutput
from cluster.roster import Roster
from cluster.types import METADATA_GROUP, Entry, EntryKind, SnapshotMeta

RETRY_MS = 500
"""If a member does not answer within this time, the next member is asked."""
UNWANTED_AFTER_MS = 2_000
"""Whoever waits for an entry tries to read it more often than this. If nobody did, nobody waits for it any more."""
COMPACT_AFTER_MS = 5_000
"""Then a snapshot replaces a dead entry that no peer has given. A leader that holds up its group steps down sooner."""
GIVE_UP_MS = 10_000
"""An entry is given up if it has been missing for this long, and all other members have said that they lack it too."""
REQUESTS_PER_TICK_MAX = 16
"""This many entries are requested in one tick, because each may have megabytes."""


@dataclass(slots=True)
class PendingRepair:
    """An entry that somebody waits for.

    Args:
        since_ms: when it was missed first.
        last_needed_ms: when it was missed last.
        requested_ms: when it was last requested from a member; 0: never.
        attempts: how often members were asked.
        holders: the peers that may have it, as of the last request.
        members_without_copy: members that have no undamaged copy of it either, with their replies.
        members_asking: those that request it too. Until they have applied it, they answer no request for it.
        need: as of the last request.
        awaits_rebuild: only a rebuild gets this replica past it, and the group cannot do without the replica now.
        awaits_room: the group could do without it, but the disk has no room for the rebuild.
        is_beyond_repair: this replica must apply it, all peers run, none has supplied it, and no voter is past it.
        is_awaited: False if only the scrubber has asked. Such a repair ends before the entry would be given up.
    """

    since_ms: int
    last_needed_ms: int
    requested_ms: int = 0
    attempts: int = 0
    holders: tuple[int, ...] = ()
    members_without_copy: dict[int, RepairReply] = field(default_factory=dict)
    members_asking: dict[int, None] = field(default_factory=dict)
    need: Need = Need.READER
    awaits_rebuild: bool = False
    awaits_room: bool = False
    is_beyond_repair: bool = False
    is_awaited: bool = True

    @property
    def is_overdue(self) -> bool:
        """Whether it was requested more often than there are members to ask."""
        return self.attempts > len(self.holders)


@dataclass(slots=True, frozen=True)
class OverdueRepair:
    """An entry that nobody has given back so far. `away`: members that have not said whether they have it."""

    group: int
    index: int
    since_ms: int
    away: tuple[int, ...]
    awaits_rebuild: bool
    is_beyond_repair: bool
    awaits_room: bool = False


class EntryRepair:
    """The damaged entries of all groups of one node. `lost`: when each entry that no member has was given up."""

    def __init__(
        self,
        groups: Mapping[int, Group],
        peers: Mapping[int, Peer],
        store: LogStore,
        clock: Clock,
        *,
        messenger: Messenger,
        write: Callable[[Group, GroupOutput], None],
        lock: ResyncLock,
        store_repair: StoreRepair,
    ) -> None:
        """`write` is `OpenTurn.write`."""
        self._groups = groups
        self._peers = peers
        self._store = store
        self._clock = clock
        self._messenger = messenger
        self._write = write
        self._lock = lock
        self._store_repair = store_repair
        self.pending: dict[tuple[int, int], PendingRepair] = {}
        self.received: list[tuple[int, int]] = []  # to be stored with this turn
        self._last_source_peer = 0  # it had the last copy, and is asked first: members that lag do not answer
        self._roster_scanned_index = 0  # the metadata's log was searched for rosters up to this index
        self._last_logged_roster: Roster | None = None  # the last one found
        self.lost: dict[tuple[int, int], int] = {}
        self.former_entry: Callable[[int, int], Entry | None] = lambda _gid, _index: None
        """A committed entry that a recovering replica had before it was emptied. It may be the last intact copy."""
        self.on_risk_of_loss: Callable[[int, int], None] = lambda _gid, _index: None
        """Called before this node gives up an entry, or lets a peer do so by saying that it has no copy."""
        messenger.on(RepairRequest, self._receive_request)
        messenger.on(RepairReply, self._receive_reply)

    def entry(self, gid: int, index: int) -> Entry:
        """Read an entry with live messages.

        Raises:
            RepairPending: its row is damaged or missing, and the entry is requested from other members.
            ReadPending: a kind of that; its row is on its way from the disk.
            LostEntry: no member has the entry, or its last message has gone while somebody waited for it.
            KeyError: there is no undamaged row, and no message in it is live. So the others may have deleted the entry
                already.
        """
        try:
            return self._store.entry_nowait(gid, index)
        except (KeyError, DamagedRow) as failure:
            if index not in self._groups[gid].machine.live():
                if (gid, index) in self.pending and self.pending[gid, index].is_awaited:
                    raise LostEntry from failure  # its last message has gone while somebody waited for it
                raise KeyError(
                    f"group {gid} index {index}: no intact row, and nothing in it is live"
                ) from failure
            if (gid, index) in self.lost:
                raise LostEntry from failure
            self._note_missing(gid, index)
            raise RepairPending from failure

    def rewrite(self, gid: int, index: int) -> bool:
        """Make one attempt to replace a row that is damaged on the disk. False: it is not committed, or not needed."""
        group = self._groups.get(gid)
        if group is None or index > group.raft.commit:
            return False
        if group.machine.is_counting:
            return True
        need = _own_need(group, index)
        cached = () if need is Need.NOBODY else self._intact_copy(gid, index)
        peers = (Copy.UNKNOWN,) * len(self._peers.keys() & members(group.configuration))
        step = decide(
            Situation(extent=Extent.ENTRY, peers=peers, need=need, is_running=True, is_in_memory=bool(cached))
        )
        if step is Step.COMPACT:
            if not group.compactor.awaits_lagging_follower():
                group.compactor.request()
            return False
        if group.compactor.checkpoint.index < index <= group.applied:
            group.compactor.request_checkpoint()  # a start would have to apply it again
        if step is Step.REWRITE:
            self._store_copy(group, cached[0])
        elif step is Step.FETCH:
            now_ms = self._clock.now_ms
            self.pending.setdefault((gid, index), PendingRepair(now_ms, now_ms, is_awaited=False))
        return True

    def overdue(self) -> Iterator[OverdueRepair]:
        for (gid, index), repair in self.pending.items():
            if repair.is_awaited and repair.is_overdue:
                silent = tuple(node for node in repair.holders if node not in repair.members_without_copy)
                away = tuple(node for node in silent if node not in repair.members_asking) or silent
                yield OverdueRepair(
                    gid,
                    index,
                    repair.since_ms,
                    away,
                    repair.awaits_rebuild,
                    repair.is_beyond_repair,
                    repair.awaits_room,
                )

    def tick(self, roster: Roster) -> None:
        """Request the missing entries. Raises DamagedRow if the replica must be rebuilt, or has no peer to help it."""
        now_ms = self._clock.now_ms
        for gid, group in self._groups.items():
            log = group.raft.log
            for index in list(log.damaged) if log.damaged else ():
                if index < log.first_index:
                    del log.damaged[index]
                    if (repair := self.pending.get((gid, index))) and repair.need is Need.APPLY:
                        del self.pending[gid, index]  # a snapshot has taken its place
                else:
                    self._note_missing(gid, index)
        if not self.pending:
            return
        due = [key for key, repair in self.pending.items() if now_ms - repair.requested_ms >= RETRY_MS]
        for gid, index in islice(due, REQUESTS_PER_TICK_MAX):
            # Put it at the end again: then an entry that nobody has does not delay the others.
            repair = self.pending.pop((gid, index))
            if now_ms - repair.last_needed_ms <= UNWANTED_AFTER_MS:
                self.pending[gid, index] = repair
                holders = self._holders(self._groups[gid], roster)
                if not set(repair.holders) <= set(holders):
                    repair.members_without_copy.clear()  # one that has left may have passed its copy on
                repair.holders = holders
                self._advance(self._groups[gid], index, repair)

    def drop_peer(self, node: int) -> None:
        """A peer has a new process, which may have less than the last one has said, or more."""
        for repair in self.pending.values():
            repair.members_without_copy.pop(node, None)
            repair.members_asking.pop(node, None)

    def drop_group(self, gid: int) -> None:
        """The local replica is deleted."""
        self.pending = {key: repair for key, repair in self.pending.items() if key[0] != gid}
        self.received = [key for key in self.received if key[0] != gid]
        self.lost = {key: lost_ms for key, lost_ms in self.lost.items() if key[0] != gid}

    def _note_missing(self, gid: int, index: int) -> None:
        repair = self.pending.get((gid, index))
        if repair is None or not repair.is_awaited:
            self.pending[gid, index] = PendingRepair(self._clock.now_ms, self._clock.now_ms)
        else:
            repair.last_needed_ms = self._clock.now_ms

    def _holders(self, group: Group, roster: Roster) -> tuple[int, ...]:
        """The peers that may have a replica. The configuration is as old as the entry at which this one is stuck."""
        if group.id == METADATA_GROUP:
            roster = self._newest_roster(group, roster)
            return tuple([node for node in self._peers if node in roster.members])
        if not group.supports_gateways:
            return tuple(self._peers)
        nodes = {*members(group.configuration), *roster.placements[group.id].voters, group.leader}
        return tuple([node for node in self._peers if node in nodes])

    def _newest_roster(self, metadata: Group, known: Roster) -> Roster:
        """The removal of a member may be committed behind the damaged entry. That member will never answer."""
        log = metadata.raft.log
        for entry in damaged_entries.intact_entries(
            log, max(self._roster_scanned_index + 1, log.applied + 1, log.first_index), log.commit
        ):
            if entry.kind == EntryKind.ROSTER:
                self._last_logged_roster = roster_register.decode(entry.data)
        self._roster_scanned_index = log.commit
        return max(known, self._last_logged_roster or known, key=lambda roster: roster.revision)

    def _advance(self, group: Group, index: int, repair: PendingRepair) -> None:
        """Take the step for this node, and that for its followers. Whatever they are, a copy would still help."""
        damage = group.raft.log.damaged.get(index)  # if Raft has met it
        need = repair.need = Need.READER if damage is None else _own_need(group, index)
        copies = [self._copy_at(node, repair, need) for node in repair.holders]
        situation = Situation(
            extent=Extent.ENTRY,
            peers=tuple([copy for copy in copies if copy is not None]) or (Copy.ABSENT,) * len(copies),
            learner_count=sum([_is_learner(node, repair) for node in repair.holders]),
            need=need,
            is_running=True,
            has_vote=not group.raft.recovering,
            has_room=need is not Need.APPLY or self._store_repair.has_room(),
            is_first=not self._lock.is_promised()
            and all(node > group.node for node in repair.members_asking if node in repair.holders),
        )
        step = decide(situation)
        repair.awaits_rebuild, repair.awaits_room = step is Step.WAIT, step is Step.AWAIT_ROOM
        repair.is_beyond_repair = need is Need.APPLY and self._is_beyond_repair(repair)
        is_paused = (
            group.raft.ticks < group.raft.no_campaign_until
        )  # a recovery may be about to send a snapshot
        if damage is not None:
            if need is not Need.APPLY:
                # Members that lag, recover or are stuck at this entry never answer.
                is_late = self._clock.now_ms - repair.since_ms >= COMPACT_AFTER_MS
                peers = situation.peers
                if need is Need.NOBODY and is_late:
                    peers = tuple([Copy.ABSENT if copy is Copy.UNKNOWN else copy for copy in peers])
                if decide(replace(situation, need=Need.FOLLOWER, peers=peers)) is Step.COMPACT:
                    group.compactor.request()
            elif step in (Step.REBUILD_REPLICA, Step.GIVE_UP) and not is_paused:
                raise damage
            else:
                group.raft.successor = self._successor(group)
        if step is Step.GIVE_UP and self._clock.now_ms - repair.since_ms >= GIVE_UP_MS:
            self.on_risk_of_loss(group.id, index)
            del self.pending[group.id, index]
            self.lost[group.id, index] = self._clock.now_ms
        else:
            self._request(group, index, repair)

    def _is_beyond_repair(self, repair: PendingRepair) -> bool:
        replies = repair.members_without_copy
        return all(
            self._peers[node].up and not (node in replies and _can_lead_past(node, replies[node]))
            for node in repair.holders
        )

    def _successor(self, group: Group) -> tuple[int, SnapshotMeta] | None:
        """The voter with the newest checkpoint, of those that have none of the entries which this replica lacks."""
        known = [
            (node, reply.checkpoint)
            for (gid, _), repair in self.pending.items()
            if gid == group.id
            for node, reply in repair.members_without_copy.items()
            if reply.checkpoint is not None and node in repair.holders and self._peers[node].up
        ]
        return max(
            known, key=lambda each: (is_voter(each[1].configuration, each[0]), each[1].index), default=None
        )

    def _copy_at(self, node: int, repair: PendingRepair, need: Need) -> Copy | None:
        """None: the node has no state of the group yet, or no longer, so it is of no use for a rebuild.

        Messages are given up only on a member's own word, because it first keeps what it has of them.
        """
        if need is Need.APPLY and node in repair.members_asking:
            copy = Copy.DAMAGED
        elif (reply := repair.members_without_copy.get(node)) is None:
            return Copy.UNKNOWN
        elif need is Need.APPLY and not reply.is_applied:
            return None
        else:
            copy = Copy.APPLIED
        return copy if self._peers[node].can_vote else Copy.ABSENT

    def _request(self, group: Group, index: int, repair: PendingRepair) -> None:
        others = repair.holders
        candidates = [node for node in others if node not in repair.members_without_copy]
        if repair.need is Need.APPLY and repair.is_overdue:
            candidates = []  # all must learn that this replica lacks it, and their checkpoints may be newer
        # A member that had no undamaged copy may have one by now.
        reached = [node for node in candidates or others if self._peers[node].up]
        repair.requested_ms = self._clock.now_ms
        repair.attempts += 1
        if reached:
            is_first = repair.attempts == 1 and self._last_source_peer in reached
            node = self._last_source_peer if is_first else reached[repair.attempts % len(reached)]
            self._messenger.send(node, RepairRequest(group.id, index))

    def _receive_request(self, node: int, request: RepairRequest) -> None:
        group = self._groups.get(request.group)
        if group is None:
            self._messenger.send(node, RepairReply(request.group, request.index, (), is_applied=False))
            return
        repair = self.pending.get((request.group, request.index))
        if repair is not None and node not in repair.members_without_copy:
            repair.members_asking[node] = None
        is_applied = request.index <= group.applied
        copy = self._intact_copy(request.group, request.index)
        if not copy and group.raft.recovering and (former := self.former_entry(request.group, request.index)):
            copy, is_applied = (former,), True
        is_whole = bool(copy) and copy[0].kind != EntryKind.HOLLOW
        checkpoint = self._store.view(group.id).snapshot_meta() if is_applied and not is_whole else None
        if not copy and checkpoint is not None and request.index > checkpoint.index:
            # The peer may give up its replica on this answer, so the state after the entry must outlast a restart.
            group.compactor.request_checkpoint()
            return
        # A member that may still get the entry does not say that it lacks it. But a new replica for a planned move
        # does: its snapshot waits until the entry is repaired or given up.
        is_incoming = group.gateway is not None and group.gateway.leader != 0
        if copy or is_incoming or (is_applied and not group.raft.recovering):
            if not copy:
                self.on_risk_of_loss(request.group, request.index)
            self._messenger.send(
                node, RepairReply(request.group, request.index, copy, is_applied, checkpoint)
            )

    def _receive_reply(self, node: int, reply: RepairReply) -> None:
        repair = self.pending.get((reply.group, reply.index))
        if repair is not None:
            self._accept_reply(node, reply, repair)

    def _intact_copy(self, gid: int, index: int) -> tuple[Entry, ...]:
        try:
            return (self._store.entry(gid, index),)
        except KeyError, DamagedRow:
            return ()

    def _accept_reply(self, node: int, reply: RepairReply, repair: PendingRepair) -> None:
        repair.members_asking.pop(node, None)
        if not reply.entries:
            repair.members_without_copy[node] = reply
            return
        group, entry = self._groups[reply.group], reply.entries[0]
        log = group.raft.log
        if entry.kind == EntryKind.HOLLOW:
            if entry.index > group.applied or self._intact_copy(group.id, entry.index):
                # It is Raft that waits, and it needs the whole entry.
                repair.members_without_copy[node] = reply._replace(entries=())
                return
            repair.members_without_copy.pop(node, None)
            if hollow.hollowed_at_index(entry) > group.applied:
                return  # it may lack messages that are still live here
        if entry.index < log.first_index:
            is_committed = reply.is_applied  # the own log no longer knows the term of the entry
        else:
            is_committed = log.term(entry.index) == entry.term
        if is_committed:
            self._store_copy(group, entry)
            self._last_source_peer = node
            self.received.append((reply.group, reply.index))

    def _store_copy(self, group: Group, entry: Entry) -> None:
        self._write(group, GroupOutput(write=GroupWrite(group.id, live_rows=[entry])))

    def noted(self) -> None:
        """The writes of the turn can be read now, and with them the entries that came back."""
        for gid, index in self.received:
            self.pending.pop((gid, index), None)
            damaged_entries.on_repaired(self._groups[gid].raft, index)
            self._groups[gid].touch()
        self.received.clear()


def _can_lead_past(node: int, reply: RepairReply) -> bool:
    """Only a leader sends snapshots, so the state of a learner helps nobody."""
    return reply.is_applied and (reply.checkpoint is None or is_voter(reply.checkpoint.configuration, node))


def _is_learner(node: int, repair: PendingRepair) -> bool:
    """By its own word, since the configuration here is as old as the entry."""
    reply = repair.members_without_copy.get(node)
    return reply is not None and reply.is_applied and not _can_lead_past(node, reply)


def _own_need(group: Group, index: int) -> Need:
    if index > group.applied:
        return Need.APPLY
    return Need.READER if index in group.machine.live() else Need.NOBODY
