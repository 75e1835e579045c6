"""The notes of a consumer's node. An assigned message may be rewound, so only this node knows that it was sent."""

from dataclasses import dataclass
from typing import Final

from node.broker.effects import Slice, TracedDelivery
from node.broker.queues.commands.tracing import TraceFlag
from node.session.clients.connection import ClientConnection
from node.session.interfaces import NodeInterface
from node.session.tracing.notes import TraceNote, client_details, span_of
from node.session.tracing.tracer import Tracer

DELIVERIES_MAX: Final = 8_192
"""Traced messages that the consumers of a node hold. Beyond that, those of the oldest consumer are forgotten."""
_START_EVENTS: Final = ("assigned", "read")


@dataclass(slots=True)
class _Delivery:
    assigned: TracedDelivery
    sent: TraceNote | None = None
    acked_ms: int = 0
    has_moved: bool = False  # with its queue, so `assigned` has its former place


class DeliveryTracer:
    """Attributes:
    by_holder: by the id of a consumer or getter, and the delivery id. Callers look here first.
    """

    __slots__ = ("_count", "_node", "_tracer", "by_holder")

    def __init__(self, node: NodeInterface, tracer: Tracer) -> None:
        self._node = node
        self._tracer = tracer
        self._count = 0
        self.by_holder: dict[int, dict[int, _Delivery]] = {}

    def on_effect(self, effect: TracedDelivery) -> None:
        held = self.by_holder.setdefault(effect.consumer, {})
        before = held.pop(effect.delivery_id, None)
        if before is not None:
            self._count -= 1
            if effect.event not in ("", *_START_EVENTS) and before.assigned.trace_flag == effect.trace_flag:
                self._end_delivery(before, effect.event)
        if effect.event in _START_EVENTS:
            held[effect.delivery_id] = _Delivery(effect)
            self._count += 1
        elif not held:
            del self.by_holder[effect.consumer]
        if self._count > DELIVERIES_MAX:
            self._count -= len(self.by_holder.pop(next(iter(self.by_holder))))

    def sent(self, session: ClientConnection, holder: int, tag: str, piece: Slice) -> None:
        for delivery in self._deliveries_in_range(holder, *piece.ids):
            _, delivery_id, uid, *place, step, attempt, ready_ms, event, packed = delivery.assigned
            record = piece.first_record + delivery_id - piece.first_id
            source = self._tracer.source_of(uid)
            has_place = event != "read" and not delivery.has_moved
            if source is None or (has_place and place != [piece.index, piece.command_offset, record]):
                continue
            trace_flag = TraceFlag.unpack(packed)
            order = trace_flag.order(uid, place, step)
            details = client_details(session)
            details.update(consumer=tag, attempt=attempt)
            at_ms, span = max(self._node.cluster_ms(), ready_ms), span_of("wait", order, ready_ms)
            delivery.sent = TraceNote(
                "delivered", at_ms, trace_flag.ids, *source[:2], details, (), order, span
            )
            self._tracer.note(delivery.sent, is_sampled=trace_flag.is_sampled)

    def relocated(self, holder: int) -> None:
        """What a consumer has yet to send is now read from the shard to which its queue has moved."""
        for delivery in self.by_holder.get(holder, {}).values():
            delivery.has_moved = True

    def acked(self, holder: int, first_id: int, last_id: int) -> None:
        """Acks are batched, so the group learns of one up to a tick later."""
        for delivery in self._deliveries_in_range(holder, first_id, last_id):
            delivery.acked_ms = self._node.cluster_ms()
        self.end_stream_deliveries(holder, first_id, last_id, "acked")

    def end_stream_deliveries(self, holder: int, first_id: int, last_id: int, event: str) -> None:
        """A stream keeps its messages, so only this node knows how their deliveries end."""
        held = self.by_holder[holder]
        for delivery in self._deliveries_in_range(holder, first_id, last_id):
            if delivery.assigned.event == "read":
                del held[delivery.assigned.delivery_id]
                self._count -= 1
                self._end_delivery(delivery, event)
        if not held:
            del self.by_holder[holder]

    def _deliveries_in_range(self, holder: int, first_id: int, last_id: int) -> list[_Delivery]:
        held = self.by_holder[holder]
        ids = range(first_id, last_id + 1) if last_id - first_id < len(held) else held
        return [held[each] for each in ids if each in held and first_id <= each <= last_id]

    def _end_delivery(self, delivery: _Delivery, event: str) -> None:
        """The replicas of a queue note the outcome for the timeline, so this note is only exported."""
        if (sent := delivery.sent) is not None:
            at_ms = max(delivery.acked_ms or self._node.cluster_ms(), sent.at_ms)
            span = span_of("delivery", sent.order, sent.at_ms)
            self._tracer.export(sent._replace(event=event, at_ms=at_ms, span=span))
