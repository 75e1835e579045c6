"""One member of one Raft group: the check of terms, the call of its role's code, and its output.

Nothing here waits, reads a clock or has randomness of its own. The caller gives the time by `tick` (about every 50
ms) and `clock`, and `draw` gives random numbers. The rules of the roles stand in follower.py, candidate.py and
leader.py.

How to drive it: advance `clock`, and call `tick`, `step`, `propose` and so on. While `has_ready()`, take `ready()` and
do what it says, in the order that ready.py gives. Report `on_persisted(number)` and `on_applied(index)`. While
applying, call `apply_membership` at each MEMBERSHIP entry.
"""

from collections.abc import Callable
from typing import Final

from cluster.raft import candidate, follower, leader, membership
from cluster.raft.commit_offers import commit_offered
from cluster.raft.log import APPLYING_ENTRIES_MAX
from cluster.raft.membership import MembershipChange, MembershipRefused
from cluster.raft.ready import Ready, Role, SoftState
from cluster.raft.rpc import (
    AppendEntries,
    AppendReply,
    Heartbeat,
    InstallSnapshot,
    RaftMessage,
    ReadIndex,
    RequestVote,
    TimeoutNow,
    VoteReply,
)
from cluster.raft.state import RaftOptions, RaftState
from cluster.types import Configuration, Entry, EntryKind, HardState

__all__ = ["HANDLERS_BY_ROLE", "Raft", "RaftOptions"]

_CANDIDATE: Final = Role.CANDIDATE
_MEMBERSHIP: Final = EntryKind.MEMBERSHIP
_new_tuple: Final = tuple.__new__  # makes a named tuple without a call


class Raft(RaftState):
    """One member of one group, as its host drives it."""

    __slots__ = ()

    # Input -----------------------------------------------------------------------------------------

    def tick(self) -> None:
        """One tick has passed. After a pause, the caller first steps what has arrived, and then ticks once."""
        self.ticks += 1
        if self.is_leader:
            leader.tick(self)
        else:
            candidate.tick(self)

    def step(self, message: RaftMessage) -> None:
        """Take a message of another member. The host has checked the group and the boot epochs."""
        if message.term != self.term and not self._handle_other_term(message):
            return
        handler = HANDLERS_BY_ROLE[self.role].get(message.__class__)
        if handler is not None:
            handler(self, message)

    def propose(self, kind: int, payloads: list[bytes]) -> int | None:
        """Append one entry for each payload, stamped with the time of the log (`LogTime`).

        Returns the first index. None: not the leader, in a leadership transfer, or too much is uncommitted.
        """
        assert payloads and kind != _MEMBERSHIP
        return leader.propose(self, kind, payloads)

    def propose_membership(self, change: MembershipChange) -> int | None:
        """Append a membership change. None: not the leader, in a leadership transfer, or the change is refused.

        Promote a learner only when its match_index is close to the commit index. Until the learner applies its
        promotion, it votes but does not campaign.
        """
        return leader.propose_membership(self, change)

    def apply_membership(self, entry: Entry) -> Configuration:
        """Put the change of an applied MEMBERSHIP entry in force. Returns the configuration that is in force then."""
        try:
            self.configuration = membership.apply_change(
                self.configuration, membership.decode_change(entry.data)
            )
        except MembershipRefused:
            return self.configuration
        if self.leadership is not None:
            leader.configuration_changed(self)
        return self.configuration

    def read_index(self, token: int) -> bool:
        """Ask which index must be applied before a read is current. The answer comes in `Ready.read_states`.

        Returns:
            False if no leader is known, or if too many reads wait. An answer can get lost: ask again, with a new token.
        """
        if self.is_leader:
            return leader.read(self, self.id, token)
        if self.leader == 0:
            return False
        self.messages.append(ReadIndex(self.id, self.leader, self.term, token, not self.recovering))
        return True

    def transfer_leader(self, target: int) -> bool:
        """Transfer leadership. False if this member does not lead, or if `target` is no other voter, or is recovering.

        This member refuses proposals until the other one leads, or until an election timeout has passed.
        """
        return leader.transfer(self, target)

    def campaign(self) -> None:
        if self.role is not Role.LEADER:
            candidate.campaign(self)

    def peer_lost(self, peer: int) -> None:
        """The link to the peer broke. Probably the peer's process has ended."""
        if self.leadership is not None:
            leader.peer_lost(self, peer)
        elif self.leader == peer:
            self.leader = 0
            candidate.leader_lost(self, peer)

    def peer_waits(self, peer: int, index: int) -> None:
        """A client of the peer waits for the entry at `index`."""
        leader.note_peer_awaits_commit(self, peer, index)

    def set_lazy(self, *, is_lazy: bool) -> None:
        """Whether no client of this member waits for the commits of others. The leader learns at once that one does."""
        if self.is_lazy and not is_lazy and self.leader not in (0, self.id) and not self.recovering:
            self.is_lazy = False
            follower.acknowledge(self, self.log.commit)
        self.is_lazy = is_lazy

    def broadcast_if_stalled(self) -> bool:
        """Send entries to all members if a commit is late (lazy_followers.py). Returns whether to call again soon."""
        return leader.broadcast_if_stalled(self)

    def report_snapshot(self, peer: int, *, ok: bool, index: int = 0) -> None:
        """The snapshot for a peer in `Ready.snapshots_wanted` was sent (`ok`), or could not be sent.

        `index` is that of the snapshot, if the log may have been cut up to there since it was wanted.
        """
        leader.snapshot_reported(self, peer, ok=ok, index=index)

    def log_compacted(self) -> None:
        self.log.log_compacted()

    # Output ----------------------------------------------------------------------------------------

    def has_ready(self) -> bool:
        log, lead, stored, soft = self.log, self.leadership, self.stored, self.soft_state
        if self.messages or self.messages_after_persist or log.has_unwritten:
            return True
        is_committed = (
            log.commit > log.applying_index < log.persisted and log.applying_index + 1 not in log.damaged
        )
        if is_committed and not (self.applying and self.is_apply_window_full):
            return True
        if (lead is not None and lead.wants_broadcast) or self.read_states or self.snapshots_wanted:
            return True
        return (
            self.term != stored.term
            or self.voted_for != stored.vote
            or self.recovering is not stored.recovering
            or self.leader != soft.leader
            or self.role is not soft.role
        )

    @property
    def is_apply_window_full(self) -> bool:
        """Whether further committed entries wait until some of those in `applying` are applied."""
        return (
            self.applying_bytes >= self.options.applying_bytes_max
            or self.log.applying_index - self.log.applied >= APPLYING_ENTRIES_MAX
        )

    def take_messages(self) -> list[RaftMessage]:
        """Take the messages that need no disk, so that they leave now and not with the next Ready."""
        messages = self.messages
        if messages:
            self.messages = []
        return messages

    def ready(self) -> Ready:
        """Hand out all work that has come up since the last call. The caller must do all of it, in order."""
        log = self.log
        if self.leadership is not None and self.leadership.wants_broadcast:
            leader.broadcast(self)
        self.number = number = self.number + 1
        snapshot, truncate_from, entries = (
            log.take_unwritten(number) if log.has_unwritten else (None, None, [])
        )
        if self.leader != self.soft_state.leader or self.role is not self.soft_state.role:
            self.soft_state = SoftState(self.leader, self.term, self.role)
        # A new commit index alone waits for the next entries. It must not be older than the entries stored with it: a
        # node that finds a membership change in its log after a restart must know that the one before is committed.
        stored, hard_state = self.stored, None
        if (
            (log.commit != stored.commit and (entries or snapshot is not None))
            or self.term != stored.term
            or self.voted_for != stored.vote
            or self.recovering is not stored.recovering
        ):
            hard_state = self.stored = _new_tuple(
                HardState, (self.term, self.voted_for, log.commit, self.recovering)
            )
        ready = Ready(
            number,
            bool(entries or hard_state or snapshot or truncate_from is not None),
            hard_state,
            snapshot,
            truncate_from,
            entries,
            self.messages,
            self.messages_after_persist,
            self._take_committed() if log.commit > log.applying_index < log.persisted else [],
            self.read_states,
            self.snapshots_wanted,
        )
        self.messages, self.messages_after_persist, self.read_states, self.snapshots_wanted = [], [], [], []
        if self.role is _CANDIDATE and self.self_vote_number == 0:
            self.self_vote_number = number
        return ready

    def _take_committed(self) -> list[Entry]:
        if (self.applying and self.is_apply_window_full) or self.log.applying_index + 1 in self.log.damaged:
            return []
        entries, size = self.log.take_committed(self.options.applying_bytes_max - self.applying_bytes), 0
        if not entries:
            return []
        for entry in entries:
            size += len(entry.data)
        self.applying.append((entries[-1].index, size))
        self.applying_bytes += size
        if (lead := self.leadership) is not None:
            # Entries of earlier terms were never added to this sum, so it must not fall below 0.
            lead.uncommitted_bytes = lead.uncommitted_bytes - size if lead.uncommitted_bytes > size else 0
        return entries

    def on_persisted(self, number: int) -> None:
        """The writes of all Readys up to `number` are durable."""
        has_grown = self.log.on_persisted(number)
        if 0 < self.recovered_number <= number:
            self.recovered_number = 0
        if self.is_leader:
            if has_grown:
                leader.on_persisted(self)
        elif self.commit_offer > self.log.commit:
            commit_offered(self)
        elif self.role is _CANDIDATE and 0 < self.self_vote_number <= number:
            candidate.record_vote(self, self.id, granted=True)

    def on_applied(self, index: int) -> None:
        applying = self.applying
        while applying and applying[0][0] <= index:
            self.applying_bytes -= applying.popleft()[1]
        if index > self.log.applied:
            self.log.applied = index
        if self.configuration.auto_leave:
            leader.leave_joint(self)

    # Terms ----------------------------------------------------------------------------------------

    def _handle_other_term(self, message: RaftMessage) -> bool:
        """Handle a message of another term (Raft 5.1). Returns whether this member is to process the message."""
        if message.term < self.term:
            self._answer_stale(message)
            return False
        if isinstance(message, RequestVote):
            if not message.transfer and self._has_live_leader():
                return False  # nobody may depose a leader that this member hears from (dissertation 4.2.3)
            if message.pre:
                return True  # a pre-vote asks about a term, and does not begin it
        elif isinstance(message, VoteReply) and message.pre and message.granted:
            return True
        is_leader = isinstance(message, AppendEntries | Heartbeat | InstallSnapshot)
        self.become_follower(message.term, message.source if is_leader else 0)
        return True

    def _answer_stale(self, message: RaftMessage) -> None:
        """Tell a sender that its term is over, if it can learn this in no other way.

        A member may have a higher term than its leader. It then ignores the leader, and the others ignore this member,
        because they hear from the leader. Only this answer brings all of them into one term again.
        """
        if isinstance(message, AppendEntries | Heartbeat):
            self.messages_after_persist.append(
                AppendReply(self.id, message.source, self.term, 0, rejected=True)
            )
        elif isinstance(message, RequestVote) and message.pre:
            self.messages_after_persist.append(
                VoteReply(self.id, message.source, self.term, granted=False, pre=True)
            )

    def _has_live_leader(self) -> bool:
        return self.leader != 0 and self.election_elapsed < self.options.election_ticks


CANDIDATE_HANDLERS: dict[type, Callable[..., None]] = {
    AppendEntries: candidate.step_leader_message,
    Heartbeat: candidate.step_leader_message,
    InstallSnapshot: candidate.step_leader_message,
    VoteReply: candidate.step_vote_reply,
    RequestVote: candidate.step_request_vote,
}

FOLLOWER_HANDLERS: dict[type, Callable[..., None]] = {
    **follower.MESSAGE_HANDLERS,
    RequestVote: candidate.step_request_vote,
    TimeoutNow: candidate.step_timeout_now,
}

HANDLERS_BY_ROLE: dict[Role, dict[type, Callable[..., None]]] = {
    Role.FOLLOWER: FOLLOWER_HANDLERS,
    Role.PRE_CANDIDATE: CANDIDATE_HANDLERS,
    Role.CANDIDATE: CANDIDATE_HANDLERS,
    Role.LEADER: {**leader.MESSAGE_HANDLERS, RequestVote: candidate.step_request_vote},
}
"""role -> class of message -> the function that handles it. A role ignores all messages that it does not list."""
