"""What the store holds in memory neither keeps a node from starting, nor a memory alarm from ending."""

import tracemalloc
from collections.abc import Callable

import pytest

from cluster.interfaces import GroupWrite
from cluster.replication import checkpoint
from cluster.replication.checkpoint import GroupState
from cluster.types import HardState, SnapshotMeta
from node.broker.queues.machine import QueueMachine
from node.broker.queues.mqtt.retained import RetainedMessage
from node.broker.queues.mqtt.state import MqttState
from node.runtime.resource_alarms import reclaim_memory
from tests.broker.queues.whole_state import state_bytes
from tests.storage.conftest import FIRST, Harness, entries

COUNT, SIZE_BYTES = 100, 65_000


def retain(machine: QueueMachine, number: int) -> None:
    machine.state_of(MqttState).retained.put(1, f"t/{number}", RetainedMessage(bytes(SIZE_BYTES), 0))


def leave_will(machine: QueueMachine, number: int) -> None:
    machine.state_of(MqttState).sessions.create(1, f"c{number}", "guest", 1).will = bytes(SIZE_BYTES)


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
    assert state_bytes(restored) == state_bytes(machine)
    assert peak_bytes < 1.25 * COUNT * SIZE_BYTES


def test_memory_alarm_frees_cached_entries_and_unflushed_rows(harness: Harness) -> None:
    log, row = entries(1, 5, bytes(SIZE_BYTES), 1), (b"key", bytes(SIZE_BYTES))
    write = GroupWrite(
        1, entries=log, hard_state=HardState(1, 1, 4), checkpoint=SnapshotMeta(4, 1, 0, FIRST, 1)
    )
    write.checkpoint_rows = [row]
    harness.write(write)
    store = harness.store
    assert (store.entry(1, 1) is log[0], next(store.rows(1))[1] is row[1]) == (True, True)
    reclaim_memory(store, harness.writer)
    while store.view(1).journal_bytes():
        harness.run()
    assert (store.entry(1, 1) is log[0], next(store.rows(1))[1] is row[1]) == (False, False)
    assert (store.entry(1, 1), list(store.rows(1))) == (log[0], [row])
