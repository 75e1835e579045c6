"""Recovering members: replicas that may have lost what they acknowledged, and how they become voters again.

A disk can be lost, damaged, or replaced by an older copy. The replica on it then no longer knows whom it voted for, nor
every entry that it acknowledged. If such a member voted, it could elect a leader that lacks a committed entry. If its
answers counted, a leader that was deposed long ago could commit with its help.

So a recovering member receives entries and applies them like every other, but it grants no vote, does not campaign,
confirms no read, and leaders do not count its answers towards a majority.

Recovery ends when the member applies an entry that was proposed after the member's process had started. The first
batch of its own pipeline is such an entry. A majority without this member has committed that entry. Every entry that
the member may have lost was proposed earlier, so the member holds each of them that was committed.

The member may also have lost a vote. No candidate can win with this vote any more: the candidate's log is as old
as the vote, so it lacks the new entry. To win, the candidate needs the vote of a member that holds the new entry, and
such a member refuses.
"""

from cluster.raft.progress import Progress
from cluster.raft.rpc import AppendReply
from cluster.raft.state import Leadership, RaftState


def finish(raft: RaftState) -> None:
    """This member has applied an entry that was proposed after its process had started: nothing is missing any more."""
    raft.recovering, raft.recovered_number = False, raft.number + 1
    if raft.leader not in (0, raft.id):
        # Tell the leader at once that it may count this member again. It may have nothing to send that requests an
        # answer.
        raft.messages_after_persist.append(AppendReply(raft.id, raft.leader, raft.term, raft.commit))


def on_append_reply(lead: Leadership, progress: Progress, message: AppendReply) -> None:
    """Take the answer of a peer that is or was recovering. The peer may have lost entries that it acknowledged."""
    began_recovery = message.recovering and not progress.recovering
    has_lost_entries = message.rejected and message.index <= progress.match_index
    if began_recovery or (message.recovering and has_lost_entries):
        progress.reset(message.index)
        if lead.transferee == progress.id:
            lead.transferee = 0
    if message.recovering is not progress.recovering:
        progress.recovering = message.recovering
        lead.wants_broadcast = True
