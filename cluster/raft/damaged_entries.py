"""How Raft goes on while rows of committed entries are damaged on this disk.

`RaftLog.damaged` has the damaged entries that were found. This member applies nothing that comes after such an entry.
It does not campaign while it cannot read a committed entry that it has not applied. As a leader it sends the damaged
entry to nobody. All else goes on, votes and acknowledgements too, because a majority has stored the entry.
`cluster/repair/entry_repair.py` gets the entry back from another member.

A leader may lack an entry that others need, and may not reach the member that has the entry. Then another member must
lead: `blocks_followers` says so. The entry may also belong to a snapshot that the leader sends, and no longer to
its log. The transfer reports that with `on_snapshot_unavailable`.

There is one exception. If no member has the entry, only a snapshot from a peer that has applied it helps, so that peer
must lead. But its log may be too short to win. Then this member is elected only to hand its log and the leadership
over to that peer: see `can_hand_over`.

An entry that is not known to be committed may be on this disk alone. If it is damaged, the whole replica counts as
damaged.
"""

from collections.abc import Iterator

from cluster.interfaces import DamagedRow, RepairPending
from cluster.raft.log import RaftLog
from cluster.raft.state import RaftState
from cluster.types import Entry, EntryKind

STEP_DOWN_AFTER_MS = 2_000
"""A leader that cannot read an entry steps down when it has committed nothing for this long."""
NO_CAMPAIGN_TIMEOUTS = 4
"""For so many election timeouts it then lets the others campaign. Each of them tries at least twice in that time."""
SCAN_BYTES_MAX = 1 << 20


def intact_entries(log: RaftLog, first: int, last: int) -> Iterator[Entry]:
    """The entries from `first` to `last`, without the committed ones whose rows are damaged."""
    while first <= last:
        try:
            entries = log.entries(first, last + 1, SCAN_BYTES_MAX)
        except RepairPending:
            first += 1
        else:
            yield from entries
            first += len(entries)


def successor_of(raft: RaftState) -> int:
    """The peer that is past the damaged entry at which this member is stuck. 0: there is none."""
    index, peer = raft.successor
    return peer if index == raft.log.applied + 1 and index in raft.log.damaged else 0


def can_hand_over(raft: RaftState) -> bool:
    """Whether this member has a successor, and may campaign although it cannot read its next entry.

    That entry may be a membership change. If no other one can follow it in this log, the configuration is still at most
    one change too old. A forced configuration is more than one change, but it is the first entry of its term.
    """
    log = raft.log
    index = log.applied + 1
    if not successor_of(raft) or index == log.last_index or log.term(index) != log.term(index - 1):
        return False
    try:
        harmless = sum(
            entry.kind != EntryKind.MEMBERSHIP for entry in intact_entries(log, index + 1, log.last_index)
        )
    except DamagedRow:
        return False
    return harmless == log.last_index - index


def blocks_followers(raft: RaftState) -> bool:
    """Whether another member should lead: this one cannot read an entry, and so applies or commits nothing."""
    if raft.log.damaged and successor_of(raft):
        return True
    lead, log, now_ms = raft.leadership, raft.log, raft.clock.now_ms
    if lead is None or log.commit == log.last_index or now_ms - lead.moved_ms <= STEP_DOWN_AFTER_MS:
        return False
    return bool(log.damaged) or now_ms <= lead.unreadable_until_ms


def step_down(raft: RaftState) -> None:
    """Step down, and do not campaign for a while. This member has the longest log, so it would win again."""
    raft.no_campaign_until = raft.ticks + NO_CAMPAIGN_TIMEOUTS * raft.options.election_ticks
    raft.become_follower(raft.term, 0)


def on_snapshot_unavailable(raft: RaftState) -> None:
    """A member waits for a snapshot, and this leader cannot read an entry of that state now."""
    if raft.leadership is not None:
        raft.leadership.unreadable_until_ms = raft.clock.now_ms + STEP_DOWN_AFTER_MS


def on_repaired(raft: RaftState, index: int) -> None:
    if raft.log.damaged.pop(index, None) is not None and raft.leadership is not None:
        raft.leadership.wants_broadcast = True
