"""The metrics of what has left the queues: those of a node's `ExitCounts`, and the books of each queue."""

from collections import Counter
from collections.abc import Container, Iterator
from operator import attrgetter
from typing import Final

from node.broker.queues.books_summary import BooksSummary
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state.books import (
    DEAD_LETTER_FATES,
    DEAD_LETTERED_EXITS,
    EXITS_FROM_QUEUE,
    LOSS_EXITS,
    Exit,
    exit_name_of,
)
from node.broker.queues.state.waiting_letters import Obstacle
from node.management.interfaces import Metric, samples_by_label
from node.management.metrics import queues
from node.management.metrics.exposition import Column, Parts, series
from node.management.view.node import NodeView
from node.system.cooperative import map_cooperatively

_DISCARD_REASONS: Final = (Exit.PURGED, Exit.REMOVED, Exit.DELETED, Exit.TRUNCATED, Exit.DUPLICATE)
_DEAD_LETTER_REASONS: Final = (Exit.EXPIRED, Exit.REJECTED, Exit.MAXLEN, Exit.DELIVERY_LIMIT)
_STRATEGIES: Final = ("disabled", "at_most_once", "at_least_once")

_QUEUE_COLUMNS: Final[tuple[Column[BooksSummary], ...]] = (
    Column(
        "queue_messages_received_total",
        "Messages that have come to the queue, also dead letters and those that it refused.",
        attrgetter("received"),
        "counter",
    ),
    Column(
        "queue_messages_lost_total",
        "Messages that it has dropped although no consumer had finished them, and nobody had removed them.",
        lambda books: sum([count for account, count in books.left if account in LOSS_EXITS]),
        "counter",
    ),
)
_WAITING: Final = Column[int](
    "queue_dead_letters_waiting", "Dead letters that wait for a route or for their target, by `reason`.", int
)
_PER_REASON_METRICS: Final = (
    ("queue_messages_left_total", "Messages that have left the queue, by `reason`.", EXITS_FROM_QUEUE),
    (
        "queue_messages_dead_lettered_total",
        "Those of them that became dead letters, by `reason`.",
        DEAD_LETTERED_EXITS,
    ),
    (
        "queue_dead_letters_left_total",
        "Dead letters that have left its outbox, by `reason`.",
        DEAD_LETTER_FATES,
    ),
)
"""A reason has no series until it has counted something."""


def totals(view: NodeView) -> Iterator[Metric]:
    """Each reason has its series from the start, so that an alert sees the first loss."""
    dropped: Counter[int] = Counter()
    for (reason, is_sent, _), count in view.exit_counts.items():
        dropped[reason] += 0 if is_sent else count
    for name, text, reasons in (
        ("messages_lost", "Messages that were dropped unfinished and unasked", sorted(LOSS_EXITS)),
        ("messages_discarded", "Messages that were dropped on request, or as duplicates", _DISCARD_REASONS),
    ):
        samples = samples_by_label("reason", {exit_name_of(reason): dropped[reason] for reason in reasons})
        yield Metric.counter(name, f"{text}, in the queues that this node led then.", samples)


def dead_lettered(view: NodeView) -> Iterator[Metric]:
    """As in RabbitMQ, the strategy is `disabled` for a queue without a dead letter exchange."""
    counts: Counter[tuple[Exit, str]] = Counter()
    for (reason, is_sent, is_kept), count in view.exit_counts.items():
        death = Exit.MAXLEN if reason is Exit.REFUSED and is_sent else reason
        counts[death, _STRATEGIES[is_sent and 1 + is_kept]] += count

    def labels(strategy: str) -> dict[str, str]:
        return {"queue_type": "rabbit_quorum_queue", "dead_letter_strategy": strategy}

    for reason in _DEAD_LETTER_REASONS:
        yield Metric.counter(
            f"global_messages_dead_lettered_{exit_name_of(reason)}",
            f"Messages dead-lettered or dropped with the reason {exit_name_of(reason)}.",
            [(labels(strategy), counts[reason, strategy]) for strategy in _STRATEGIES],
        )
    yield Metric.counter(
        "global_messages_dead_lettered_confirmed",
        "Dead letters that their targets have taken, of queues without the strategy at-most-once.",
        [(labels("at_least_once"), view.exit_counts.get((Exit.FORWARDED, False, True), 0))],
    )


async def per_queue_series(view: NodeView, selection: queues.Selection) -> Parts:
    """These counters are replicated: the next leader goes on with them."""
    rows = await queues.rows(view, selection, QueueMachine.books)
    yield series("warren_", _QUEUE_COLUMNS, rows)
    for name, text, accounts in _PER_REASON_METRICS:
        found = await _rows_by_reason(rows, accounts)
        yield series("warren_", [Column[int](name, text, int, "counter")], found)
    waiting = await queues.rows(view, selection, _waiting_by_obstacle)
    by_reason = [
        (f'{labels},reason="{name}"', count) for labels, counts in waiting for name, count in counts.items()
    ]
    yield series("warren_", [_WAITING], by_reason)


def _waiting_by_obstacle(machine: QueueMachine, uid: int) -> Counter[str] | None:
    if uid not in machine.with_waiting_letters or (waiting := machine.waiting_letters(uid)) is None:
        return None
    counts: Counter[str] = Counter()
    for each in waiting.summary():
        counts[Obstacle(each.obstacle).name.lower()] += each.messages
    return counts


async def _rows_by_reason(
    rows: list[tuple[str, BooksSummary]], accounts: Container[int]
) -> list[tuple[str, int]]:
    found: list[tuple[str, int]] = []

    def note(row: tuple[str, BooksSummary]) -> None:
        found.extend(
            [(f'{row[0]},reason="{name}"', count) for name, count in row[1].by_reason(accounts).items()]
        )

    await map_cooperatively(note, rows)
    return found
