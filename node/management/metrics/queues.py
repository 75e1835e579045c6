"""The metrics of each queue. Only the leader of its group exports a queue, so sums over all nodes are correct."""

from collections.abc import Callable, Collection, Iterable
from operator import attrgetter
from typing import Any, Final, NamedTuple, TypeVar

from node.broker.queues.machine import QueueMachine
from node.broker.queues.ordering.summary import OrderSummary
from node.broker.queues.replay.summary import HistorySummary
from node.core import NodeCore
from node.management.metrics.exposition import Column, Parts, label, series
from node.management.stats.totals import led_queues
from node.system.cooperative import map_cooperatively

T = TypeVar("T")


class Counts(NamedTuple):
    """What every queue has. The messages of a stream wait for nobody, and do not count."""

    ready: int
    unacked: int
    consumers: int
    delayed: int
    dead_letters: int


READY: Final = Column[Counts]("queue_messages_ready", "Messages ready for delivery.", attrgetter("ready"))
UNACKED: Final = Column[Counts](
    "queue_messages_unacked", "Messages delivered and not yet acknowledged.", attrgetter("unacked")
)
MESSAGES: Final = Column[Counts](
    "queue_messages", "Ready and unacknowledged messages.", lambda each: each.ready + each.unacked
)
CONSUMERS: Final = Column[Counts]("queue_consumers", "Consumers.", attrgetter("consumers"))
DELAYED: Final = Column[Counts](
    "queue_messages_delayed", "Delayed messages that are not due yet.", attrgetter("delayed")
)
DEAD_LETTERS: Final = Column[Counts](
    "queue_dead_letters", "Dead letters that no target queue has accepted yet.", attrgetter("dead_letters")
)

WARREN: Final = (READY, UNACKED, DELAYED, DEAD_LETTERS, CONSUMERS)
RABBITMQ: Final = (READY, UNACKED, MESSAGES, CONSUMERS)
DETAILED: Final = {
    "queue_coarse_metrics": (READY, UNACKED, MESSAGES),
    "queue_consumer_count": (CONSUMERS,),
    "queue_metrics": (CONSUMERS,),
}
"""The families of `/metrics/detailed`, by RabbitMQ's names."""
HISTORY: Final[tuple[Column[HistorySummary], ...]] = (
    Column(
        "queue_messages_retained", "Acknowledged messages that can be replayed.", lambda each: each.messages
    ),
    Column(
        "queue_oldest_retained_timestamp_seconds",
        "When the oldest was acknowledged, or 0.",
        lambda each: (each.oldest_ms or 0) / 1000,
    ),
    Column(
        "queue_messages_replaying",
        "Retained messages that a replay has yet to deliver.",
        lambda each: each.replay.remaining if each.replay and each.replay.state == "running" else 0,
    ),
)
"""Only of queues that retain acknowledged messages."""
ORDERED: Final[tuple[Column[OrderSummary], ...]] = (
    Column(
        "queue_busy_keys",
        "Keys with a message that is unacknowledged or waits for a retry.",
        lambda each: each.busy_keys,
    ),
    Column(
        "queue_messages_waiting_for_key",
        "Ready messages that were passed over, as their key was busy.",
        lambda each: each.messages_waiting,
    ),
    Column(
        "queue_oldest_busy_key_timestamp_seconds",
        "Since when the slowest key has been at one message, or 0.",
        lambda each: (each.oldest_since_ms or 0) / 1000,
    ),
)
"""Only of queues with x-order-by. Clients choose the keys, so none is a label."""


def _counts(machine: QueueMachine, uid: int) -> Counts:
    return Counts(*machine.backlog(uid), *machine.waiting(uid))


async def lines(
    core: NodeCore,
    prefix: str,
    columns: Iterable[Column[Any]],
    vhosts: Collection[str] | None = None,
    read: Callable[[QueueMachine, int], Any] = _counts,
) -> Parts:
    """The series of `columns` for the `rows`."""
    async for part in series(prefix, columns, await rows(core, vhosts, read)):
        yield part


async def rows(
    core: NodeCore, vhosts: Collection[str] | None, read: Callable[[QueueMachine, int], T | None]
) -> list[tuple[str, T]]:
    """The labels of each queue that this node leads in `vhosts` (None: all), with what `read` finds, if anything."""
    found: list[tuple[str, T]] = []

    def note(queue: tuple[QueueMachine, int]) -> None:
        record = core.metadata.topology.queue_by_uid(queue[1])
        if record is not None and (vhosts is None or record.vhost in vhosts) and (row := read(*queue)):
            found.append((f"{label('vhost', record.vhost)},{label('queue', record.name)}", row))

    await map_cooperatively(note, led_queues(core))
    return found
