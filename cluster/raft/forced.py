"""A forced configuration: how a group goes on when its majority is lost for good. It is outside Raft's guarantees.

One member, the source, appends a complete configuration in which it alone votes, and declares its whole log committed.
Then it wins an ordinary election. The configuration is an entry like any other, so whoever replays the log arrives at
it, whichever configuration came before.

The caller guarantees that the lost members are fenced, that all others are paused, that the source has every entry
which one of them has committed, and that the term is above all of theirs. Then their logs differ from that of the
source only in entries that they may truncate. Entries that only the lost members had are gone, committed or not.
"""

from collections.abc import Collection, Sequence

from cluster.raft.membership import MembershipChange, Operation, encode_change
from cluster.raft.state import RaftState
from cluster.types import Entry, EntryKind, SnapshotMeta

PAUSE_ELECTION_TIMEOUTS = 10
"""A pause ends by itself after so many election timeouts: whoever asked for it may have died."""
CAMPAIGN_DELAY_TICKS = 2


def pause(raft: RaftState) -> None:
    """Neither lead nor campaign for a while. Once all members are paused, their logs stand still."""
    raft.become_follower(raft.term, 0)
    raft.no_campaign_until = raft.ticks + PAUSE_ELECTION_TIMEOUTS * raft.options.election_ticks


def replace_log(raft: RaftState, meta: SnapshotMeta) -> None:
    """Before `force`, if no member can get past a damaged entry: let the applied state stand for the whole log.

    `meta` lies beyond the logs of all members, in the new term. So none of them has to truncate what it knows to be
    committed: each gets the state as a snapshot.
    """
    raft.become_follower(raft.term, 0)
    raft.log.restore(meta)
    raft.applying.clear()
    raft.applying_bytes = 0


def force(
    raft: RaftState, term: int, members: Collection[int], entries: Sequence[tuple[int, bytes]] = ()
) -> None:
    """Make this member the only voter of `members`. `entries`, as kind and data, are committed in the same write."""
    assert term > raft.term
    learners = [(Operation.ADD_LEARNER, node) for node in sorted(members) if node != raft.id]
    change = MembershipChange(((Operation.RESET, raft.id), *learners))
    log, ts = raft.log, raft.time.stamp()
    raft.become_follower(term, 0)
    for kind, data in ((EntryKind.MEMBERSHIP, encode_change(change)), *entries):
        log.append([Entry(log.last_index + 1, term, kind, ts, data)])
    log.commit_to(log.last_index)
    raft.recovering = False
    raft.no_campaign_until, raft.campaign_in_ticks = 0, CAMPAIGN_DELAY_TICKS
