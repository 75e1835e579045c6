"""Lazy followers: a leader sends them new entries a little later, because no client waits there.

A commit needs only a majority of the members. The leader sends a lazy follower its missing entries when they are enough
to fill a message, after the next heartbeat, or as soon as a commit takes long. So a round of consensus costs the work
of a majority and not of all members, and a quick member replaces a slow one within milliseconds. As always, what is
committed is durable on a majority.

A member that comes back after a while gets the entries that it has missed little by little, so that this costs the
others little.
"""

from operator import attrgetter

from cluster.raft.progress import NEVER_CAUGHT_UP, REPLICATE, Progress
from cluster.raft.quorum import VoteOutcome, vote_outcome
from cluster.raft.state import RaftState

LAZY_BYTES_MAX = 512 << 10
"""A lazy follower that lacks more than this gets its entries now: one more message costs little beside them (ADR 17).
"""
CATCH_UP_WINDOW_BYTES = 2 << 20
"""Data in flight to a member that catches up. Clients publish less in a round trip, so the member does catch up."""
COMMIT_MS_MAX = 10
"""If a commit takes longer, all members get the entries: the quick ones may be slow now, or have died in silence."""

_match_index = attrgetter("match_index")


def lazy_followers(raft: RaftState) -> list[Progress]:
    """Peers to which the leader need not send its newest entries yet."""
    lead, log, voters = raft.leadership, raft.log, raft.configuration.voters
    assert lead is not None
    if raft.configuration.outgoing or is_commit_late(raft):
        return []
    idle: list[Progress] = []
    spare = -(len(voters) >> 1)  # the voters that get entries, beyond those that a majority needs
    for progress in lead.peers:
        if progress.flow is REPLICATE and not progress.recovering:
            spare += progress.id in voters
            # It is needed for no lost append, leadership transfer, membership change or client.
            is_needed = progress.needs_empty_append or progress.id == lead.transferee or not progress.is_lazy
            if not (is_needed or lead.pending_change_index > progress.commit_sent or progress.is_awaited):
                idle.append(progress)
    lazy: list[Progress] = []
    # Peers with the oldest logs become lazy first. So peers that answer quickly stay in the majority that gets
    # entries.
    for progress in sorted(idle, key=_match_index) if idle[1:] else idle:
        if spare < (votes := progress.id in voters):
            continue
        spare -= votes
        if (
            lead.appended_bytes - progress.caught_up_at_bytes <= LAZY_BYTES_MAX
            and progress.next_index <= log.last_index
            and not progress.is_held_back  # with one window for each heartbeat, it might never catch up
        ):
            lazy.append(progress)
    return lazy


def window_bytes(raft: RaftState, progress: Progress) -> int:
    """How much data may be in flight to a peer. It is little while the peer catches up and the others do without it.

    The entries that the peer has missed are read, sent and written beside those for which clients wait.
    """
    usual = raft.options.inflight_bytes_max
    if progress.caught_up_at_bytes != NEVER_CAUGHT_UP or is_commit_late(raft):
        return usual
    lead, configuration = raft.leadership, raft.configuration
    assert lead is not None
    helpful = [peer for peer in lead.peers if peer is not progress and not peer.recovering]
    others = {peer.id: True for peer in helpful if peer.caught_up_at_bytes != NEVER_CAUGHT_UP}
    others[raft.id] = True
    do_without = vote_outcome(configuration.voters, configuration.outgoing, others) is VoteOutcome.WON
    return min(usual, CATCH_UP_WINDOW_BYTES) if do_without else usual


def is_commit_late(raft: RaftState) -> bool:
    """Whether entries have waited for a majority for too long."""
    lead, log = raft.leadership, raft.log
    assert lead is not None
    return log.commit < log.last_index and raft.clock.now_ms - lead.moved_ms > COMMIT_MS_MAX
