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
over to that peer: see `begin_hand_over`. If no voter has applied the entry either, the group needs a recovery
(cluster/recovery/plan.py).

An entry that is not known to be committed may be on this disk alone. If it is damaged, the whole replica counts as
damaged.
"""

from collections.abc import Iterator
from contextlib import suppress

from cluster.interfaces import RepairPending
from cluster.raft.log import RaftLog
from cluster.raft.membership import MembershipRefused, apply_change, decode_change, is_voter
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
    log = raft.log
    if raft.successor is None or log.applying_index > log.applied or log.applied + 1 not in log.damaged:
        return 0
    peer, checkpoint = raft.successor
    return peer if checkpoint.index > log.applied else 0


def begin_hand_over(raft: RaftState) -> bool:
    """Whether this member may campaign for its successor. If so, it takes the configuration that it needs for that.

    That is the one which it would have after applying its committed log, so it is a candidate like any other
    (`can_campaign`). The successor's checkpoint stands in for the entries up to there, which need not be readable. The
    member takes its own configuration again when it becomes a follower, which it does before it applies anything.
    """
    log = raft.log
    if raft.successor is None or not successor_of(raft):
        return False
    peer, checkpoint = raft.successor
    if checkpoint.index >= log.last_index or not log.matches(checkpoint.index, checkpoint.term):
        return False  # the successor's log is long enough to get this member's vote
    log.commit_to(checkpoint.index)
    configuration, intact = checkpoint.configuration, 0
    for entry in intact_entries(log, checkpoint.index + 1, log.commit):
        intact += 1
        if entry.kind == EntryKind.MEMBERSHIP:
            with suppress(MembershipRefused):
                configuration = apply_change(configuration, decode_change(entry.data))
    if intact < log.commit - checkpoint.index:
        return False
    if not (is_voter(configuration, raft.id) and is_voter(configuration, peer)):
        return False
    raft.own_configuration, raft.configuration = raft.applied_configuration, configuration
    return True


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
    if raft.log.damaged.pop(index, None) is None:
        return
    if raft.own_configuration is not None and not successor_of(raft):
        raft.become_follower(raft.term, 0)
    elif raft.leadership is not None:
        raft.leadership.wants_broadcast = True
