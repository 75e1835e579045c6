"""The messages that wait for a client with a clean session: for its socket, or for its Receive Maximum.

The retained messages of a new subscription have their place in this order, too. They are read page by page as the
client takes them, and live messages wait behind them. The store may be ahead of those, so the oldest value that waits
takes the place of the stored one.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from cluster.types import transient_group_of
from node.broker.topics.subscriptions import Subscription
from node.protocols.mqtt.message import Header, split_by_topic
from node.protocols.mqtt.session.delivery.backlog_budget import FREE_BYTES
from node.protocols.mqtt.session.delivery.options import Options, size_of
from node.protocols.mqtt.session.delivery.outbound import Outbound
from node.protocols.mqtt.session.refusal import Refusal
from node.protocols.mqtt.session.retained import RetainedScan
from node.protocols.mqtt.wire.reasons import Reason
from node.session.pending_requests import Script, Task


class _WaitingRun(NamedTuple):
    """Messages that wait together. `is_droppable`: they go at QoS 0, and are no stored retained messages."""

    header: Header
    payloads: list[bytes]
    size_bytes: int
    options: Subscription | Options
    topics: Sequence[str] = ()
    is_droppable: bool = False


class Backlog:
    """Stands for its session in the tries of filters. An idle one has no deque. It is a `LongBacklog`."""

    __slots__ = (
        "_droppable_bytes", "_free_bytes", "_items", "_outbound", "message_count", "moved_ms", "session", "size_bytes",
    )  # fmt: skip

    def __init__(self, outbound: Outbound) -> None:
        self._outbound = outbound
        self.session = outbound.session
        self._items: deque[_WaitingRun | RetainedScan] | None = None
        self.size_bytes = self.message_count = self.moved_ms = self._droppable_bytes = 0
        self._free_bytes = FREE_BYTES  # with the rest of the run that has reached them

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
                self.send(run.header, run.payloads, run.size_bytes, options, ())
            return
        if session.ended or not outbound.readable.allows(header.topic):
            return
        has_ids = header.qos and options.qos
        if not self._items and self._may_write() and not (has_ids and len(payloads) > outbound.credit):
            outbound.write(
                header, payloads, outbound.new_packet_ids(len(payloads)) if has_ids else (), options, topics
            )
        elif not self._is_full():
            self._append(_WaitingRun(header, payloads, size_bytes, options, topics, not has_ids))
            self.flush()
            if self.size_bytes > self._free_bytes:
                session.service.backlog_budget.enforce()
        elif has_ids:
            self.disconnect()
        else:
            session.service.counters.dropped += len(payloads)

    def reserve(self, scan: RetainedScan) -> None:
        """Keep the place for retained messages. Call `flush` when the scan may begin."""
        if self._is_full():
            self.disconnect()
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
        self.session.service.counters.backlog_bytes -= self.size_bytes
        self.session.service.backlog_budget.set(self, 0)
        self.size_bytes = self.message_count = self._droppable_bytes = 0
        self._items = None

    def drop_qos0(self, size_bytes: int) -> None:
        items, kept = self._items or deque(), list[_WaitingRun | RetainedScan]()
        target_bytes = max(self._droppable_bytes - size_bytes, 0)
        while self._droppable_bytes > target_bytes:
            item = items.pop()
            if isinstance(item, _WaitingRun) and item.is_droppable:
                self._count(item, -1)
                self.session.service.counters.dropped += len(item.payloads)
            else:
                kept.append(item)
        items.extend(reversed(kept))

    def disconnect(self) -> None:
        """The backlog takes no more, and ends with the connection."""
        text = f"{self.size_bytes} bytes of messages wait for the client: take them faster, or use a kept session"
        self.session.leave(Refusal(Reason.QUOTA_EXCEEDED, text))
        self._free_bytes = max(self._free_bytes, self.size_bytes)
        self.session.service.backlog_budget.set(self, 0)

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
        header, payloads, size_bytes, options, topics, is_droppable = item
        outbound, has_ids = self._outbound, header.qos and options.qos
        count = min(count_max, outbound.credit) if has_ids else count_max
        if count <= 0:
            return False
        self._pop()
        if rest := payloads[count:]:
            payloads, topics, rest_topics = payloads[:count], topics[:count], topics[count:]
            size_bytes -= size_of(header, payloads, topics)
            self._prepend([_WaitingRun(header, rest, size_bytes, options, rest_topics, is_droppable)])
        self.moved_ms = self.session.node.clock.now_ms
        outbound.write(header, payloads, outbound.new_packet_ids(count) if has_ids else (), options, topics)
        return True

    def _read_retained_page(self, task: Task, scan: RetainedScan) -> Script:
        scan.is_waiting = True
        page = yield from scan.read_page(task, live_group=transient_group_of(self.session.node.node_id))
        scan.is_waiting = False
        if not (self.session.ended or self.session.mqtt.closing):
            self._prepend(list(self._retained_runs_in(page)))
            self.flush()
            self.session.service.backlog_budget.enforce()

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

    def _is_full(self) -> bool:
        session = self.session
        is_cut = self.size_bytes >= FREE_BYTES and session.mqtt.closing
        return is_cut or self.size_bytes >= session.service.options.backlog_bytes_max

    def _append(self, item: _WaitingRun | RetainedScan) -> None:
        if self._items is None:
            self._items, self.moved_ms = deque(), self.session.node.clock.now_ms
        if self.size_bytes < FREE_BYTES:
            self._free_bytes = max(FREE_BYTES, self.size_bytes + item.size_bytes)
        self._items.append(item)
        self._count(item, 1)

    def _prepend(self, items: list[_WaitingRun]) -> None:
        assert self._items is not None, "they take the place of another item"
        self._items.extendleft(reversed(items))
        for item in items:
            self._count(item, 1)

    def _pop(self) -> None:
        assert self._items is not None, "the caller has seen an item"
        self._count(self._items.popleft(), -1)

    def _count(self, item: _WaitingRun | RetainedScan, sign: int) -> None:
        """Add an item to the totals, or with the sign -1 take it from them."""
        service, size_bytes, had_excess = (
            self.session.service,
            sign * item.size_bytes,
            self.size_bytes > FREE_BYTES,
        )
        self.size_bytes += size_bytes
        service.counters.backlog_bytes += size_bytes
        if isinstance(item, _WaitingRun):
            self.message_count += sign * len(item.payloads)
            self._droppable_bytes += size_bytes * item.is_droppable
        if had_excess or self.size_bytes > FREE_BYTES:
            service.backlog_budget.set(self, self.size_bytes - self._free_bytes)


def _split(run: _WaitingRun) -> list[_WaitingRun]:
    """Into runs of one topic each."""
    parts = [(header, run.payloads[part]) for header, part in split_by_topic(run.header, run.topics)]
    return [
        _WaitingRun(header, payloads, size_of(header, payloads), run.options, (), run.is_droppable)
        for header, payloads in parts
    ]
