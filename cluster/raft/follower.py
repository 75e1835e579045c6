"""What a follower does with its leader's messages (Raft 5.3, 7).

An answer that the leader may count leaves only when all that it acknowledges is durable.
"""

from collections.abc import Callable

from cluster.raft.commit_offers import commit_offered
from cluster.raft.ready import ReadState
from cluster.raft.rpc import (
    AppendEntries,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    InstallSnapshot,
    ReadIndexReply,
)
from cluster.raft.state import RaftState


def step_append(raft: RaftState, message: AppendEntries) -> None:
    """Store the leader's entries, if the logs match before them, and learn up to where the log is committed."""
    raft.on_leader_message(message.source)
    log = raft.log
    previous, entries = message.prev_log_index, message.entries
    if previous < log.commit:
        # The leader's log has all entries that are committed here (Raft 5.4.3). Only those after them can be new.
        entries = entries[log.commit - previous :]
        previous = log.commit
    elif not log.matches(previous, message.prev_log_term):
        _reject(raft, message)
        return
    if entries:
        log.accept(previous, entries)
    # This log may go on after the entries of this message. That part may differ from the leader's log (Raft figure 2).
    matched = previous + len(entries)
    if message.leader_commit > log.commit:
        log.commit_to(message.leader_commit if message.leader_commit < matched else matched)
    if message.commit_offer:
        raft.commit_offer = max(raft.commit_offer, min(message.commit_offer, matched))
        commit_offered(raft)
    if not message.quiet:
        acknowledge(raft, matched)


def acknowledge(raft: RaftState, index: int) -> None:
    """Answer that the log matches up to `index`; several appends of one turn get one answer."""
    waiting = raft.messages_after_persist
    if waiting:
        last = waiting[-1]
        if (
            isinstance(last, AppendReply)
            and not last.rejected
            and (last.target, last.term) == (raft.leader, raft.term)
        ):
            last.index = max(last.index, index)
            last.lazy, last.recovering = raft.is_lazy, raft.recovering
            return
    waiting.append(
        AppendReply(raft.id, raft.leader, raft.term, index, lazy=raft.is_lazy, recovering=raft.recovering)
    )


def _reject(raft: RaftState, message: AppendEntries) -> None:
    hint_index, hint_term = raft.log.conflict_hint(message.prev_log_index, message.prev_log_term)
    raft.messages_after_persist.append(
        AppendReply(
            raft.id,
            message.source,
            raft.term,
            message.prev_log_index,
            rejected=True,
            hint_index=hint_index,
            hint_term=hint_term,
            recovering=raft.recovering,
        )
    )


def step_heartbeat(raft: RaftState, message: Heartbeat) -> None:
    """The leader is alive. Take over its commit index, which does not pass what the leader knows this member to hold.

    A recovering member does not take it over: it may have lost entries that the leader still counts on.
    """
    raft.on_leader_message(message.source)
    token = 0 if raft.recovering else message.token
    if not raft.recovering:
        raft.log.commit_to(message.leader_commit)
    # Leaves at once: the reply says where this member stands at this moment, and a later crash does not change that.
    raft.messages.append(HeartbeatReply(raft.id, message.source, raft.term, token))


def step_snapshot(raft: RaftState, message: InstallSnapshot) -> None:
    """The leader's snapshot is complete here: install it, unless this log has got that far by itself."""
    raft.on_leader_message(message.source)
    log, meta = raft.log, message.meta
    if meta.index <= log.commit:
        acknowledge(raft, log.commit)
    elif log.matches(meta.index, meta.term):
        log.commit_to(meta.index)
        acknowledge(raft, meta.index)
    else:
        log.restore(meta)
        raft.applying.clear()
        raft.applying_bytes = 0
        raft.configuration = meta.configuration
        acknowledge(raft, meta.index)


def step_read_reply(raft: RaftState, message: ReadIndexReply) -> None:
    raft.read_states.append(ReadState(message.token, message.index))


MESSAGE_HANDLERS: dict[type, Callable[..., None]] = {
    AppendEntries: step_append,
    Heartbeat: step_heartbeat,
    InstallSnapshot: step_snapshot,
    ReadIndexReply: step_read_reply,
}
