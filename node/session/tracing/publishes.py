"""The notes of a publisher's node. It chooses the messages to trace, and alone sees those that reach no queue."""

from collections.abc import Callable
from typing import Final

from cluster.token_bucket import TokenBucket
from node.broker.queues.commands.tracing import TraceFlag, TraceFlags
from node.broker.queues.observer import LossReportLimiter
from node.message import codec
from node.message.ids import read_ids
from node.message.records import destination_of, read_truncated
from node.session.clients.connection import ClientConnection
from node.session.control_loop import ControlLoop
from node.session.interfaces import NodeInterface
from node.session.publishing.route_cache import RoutePlan
from node.session.tracing.notes import NO_DETAILS, Details, TraceNote, client_details, span_of
from node.session.tracing.rules import Rule, matcher_of, stored_rules
from node.session.tracing.tracer import Tracer

TRACED_PER_S_MAX: Final = 100
"""Messages that a node begins to trace for a header or a rule, and as many sampled ones."""
DROP_NOTES_PER_S_MAX: Final = 500
"""Unroutable and refused messages whose ids a node reads, beyond a burst of two seconds.

As many again may be those that were only for listeners, so that a flood of these hides no loss.
"""
BROADCAST_TYPES: Final = ("fanout", "topic")
TRANSIENT_DELIVERY_MODE: Final = 1
ERROR_SIZE_MAX: Final = 200


class PublishTracer(ControlLoop):
    """Attributes:
    rules: by vhost. Some may have ended.
    """

    __slots__ = (
        "_allowances",
        "_dropped_rate_limits",
        "_node",
        "_serial",
        "_trace_rate_limits",
        "_tracer",
        "rules",
    )

    def __init__(self, node: NodeInterface, tracer: Tracer) -> None:
        self._node = node
        self._tracer = tracer
        self._trace_rate_limits = (
            TokenBucket(TRACED_PER_S_MAX, 1000),
            TokenBucket(TRACED_PER_S_MAX, 1000),
        )  # by `is_sampled`
        self._dropped_rate_limits = (
            TokenBucket(DROP_NOTES_PER_S_MAX, 2000),
            TokenBucket(DROP_NOTES_PER_S_MAX, 2000),
        )  # by `is_harmless`
        self._allowances = LossReportLimiter()
        self._serial = 0
        self.rules: dict[str, list[Rule]] = {}

    def on_metadata(self) -> None:
        self.rules = {}
        for rule in stored_rules(self._node.metadata).values():
            self.rules.setdefault(rule.vhost, []).append(rule)

    def wants(self, vhost: str, packed: bytes) -> bool:
        """Whether one of these messages may be chosen."""
        return bool(self._candidates(vhost, [packed]))

    def choose(self, session: ClientConnection, packed: list[bytes], plan: RoutePlan) -> TraceFlags:
        """Begin the timelines of those among the records that are to be traced."""
        trace_flags = self._make_trace_flags(session.vhost, packed)
        for trace_flag in trace_flags.values():
            self._note(session, trace_flag, "published", client_details(session) | {"queues": len(plan.uids)})
        return trace_flags

    def answered(self, session: ClientConnection, trace_flag: TraceFlag, *, ok: bool) -> None:
        self._note(session, trace_flag, "confirmed" if ok else "nacked", NO_DETAILS)

    def unroutable(self, session: ClientConnection, count: int, packed: bytes, *, is_returned: bool) -> None:
        """Note messages that found no queue, and whether they were only for those who listen at the moment.

        That takes two signs, from a publisher that does not want them back. They are transient, and their exchange
        broadcasts or is not durable. Or it is a fanout that is not durable, where no key can be wrong.
        """
        name = destination_of(packed)[0]
        exchange = None if is_returned else self._node.metadata.topology.exchange(session.vhost, name)
        if exchange is not None and exchange.type == "fanout" and not exchange.durable:
            self.unheard(session, name, count, lambda: packed)
            return
        is_optional = exchange is not None and (exchange.type in BROADCAST_TYPES or not exchange.durable)
        test = _is_transient if is_optional and _is_transient(packed, 0) else None
        self.dropped(session, name, count, lambda: packed, is_for_listeners=test)

    def unheard(
        self, session: ClientConnection, exchange: str, count: int, read: Callable[[], bytes]
    ) -> None:
        """Note unroutable messages of which all were only for those who listen."""
        self.dropped(session, exchange, count, read, is_for_listeners=lambda _packed, _offset: True)

    def dropped(
        self,
        session: ClientConnection,
        exchange: str,
        count: int,
        read: Callable[[], bytes],
        error: str = "",
        *,
        is_for_listeners: Callable[[bytes, int], bool] | None = None,
    ) -> None:
        """Note messages that are unroutable, or refused with an `error`. `read` returns their records.

        `is_for_listeners` tests the record at an offset. None: no record counts as that.
        """
        node, source = self._node, self._tracer.exchange_source(session.vhost, exchange)
        is_harmless = is_for_listeners is not None
        rate_limit = self._dropped_rate_limits[is_harmless]
        at_ms, has_tokens = node.cluster_ms(), rate_limit.has_refilled(1, node.now_ms())
        granted = self._allowances.take((source, is_harmless), count, at_ms) if has_tokens else 0
        if granted < count:
            self._tracer.losses.skip(source, count - granted, at_ms)
        if not granted:
            return
        rate_limit.take(granted, node.now_ms())
        packed, offset = read(), 0
        event, common = "refused" if error else "unroutable", client_details(session)
        common |= {"error": error[:ERROR_SIZE_MAX]} if error else {}
        unheard = common | {"for_listeners": True}
        trace_flags = self._make_trace_flags(session.vhost, [packed[: codec.skip(packed, 0, granted)]])
        for at in range(granted):
            details = unheard if is_for_listeners and is_for_listeners(packed, offset) else common
            ids, offset = read_ids(packed, offset)
            self._serial += 1
            name = (node.node_id, at_ms, self._serial)
            ids = ids._replace(exchange=exchange)
            self._tracer.note(TraceNote(event, at_ms, ids, session.vhost, "", details, name))
            if at in trace_flags:
                self._note(session, trace_flags[at], event, details, name)

    def _make_trace_flags(self, vhost: str, packed: list[bytes]) -> TraceFlags:
        node, found, trace_flags = self._node, self._candidates(vhost, packed), {}
        records = codec.split(packed) if found else []
        for is_sampled, bucket in zip((False, True), self._trace_rate_limits, strict=True):
            left = [at for at in sorted(found, reverse=True) if found[at] is is_sampled]
            while left and bucket.has_refilled(1, node.now_ms()):
                bucket.take(1, node.now_ms())
                at, token = left.pop(), int.from_bytes(node.random_bytes(8)) >> 1
                trace_flags[at] = TraceFlag(
                    token, 0, node.cluster_ms(), is_sampled, read_ids(records[at], 0)[0]
                )
            if left and not is_sampled:
                source = self._tracer.exchange_source(vhost, destination_of(records[left[-1]])[0])
                self._tracer.timelines.skip(source, len(left), node.cluster_ms())
        return trace_flags

    def _candidates(self, vhost: str, packed: list[bytes]) -> dict[int, bool]:
        """By the number of a record, whether it is only sampled."""
        columns = codec.option_columns(packed, 0, sampled_below=self._tracer.sampled_below)
        found = columns[2] if columns else {}
        if rules := self._rules_of(vhost):
            matcher = matcher_of(tuple(rules))
            for at, record in enumerate(codec.split(packed)):
                if matcher.matches(*destination_of(record)):
                    found[at] = False
        return found

    def _rules_of(self, vhost: str) -> list[Rule]:
        rules = [rule for rule in self.rules.pop(vhost, ()) if rule.until_ms > self._node.cluster_ms()]
        if rules:
            self.rules[vhost] = rules
        return rules

    def _note(
        self,
        session: ClientConnection,
        trace_flag: TraceFlag,
        event: str,
        details: Details,
        name: tuple[int, ...] = (),
    ) -> None:
        is_end = event != "published"
        at_ms, order = max(self._node.cluster_ms(), trace_flag.sent_ms), (trace_flag.token, 0, 0, is_end)
        span = span_of("publish", order, trace_flag.sent_ms) if is_end else None
        note = TraceNote(
            event,
            at_ms if is_end else trace_flag.sent_ms,
            trace_flag.ids,
            session.vhost,
            "",
            details,
            name,
            order,
            span,
        )
        self._tracer.note(note, is_sampled=trace_flag.is_sampled)


def _is_transient(packed: bytes, offset: int) -> bool:
    """A message without a delivery mode does not count, because its publisher has not said so."""
    return read_truncated(packed, offset, 0)[0].properties.delivery_mode == TRANSIENT_DELIVERY_MODE
