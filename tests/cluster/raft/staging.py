"""Brings members of a group into a known state, and collects their answers."""

from cluster.raft.membership import Operation
from cluster.raft.ready import Role
from cluster.raft.rpc import AppendEntries, AppendReply
from cluster.types import Entry, EntryKind
from tests.cluster.raft.network import Member, Network

VOTER, LEARNER, REMOVE = Operation.ADD_VOTER, Operation.ADD_LEARNER, Operation.REMOVE


def entry(index: int, term: int, data: bytes = b"x") -> Entry:
    """An entry of a batch."""
    return Entry(index, term, EntryKind.BATCH, 0, data)


def append(
    term: int, previous: tuple[int, int], *entries: Entry, commit: int = 0, source: int = 2
) -> AppendEntries:
    """An append to member 1 after (index, term)."""
    return AppendEntries(source, 1, term, previous[0], previous[1], commit, entries)


def with_log(member: Member, *terms: int) -> None:
    """Give a member entries of these terms, durably, as from a leader of the last of them."""
    before = 0
    for index, term in enumerate(terms, 1):
        member.raft.step(append(term, (index - 1, before), entry(index, term)))
        before = term
    member.pump()
    member.persist()
    member.outbox.clear()
    member.raft.become_follower(member.raft.term, 0)


def role(member: Member) -> Role:
    """The member's role just now."""
    return member.raft.role


def answers(member: Member) -> list[object]:
    """All that the member sends once everything is durable."""
    member.pump()
    member.persist()
    sent, member.outbox = member.outbox, []
    return list(sent)


def proposed(voters: int = 3, learners: tuple[int, ...] = ()) -> Network:
    """All members have the entry `x`, and none has it durably. No reply to it reaches the leader."""
    group = Network(voters, learners)
    group.elect(1).propose(b"x")
    group.is_cut = lambda message: isinstance(message, AppendReply)
    exchange(group)
    return group


def exchange(group: Network) -> None:
    group.pump()
    while group.deliver():
        group.pump()
