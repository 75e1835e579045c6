"""Elections, from both sides: campaigning (pre-vote, then vote) and voting (Raft 5.2, 5.4.1).

A request for votes names the end of the candidate's log. So the request leaves only when the log is durable up to
there. A granted vote is a promise for the rest of the term. So the reply leaves only when the vote is durable, and a
candidate counts its own vote only then, too. Otherwise a crash could take away the end of the log, and the node might
campaign twice in one term with different logs.

In a membership change, the old voters still count: they are `outgoing` (`Configuration` in cluster/types.py). A
recovering member may have lost its votes (recovering.py).
"""

from cluster.interfaces import RepairPending
from cluster.raft import damaged_entries, follower, leader
from cluster.raft.membership import is_voter
from cluster.raft.quorum import VoteOutcome, vote_outcome
from cluster.raft.ready import Role
from cluster.raft.rpc import AppendEntries, Heartbeat, InstallSnapshot, RequestVote, TimeoutNow, VoteReply
from cluster.raft.state import RaftState
from cluster.types import EntryKind

RESEND_TICKS = 2
"""Ticks until a candidate repeats an unanswered request. A voter does not answer while it hears from the old leader."""
STAGGER_TICKS = 3
"""When a leader dies, the others campaign one after the other, so that they do not split the votes. This is the time
between two of them, in ticks."""
SCAN_BYTES_MAX = 1 << 20


def campaign(raft: RaftState) -> None:
    """Request pre-votes, unless this member must not campaign."""
    raft.reset_election_timer()
    if can_campaign(raft) or (_is_eligible(raft) and damaged_entries.begin_hand_over(raft)):
        _become_pre_candidate(raft)


def can_campaign(raft: RaftState) -> bool:
    """Whether this member may campaign.

    - It is a voter, and not recovering.
    - It has not just stepped down for a damaged entry.
    - It has its state: it does not wait for a snapshot.
    - It has applied every committed membership change. So it counts votes by a configuration that is at most one change
      older than the newest one. If there were more changes between them, two majorities might have no member in common,
      and elect two leaders.
    """
    log = raft.log
    if not (_is_eligible(raft) and is_voter(raft.configuration, raft.id)):
        return False
    index = log.applied + 1
    while index <= log.commit:
        try:
            entries = log.entries(index, log.commit + 1, SCAN_BYTES_MAX)
        except RepairPending:
            return False
        if any(entry.kind == EntryKind.MEMBERSHIP for entry in entries):
            return False
        index = entries[-1].index + 1
    return True


def _is_eligible(raft: RaftState) -> bool:
    log = raft.log
    if raft.role is Role.LEADER or raft.recovering:
        return False
    return log.pending_snapshot is None and log.installing is None and raft.ticks >= raft.no_campaign_until


def leader_lost(raft: RaftState, lost: int) -> None:
    """The link to the leader broke: campaign soon, one survivor after the other. The group decides who is first."""
    configuration = raft.configuration
    survivors = sorted({*configuration.voters, *configuration.outgoing} - {lost})
    if raft.id not in survivors:
        return
    rank = (survivors.index(raft.id) - raft.options.group) % len(survivors)
    if rank == 0:
        campaign(raft)
    else:
        raft.campaign_in_ticks = rank * STAGGER_TICKS


def tick(raft: RaftState) -> None:
    """One tick of a member that does not lead."""
    raft.election_elapsed += 1
    if raft.campaign_in_ticks > 0:
        raft.campaign_in_ticks -= 1
        if raft.campaign_in_ticks == 0:
            campaign(raft)
            return
    if raft.election_elapsed >= raft.election_timeout:
        campaign(raft)
    elif raft.role is not Role.FOLLOWER and raft.election_elapsed % RESEND_TICKS == 0:
        _request_votes(raft)


def _become_pre_candidate(raft: RaftState) -> None:
    """Begin a pre-vote. It changes neither the term nor the vote."""
    raft.enter(Role.PRE_CANDIDATE, leader=0)
    raft.is_transfer = False
    _request_votes(raft)
    # A pre-vote promises nothing, so this member counts its own pre-vote without waiting for the disk.
    record_vote(raft, raft.id, granted=True)


def become_candidate(raft: RaftState, *, transfer: bool = False) -> None:
    """Enter the next term, vote for this member, and ask the others. The own vote counts once it is durable."""
    raft.enter(Role.CANDIDATE, leader=0)
    raft.reset_election_timer()
    raft.term += 1
    raft.voted_for = raft.id
    raft.is_transfer = transfer
    raft.self_vote_number = 0  # the own vote is not on its way to the disk yet
    _request_votes(raft)


def _request_votes(raft: RaftState) -> None:
    pre = raft.role is Role.PRE_CANDIDATE
    term = raft.term + 1 if pre else raft.term
    log, configuration = raft.log, raft.configuration
    commit_term = log.term(log.commit)
    for voter in sorted({*configuration.voters, *configuration.outgoing}):
        if voter != raft.id and voter not in raft.votes:
            raft.messages_after_persist.append(
                RequestVote(
                    raft.id,
                    voter,
                    term,
                    log.last_index,
                    log.last_term,
                    pre=pre,
                    transfer=raft.is_transfer,
                    commit=log.commit,
                    commit_term=commit_term,
                )
            )


def record_vote(raft: RaftState, voter: int, *, granted: bool) -> None:
    """Count a voter's answer. Only the first answer of each voter counts."""
    raft.votes.setdefault(voter, granted)
    outcome = vote_outcome(raft.configuration.voters, raft.configuration.outgoing, raft.votes)
    if outcome is VoteOutcome.LOST:
        raft.become_follower(raft.term, 0)
    elif outcome is VoteOutcome.WON:
        if raft.role is Role.PRE_CANDIDATE:
            become_candidate(raft)
        else:
            leader.become_leader(raft)


def step_vote_reply(raft: RaftState, message: VoteReply) -> None:
    """Count an answer to the campaign in flight. An answer to the other kind of campaign does not count."""
    if _learn_commit(raft, message) and not can_campaign(raft):
        # A membership change is committed that this member has not applied. So it has asked the voters of an old
        # configuration. It asks again in the next tick: after a transfer, nobody else would before a timeout.
        raft.become_follower(raft.term, 0)
        raft.campaign_in_ticks = 1
        return
    if message.pre is not (raft.role is Role.PRE_CANDIDATE):
        return
    if message.pre and message.granted and message.term != raft.term + 1:
        return  # it belongs to an earlier pre-vote
    record_vote(raft, message.source, granted=message.granted)


def step_request_vote(raft: RaftState, message: RequestVote) -> None:
    """Answer a candidate, in every role (Raft 5.2, 5.4.1).

    A learner answers, too: a change that it has not applied yet may have made it a voter.
    """
    free = raft.voted_for == message.source or (raft.voted_for == 0 and raft.leader == 0)
    if message.pre and message.term > raft.term:
        free = True
    is_allowed = free and not raft.recovering
    granted = is_allowed and raft.log.is_up_to_date(message.last_log_index, message.last_log_term)
    _learn_commit(raft, message)
    commit = raft.log.commit
    # A candidate ignores a reply whose term is older than its own. But it may need the commit index in this reply.
    refusal_term = max(raft.term, message.term - 1) if message.pre else raft.term
    raft.messages_after_persist.append(
        VoteReply(
            raft.id,
            message.source,
            message.term if granted else refusal_term,
            granted=granted,
            pre=message.pre,
            commit=commit,
            commit_term=raft.log.term(commit),
        )
    )
    if granted and not message.pre:
        raft.voted_for = message.source
        raft.awaits_winner_until = raft.ticks + raft.options.election_ticks
        raft.reset_election_timer()


def _learn_commit(raft: RaftState, message: RequestVote | VoteReply) -> bool:
    """Take over the sender's commit index if this log holds that very entry. Returns whether the commit index rose.

    Without this, a group could get stuck. An example: a leader takes away its own vote, and dies before the others hear
    that this change is committed. The others still count the votes by the old configuration. So they may need the vote
    of a node whose log is longer than theirs, and that node refuses. When its refusal tells them of the commit, they
    apply the change, and do not need that vote any more.
    """
    log = raft.log
    if raft.role is Role.LEADER or message.commit <= log.commit:
        return False
    return log.matches(message.commit, message.commit_term) and log.commit_to(message.commit)


def step_timeout_now(raft: RaftState, message: TimeoutNow) -> None:
    """The leader transfers leadership: campaign at once (dissertation 3.10).

    A pre-vote would fail, because the others still hear from the leader.
    """
    if message.source != raft.leader:
        return
    raft.no_campaign_until = 0  # the leader takes no proposals while it waits for this member
    if can_campaign(raft):
        become_candidate(raft, transfer=True)


def step_leader_message(raft: RaftState, message: AppendEntries | Heartbeat | InstallSnapshot) -> None:
    """Another member leads this term: give up the campaign and follow it (Raft 5.2)."""
    raft.become_follower(raft.term, message.source)
    follower.MESSAGE_HANDLERS[message.__class__](raft, message)
