"""What no client can see or cause in a `Loopback`: submitted runs, read-ahead and unreadable entries."""

from cluster.interfaces import RepairPending
from node.broker.queues.commands import CommandKind, MessageOptions
from node.broker.queues.commands.publishing import decode_enqueue, decode_enqueue_with
from node.broker.queues.state.consumer import read_ahead_count
from tests.session.client import Client
from tests.session.loopback import Loopback


def total_read_ahead(broker: Loopback) -> int:
    queues = [queue for machine in broker.machines.values() for queue in machine._queues.values()]
    return sum(read_ahead_count(queue.consumers.reading_ahead.values()) for queue in queues)


def damaged(broker: Loopback, client: Client) -> int:
    """The group of q, whose entries cannot be read from now on."""
    record = broker.metadata.topology.queue("/", "q")
    assert record is not None
    broker.damaged[record.group] = RepairPending
    client.take()
    return record.group


def submitted_runs(broker: Loopback) -> list[tuple[int, MessageOptions | None]]:
    """Count and options of each enqueue that this node has submitted since the last call."""
    found: list[tuple[int, MessageOptions | None]] = []
    for _, data in broker.commands:
        if data[0] == CommandKind.ENQUEUE:
            found.append((decode_enqueue(data, 5, len(data))[1], None))
        elif data[0] in (CommandKind.ENQUEUE_WITH, CommandKind.ENQUEUE_COLUMNS):
            _, count, _, options = decode_enqueue_with(data, 5, len(data))
            found.append((count, options))
    broker.commands.clear()
    return found
