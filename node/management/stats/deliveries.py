"""How consumers get on, and how long messages wait. Only the node of a consumer knows either.

A node may have 100,000 consumers, and a row takes far longer than a state. So it chooses before it makes rows.
"""

from bisect import insort
from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from typing import Any, Final, NamedTuple

from node.management.name_search import matches_search
from node.management.stats.percentiles import add_latencies
from node.management.view.node import NodeView
from node.session.clients.client import ClientSession, Row
from node.session.delivery.consumer import ClientConsumer
from node.session.monitoring.stats import STATES, STUCK, client_name_of, state_of

SCAN_BATCH: Final = 20
"""Consumers or queues between two checks of the time slice."""
WORST_LISTED_MAX: Final = 5
"""Of stuck consumers and of waits, in the overview."""
LONG_WAIT_MS: Final = 1_000

ConsumerRowMaker = Callable[[ClientSession, ClientConsumer], Row | None]
"""The complete row of a consumer. None: it has gone, or is not listed."""


class ConsumerFilter(NamedTuple):
    """Some of the consumers that a caller may see: those in `vhosts`, of `user` (None: all).

    Args:
        states: empty: all.
        text, search: a part of the tag, in lower case; a part of any name, see `searchable_names`.
        first: only so many, by vhost and tag. None: all.
        is_by_state: the state comes first in that order.
    """

    vhosts: Sequence[str]
    user: str | None
    states: Sequence[str] = ()
    text: str = ""
    search: str = ""
    first: int | None = None
    is_by_state: bool = False


class ConsumerSample(NamedTuple):
    """A consumer at one moment; see `state_of`."""

    session: ClientSession
    consumer: ClientConsumer
    state: str
    quiet_ms: int


def scan_consumers(view: NodeView, *, with_idle: bool) -> Iterator[list[ConsumerSample]]:
    """The consumers of this node, in batches. Without `with_idle`, most of those that have no work are left out."""
    consumers = list(view.consumers().values())
    for start in range(0, len(consumers), SCAN_BATCH):
        now_ms = view.stopwatch_ms()
        yield [
            ConsumerSample(session, each, *state_of(each, session, now_ms))  # type: ignore[arg-type]  # all are sessions
            for each in consumers[start : start + SCAN_BATCH]
            if each.writer is not None
            and not (session := each.writer.session).ended
            and (
                with_idle
                or each.progress.batches
                or each.progress.requeuing_since_ms
                or session.unread_bytes
                or each.reads_stream
            )
        ]


def _visibility_filter(
    choice: ConsumerFilter, name_of: Callable[[int], str]
) -> Callable[[ConsumerSample], bool]:
    """An internal client has no name, and is not listed."""
    vhosts = set(choice.vhosts)
    return lambda seen: bool(
        seen.session.vhost in vhosts
        and choice.user in (None, seen.session.user)
        and name_of(seen.session.conn)
    )


def select_consumers(
    view: NodeView, choice: ConsumerFilter, name_of: Callable[[int], str], describe: ConsumerRowMaker
) -> Iterator[Any]:
    """How many further consumers match, and how many do not; and then the rows of the chosen ones."""
    chosen: list[tuple[int, str, str, int, ConsumerSample]] = []
    matching, others, is_visible = 0, 0, _visibility_filter(choice, name_of)

    @lru_cache(maxsize=1)  # the consumers of a connection are mostly neighbours
    def is_client_found(session: ClientSession) -> bool:
        return matches_search(
            choice.search, session.vhost, client_name_of(session), name_of(session.conn), session.user
        )

    for batch in scan_consumers(view, with_idle=True):
        for seen in filter(is_visible, batch):
            session, consumer, state, _ = seen
            is_match = state in (choice.states or STATES) and choice.text in consumer.tag.lower()
            if is_match and choice.search:
                queue = view.metadata.topology.queue_by_uid(consumer.uid)
                is_match = is_client_found(session) or matches_search(
                    choice.search, "/", consumer.tag, queue.name if queue else None
                )
            if not is_match:
                others += 1
                continue
            item = (choice.is_by_state * STATES.index(state), session.vhost, consumer.tag, consumer.id, seen)
            if choice.first is None:
                chosen.append(item)
                continue
            insort(chosen, item)
            if len(chosen) > choice.first:
                chosen.pop()
                matching += 1
        yield None
    yield [matching, others]
    for *_, seen in chosen:
        yield describe(seen.session, seen.consumer)


def searchable_names(consumer: Row) -> tuple[str | None, ...]:
    """By which a search finds it."""
    channel = consumer["channel_details"]
    names = (consumer["consumer_tag"], consumer["queue"]["name"], consumer.get("client_name"))
    return *names, channel["connection_name"], channel["user"]


def summarize(
    view: NodeView, choice: ConsumerFilter, name_of: Callable[[int], str], describe: ConsumerRowMaker
) -> Iterator[Any]:
    """One row: the node, how many consumers are stuck, the worst, None, the longest waits, and the latencies.

    The None keeps the later fields where the last release reads them.
    """
    worst: list[tuple[int, int, ConsumerSample]] = []
    count, is_visible = 0, _visibility_filter(choice, name_of)
    for batch in scan_consumers(view, with_idle=False):
        for seen in batch:
            if seen.state == STUCK and is_visible(seen):
                count += 1
                insort(worst, (-seen.quiet_ms, seen.consumer.id, seen))
                del worst[WORST_LISTED_MAX:]
        yield None
    counters, now_ms = view.clients.counters, view.stopwatch_ms()
    recent = add_latencies([])
    wholes = {counters.vhost_latencies.get(vhost) for vhost in choice.vhosts}
    for whole in filter(None, wholes):
        if more := whole.recent(now_ms):
            recent = add_latencies([recent, more])
        yield None
    longest: list[tuple[float, int]] = []
    queues = list(counters.queue_latencies.items())
    for start in range(0, len(queues), SCAN_BATCH):
        for uid, each in queues[start : start + SCAN_BATCH]:
            if each.whole and each.whole in wholes and (mean_ms := each.mean_wait_ms(now_ms)) >= LONG_WAIT_MS:
                insort(longest, (-mean_ms, uid))
                del longest[WORST_LISTED_MAX:]
        yield None
    rows = [row for *_, seen in worst if (row := describe(seen.session, seen.consumer))]
    yield [view.node_name, count, rows, None, [uid for _, uid in longest], recent]


def worst_stuck(summaries: Sequence[Sequence[Any]]) -> dict[str, Any]:
    """From each node's row of `summarize`: how many consumers are stuck, and those that have been so for longest."""
    stuck = sorted(
        [row for each in summaries for row in each[2]], key=lambda row: -row["without_progress_ms"]
    )
    return {"count": sum([each[1] for each in summaries]), "worst": stuck[:WORST_LISTED_MAX]}
