"""The metrics of each queue. Sums over all nodes are correct.

Only the leader of its group exports what a queue holds. Each node exports the `traffic` of its own clients.
"""

from collections.abc import Callable, Collection, Iterable
from operator import attrgetter, itemgetter
from typing import Any, Final, NamedTuple

from node.broker.metadata.records import QueueRecord
from node.broker.queues.dedup_summary import DedupSummary
from node.broker.queues.machine import QueueMachine
from node.broker.queues.ordering.summary import OrderSummary
from node.broker.queues.replay.summary import HistorySummary
from node.broker.regex.automaton import Automaton
from node.management.metrics.exposition import Column, Parts, label, series
from node.management.stats.replicas import read_oldest_s
from node.management.stats.streams import consumer_lag_max
from node.management.stats.totals import queues_in
from node.management.view.node import NodeView
from node.session.monitoring.counters import Traffic
from node.system.cooperative import map_cooperatively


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

WARREN_COLUMNS: Final = (READY, UNACKED, DELAYED, DEAD_LETTERS, CONSUMERS)
RABBITMQ_COLUMNS: Final = (READY, UNACKED, MESSAGES, CONSUMERS)
DETAILED_FAMILIES: Final = {
    "queue_coarse_metrics": (READY, UNACKED, MESSAGES),
    "queue_consumer_count": (CONSUMERS,),
    "queue_metrics": (CONSUMERS,),
}
"""The families of `/metrics/detailed`, by RabbitMQ's names. `ScrapeHandlers` adds those needing more than `Counts`."""
BYTES_COLUMNS: Final[tuple[Column[tuple[int, int, int]], ...]] = (
    Column("queue_messages_bytes", "Bytes of the bodies of all messages that are kept.", itemgetter(0)),
    Column("queue_messages_ready_bytes", "Bytes of the bodies of the ready messages.", itemgetter(1)),
    Column(
        "queue_messages_unacked_bytes", "Bytes of the bodies of the unacknowledged messages.", itemgetter(2)
    ),
)


def _counter_column(name: str, text: str, kind: str, *, is_rare: bool = False) -> Column[Traffic]:
    """`is_rare`: it has no series while it is 0."""
    read = attrgetter(kind)
    return Column(
        f"queue_{name}_total", text, (lambda each: read(each) or None) if is_rare else read, "counter"
    )


PUBLISHED: Final = _counter_column("messages_published", "Messages routed to queues.", "publish")
PUBLISHED_DETAILED: Final = PUBLISHED._replace(name="queue_exchange_messages_published_total")
DELIVERY_COLUMNS: Final = (
    _counter_column("messages_delivered_ack", "Messages delivered to manual-ack consumers.", "deliver"),
    _counter_column(
        "messages_delivered", "Messages delivered to auto-ack consumers.", "deliver_no_ack", is_rare=True
    ),
    _counter_column("messages_redelivered", "Messages redelivered.", "redeliver"),
    _counter_column("messages_acked", "Messages acked by consumers.", "ack"),
    _counter_column("get_ack", "Messages fetched by basic.get with manual ack.", "get", is_rare=True),
    _counter_column("get", "Messages fetched by basic.get with auto-ack.", "get_no_ack", is_rare=True),
    _counter_column("get_empty", "Times that basic.get found no message.", "get_empty", is_rare=True),
)
DEDUP_COLUMNS: Final[tuple[Column[DedupSummary], ...]] = (
    Column("queue_dedup_ids", "Deduplication ids that the queue remembers.", lambda each: each.ids),
    Column(
        "queue_oldest_dedup_id_timestamp_seconds",
        "When the oldest id came; 0 without ids or x-dedup-window.",
        lambda each: (each.oldest_at_ms or 0) / 1000,
    ),
    Column(
        "queue_dedup_ids_evicted_early_total",
        "Ids that x-dedup-max or the bound of the shard has evicted before their time.",
        lambda each: each.evicted_early,
        "counter",
    ),
)
"""Only of queues that have had an id."""
HISTORY_COLUMNS: Final[tuple[Column[HistorySummary], ...]] = (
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
ORDERED_QUEUE_COLUMNS: Final[tuple[Column[OrderSummary], ...]] = (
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


class Selection(NamedTuple):
    """The queues that a scrape exports. None stands for all."""

    vhosts: Collection[str] | None = None
    names: Automaton | None = None

    def has(self, record: QueueRecord) -> bool:
        return (self.vhosts is None or record.vhost in self.vhosts) and (
            self.names is None or self.names.matches(record.name)
        )


ALL_QUEUES: Final = Selection()


def _counts(machine: QueueMachine, uid: int) -> Counts:
    return Counts(*machine.backlog(uid), *machine.waiting(uid))


async def lines(
    view: NodeView,
    prefix: str,
    columns: Iterable[Column[Any]],
    selection: Selection = ALL_QUEUES,
    read: Callable[[QueueMachine, int], Any] = _counts,
) -> Parts:
    """The series of `columns` for the `rows`."""
    yield series(prefix, columns, await rows(view, selection, read))


async def size_and_age_series(view: NodeView, prefix: str, selection: Selection) -> Parts:
    """The bytes of each queue, and since when its first ready message has waited."""

    def read_head(machine: QueueMachine, uid: int) -> int | None:
        record = view.metadata.topology.queue_by_uid(uid)
        return None if record is None else read_oldest_s(view, machine, record.group, uid)

    head = Column[int](
        "queue_head_message_timestamp", "When the first ready message came into the queue.", int
    )
    yield lines(view, prefix, BYTES_COLUMNS, selection, QueueMachine.message_bytes)
    yield lines(view, prefix, [head], selection, read_head)


def reader_lags(view: NodeView, prefix: str, selection: Selection) -> Parts:
    def read(machine: QueueMachine, uid: int) -> tuple[int] | None:
        return None if machine.stream(uid) is None else (consumer_lag_max(machine, uid),)

    text = "The highest lag of an attached reader of a stream."
    return lines(
        view, prefix, [Column("stream_consumer_max_offset_lag", text, itemgetter(0))], selection, read
    )


async def traffic(
    view: NodeView, prefix: str, columns: Iterable[Column[Traffic]], selection: Selection
) -> Parts:
    """The series of the queues that clients of this node have used."""
    counters, found = view.clients.counters, list[tuple[str, Traffic]]()

    def note(uid: int) -> None:
        if uid in counters.queues and (labels := labels_of(view, uid, selection)):
            found.append((labels, counters.queues[uid]))

    await map_cooperatively(note, list(counters.queues))
    yield series(prefix, columns, found)


async def rows[T](
    view: NodeView, selection: Selection, read: Callable[[QueueMachine, int], T | None]
) -> list[tuple[str, T]]:
    """The labels of each queue that this node leads in `selection`, with what `read` finds, if anything."""
    found: list[tuple[str, T]] = []

    def note(queue: tuple[QueueMachine, int]) -> None:
        if (row := read(*queue)) and (labels := labels_of(view, queue[1], selection)):
            found.append((labels, row))

    def note_record(record: QueueRecord) -> None:
        if record.group in view.queues and view.leads(record.group):
            note((view.queues[record.group], record.uid))

    if selection.vhosts is None:
        await map_cooperatively(note, queues_in(view, view.led_machines()))
    for vhost in sorted(selection.vhosts or ()):
        await map_cooperatively(note_record, view.metadata.topology.queues(vhost))
    return found


def labels_of(view: NodeView, uid: int, selection: Selection) -> str:
    """Empty: the queue is deleted, or not selected."""
    record = view.metadata.topology.queue_by_uid(uid)
    if record is None or not selection.has(record):
        return ""
    return f"{label('vhost', record.vhost)},{label('queue', record.name)}"
