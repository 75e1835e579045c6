"""Sends messages that many consumers get at once, to so many of them in each turn.

A consumer that waits for its turn holds only a reference to `SharedSlices`. Later messages join those, and all leave in
one write. So the further the deliveries fall behind, the less each message costs.

Each write also brings an ack, which all replicas apply. So after many writes, those consumers **rest** for a moment,
about as long as all this work takes, and their next messages gather. A message that comes alone never waits for that.
"""

from itertools import islice
from typing import Final

from node.broker.effects import DeliverMany, numbered
from node.session.delivery.consumer import ClientConsumer, Consumers
from node.session.delivery.shared_slices import SharedRecords, SharedSlices

TURN_WRITES_MAX = 24
"""Connections that are served in one turn, if each gets a small message. A confirm takes several turns."""
CONSUMERS_PER_WRITE: Final = 10
MESSAGES_PER_WRITE: Final = 40
BYTES_PER_WRITE: Final = 40 << 10
"""So many further consumers, messages or bytes of a connection count as a further write."""
PAUSE_CONSUMERS_MIN = 256
"""Consumers pause when so many have been served in one wave: within a tick, or while others waited for their turn."""
WRITES_PER_MS: Final = 10
PAUSE_MS_MAX: Final = 250
"""The pause counts from the end of the wave, and ends with a tick."""
WAVE_MS_MAX: Final = 2_000
"""A wave ends then, even if ever new consumers become due."""
WAITING_SLICES_MAX = 256
"""A consumer for which so many wait is served at once. So deliveries cannot fall behind without bound."""


class Fanouts:
    """One for each node. It serves `Consumers.due` in order."""

    __slots__ = (
        "_consumers",
        "_extended_slices",
        "_latest_slices",
        "_served_consumer_ids",
        "_wave_end_ms",
        "_wave_start_ms",
    )

    def __init__(self, consumers: Consumers) -> None:
        self._consumers = consumers
        self._latest_slices: SharedSlices | None = None  # the next effect may have the same slices
        # Earlier ones, with the latest behind them.
        self._extended_slices: dict[SharedSlices, SharedSlices] = {}
        self._served_consumer_ids: set[int] = set()  # the ids of consumers
        self._wave_start_ms = 0  # when the first of them was served
        self._wave_end_ms = 0  # when their wave last left some due

    def assign(self, group: int, effect: DeliverMany) -> None:
        """Put the messages into the buffers of their consumers."""
        consumers, new = self._consumers, self._latest_slices
        if new is None or new.group != group or new.slices != effect.slices:
            new = self._latest_slices = SharedSlices(group, effect.slices)
            self._extended_slices = {}
        by_id, fed, due, extended = (
            consumers.by_id,
            consumers.assigned_since_tick,
            consumers.due,
            self._extended_slices,
        )
        paused = self._served_consumer_ids if self._is_pausing() else ()
        overdue = []
        for number, first_id in zip(effect.consumers, effect.first_ids, strict=True):
            consumer = by_id.get(number)
            if consumer is None:
                continue
            fed[consumer], consumer.is_ordered = None, False
            buffer = consumer.read_ahead
            earlier = buffer.shared
            if earlier is not None and buffer.end_id == first_id:
                if earlier not in extended:
                    extended[earlier] = earlier.followed_by(new)
                buffer.share(extended[earlier], first_id, new)
                if len(earlier.slices) >= WAITING_SLICES_MAX:
                    overdue.append(consumer)
            elif not buffer.count and consumer.takes_shared():
                buffer.share(new, first_id, new)
                (consumers.due_at_tick if number in paused else due)[consumer] = None
            else:
                try:
                    consumer.deliver(numbered(new.slices, first_id), is_late=False)
                except Exception as error:  # noqa: BLE001 - it is not the fault of the other consumers
                    self._contain_fault(consumer, error)
        if overdue:
            self._serve(overdue, writes_max=None)

    def tick(self) -> None:
        """End a pause that is over."""
        if self._served_consumer_ids and not (self._is_amid_wave() or self._is_pausing()):
            consumers = self._consumers
            consumers.due.update(consumers.due_at_tick)
            consumers.due_at_tick.clear()
            self._served_consumer_ids.clear()

    def _is_amid_wave(self) -> bool:
        return (
            bool(self._consumers.due)
            and self._consumers.node.clock.now_ms - self._wave_start_ms < WAVE_MS_MAX
        )

    def _is_pausing(self) -> bool:
        count, passed_ms = (
            len(self._served_consumer_ids),
            self._consumers.node.clock.now_ms - self._wave_end_ms,
        )
        return count >= PAUSE_CONSUMERS_MIN and passed_ms < min(count // WRITES_PER_MS, PAUSE_MS_MAX)

    def step(self) -> None:
        """Serve those that have waited longest."""
        self._serve(
            list(islice(self._consumers.due, CONSUMERS_PER_WRITE * TURN_WRITES_MAX)),
            writes_max=TURN_WRITES_MAX,
        )
        if self._is_amid_wave():
            self._wave_end_ms = self._consumers.node.clock.now_ms

    def _serve(self, served: list[ClientConsumer], *, writes_max: int | None) -> None:
        consumers, writes, conns = self._consumers, 0.0, set[int]()
        locator, due, now_ms = consumers.locator, consumers.due, consumers.stopwatch.now_ms()
        read: dict[SharedSlices, SharedRecords | None] = {}
        if not self._served_consumer_ids:
            self._wave_start_ms = self._wave_end_ms = consumers.node.clock.now_ms
        for consumer in served:
            due.pop(consumer, None)
            if consumer.writer is None:
                continue
            shared, conn = consumer.read_ahead.shared, consumer.writer.session.conn
            writes += 1 / CONSUMERS_PER_WRITE if conn in conns else 1
            conns.add(conn)
            try:
                if shared is not None and shared not in read:
                    if not locator.is_leased(shared.group):
                        consumers.awaiting[consumer.id] = consumer
                        continue
                    read[shared] = shared.read(locator, now_ms, consumers.stopwatch.clock.ahead_ms)
                    writes += len(shared.slices) // MESSAGES_PER_WRITE
                records = None if shared is None else read[shared]
                if records is not None and consumer.send_shared(records, now_ms):
                    self._served_consumer_ids.add(consumer.id)
                    writes += records.count // MESSAGES_PER_WRITE + len(records.data) // BYTES_PER_WRITE
                else:
                    writes += consumer.read_ahead.slice_count
                    consumer.catch_up()
                    consumer.flush()
            except Exception as error:  # noqa: BLE001 - it is not the fault of the other consumers
                self._contain_fault(consumer, error)
            if writes_max is not None and writes >= writes_max:
                break
        if not due:
            due.clear()  # an emptied dict keeps its table
            self._latest_slices, self._extended_slices = None, {}

    def _contain_fault(self, consumer: ClientConsumer, error: Exception) -> None:
        self._consumers.faults.contain(consumer.writer.session if consumer.writer else None, error)
