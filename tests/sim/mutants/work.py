"""Planted bugs that make a step long; see `tests.sim.mutants.general`. None changes what a client gets."""

from collections.abc import Iterator
from typing import Any

import pytest

from cluster.replication.steps import Steps, finish
from node.broker.queues.checkpoint.machine_rows import DirtyQueues
from node.broker.queues.engine import Engine
from node.broker.queues.fanout import enqueue
from node.broker.queues.handlers import arrival
from node.broker.queues.machine import QueueMachine
from node.broker.queues.queue_part import QueuePart
from node.session.forwarding import dead_lettering

Patch = pytest.MonkeyPatch


def _without_pauses(patch: Patch, owner: type, name: str) -> None:
    original = getattr(owner, name)

    def at_once(*arguments: Any) -> Steps[Any]:
        yield from ()
        return finish(original(*arguments))

    patch.setattr(owner, name, at_once)


def step_of_a_fanout_counts_queues_but_not_messages(patch: Patch) -> None:
    def by_step(queues: list[Any], _count: int) -> Iterator[list[Any]]:
        size = arrival.STEP_QUEUES_MAX
        return (queues[at : at + size] for at in range(0, len(queues), size))

    patch.setattr(enqueue, "by_step", by_step)


def entry_is_one_step(patch: Patch) -> None:
    _without_pauses(patch, QueueMachine, "apply_in_steps")


def timers_of_all_queues_fire_in_one_step(patch: Patch) -> None:
    _without_pauses(patch, Engine, "catch_up")


def sessions_of_a_node_end_in_one_step(patch: Patch) -> None:
    _without_pauses(patch, QueuePart, "origin_gone")


def checkpoint_is_one_step(patch: Patch) -> None:
    patch.setattr(DirtyQueues, "early_rows", lambda *_: [])


def checkpoint_is_rewritten_in_one_step(patch: Patch) -> None:
    patch.setattr(QueueMachine, "all_rows_by_step", lambda machine: iter([machine.checkpoint(full=True)]))


def state_is_loaded_in_one_step(patch: Patch) -> None:
    _without_pauses(patch, QueuePart, "restore")


def dead_letters_of_a_queue_are_sent_in_one_step(patch: Patch) -> None:
    original = dead_lettering.DeadLetterForwarder.forward

    def forward(*arguments: Any) -> None:
        with patch.context() as unbounded:
            unbounded.setattr(dead_lettering, "IN_FLIGHT_MAX", 1 << 30)
            unbounded.setattr(dead_lettering, "STEP_WORK_MAX", 1 << 30)
            original(*arguments)

    patch.setattr(dead_lettering.DeadLetterForwarder, "forward", forward)


MUTANTS: list[tuple[Any, int]] = [
    (step_of_a_fanout_counts_queues_but_not_messages, 3),
    (entry_is_one_step, 3),
    (timers_of_all_queues_fire_in_one_step, 2),
    (sessions_of_a_node_end_in_one_step, 6),
    (checkpoint_is_one_step, 1),
    (checkpoint_is_rewritten_in_one_step, 1),
    (state_is_loaded_in_one_step, 1),
]
JOB_MUTANTS: list[tuple[Any, int]] = [(dead_letters_of_a_queue_are_sent_in_one_step, 1)]
for _mutant, _ in MUTANTS + JOB_MUTANTS:
    _mutant.found_as = "long step"
