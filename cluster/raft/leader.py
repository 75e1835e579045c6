"""What a leader does: append, replicate, commit, hand over, answer reads.

Raft 5.3, 5.4.2 and 6; leadership transfer and reads: dissertation 3.10 and 6.4.

`broadcast` runs once for each Ready. So each peer gets one append with all that was proposed, acknowledged and
committed in one turn.

Each node answers its own clients from what it has applied. So a peer with waiting clients, even a learner, learns of a
new commit index at once. Two kinds of peers learn of it later:

- A peer at which nobody waits learns the new commit index with the next append or heartbeat. The peer says whether it
  has consumers (`AppendReply.lazy`), and the leader knows of its batches and reads (`note_peer_awaits_commit`).
- A peer with a batch of its own still uncommitted learns the new commit index together with that batch.

`lazy_followers` says which peers also get new entries later, and `commit_offers` which learn of a commit sooner.
"""

from collections.abc import Callable
from typing import Final

from cluster.interfaces import Compacted, RepairPending
from cluster.raft import membership, recovering
from cluster.raft.commit_offers import offer_for
from cluster.raft.damaged_entries import blocks_followers, step_down, successor_of
from cluster.raft.lazy_followers import is_commit_late, lazy_followers, window_bytes
from cluster.raft.log import size_bytes
from cluster.raft.membership import LEAVE_JOINT, MembershipChange, MembershipRefused
from cluster.raft.progress import REPLICATE, Progress, ProgressState
from cluster.raft.quorum import VoteOutcome, joint_value, vote_outcome
from cluster.raft.read_index import are_majority
from cluster.raft.ready import ReadState, Role
from cluster.raft.rpc import (
    AppendEntries,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    ReadIndex,
    ReadIndexReply,
    TimeoutNow,
)
from cluster.raft.state import Leadership, RaftState
from cluster.types import GUARANTEED_INFLIGHT_BYTES, Entry, EntryKind

AppendCache = dict[int, tuple[tuple[Entry, ...], int]]
"""first index -> entries for one message, and their bytes. Most peers need the same, so a broadcast reads them once."""

_new_tuple: Final = tuple.__new__  # makes a named tuple without a call


def become_leader(raft: RaftState) -> None:
    """Lead the term, and begin it with an empty entry (Raft 8)."""
    raft.enter(Role.LEADER, leader=raft.id)
    raft.reset_election_timer()
    log = raft.log
    # The log may have a membership change of an older leader. A new change must wait until all of this log is applied.
    raft.leadership = Leadership(term_start=log.last_index + 1, pending_change_index=log.last_index)
    raft.time.last_ts = _last_ts(raft)
    _rebuild_progress(raft, is_active=False)
    _append(raft, EntryKind.NOOP, [b""])
    if successor := successor_of(raft):
        transfer(raft, successor)


def _last_ts(raft: RaftState) -> int:
    log = raft.log
    if log.last_index < log.first_index:
        return log.view.snapshot_meta().ts
    try:
        return log.entries(log.last_index, log.last_index + 1, 0)[0].ts
    except RepairPending:  # a candidate has applied such an entry (`can_campaign`)
        return max(raft.time.last_ts, log.view.snapshot_meta().ts)


def _rebuild_progress(raft: RaftState, *, is_active: bool) -> None:
    lead = raft.leadership
    assert lead is not None
    progress_before, next_index = lead.progress, raft.log.last_index + 1
    peers = [member for member in membership.members(raft.configuration) if member != raft.id]
    lead.peers = [
        progress_before.get(peer) or Progress(peer, next_index, is_active=is_active) for peer in peers
    ]
    lead.progress = {progress.id: progress for progress in lead.peers}


def _append(raft: RaftState, kind: int, payloads: list[bytes]) -> int:
    lead, log = raft.leadership, raft.log
    assert lead is not None
    ts = raft.time.stamp()
    first, term = log.last_index + 1, raft.term
    if log.commit == log.last_index:
        lead.moved_ms, lead.has_unsent_round = raft.clock.now_ms, True
    for index, data in enumerate(payloads, first):
        log.append((_new_tuple(Entry, (index, term, kind, ts, data)),))
    lead.wants_broadcast = True
    return first


def propose(raft: RaftState, kind: int, payloads: list[bytes]) -> int | None:
    lead = raft.leadership
    if lead is None or lead.transferee:
        return None
    size = len(payloads[0]) if len(payloads) == 1 else sum([len(payload) for payload in payloads])
    # A proposal above the limit passes when nothing else waits. Otherwise it could never pass.
    if lead.uncommitted_bytes and lead.uncommitted_bytes + size > raft.options.uncommitted_bytes_max:
        return None
    lead.uncommitted_bytes += size
    lead.appended_bytes += size
    return _append(raft, kind, payloads)


def propose_membership(raft: RaftState, change: MembershipChange) -> int | None:
    """Append a change, if all earlier changes are applied and the present configuration allows this one."""
    lead = raft.leadership
    if lead is None or lead.transferee or lead.pending_change_index > raft.log.applied:
        return None
    try:
        membership.apply_change(raft.configuration, change)
    except MembershipRefused:
        return None
    lead.pending_change_index = _append(raft, EntryKind.MEMBERSHIP, [membership.encode_change(change)])
    return lead.pending_change_index


def leave_joint(raft: RaftState) -> None:
    """Propose the end of an applied joint change, once all earlier changes are applied. Each tick tries it."""
    lead = raft.leadership
    if lead is not None and raft.configuration.auto_leave and lead.pending_change_index <= raft.log.applied:
        # `propose_membership` refuses during a leadership transfer, but this entry must not get lost.
        lead.pending_change_index = _append(
            raft, EntryKind.MEMBERSHIP, [membership.encode_change(LEAVE_JOINT)]
        )


def configuration_changed(raft: RaftState) -> None:
    """Take the new configuration for quorum and peers at the same moment. A leader that lost its vote steps down."""
    lead = raft.leadership
    assert lead is not None
    if not membership.is_voter(raft.configuration, raft.id):
        # The peers know of the commit: the Ready that handed out this change also sent them the commit index.
        raft.become_follower(raft.term, 0)
        return
    _rebuild_progress(raft, is_active=True)
    if lead.transferee and not membership.is_voter(raft.configuration, lead.transferee):
        lead.transferee = 0
    lead.wants_broadcast = True
    maybe_commit(raft)


def tick(raft: RaftState) -> None:
    """One tick. Once per election timeout, the leader steps down if a majority is silent or if it holds up others."""
    lead = raft.leadership
    assert lead is not None
    raft.election_elapsed += 1
    if raft.election_elapsed >= raft.options.election_ticks:
        raft.election_elapsed = 0
        if blocks_followers(raft):
            step_down(raft)
            return
        if not _has_quorum(raft, lead):
            raft.become_follower(raft.term, 0)
            return
    if lead.transferee:
        lead.transfer_elapsed += 1
        if lead.transfer_elapsed >= raft.options.election_ticks:
            lead.transferee = 0
    if raft.configuration.auto_leave:
        leave_joint(raft)
    # All groups of a node count the same ticks, so their heartbeats leave together.
    if raft.ticks % raft.options.heartbeat_ticks == 0:
        lead.reads.quickest_peers = []
        _send_heartbeats(raft, lead)


def _has_quorum(raft: RaftState, lead: Leadership) -> bool:
    """Whether a majority has answered since the last call (CheckQuorum). The next period begins now."""
    active = {progress.id: progress.is_active for progress in lead.peers}
    active[raft.id] = True
    for progress in lead.peers:
        progress.is_active = False
    configuration = raft.configuration
    return vote_outcome(configuration.voters, configuration.outgoing, active) is VoteOutcome.WON


def _send_heartbeats(raft: RaftState, lead: Leadership) -> None:
    commit, token, quickest = raft.log.commit, lead.reads.number, lead.reads.quickest_peers
    for progress in lead.peers:
        if not quickest or progress.id in quickest:
            # Only up to the last entry that is known to match: after it, the peer's log may differ.
            known = min(progress.match_index, commit)
            raft.messages.append(Heartbeat(raft.id, progress.id, raft.term, known, token))


def on_persisted(raft: RaftState) -> None:
    """More of this leader's log is durable. Offers leave at once: they need no Ready."""
    lead = raft.leadership
    assert lead is not None
    maybe_commit(raft)
    if not lead.wants_broadcast and not raft.has_next_batch:  # else the commit index rides on its append
        for progress in lead.peers:
            if (offer := offer_for(raft, progress)) and _needs_commit_notice(lead, progress, offer):
                _send_commit(raft, progress)


def maybe_commit(raft: RaftState) -> None:
    """Commit what a majority holds durably, if the last of these entries is of this term (Raft 5.4.2, figure 8)."""
    lead, log, configuration = raft.leadership, raft.log, raft.configuration
    assert lead is not None
    matches, is_ahead = {raft.id: log.persisted}, False
    for progress in lead.peers:
        if not progress.recovering:
            matches[progress.id] = progress.match_index
            is_ahead = is_ahead or progress.match_index > log.commit
    if not is_ahead and len(configuration.voters) > 1:
        return
    index = joint_value(configuration.voters, configuration.outgoing, matches)
    if index >= lead.term_start and log.commit_to(index):
        lead.moved_ms = raft.clock.now_ms
        for progress in lead.peers:
            offer = offer_for(raft, progress) if log.persisted > index else 0
            if _needs_commit_notice(lead, progress, offer or index):
                lead.wants_broadcast = True
        if lead.reads.count:
            lead.wants_broadcast = True
            _answer_reads(raft, lead)


def broadcast(raft: RaftState) -> None:
    """Send each peer the entries and the commit index that it may get now, and begin a round if reads wait."""
    lead = raft.leadership
    assert lead is not None
    lead.wants_broadcast = False
    if lead.has_unsent_round:
        lead.moved_ms, lead.has_unsent_round = raft.clock.now_ms, False
    slices: AppendCache = {}
    lazy = lazy_followers(raft)
    for progress in lead.peers:
        try:
            if progress.flow is REPLICATE:
                if progress not in lazy:
                    _send_entries(raft, progress, slices)
            elif progress.flow is ProgressState.PROBE and not progress.is_paused:
                _probe(raft, progress, slices)
        except RepairPending:
            pass  # the peer gets the entry once its row is repaired
    # Until an entry of this term is committed, an earlier leader may have given readers a higher commit index.
    if lead.reads.waiting and raft.log.commit >= lead.term_start:
        lead.reads.begin(max(raft.log.commit, lead.offered))
        _send_heartbeats(raft, lead)
        _answer_reads(raft, lead)


def _send_entries(raft: RaftState, progress: Progress, slices: AppendCache) -> None:
    """Send entries until the window is full. If there are none, send the commit index, if the peer needs it now."""
    lead, log, options = raft.leadership, raft.log, raft.options
    assert lead is not None
    has_sent = False
    while progress.next_index <= log.last_index and (
        not progress.inflights
        or (
            len(progress.inflights) < options.inflight_max
            and progress.inflight_bytes < window_bytes(raft, progress)
        )
    ):
        own_bytes = GUARANTEED_INFLIGHT_BYTES - progress.inflight_bytes
        is_known_to_exceed = progress.next_append_bytes > own_bytes
        if is_known_to_exceed and not raft.admits(progress.id):
            break
        piece = _entries_for_append(raft, progress.next_index, slices)
        if piece is None:
            _want_snapshot(raft, progress)
            return
        entries, size = piece
        if size > own_bytes and not is_known_to_exceed and not raft.admits(progress.id):
            progress.next_append_bytes = size
            break
        progress.sent(entries[-1].index, size)
        _send_append(raft, progress, entries[0].index - 1, entries)
        has_sent = True
    progress.is_held_back = progress.next_index <= log.last_index
    if not progress.is_held_back:
        progress.caught_up_at_bytes = lead.appended_bytes
    if has_sent:
        progress.needs_empty_append = False
    elif progress.needs_empty_append or _needs_commit_notice(
        lead, progress, offer_for(raft, progress) or log.commit
    ):
        _send_commit(raft, progress)


def _needs_commit_notice(lead: Leadership, progress: Progress, index: int) -> bool:
    """Whether the peer must get a message for this commit index or offer alone.

    It need not if nobody waits at the peer, or if a batch of the peer is still uncommitted: then it learns of both
    commits together. But all peers learn of a committed membership change at once.
    """
    if progress.commit_sent >= index:
        return False
    is_waiting = index >= progress.awaited_index and (not progress.is_lazy or progress.is_awaited)
    return is_waiting or lead.pending_change_index > progress.commit_sent


def _send_commit(raft: RaftState, progress: Progress) -> None:
    """Send an append without entries."""
    if progress.next_index < raft.log.first_index:
        _want_snapshot(raft, progress)
        return
    _send_append(raft, progress, progress.next_index - 1, (), quiet=not progress.needs_empty_append)
    progress.needs_empty_append = False


def _probe(raft: RaftState, progress: Progress, slices: AppendCache) -> None:
    """Send one message to find out where the logs match. It is repeated at each heartbeat, so it has no large entry."""
    log = raft.log
    progress.is_paused = True
    piece: tuple[tuple[Entry, ...], int] | None = ((), progress.next_append_bytes)
    if progress.next_index <= log.last_index and not progress.next_append_bytes:
        piece = _entries_for_append(raft, progress.next_index, slices)
    if piece is None or progress.next_index < log.first_index:
        _want_snapshot(raft, progress)
        return
    entries, size = piece
    if size > GUARANTEED_INFLIGHT_BYTES:
        entries, progress.next_append_bytes = (), size
    _send_append(raft, progress, progress.next_index - 1, entries)


def _entries_for_append(
    raft: RaftState, first: int, slices: AppendCache
) -> tuple[tuple[Entry, ...], int] | None:
    """Entries for one message from `first` on, with their bytes. None if they are compacted."""
    piece = slices.get(first)
    if piece is None:
        log = raft.log
        try:
            entries = tuple(log.entries(first, log.last_index + 1, raft.options.message_bytes_max))
        except Compacted:
            return None
        piece = slices[first] = (entries, size_bytes(entries))
    return piece


def _send_append(
    raft: RaftState, progress: Progress, previous: int, entries: tuple[Entry, ...], *, quiet: bool = False
) -> None:
    lead, log = raft.leadership, raft.log
    assert lead is not None
    offer = offer_for(raft, progress)
    if offer > lead.offered:
        lead.offered = offer
    if progress.flow is REPLICATE and (offer or log.commit) > progress.commit_sent:
        progress.commit_sent = offer or log.commit
    raft.messages.append(
        AppendEntries(
            raft.id, progress.id, raft.term, previous, log.term(previous), log.commit, entries, quiet, offer
        )
    )


def _want_snapshot(raft: RaftState, progress: Progress) -> None:
    """The peer needs entries that are compacted. Request a snapshot, but not for a peer that does not answer."""
    lead = raft.leadership
    assert lead is not None
    lead.wants_broadcast = True  # a lazy follower may have to take its place
    if progress.is_active:
        progress.become_snapshot(raft.log.first_index - 1)
        raft.snapshots_wanted.append(progress.id)
    else:
        progress.become_probe(paused=True)


def step_append_reply(raft: RaftState, message: AppendReply) -> None:
    """A peer stored entries durably, or its log does not match."""
    lead, log = raft.leadership, raft.log
    assert lead is not None
    progress = lead.progress.get(message.source)
    if progress is None:
        return
    progress.is_active = True
    was_recovering = progress.recovering
    if was_recovering or message.recovering:
        recovering.on_append_reply(lead, progress, message)
    if progress.is_lazy and not message.lazy:
        lead.wants_broadcast = True
    progress.is_lazy = message.lazy
    if message.rejected:
        hint = message.hint_index
        if message.hint_term:
            hint = log.conflict_hint(hint, message.hint_term)[0]
        if progress.rejected(message.index, hint + 1):
            lead.wants_broadcast = True
        return
    assert message.index <= log.last_index, "a member holds more of this term than its leader"
    has_advanced = progress.accepted(message.index) or was_recovering
    if progress.flow is not REPLICATE and _has_matched(raft, progress, message.index):
        progress.become_replicate()
        lead.wants_broadcast = True
    if has_advanced:
        if progress.match_index > log.commit:
            maybe_commit(raft)
        if progress.next_index <= log.last_index:
            lead.wants_broadcast = True
        if lead.transferee == progress.id:
            _send_timeout_now(raft, progress)


def _has_matched(raft: RaftState, progress: Progress, index: int) -> bool:
    """Whether this answer ends a probe or a snapshot."""
    if progress.flow is ProgressState.PROBE:
        return index == progress.match_index
    # The peer may have installed any snapshot: what counts is that its log reaches this one again.
    return progress.match_index + 1 >= raft.log.first_index


def step_heartbeat_reply(raft: RaftState, message: HeartbeatReply) -> None:
    """The peer is alive: send again what may have been lost, and count the answer for the waiting reads."""
    lead = raft.leadership
    assert lead is not None
    progress = lead.progress.get(message.source)
    if progress is None:
        return
    progress.is_active = True
    if progress.flow is ProgressState.PROBE:
        progress.is_paused = False
        lead.wants_broadcast = True
    elif progress.flow is REPLICATE and (progress.match_index < raft.log.last_index or progress.recovering):
        # A recovering member takes the commit index only from an append.
        progress.needs_empty_append = True
        lead.wants_broadcast = True
    if lead.transferee == progress.id:
        # The follower ignores a TimeoutNow that comes before it has applied a membership change.
        _send_timeout_now(raft, progress)
    if lead.reads.acknowledged(message.source, message.token):
        _answer_reads(raft, lead)


def step_read_index(raft: RaftState, message: ReadIndex) -> None:
    is_confirmed = message.confirms and are_majority(raft.configuration, raft.id, message.source)
    read(raft, message.source, message.token, is_confirmed=is_confirmed)


def read(raft: RaftState, node: int, token: int, *, is_confirmed: bool = False) -> bool:
    """Take a read of this or another node. False if too many reads wait: ask again later."""
    lead = raft.leadership
    assert lead is not None
    if lead.reads.count >= raft.options.reads_max:
        return False
    if is_confirmed and raft.log.commit >= lead.term_start:
        lead.reads.add_confirmed(node, token, max(raft.log.commit, lead.offered))
        _answer_reads(raft, lead)
    else:
        lead.reads.add(node, token)
        lead.wants_broadcast = True
    return True


def _answer_reads(raft: RaftState, lead: Leadership) -> None:
    for confirmed in lead.reads.take_confirmed(raft.configuration, raft.id, raft.log.commit):
        for node, token in confirmed.requests:
            if node == raft.id:
                raft.read_states.append(ReadState(token, confirmed.commit))
            else:
                note_peer_awaits_commit(raft, node, confirmed.commit)
                raft.messages.append(ReadIndexReply(raft.id, node, raft.term, token, confirmed.commit))


def broadcast_if_stalled(raft: RaftState) -> bool:
    """Whether entries wait for a majority. If they wait for too long, even lazy followers get them."""
    lead = raft.leadership
    if lead is None or not raft.awaits_commit:
        return False
    last_index = raft.log.last_index
    if any(progress.next_index <= last_index for progress in lead.peers) and is_commit_late(raft):
        lead.wants_broadcast = True
    return True


def note_peer_awaits_commit(raft: RaftState, peer: int, index: int) -> None:
    """A client of this peer waits until the entry at `index` is committed."""
    lead = raft.leadership
    progress = lead.progress.get(peer) if lead is not None else None
    if lead is None or progress is None:
        return
    progress.awaited_index = max(progress.awaited_index, index)
    if progress.is_lazy and progress.is_awaited:
        lead.wants_broadcast = True


def transfer(raft: RaftState, target: int) -> bool:
    """Transfer leadership to a voter as soon as its log is complete. Until then this leader accepts no proposals."""
    lead = raft.leadership
    if lead is None:
        return False
    progress = lead.progress.get(target)
    if progress is None or progress.recovering or not membership.is_voter(raft.configuration, target):
        return False
    if lead.transferee != target:
        lead.transferee, lead.transfer_elapsed = target, 0
        lead.wants_broadcast = True
        _send_timeout_now(raft, progress)
    return True


def _send_timeout_now(raft: RaftState, progress: Progress) -> None:
    if progress.match_index == raft.log.last_index:
        raft.messages.append(TimeoutNow(raft.id, progress.id, raft.term))


def peer_lost(raft: RaftState, peer: int) -> None:
    """The link to the peer broke: all messages in flight to it are lost, and probably its process has ended."""
    lead = raft.leadership
    progress = lead.progress.get(peer) if lead is not None else None
    if lead is None or progress is None:
        return
    progress.become_probe(paused=True)
    progress.is_active = False
    lead.reads.quickest_peers = []
    lead.wants_broadcast = True  # a lazy follower may have to take its place
    if lead.transferee == peer:
        lead.transferee = 0


def snapshot_reported(raft: RaftState, peer: int, *, ok: bool, index: int) -> None:
    """The snapshot of `index` was sent, or could not be. Go on when the peer answers, or after a heartbeat."""
    lead = raft.leadership
    progress = lead.progress.get(peer) if lead is not None else None
    if progress is not None and progress.flow is ProgressState.SNAPSHOT:
        progress.snapshot_index = max(progress.snapshot_index, index)
        progress.become_probe(paused=True, shipped=ok)


MESSAGE_HANDLERS: dict[type, Callable[..., None]] = {
    AppendReply: step_append_reply,
    HeartbeatReply: step_heartbeat_reply,
    ReadIndex: step_read_index,
}
