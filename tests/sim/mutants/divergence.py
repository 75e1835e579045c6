"""Planted bugs that let one replica drift away from the others; see `tests.sim.mutants.general`.

The simulator itself compares all replicas after each entry and would find these at once. Here it is made blind to
that, so that only the broker's own consistency check can detect it.
"""

from collections.abc import Callable
from typing import Any

import pytest

from cluster.replication.group import Group
from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import finish
from node.broker.metadata import machine as topology
from node.broker.metadata.changes import ChangeKind
from node.broker.queues.commands import CommandKind, framing
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state import lane
from tests.sim import run
from tests.sim.checks.queues import QueueChecks
from tests.sim.mutants.general import without_effects

Patch = pytest.MonkeyPatch

DRIFTING = 2
"""The node that is wrong."""
FOUND = f"wrong=({DRIFTING},)"
"""What the others say of it."""


def _plant(patch: Patch, owner: Any, name: str, mutated: Callable[..., Any]) -> None:
    """Replace a name while the node that is wrong applies its log."""
    original = Group.collect

    def collect(group: Any, *rest: Any) -> None:
        with pytest.MonkeyPatch.context() as once:
            if group.node == DRIFTING:
                once.setattr(owner, name, mutated)
            original(group, *rest)

    patch.setattr(QueueChecks, "check", lambda *_: None)
    patch.setattr(run, "RelayChecks", lambda _: None)
    patch.setattr(Group, "collect", collect)


def _pass_over(patch: Patch, kind: CommandKind, is_passed_over: Callable[[ApplyContext], bool]) -> None:
    """The node that is wrong does not carry out some commands."""
    original, frames = QueueMachine.apply_in_steps, framing.frames

    def apply(machine: Any, meta: ApplyContext, *data: Any) -> Any:
        yield from ()
        with pytest.MonkeyPatch.context() as once:
            if is_passed_over(meta):
                once.setattr(
                    framing, "frames", lambda *data: [each for each in frames(*data) if each[0] != kind]
                )
            return finish(original(machine, meta, *data))

    _plant(patch, QueueMachine, "apply_in_steps", apply)


def a_message_is_lost_on_one_replica(patch: Patch) -> None:
    """Now and then a run does not come into a queue."""
    _pass_over(patch, CommandKind.ENQUEUE, lambda meta: meta.index % 5 == 0)


def settling_depends_on_who_is_connected_here(patch: Patch) -> None:
    """A replica forgets messages only if its own node had the consumer."""
    _pass_over(patch, CommandKind.SETTLE, lambda meta: meta.origin != DRIFTING)


def returns_are_not_counted_on_one_replica(patch: Patch) -> None:
    """What comes back is as if it had never been delivered: the number of messages is right."""
    _plant(patch, lane, "attempted", lambda run, *_: run)


def sessions_of_a_node_that_is_gone_stay_on_one_replica(patch: Patch) -> None:
    """The end of a process has no effect there."""
    _plant(patch, QueueMachine, "origin_gone_in_steps", without_effects)


def a_deleted_queue_stays_in_one_topology(patch: Patch) -> None:
    """One node goes on routing to it."""
    original = topology.decode_commands

    def decode(data: bytes, offset: int) -> Any:
        return [each for each in original(data, offset) if each[0] != ChangeKind.DELETE_QUEUE]

    _plant(patch, topology, "decode_commands", decode)


MUTANTS: list[tuple[Any, int]] = [
    (a_message_is_lost_on_one_replica, 2),
    (settling_depends_on_who_is_connected_here, 1),
    (returns_are_not_counted_on_one_replica, 1),
    (sessions_of_a_node_that_is_gone_stay_on_one_replica, 1),
    (a_deleted_queue_stays_in_one_topology, 2),
]
"""As those of `tests.sim.mutants.general`."""
