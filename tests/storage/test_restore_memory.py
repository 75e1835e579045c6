"""A node starts with the memory in which it ran: it never holds the rows of a group beside the state that they make."""

import tracemalloc
from collections.abc import Callable

import pytest

from cluster.ports import GroupWrite
from cluster.replication import checkpoint
from cluster.replication.checkpoint import GroupState
from cluster.types import HardState, SnapshotMeta
from node.broker.queues.machine import QueueMachine
from node.broker.queues.mqtt.retained import RetainedMessage
from tests.storage.conftest import FIRST, Harness

COUNT, SIZE_BYTES = 100, 65_000


def retain(machine: QueueMachine, number: int) -> None:
    machine.mqtt.retained.put(1, f"t/{number}", RetainedMessage(bytes(SIZE_BYTES), 0))


def leave_will(machine: QueueMachine, number: int) -> None:
    machine.mqtt.sessions.create(1, f"c{number}", "guest", 1).will = bytes(SIZE_BYTES)


@pytest.mark.parametrize("add", [retain, leave_will])
def test_large_rows_are_freed_as_they_are_decoded(
    harness: Harness, add: Callable[[QueueMachine, int], None]
) -> None:
    machine = QueueMachine(1)
    for number in range(COUNT):
        add(machine, number)
    write = GroupWrite(
        1, hard_state=HardState(1, 1, 0), checkpoint=SnapshotMeta(0, 0, 0, FIRST, machine.version)
    )
    write.checkpoint_rows = checkpoint.changed_rows(GroupState(machine))
    harness.write(write)
    store = harness.reopen().store
    restored = QueueMachine(1)
    tracemalloc.start()
    try:
        checkpoint.restore(store.rows(1), 0, GroupState(restored))
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert restored.state_bytes() == machine.state_bytes()
    assert peak_bytes < 1.25 * COUNT * SIZE_BYTES
