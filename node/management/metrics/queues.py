"""Per-queue metrics, rendered in batches so that 10,000 queues do not block the event loop.

Only the leader of its group exports a queue, so sums over all nodes are correct.
"""

from collections.abc import AsyncIterator, Callable, Collection
from operator import itemgetter
from typing import Final, NamedTuple

from node.broker.queues.machine import QueueMachine
from node.core import NodeCore
from node.management.stats.totals import count, led_queues
from node.system.cooperative import filter_cooperatively, map_cooperatively, yield_if_due

BATCH_LINES: Final = 100

_NOT_UTF8 = {0xDC00 + byte: f"\\\\x{byte:02x}" for byte in range(0x80, 0x100)}
"""A name may have such bytes, and a label may not."""
LABEL_ESCAPES: Final = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"}) | _NOT_UTF8


class Column(NamedTuple):
    """A per-queue gauge: its name without the prefix, its help text, and a getter by queue uid."""

    name: str
    help: str
    read: Callable[[QueueMachine, int], int]


READY: Final = Column(
    "queue_messages_ready", "Messages ready for delivery.", lambda m, uid: m.backlog(uid)[0]
)
UNACKED: Final = Column(
    "queue_messages_unacked", "Messages delivered and not yet acknowledged.", lambda m, uid: m.backlog(uid)[1]
)
MESSAGES: Final = Column(
    "queue_messages", "Ready and unacknowledged messages.", lambda m, uid: sum(m.backlog(uid)[:2])
)
CONSUMERS: Final = Column("queue_consumers", "Consumers.", lambda m, uid: m.backlog(uid)[2])
DELAYED: Final = Column(
    "queue_messages_delayed", "Delayed messages that are not due yet.", lambda m, uid: m.waiting(uid)[0]
)
DEAD_LETTERS: Final = Column(
    "queue_dead_letters",
    "Dead letters that no target queue has accepted yet.",
    lambda m, uid: m.waiting(uid)[1],
)

WARREN: Final = (READY, UNACKED, DELAYED, DEAD_LETTERS, CONSUMERS)
RABBITMQ: Final = (READY, UNACKED, MESSAGES, CONSUMERS)
DETAILED: Final = {
    "queue_coarse_metrics": (READY, UNACKED, MESSAGES),
    "queue_consumer_count": (CONSUMERS,),
    "queue_metrics": (CONSUMERS,),
}
"""The families of `/metrics/detailed`, by RabbitMQ's names."""


async def totals(core: NodeCore) -> dict[str, int]:
    """The sums of `RABBITMQ` over the queues that this node leads, and their number."""
    ready, unacked, consumers, queues = await count(led_queues(core))
    values = (ready, unacked, ready + unacked, consumers)
    return {"queues": queues, **{column.name: total for column, total in zip(RABBITMQ, values, strict=True)}}


async def lines(
    core: NodeCore, prefix: str, columns: Collection[Column], vhosts: Collection[str] | None = None
) -> AsyncIterator[bytes]:
    """The exposition text of `columns` for each queue that this node leads in `vhosts` (None: all)."""
    led = await map_cooperatively(lambda queue: (*queue, labels_of(core, queue[1], vhosts)), led_queues(core))
    named = await filter_cooperatively(itemgetter(2), led)
    for column in columns:
        name, read = prefix + column.name, column.read
        yield f"# HELP {name} {column.help}\n# TYPE {name} gauge\n".encode()
        for start in range(0, len(named), BATCH_LINES):
            part = named[start : start + BATCH_LINES]
            yield "".join(
                [f"{name}{labels} {read(machine, uid)}\n" for machine, uid, labels in part]
            ).encode()
            await yield_if_due()


def labels_of(core: NodeCore, uid: int, vhosts: Collection[str] | None) -> str:
    """The labels of a queue; "" if it is deleted or filtered out."""
    record = core.metadata.topology.queue_by_uid(uid)
    if record is None or (vhosts is not None and record.vhost not in vhosts):
        return ""
    return (
        f'{{vhost="{record.vhost.translate(LABEL_ESCAPES)}",queue="{record.name.translate(LABEL_ESCAPES)}"}}'
    )
