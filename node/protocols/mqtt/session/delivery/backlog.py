"""The messages that wait for a client with a clean session: for its socket, or for its Receive Maximum.

The retained messages of a new subscription have their place in this order, too. They are read page by page as the
client takes them, and live messages wait behind them. The store may be ahead of those, so the oldest value that waits
takes the place of the stored one.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from cluster.types import transient_group_of
from node.broker.topics.subscriptions import Subscription
from node.protocols.mqtt.message import Header, split_by_topic
from node.protocols.mqtt.session.delivery.options import Options, size_of
from node.protocols.mqtt.session.delivery.outbound import Outbound
from node.protocols.mqtt.session.refusal import Refusal
from node.protocols.mqtt.session.retained import RetainedScan
from node.protocols.mqtt.wire.reasons import Reason
from node.session.pending_requests import Script, Task

OVER_BUDGET_BYTES_MAX: Final = 256 << 10
"""The limit of one backlog while all of them together exceed the node's budget."""


class _WaitingRun(NamedTuple):
    header: Header
    payloads: list[bytes]
    size_bytes: int
    options: Subscription | Options
    topics: Sequence[str] = ()


class Backlog:
    """Stands for its session in the tries of filters. An idle one has no deque."""

    __slots__ = ("_items", "_outbound", "message_count", "session", "size_bytes")

    def __init__(self, outbound: Outbound) -> None:
        self._outbound = outbound
        self.session = outbound.session
        self._items: deque[_WaitingRun | RetainedScan] | None = None
        self.size_bytes = self.message_count = 0

    def send(
        self,
        header: Header,
        payloads: list[bytes],
        size_bytes: int,
        options: Subscription | Options,
        topics: Sequence[str],
    ) -> None:
        """Send messages now, or when it is their turn. A full backlog drops QoS 0; other messages end the session."""
        session, outbound = self.session, self._outbound
        if topics and not outbound.readable.allows_each(topics):
            for run in _split(_WaitingRun(header, payloads, size_bytes, options, topics)):
                self.send(*run)
            return
        if session.ended or not outbound.readable.allows(header.topic):
            return
        has_ids = header.qos and options.qos
        if not self._items and self._may_write() and not (has_ids and len(payloads) > outbound.credit):
            outbound.write(
                header, payloads, outbound.new_packet_ids(len(payloads)) if has_ids else (), options, topics
            )
        elif not self._is_full():
            self._append(_WaitingRun(header, payloads, size_bytes, options, topics))
            self.flush()
        elif has_ids:
            self._disconnect_slow_client()
        else:
            session.service.counters.dropped += len(payloads)

    def reserve(self, scan: RetainedScan) -> None:
        """Keep the place for retained messages. Call `flush` when the scan may begin."""
        if self._is_full():
            self._disconnect_slow_client()
        else:
            self._append(scan)

    def flush(self) -> bool:
        """Write what the socket and the credit allow."""
        items, session = self._items, self.session
        while items:
            item = items[0]
            if isinstance(item, RetainedScan):
                if item.is_done:
                    self._pop()
                    continue
                if not self._may_write():
                    session.stall(self)
                    return False
                if not item.is_waiting:
                    session.requests.run(self._read_retained_page, item, session=session)
                break
            is_expired = item.header.is_expired(session.node.cluster_ms())
            if item.topics and not self._outbound.readable.allows_each(item.topics):
                self._pop()
                self._prepend(_split(item))
            elif is_expired or not (item.topics or self._outbound.readable.allows(item.header.topic)):
                self._pop()
            elif not (
                count := len(item.payloads) if self._may_write() else self._allowance_over_budget(item)
            ):
                session.stall(self)
                return False
            elif not self._write_some(item, count):
                break
        session.stalled.pop(session.id, None)
        if not items:
            self._items = None
        return False

    def clear(self) -> None:
        self._adjust_totals(-self.size_bytes, -self.message_count)
        self._items = None

    def _may_write(self) -> bool:
        return self.session.context.output_budget.may_send(self.session, at_once=True)

    def _allowance_over_budget(self, item: _WaitingRun) -> int:
        """How many of its messages may go out while the output budget is used up."""
        session, header = self.session, item.header
        head_bytes = max(map(len, item.topics or [header.topic])) + len(header.properties)
        if session.budget_bytes <= 0:
            return 0
        return session.context.output_budget.portion(
            session, (head_bytes + len(each) for each in item.payloads)
        )

    def _write_some(self, item: _WaitingRun, count_max: int) -> bool:
        header, payloads, size_bytes, options, topics = item
        outbound, has_ids = self._outbound, header.qos and options.qos
        count = min(count_max, outbound.credit) if has_ids else count_max
        if count <= 0:
            return False
        self._pop()
        if rest := payloads[count:]:
            payloads, topics, rest_topics = payloads[:count], topics[:count], topics[count:]
            size_bytes -= size_of(header, payloads, topics)
            self._prepend([_WaitingRun(header, rest, size_bytes, options, rest_topics)])
        outbound.write(header, payloads, outbound.new_packet_ids(count) if has_ids else (), options, topics)
        return True

    def _read_retained_page(self, task: Task, scan: RetainedScan) -> Script:
        scan.is_waiting = True
        page = yield from scan.read_page(task, live_group=transient_group_of(self.session.node.node_id))
        scan.is_waiting = False
        if not self.session.ended:
            self._prepend(list(self._retained_runs_in(page)))
            self.flush()
            if self._is_node_over_budget() and self._is_full():
                self._disconnect_slow_client()

    def _retained_runs_in(self, page: Iterable[tuple[Header, list[bytes], Options]]) -> Iterator[_WaitingRun]:
        oldest = {
            item.header.topic: (item.header, item.payloads[:1])
            for item in reversed(self._items or ())
            if isinstance(item, _WaitingRun) and item.header.retain
        }
        for stored, values, options in page:
            header, payloads = oldest.get(stored.topic, (stored, values))
            if payloads[0]:  # an empty one has deleted the value
                yield _WaitingRun(header, payloads, size_of(header, payloads), options)

    def _is_node_over_budget(self) -> bool:
        service = self.session.service
        return service.counters.backlog_bytes > service.context.options.budget_bytes_max

    def _is_full(self) -> bool:
        bytes_max = self.session.service.options.backlog_bytes_max
        return self.size_bytes >= (OVER_BUDGET_BYTES_MAX if self._is_node_over_budget() else bytes_max)

    def _disconnect_slow_client(self) -> None:
        text = f"{self.size_bytes} bytes of messages wait for the client: take them faster, or use a kept session"
        self.session.leave(Refusal(Reason.QUOTA_EXCEEDED, text))

    def _append(self, item: _WaitingRun | RetainedScan) -> None:
        if self._items is None:
            self._items = deque()
        self._items.append(item)
        self._adjust_totals(item.size_bytes, _message_count_of(item))

    def _prepend(self, items: list[_WaitingRun]) -> None:
        assert self._items is not None, "they take the place of another item"
        self._items.extendleft(reversed(items))
        self._adjust_totals(sum([item.size_bytes for item in items]), sum(map(_message_count_of, items)))

    def _pop(self) -> None:
        assert self._items is not None, "the caller has seen an item"
        item = self._items.popleft()
        self._adjust_totals(-item.size_bytes, -_message_count_of(item))

    def _adjust_totals(self, size_bytes: int, count: int) -> None:
        self.size_bytes += size_bytes
        self.message_count += count
        self.session.service.counters.backlog_bytes += size_bytes


def _split(run: _WaitingRun) -> list[_WaitingRun]:
    """Into runs of one topic each."""
    parts = [(header, run.payloads[part]) for header, part in split_by_topic(run.header, run.topics)]
    return [
        _WaitingRun(header, payloads, size_of(header, payloads), run.options) for header, payloads in parts
    ]


def _message_count_of(item: _WaitingRun | RetainedScan) -> int:
    return len(item.payloads) if isinstance(item, _WaitingRun) else 0
