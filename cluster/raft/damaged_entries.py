"""How Raft goes on while rows of committed entries are damaged on this disk.

`RaftLog.damaged` has the damaged entries that were found. This member applies nothing that comes after such an entry.
It does not campaign while it cannot read a committed entry that it has not applied. As a leader it sends the damaged
entry to nobody. All else goes on, votes and acknowledgements too, because a majority has stored the entry.
`cluster/repair/entry_repair.py` gets the entry back from another member.

A leader may lack an entry that others need, and may not reach the member that has the entry. Then another member must
lead: `blocks_followers` says so. The entry may also belong to a snapshot that the leader sends, and no longer to
its log. The transfer reports that with `on_snapshot_unavailable`.

An entry that is not known to be committed may be on this disk alone. If it is damaged, the whole replica counts as
damaged.
"""

from collections.abc import Iterator

from cluster.interfaces import RepairPending
from cluster.raft.log import RaftLog
from cluster.raft.state import RaftState
from cluster.types import Entry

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


def blocks_followers(raft: RaftState) -> bool:
    """Whether another member should lead: this one commits nothing, and cannot read an entry that others may need."""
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
