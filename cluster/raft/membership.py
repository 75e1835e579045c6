"""Membership changes by joint consensus (Raft 6). A change is in force from the moment when its entry is applied.

A change is a list of operations. If it alters at most one voter, it takes one step. Otherwise the group first enters
the joint configuration, in which both majorities must agree. The leader then proposes a second entry by itself, with
which the group leaves this configuration.

Because a change waits until its entry is applied, a change that is truncated was never in force. A log has at most one
change that is not applied (see leader.propose_membership). So all members compute the same configuration from the same
earlier one.
"""

import struct
from dataclasses import dataclass
from enum import IntEnum

from cluster.types import Configuration

OPERATION_LAYOUT = struct.Struct(">BI")


class Operation(IntEnum):
    """What to do with a node. The numbers stand in the log, so they never change."""

    ADD_VOTER = 1  # also: promote a learner
    ADD_LEARNER = 2  # also: demote a voter
    REMOVE = 3
    RESET = 4  # only as the first operation: the node is the only member, whatever was before (forced.py)


@dataclass(slots=True, frozen=True)
class MembershipChange:
    """Operations in order, as (operation, node id). An empty list means: leave the joint configuration."""

    operations: tuple[tuple[Operation, int], ...] = ()


LEAVE_JOINT = MembershipChange()


class MembershipRefused(Exception): ...


def encode_change(change: MembershipChange) -> bytes:
    """Write a change as the data of a MEMBERSHIP entry: for each operation its number as u8 and the node id as u32."""
    return b"".join([OPERATION_LAYOUT.pack(operation, node) for operation, node in change.operations])


def decode_change(data: bytes) -> MembershipChange:
    """Read the data of a MEMBERSHIP entry. Raises ValueError or struct.error if the data are not a change."""
    return MembershipChange(
        tuple((Operation(code), node) for code, node in OPERATION_LAYOUT.iter_unpack(data))
    )


def apply_change(configuration: Configuration, change: MembershipChange) -> Configuration:
    """Return the configuration after the change.

    Raises:
        MembershipRefused: the change ends a joint configuration and there is none, or it comes during a joint
            configuration, or it would leave no voter.
    """
    if not change.operations:
        return _leave_joint(configuration)
    if change.operations[0][0] is Operation.RESET:
        (_, voter), *others = change.operations
        return Configuration((voter,), tuple(sorted({node for _, node in others} - {voter})))
    if configuration.outgoing:
        raise MembershipRefused("a joint change is in progress")
    voters, learners = list(configuration.voters), list(configuration.learners)
    for operation, node in change.operations:
        for members in (voters, learners):
            if node in members:
                members.remove(node)
        if operation is Operation.ADD_VOTER:
            voters.append(node)
        elif operation is Operation.ADD_LEARNER:
            learners.append(node)
    if not voters:
        raise MembershipRefused("no voter would be left")
    before = configuration.voters
    differing = [node for node in sorted({*before, *voters}) if (node in before) != (node in voters)]
    if len(differing) <= 1:
        return Configuration(tuple(sorted(voters)), tuple(sorted(learners)))
    # A node is never a voter and a learner at once. A demoted voter becomes a learner when the joint configuration
    # ends.
    return Configuration(
        voters=tuple(sorted(voters)),
        learners=tuple(sorted(node for node in learners if node not in before)),
        outgoing=before,
        learners_next=tuple(sorted(node for node in learners if node in before)),
        auto_leave=True,
    )


def _leave_joint(configuration: Configuration) -> Configuration:
    if not configuration.outgoing:
        raise MembershipRefused("no joint change is in progress")
    return Configuration(
        configuration.voters, tuple(sorted((*configuration.learners, *configuration.learners_next)))
    )


def members(configuration: Configuration) -> list[int]:
    """All nodes that get the log, ascending."""
    return sorted({*configuration.voters, *configuration.outgoing, *configuration.learners})


def is_voter(configuration: Configuration, node: int) -> bool:
    """Whether the node's vote counts, in the new majority or in the old one."""
    return node in configuration.voters or node in configuration.outgoing
