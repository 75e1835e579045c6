"""The backlog of a consumer without a prefetch. It waits in the consumer's socket, while the queue looks empty.

A client may also hold many messages because it works on them all at once, or acks them in batches. Those do not wait,
and to slow their publishers would gain nothing. So only what the client has not read counts.

Only the consumer's node can see that. It tells the others (node/control/flows.py).
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import Final, NamedTuple

from node.session.delivery.consumer import ClientConsumer

WATCHED_UNACKED_MIN: Final = 100
"""A consumer is watched while it holds so many messages. Fewer are no lag for a fast one."""
ACK_IDLE_MS: Final = 1_000
"""A consumer that has settled nothing for so long is not fast, whatever its rate was."""
REPORT_TTL_MS: Final = 250
"""The report of another node counts for so long. A node repeats it with each tick."""


class SocketBacklog(NamedTuple):
    """All bytes that were written to a socket, and the last of them, which the client has not had room for yet."""

    total_bytes: int = 0
    waiting_bytes: int = 0


class UnreadDeliveries:
    """Watches the fast consumers of this node that have no prefetch and hold many messages.

    Attributes:
        backlog_of: looks at the socket of a connection. The shell sets it.
        by_uid: the consumers of each queue, each with the bytes and messages that it was sent before the watch.
        elsewhere: by uid, how many messages wait for the consumers of other nodes.
    """

    __slots__ = ("_reports", "backlog_of", "by_uid", "elsewhere")

    def __init__(self) -> None:
        self.backlog_of: Callable[[int], SocketBacklog] = lambda _conn: SocketBacklog()
        self.by_uid: dict[int, dict[ClientConsumer, tuple[int, int]]] = {}
        self.elsewhere: Counter[int] = Counter()
        self._reports: dict[int, tuple[int, Mapping[int, int]]] = {}  # by node: when, and the counts by uid

    def watch(self, fed: Iterable[ClientConsumer], per_s_min: int, now_ms: int) -> None:
        """Keep those that qualify, of the watched consumers and of those that were assigned messages.

        A consumer without acks does not: until its socket is full, nothing shows how fast it is.
        """
        before, self.by_uid = self.by_uid, {}
        for consumers in (fed, *before.values()):
            for consumer in consumers:
                writer, progress = consumer.writer, consumer.progress
                if consumer.limits.window or consumer.limits.unacked < WATCHED_UNACKED_MIN or writer is None:
                    continue
                if now_ms - progress.active_ms < ACK_IDLE_MS and progress.rate(now_ms) >= per_s_min:
                    start = before.get(consumer.uid, {}).get(consumer)
                    self.by_uid.setdefault(consumer.uid, {})[consumer] = start or (
                        self.backlog_of(writer.session.conn).total_bytes,
                        consumer.assigned_count - consumer.read_ahead.count,
                    )

    def count(self, uid: int) -> int:
        """How many messages of a queue wait for its watched consumers, by the mean size of the latest."""
        count = 0
        for consumer, (bytes_before, sent_before) in self.by_uid.get(uid, {}).items():
            if consumer.writer is None:
                continue
            total_bytes, waiting_bytes = self.backlog_of(consumer.writer.session.conn)
            count += consumer.read_ahead.count
            if total_bytes > bytes_before:
                sent = consumer.assigned_count - consumer.read_ahead.count - sent_before
                count += min(waiting_bytes * sent // (total_bytes - bytes_before), consumer.limits.unacked)
        return count

    def note_report(self, node: int, counts: Mapping[int, int], now_ms: int) -> None:
        """Replace what another node has counted, by uid."""
        self._reports[node] = (now_ms, counts)
        self.expire_reports(now_ms)

    def expire_reports(self, now_ms: int) -> None:
        self._reports = {
            node: each for node, each in self._reports.items() if now_ms - each[0] < REPORT_TTL_MS
        }
        self.elsewhere = Counter()
        for _, counts in self._reports.values():
            self.elsewhere.update(counts)
