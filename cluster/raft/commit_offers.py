"""Commit offers: a follower commits an entry by itself, if it and the leader are a majority.

Otherwise a follower learns of a commit two messages after its own flush: its reply, and the leader's notice. An offer
replaces that notice. The leader sends it when its own copy is durable, so it travels while the follower's disk writes.
The rule is that of Raft 5.4.2: an entry of the current term is committed once it is durable on a majority.

So a follower's commit index may be ahead of the leader's. A read must wait for all that was offered.
"""

from cluster.raft.progress import REPLICATE, Progress
from cluster.raft.state import RaftState


def offer_for(raft: RaftState, progress: Progress) -> int:
    """As the leader: the index that a peer may commit once it holds it durably. 0: none above the commit index."""
    lead, log = raft.leadership, raft.log
    assert lead is not None
    if log.persisted <= log.commit or progress.recovering or not progress.is_awaited:
        return 0
    voters, index = raft.configuration.voters, min(log.persisted, progress.next_index - 1)
    is_majority = len(voters) <= 3 and progress.id in voters and not raft.configuration.outgoing
    # Without a change in flight, any later configuration comes into force only after this entry is committed.
    is_settled = lead.pending_change_index <= log.applied and progress.flow is REPLICATE
    return index if is_majority and is_settled and index > log.commit else 0


def commit_offered(raft: RaftState) -> None:
    """As a follower: commit what was offered and is durable here."""
    log = raft.log
    index = raft.commit_offer if raft.commit_offer < log.persisted else log.persisted
    if index > log.commit and not raft.recovering and log.matches(index, raft.term):
        log.commit_to(index)
