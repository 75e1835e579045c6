"""Shrinks the blocks of a queue's state, and shows all that must not depend on their size."""

import pytest

from node.broker.queues import browse
from node.broker.queues.browse import START_POSITION, MessageState
from node.broker.queues.handlers import admission, reconfigure
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state import dead_letter_outbox, delayed, lane, queue, refcounts, returned
from tests.broker.queues.whole_state import state_bytes

Q = 7


def use_tiny_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    """So that a few messages reach all boundaries."""
    for module in (lane, queue, delayed, admission, returned):
        monkeypatch.setattr(module, "BLOCK_RUNS", 3)
    monkeypatch.setattr(dead_letter_outbox, "RUNS_PER_BLOCK", 2)
    monkeypatch.setattr(refcounts, "PACK_ENTRIES_MIN", 1)
    monkeypatch.setattr(refcounts, "COUNTED_RUNS_MAX", 2)
    monkeypatch.setattr(reconfigure, "BACKFILL_RUNS_MAX", 4)


def seen(machine: QueueMachine, state: MessageState) -> list[browse.BrowsedRun]:
    return [one for step in machine.browse(Q, state, START_POSITION) for one in step]


def view(machine: QueueMachine) -> object:
    return (
        state_bytes(machine),
        machine.checksums(0, 9),
        dict(machine.live()),
        machine.stored_bytes(Q),
        machine.counts(Q),
        machine.waiting(Q),
        seen(machine, MessageState.READY),
        seen(machine, MessageState.DELAYED),
    )
