"""Metrics with a line for each queue, made a few queues at a time, so that 10,000 of them hold up nobody.

Each queue is told by one node only: by the one that leads its group. So sums over all nodes are right.
"""

from collections.abc import AsyncIterator, Callable, Collection
from operator import itemgetter
from typing import Final, NamedTuple

from node.broker.queues.machine import QueueMachine
from node.core import NodeCore
from node.management.stats.totals import count, led_queues
from node.system.cooperative import filter_cooperatively, map_cooperatively, yield_if_due

TOGETHER: Final = 100
"""So many lines are sent together."""

_NOT_UTF8 = {0xDC00 + octet: f"\\\\x{octet:02x}" for octet in range(0x80, 0x100)}
"""A name may have such bytes, and a label may not."""
_ESCAPED: Final = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"}) | _NOT_UTF8


class Column(NamedTuple):
    """One number of a queue.

    Args:
        name: of the metric, without its prefix.
        help: a sentence.
        read: gets the number of the queue with this uid.
    """

    name: str
    help: str
    read: Callable[[QueueMachine, int], int]


READY: Final = Column("queue_messages_ready", "Messages that wait.", lambda m, uid: m.counts(uid)[0])
UNACKED: Final = Column(
    "queue_messages_unacked", "Messages delivered and not settled.", lambda m, uid: m.counts(uid)[1]
)
MESSAGES: Final = Column(
    "queue_messages",
    "Messages that wait, or are delivered and not settled.",
    lambda m, uid: sum(m.counts(uid)[:2]),
)
CONSUMERS: Final = Column("queue_consumers", "Consumers.", lambda m, uid: m.counts(uid)[2])
DELAYED: Final = Column(
    "queue_messages_delayed", "Messages that wait for their time.", lambda m, uid: m.waiting(uid)[0]
)
LETTERS: Final = Column(
    "queue_dead_letters", "Dead letters that no queue has taken yet.", lambda m, uid: m.waiting(uid)[1]
)

WARREN: Final = (READY, UNACKED, DELAYED, LETTERS, CONSUMERS)
RABBITMQ: Final = (READY, UNACKED, MESSAGES, CONSUMERS)
DETAILED: Final = {
    "queue_coarse_metrics": (READY, UNACKED, MESSAGES),
    "queue_consumer_count": (CONSUMERS,),
    "queue_metrics": (CONSUMERS,),
}
"""What `/metrics/detailed` can be asked for, by RabbitMQ's names."""


async def totals(core: NodeCore) -> dict[str, int]:
    """All of `RABBITMQ` for the queues that this node leads, together, and the number of the queues."""
    ready, unacked, consumers, queues = await count(led_queues(core))
    told = (ready, unacked, ready + unacked, consumers)
    return {"queues": queues, **{column.name: total for column, total in zip(RABBITMQ, told, strict=True)}}


async def lines(
    core: NodeCore, prefix: str, columns: Collection[Column], vhosts: Collection[str] | None = None
) -> AsyncIterator[bytes]:
    """The text of some metrics for each queue that this node leads.

    Args:
        prefix: of all names.
        vhosts: only queues in these; None: in all.
    """
    led = await map_cooperatively(lambda queue: (*queue, _labels(core, queue[1], vhosts)), led_queues(core))
    named = await filter_cooperatively(itemgetter(2), led)
    for column in columns:
        name, read = prefix + column.name, column.read
        yield f"# HELP {name} {column.help}\n# TYPE {name} gauge\n".encode()
        for start in range(0, len(named), TOGETHER):
            part = named[start : start + TOGETHER]
            yield "".join(
                [f"{name}{labels} {read(machine, uid)}\n" for machine, uid, labels in part]
            ).encode()
            await yield_if_due()


def _labels(core: NodeCore, uid: int, vhosts: Collection[str] | None) -> str:
    """Name a queue. "": it is gone, or nobody asks for its vhost."""
    record = core.metadata.topology.queue_by_uid(uid)
    if record is None or (vhosts is not None and record.vhost not in vhosts):
        return ""
    return f'{{vhost="{record.vhost.translate(_ESCAPED)}",queue="{record.name.translate(_ESCAPED)}"}}'
