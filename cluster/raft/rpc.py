"""What the members of one Raft group say to each other (Raft 5.1, 6, 7; names of the paper).

Messages are plain values. The envelope that carries them names the group and the boot epochs, and the transport turns
all into bytes. The classes are not frozen, because each committed batch needs several messages, and a frozen one takes
longer to make. Every message has `source` and `target` (node ids) and `term`: the sender's term, except where noted.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import ClassVar

from cluster.types import Entry, SnapshotMeta


class RpcKind(IntEnum):
    """Number of each message class on the wire. No number is used twice."""

    APPEND_ENTRIES = 1
    APPEND_REPLY = 2
    HEARTBEAT = 3
    HEARTBEAT_REPLY = 4
    REQUEST_VOTE = 5
    VOTE_REPLY = 6
    INSTALL_SNAPSHOT = 7
    TIMEOUT_NOW = 8
    READ_INDEX = 9
    READ_INDEX_REPLY = 10


@dataclass(slots=True)
class AppendEntries:
    """Leader to member: entries to store after `prev_log_index`, and up to where the log is committed.

    Args:
        entries: ascending, contiguous from prev_log_index + 1. Empty if only the commit index is new, or if the leader
            asks how far the logs match.
        quiet: the member answers only if it rejects the message.
        commit_offer: the member may commit up to this index once it is durable there (commit_offers.py). 0: no offer.
    """

    KIND: ClassVar[RpcKind] = RpcKind.APPEND_ENTRIES
    source: int
    target: int
    term: int
    prev_log_index: int
    prev_log_term: int
    leader_commit: int
    entries: tuple[Entry, ...] = ()
    quiet: bool = False
    commit_offer: int = 0


@dataclass(slots=True)
class AppendReply:
    """Member to leader: the log matches up to `index`, durably, or it does not match at `index`.

    Args:
        index: accepted: the last index known to match. Rejected: the prev_log_index that did not match.
        rejected: see above. With a newer term and index 0, a rejection tells an old leader to step down.
        hint_index: rejected: the highest index at which the logs can still match.
        hint_term: term of the member's entry at hint_index, 0 if unknown.
        lazy: no client waits at this member for commits. It is enough to tell it of them with the next append or
            heartbeat.
        recovering: the member is recovering, so a leader must not count this answer towards a majority.
    """

    KIND: ClassVar[RpcKind] = RpcKind.APPEND_REPLY
    source: int
    target: int
    term: int
    index: int
    rejected: bool = False
    hint_index: int = 0
    hint_term: int = 0
    lazy: bool = False
    recovering: bool = False


@dataclass(slots=True)
class Heartbeat:
    """Leader to member: I lead. `leader_commit` does not pass the entries that the member is known to hold.

    `token` numbers the newest round of reads of this leader and term. The reply echoes it.
    """

    KIND: ClassVar[RpcKind] = RpcKind.HEARTBEAT
    source: int
    target: int
    term: int
    leader_commit: int
    token: int = 0


@dataclass(slots=True)
class HeartbeatReply:
    """Member to leader: I follow you in this term.

    `token` is that of the heartbeat. It is 0 from a recovering member, whose answer confirms no read.
    """

    KIND: ClassVar[RpcKind] = RpcKind.HEARTBEAT_REPLY
    source: int
    target: int
    term: int
    token: int = 0


@dataclass(slots=True)
class RequestVote:
    """Candidate to voter (Raft 5.2; pre-vote: Ongaro's dissertation 9.6).

    Args:
        term: the term for which the sender campaigns. With `pre` the sender has not entered this term yet.
        pre: the sender only asks whether it would get the vote. Nothing changes at the voter.
        transfer: the leader requested this campaign, so even a voter that hears from the leader answers.
        commit: the sender's commit index; commit_term is the term of that entry. A receiver that has this entry knows
            now that it is committed. Without this, voter and candidate could be stuck in different configurations after
            the leader that made the change has failed.
    """

    KIND: ClassVar[RpcKind] = RpcKind.REQUEST_VOTE
    source: int
    target: int
    term: int
    last_log_index: int
    last_log_term: int
    pre: bool = False
    transfer: bool = False
    commit: int = 0
    commit_term: int = 0


@dataclass(slots=True)
class VoteReply:
    """Voter to candidate. `term` is the voter's term, with two exceptions in the answers to pre-votes.

    A granted pre-vote has the term that was requested. A refused one has the candidate's term, if that is higher.
    `commit` and `commit_term` are as in RequestVote.
    """

    KIND: ClassVar[RpcKind] = RpcKind.VOTE_REPLY
    source: int
    target: int
    term: int
    granted: bool
    pre: bool = False
    commit: int = 0
    commit_term: int = 0


@dataclass(slots=True)
class InstallSnapshot:
    """Leader to member: its snapshot at `meta`.

    This message does not travel. The receiver's host makes it when all parts of the state have arrived.
    """

    KIND: ClassVar[RpcKind] = RpcKind.INSTALL_SNAPSHOT
    source: int
    target: int
    term: int
    meta: SnapshotMeta


@dataclass(slots=True)
class TimeoutNow:
    """Leader to the member that is to lead next: campaign at once (dissertation 3.10)."""

    KIND: ClassVar[RpcKind] = RpcKind.TIMEOUT_NOW
    source: int
    target: int
    term: int


@dataclass(slots=True)
class ReadIndex:
    """Follower to leader: up to which index must I apply the log before my read is current (dissertation 6.4)?

    With `confirms`, the question counts as its sender's answer to a round for this read (read_index.py). It is False
    from a recovering member.
    """

    KIND: ClassVar[RpcKind] = RpcKind.READ_INDEX
    source: int
    target: int
    term: int
    token: int
    confirms: bool = False


@dataclass(slots=True)
class ReadIndexReply:
    """Leader to follower: apply the log up to `index`, then answer the read that has this `token`."""

    KIND: ClassVar[RpcKind] = RpcKind.READ_INDEX_REPLY
    source: int
    target: int
    term: int
    token: int
    index: int


RaftMessage = (
    AppendEntries
    | AppendReply
    | Heartbeat
    | HeartbeatReply
    | RequestVote
    | VoteReply
    | InstallSnapshot
    | TimeoutNow
    | ReadIndex
    | ReadIndexReply
)
