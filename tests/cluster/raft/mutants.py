"""Planted bugs, each a mistake that real Raft cores had: the simulation has to notice every one of them.

Each mutant is a function that breaks the core through `patch`; a test then looks for a seed that tells.
"""

from collections.abc import Callable
from typing import Any

import pytest

from cluster.raft import candidate, commit_offers, core, follower, leader, recovering
from cluster.raft.log import RaftLog
from cluster.raft.quorum import joint_value, majority_value
from cluster.raft.read_index import ReadRounds
from cluster.raft.ready import Role
from cluster.raft.rpc import AppendEntries, AppendReply, Heartbeat, InstallSnapshot, RequestVote

Patch = pytest.MonkeyPatch
Mutant = Callable[[Patch], None]


def after(patch: Patch, owner: Any, name: str, change: Callable[..., None]) -> None:
    """Run `change` with the same arguments after the original function."""
    original = getattr(owner, name)

    def mutated(*args: Any, **kwargs: Any) -> Any:
        result = original(*args, **kwargs)
        change(*args)
        return result

    patch.setattr(owner, name, mutated)


def append_is_acknowledged_before_it_is_durable(patch: Patch) -> None:
    def acknowledge(raft: Any, index: int) -> None:
        raft.messages.append(AppendReply(raft.id, raft.leader, raft.term, index))

    patch.setattr(follower, "acknowledge", acknowledge)


def vote_leaves_before_it_is_durable(patch: Patch) -> None:
    def hurry(raft: Any, message: Any) -> None:
        raft.messages.append(raft.messages_after_persist.pop())

    after(patch, candidate, "step_request_vote", hurry)
    for steps in core.HANDLERS_BY_ROLE.values():
        patch.setitem(steps, RequestVote, candidate.step_request_vote)


def vote_is_forgotten_at_restart(patch: Patch) -> None:
    after(patch, core.Raft, "__init__", lambda raft, *_: setattr(raft, "voted_for", 0))


def entry_of_an_older_term_is_committed_by_counting(patch: Patch) -> None:
    def elected(raft: Any) -> None:
        raft.leadership.term_start = 0

    after(patch, leader, "become_leader", elected)


def leader_counts_itself_before_its_write_is_durable(patch: Patch) -> None:
    def commit(raft: Any) -> None:
        matches = {progress.id: progress.match_index for progress in raft.leadership.peers}
        matches[raft.id] = raft.log.last_index
        index = majority_value(raft.configuration.voters, matches)
        if index >= raft.leadership.term_start and raft.log.commit_to(index):
            raft.leadership.wants_broadcast = True

    patch.setattr(leader, "maybe_commit", commit)


def learners_are_counted(patch: Patch) -> None:
    original = joint_value

    def everybody(voters: Any, outgoing: Any, values: Any) -> int:
        return original(tuple(sorted(values)), outgoing, values)

    patch.setattr(leader, "joint_value", everybody)


def old_majority_is_not_asked_in_a_joint_change(patch: Patch) -> None:
    patch.setattr(leader, "joint_value", lambda voters, outgoing, values: majority_value(voters, values))


def truncation_does_not_lower_persisted(patch: Patch) -> None:
    original = RaftLog.truncate

    def truncate(log: Any, index: int) -> None:
        before = log.persisted
        original(log, index)
        log.persisted = before

    patch.setattr(RaftLog, "truncate", truncate)


def late_write_vouches_for_overwritten_entries(patch: Patch) -> None:
    take_unwritten, on_persisted = RaftLog.take_unwritten, RaftLog.on_persisted
    last_of: dict[tuple[Any, int], int] = {}

    def take(log: Any, number: int) -> Any:
        last_of[log, number] = log.last_index
        return take_unwritten(log, number)

    def persisted(log: Any, number: int) -> bool:
        before = log.persisted
        on_persisted(log, number)
        log.persisted = max(log.persisted, last_of.get((log, number), 0))
        return bool(log.persisted > before)

    patch.setattr(RaftLog, "take_unwritten", take)
    patch.setattr(RaftLog, "on_persisted", persisted)


def follower_commits_what_the_leader_did_not_send(patch: Patch) -> None:
    def commit(raft: Any, message: Any) -> None:
        raft.log.commit_to(min(message.leader_commit, raft.log.last_index))

    after(patch, follower, "step_append", commit)
    for role in core.HANDLERS_BY_ROLE.values():
        if AppendEntries in role:
            patch.setitem(role, AppendEntries, _followed(follower.step_append, role))


def _followed(step: Callable[..., None], role: Any) -> Callable[..., None]:
    if role is core.HANDLERS_BY_ROLE[Role.FOLLOWER]:
        return step

    def conceded(raft: Any, message: Any) -> None:
        raft.become_follower(raft.term, message.source)
        step(raft, message)

    return conceded


def late_append_truncates_what_matches(patch: Patch) -> None:
    def accept(log: Any, prev_index: int, entries: Any) -> None:
        if prev_index < log.last_index:
            log.truncate(prev_index + 1)
        log.append(entries)

    patch.setattr(RaftLog, "accept", accept)


def reads_are_answered_before_the_terms_first_commit(patch: Patch) -> None:
    original = leader.broadcast

    def broadcast(raft: Any) -> None:
        lead = raft.leadership
        before, lead.term_start = lead.term_start, 0
        original(raft)
        lead.term_start = before

    patch.setattr(leader, "broadcast", broadcast)


def reads_are_answered_without_asking_anybody(patch: Patch) -> None:
    original = ReadRounds.take_confirmed

    def take(reads: Any, configuration: Any, leading: int, commit: int) -> Any:
        for node in range(1, 10):
            reads.acknowledged(node, reads.number)
        return original(reads, configuration, leading, commit)

    patch.setattr(ReadRounds, "take_confirmed", take)


def confirmed_read_ignores_offers(patch: Patch) -> None:
    original = leader.read

    def read(raft: Any, node: int, token: int, *, is_confirmed: bool = False) -> bool:
        lead = raft.leadership
        before, lead.offered = lead.offered, 0
        has_pubrec = original(raft, node, token, is_confirmed=is_confirmed)
        lead.offered = before
        return has_pubrec

    patch.setattr(leader, "read", read)


def several_changes_are_in_flight(patch: Patch) -> None:
    original = leader.propose_membership

    def propose(raft: Any, change: Any) -> Any:
        if raft.leadership is not None:
            raft.leadership.pending_change_index = 0
        return original(raft, change)

    patch.setattr(leader, "propose_membership", propose)


def snapshot_brings_no_configuration(patch: Patch) -> None:
    original = follower.step_snapshot

    def step(raft: Any, message: Any) -> None:
        before = raft.configuration
        original(raft, message)
        raft.configuration = before

    patch.setitem(follower.MESSAGE_HANDLERS, InstallSnapshot, step)
    patch.setitem(core.HANDLERS_BY_ROLE[Role.FOLLOWER], InstallSnapshot, step)


def own_vote_counts_before_it_is_durable(patch: Patch) -> None:
    def count(raft: Any) -> None:
        candidate.record_vote(raft, raft.id, granted=True)

    after(patch, candidate, "become_candidate", count)


def heartbeat_commits_what_the_member_may_not_have(patch: Patch) -> None:
    def beat(raft: Any) -> None:
        for message in raft.messages:
            if isinstance(message, Heartbeat):
                message.leader_commit = raft.log.commit

    after(patch, leader, "tick", beat)
    after(patch, leader, "broadcast", beat)


def any_log_gets_the_vote(patch: Patch) -> None:
    patch.setattr(RaftLog, "is_up_to_date", lambda log, last_index, last_term: True)


def term_changes_keep_the_old_vote(patch: Patch) -> None:
    original = core.Raft.become_follower

    def become(raft: Any, term: int, leader: int) -> None:
        before = raft.voted_for
        original(raft, term, leader)
        raft.voted_for = before if leader == 0 else 0

    patch.setattr(core.Raft, "become_follower", become)


def vote_is_given_anew_after_stepping_down(patch: Patch) -> None:
    after(patch, core.Raft, "become_follower", lambda raft, *_: setattr(raft, "voted_for", 0))


def commit_is_left_out_beside_entries(patch: Patch) -> None:
    original = core.Raft.ready

    def ready(raft: Any) -> Any:
        raft.stored = raft.stored._replace(commit=raft.log.commit)
        return original(raft)

    patch.setattr(core.Raft, "ready", ready)


# -- recovering members -----------------------------------------------------------------------------------


def _trusting(patch: Patch, module: Any, name: str) -> None:
    """One function takes recovering members for whole."""
    original = getattr(module, name)

    def trust(raft: Any, *args: Any, **kwargs: Any) -> Any:
        before, raft.recovering = raft.recovering, False
        try:
            return original(raft, *args, **kwargs)
        finally:
            raft.recovering = before

    patch.setattr(module, name, trust)
    for steps in core.HANDLERS_BY_ROLE.values():
        for kind, step in steps.items():
            if step is original:
                patch.setitem(steps, kind, trust)


def lost_disk_goes_unnoticed(patch: Patch) -> None:
    after(patch, core.Raft, "__init__", lambda raft, *_: setattr(raft, "recovering", False))


def recovering_member_votes(patch: Patch) -> None:
    _trusting(patch, candidate, "step_request_vote")


def recovering_member_campaigns(patch: Patch) -> None:
    _trusting(patch, candidate, "can_campaign")


def recovering_member_is_counted(patch: Patch) -> None:
    _trusting(patch, follower, "acknowledge")


def recovering_member_confirms_reads(patch: Patch) -> None:
    _trusting(patch, follower, "step_heartbeat")


def doubt_ends_with_whatever_is_applied(patch: Patch) -> None:
    after(patch, core.Raft, "on_applied", lambda raft, _: recovering.finish(raft))


def doubt_ends_with_a_leader(patch: Patch) -> None:
    after(patch, core.Raft, "on_leader_message", lambda raft, _: recovering.finish(raft))


def commit_is_offered_before_the_leader_is_durable(patch: Patch) -> None:
    def offer(raft: Any, progress: Any) -> int:
        before, raft.log.persisted = raft.log.persisted, raft.log.last_index
        index = commit_offers.offer_for(raft, progress)
        raft.log.persisted = before
        return index

    patch.setattr(leader, "offer_for", offer)


def commit_is_offered_without_a_majority(patch: Patch) -> None:
    patch.setattr(
        leader, "offer_for", lambda raft, progress: min(raft.log.persisted, progress.next_index - 1)
    )


def offer_is_taken_before_the_follower_is_durable(patch: Patch) -> None:
    patch.setattr(follower, "commit_offered", lambda raft: raft.log.commit_to(raft.commit_offer))


def reads_ignore_offers(patch: Patch) -> None:
    after(patch, core.Raft, "ready", lambda raft: raft.is_leader and setattr(raft.leadership, "offered", 0))


MUTANTS: list[tuple[Mutant, int]] = [
    (commit_is_offered_before_the_leader_is_durable, 13),
    (commit_is_offered_without_a_majority, 1),
    (offer_is_taken_before_the_follower_is_durable, 4),
    (reads_ignore_offers, 41),
    (lost_disk_goes_unnoticed, 9),
    (recovering_member_votes, 10),
    (recovering_member_campaigns, 120),
    (recovering_member_is_counted, 2165),
    (recovering_member_confirms_reads, 47),
    (doubt_ends_with_whatever_is_applied, 690),
    (doubt_ends_with_a_leader, 10),
    (append_is_acknowledged_before_it_is_durable, 1),
    (vote_leaves_before_it_is_durable, 1),
    (vote_is_forgotten_at_restart, 36),
    (entry_of_an_older_term_is_committed_by_counting, 5),
    (leader_counts_itself_before_its_write_is_durable, 7),
    (learners_are_counted, 1),
    (old_majority_is_not_asked_in_a_joint_change, 22),
    (truncation_does_not_lower_persisted, 5),
    (late_write_vouches_for_overwritten_entries, 5),
    (follower_commits_what_the_leader_did_not_send, 5),
    (late_append_truncates_what_matches, 9),
    (reads_are_answered_before_the_terms_first_commit, 14),
    (reads_are_answered_without_asking_anybody, 34),
    (confirmed_read_ignores_offers, 45),
    (several_changes_are_in_flight, 57),
    (snapshot_brings_no_configuration, 28),
    (own_vote_counts_before_it_is_durable, 1),
    (heartbeat_commits_what_the_member_may_not_have, 5),
    (any_log_gets_the_vote, 16),
    (term_changes_keep_the_old_vote, 2),
    (vote_is_given_anew_after_stepping_down, 25),
    (commit_is_left_out_beside_entries, 316),
]
"""The mutants, each with a seed that told once: tried first, so that the test is quick."""
