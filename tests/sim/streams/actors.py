"""The clients of a stream. Each reader checks what it gets against the stream's model."""

from bisect import bisect_left
from dataclasses import dataclass
from typing import Any

from node.message.field_types import Table, Timestamp
from node.protocols.amqp091.wire import methods
from tests.amqp_client import ClientEvent, Received, Replied
from tests.sim.checks.history import Violation
from tests.sim.clients.actors import BODY_BYTES, CHANNEL, Actor, Publisher
from tests.sim.features.base import properties_of
from tests.sim.streams.model import Filter, StreamModel, value_of


def offset_of(event: Received) -> int:
    headers: Any = properties_of(event).headers
    return int(headers["x-stream-offset"])


class Writer(Publisher):
    """With `fanned`, it also publishes to `exchange`, which leads to these queues, which then share entries."""

    def __init__(self, stream: StreamModel, exchange: str = "", fanned: tuple[str, ...] = ()) -> None:
        routes = [("", stream.name, (stream.name,)), *([(exchange, "", fanned)] if fanned else [])]
        super().__init__(stream.run, f"writer-{stream.name}", routes)
        self.stream = stream

    def publish(self) -> None:
        exchange, key, queues = self.rng.choice(self.routes)
        self.number += 1
        message = (self.channel, self.number)
        body = self.run.history.publish(message, queues, self.rng.choice(BODY_BYTES))
        self.sent[self.amqp.publish(CHANNEL, exchange, key, body, self.stream.properties(message))] = message


@dataclass(slots=True)
class Cursor:
    """One consumer. It gets nothing before `low`, and all that it wants from `high` on. None: not known yet."""

    low: int
    high: int | None
    values: Filter = ()
    no_ack: bool = False


class Reader(Actor):
    """Begins anywhere; acks in any order, rejects, returns, lingers, cancels and closes.

    Attributes:
        is_steady: from now on it only acks.
    """

    def __init__(self, stream: StreamModel, stored_as: str = "") -> None:
        super().__init__(stream.run, f"reader-{stream.name}-{stored_as}")
        self.stream, self.stored_as = stream, stored_as
        self.is_steady = False
        self.received = 0
        self._is_fast = self.rng.random() < 0.5  # it acks at once, so that its node reads ahead
        self._tag = ""
        self._cursors: dict[str, Cursor] = {}
        self._held: dict[int, int] = {}  # offsets, by delivery tag

    def is_at_end(self) -> bool:
        cursor, stream = self._cursors.get(self._tag), self.stream
        if cursor is None:
            return False
        if cursor.high is not None:
            return not stream.wanted(cursor.high, stream.end, cursor.values)
        return bool(self.stored_as) and stream.done[self.stored_as].issuperset(
            stream.wanted(0, stream.end, cursor.values)
        )

    def begin(self) -> None:
        self.gone()
        self._consume()

    def gone(self) -> None:
        self._tag, self._cursors, self._held = "", {}, {}

    def _consume(self) -> None:
        start, cursor = self._draw_start()
        arguments: Table = {"x-stream-offset": start}
        if self.stored_as:
            arguments["x-stream-consumer"] = self.stored_as
            cursor.high, cursor.values = None, self.stream.filters[self.stored_as]
        elif not self.is_steady:
            cursor.values, cursor.no_ack = self.stream.draw_filter(self.rng), self.rng.random() < 0.2
        if cursor.values:
            arguments["x-stream-filter"] = [value for value in cursor.values if value]
            arguments["x-stream-match-unfiltered"] = None in cursor.values
        self._tag = f"c{self.run.new_number()}"
        self._cursors[self._tag] = cursor
        self.amqp.qos(CHANNEL, 0 if self.is_steady else self.rng.choice((0, 1, 3, 3, 20)))
        self.amqp.consume(CHANNEL, self.stream.name, self._tag, no_ack=cursor.no_ack, arguments=arguments)

    def _draw_start(self) -> tuple[Any, Cursor]:
        stream, roll = self.stream, self.rng.randrange(5)
        if self.stored_as or self.is_steady or not roll:
            return "first", Cursor(0, 0)
        if roll == 1 or stream.kind == "delayed" or not stream.end:
            offset = self.rng.randint(0, stream.end + 3)
            return offset, Cursor(offset, offset)
        if roll == 2:
            second = self.rng.choice(stream.times) // 1000
            offset = bisect_left(stream.times, 1000 * second)
            self.run.changes["seeks by time"] += 1
            return Timestamp(second), Cursor(offset, offset)
        return ("next", Cursor(stream.end, None)) if roll == 3 else ("last", Cursor(stream.end - 1, None))

    def act(self) -> None:
        roll = self.rng.random()
        if not self._tag:
            self._consume()
        elif self.is_steady or roll < 0.4:
            self._ack_all()
        elif roll < 0.47:
            self.amqp.cancel(CHANNEL, self._tag)
            self._tag = ""
        elif roll < 0.5:
            self.is_open, self._tag = False, ""
            self.amqp.close_channel(CHANNEL)
        elif roll < 0.6:
            self._is_fast = not self._is_fast
        elif self._held:
            tag = self.rng.choice(list(self._held))
            if roll < 0.67:
                del self._held[tag]
                self.amqp.reject(CHANNEL, tag, requeue=True)
            elif roll < 0.74:
                self._finish(tag)
                self.amqp.reject(CHANNEL, tag, requeue=False)
            else:
                self._finish(tag)
                self.amqp.ack(CHANNEL, tag)

    def _ack_all(self) -> None:
        if self._held:
            self.amqp.ack(CHANNEL, max(self._held), multiple=True)
            for tag in list(self._held):
                self._finish(tag)

    def _finish(self, tag: int) -> None:
        offset = self._held.pop(tag)
        if self.stored_as:
            self.stream.done[self.stored_as].add(offset)

    def handle(self, event: ClientEvent) -> None:
        match event:
            case Received(method=methods.BasicDeliver(consumer_tag=tag)):
                offset = self._check(self._cursors[tag], event)
                if not self._cursors[tag].no_ack:
                    self._held[event.method.delivery_tag] = offset
                if self._is_fast and self.is_open and not self.is_steady:
                    self._ack_all()
            case Replied(method=methods.BasicConsumeOk(consumer_tag=tag)):
                if self._cursors[tag].high is None and not self.stored_as:
                    self._cursors[tag].high = self.stream.end
            case Replied(method=methods.BasicCancel()):
                raise Violation("cancelled", self.name)

    def _check(self, cursor: Cursor, event: Received) -> int:
        stream, offset, counts = self.stream, offset_of(event), self.run.changes
        self.run.world.note("-", self.name, "reads", offset, cursor.low, cursor.values)
        message = stream.check_message(offset, event.body)
        if offset < cursor.low:
            raise Violation("offset goes back", f"{self.name} gets {offset} at {cursor}")
        if cursor.values and value_of(message) not in cursor.values:
            raise Violation("filter is not exact", f"{self.name} gets {offset} at {cursor}")
        if cursor.high is None:
            stream.check_progress(self.stored_as, offset)
            counts["named readers that went on"] += offset > 0
        elif skipped := stream.wanted(cursor.high, offset, cursor.values):
            raise Violation("gap", f"{self.name} gets {offset} without {skipped[:5]}")
        elif offset > cursor.high:
            counts["skips by a filter" if cursor.values else "skips by retention"] += 1
        cursor.low = cursor.high = offset + 1
        assert self.client is not None
        self.received += 1
        counts["stream reads"] += 1
        counts["stream reads at a gateway"] += (
            stream.group in self.run.cluster.cores[self.client.node].relayed
        )
        return offset
