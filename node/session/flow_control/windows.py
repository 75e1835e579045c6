"""Keeps what the groups assign to this node's consumers within the memory that all nodes have left.

A message that waits in a queue is packed. Once it is assigned, its run takes some hundred bytes on every replica, and
in a stream that much for each reader. So the growth of what consumers hold is charged. When the memory guard has
nothing to spare, each consumer that still gets messages is given a cap on its window in the group, and if that lasts,
all others too. A cap rises while its consumer uses it and there is room, and ends when there is room and it is idle.

A reader of a stream begins with a cap, because each one has the whole stream before it. A consumer of a queue with a
usual prefetch gets one last, because its acks free memory.

No cap is 0, so a client that settles its messages goes on. Nothing within a client's prefetch goes back.

A client that settles only some messages of a run cuts it, and each gap costs as much as a run. No cap prevents that,
because the client has the messages already. So its acks wait for measurements, and without room it is closed.
"""

from collections.abc import Iterable
from itertools import islice
from typing import Final

from node.broker.queues.read_ahead import READ_AHEAD_MAX
from node.broker.queues.streams.readers import WINDOW_MAX
from node.errors import ResourceError
from node.session.clients.connection import ClientConnection
from node.session.delivery.consumer import ClientConsumer, Consumers
from node.session.delivery.getter import Getter
from node.session.delivery.progress import AckProgress
from node.session.delivery.send_limits import UNLIMITED
from node.session.flow_control.charges import ASSIGNED_RUN
from node.session.flow_control.memory_guard import MemoryGuard

UNSENT_SLICES_MAX = 20_000
"""Whatever the room, a consumer gets a cap when so many slices wait to be sent. It has enough to read."""
CAPPED_WINDOW_MAX = 10_000
"""The highest cap that a consumer gets for that, or for a lack of room."""
CAP_MIN = 8
"""A consumer with so many runs takes about twice what it was charged itself."""
USUAL_PREFETCH_MAX: Final = 2_048
"""That of a subscriber's persistent session."""
FIRST_CAP_DIVISOR: Final = 16
"""A new reader may take one of so many parts of the spare room."""
CAP_CHANGES_PER_TICK: Final = 500
"""Caps of each kind that change in one tick, unless they fall for consumers that get messages."""


class WindowCaps:
    """Sets `ClientConsumer.cap`. A cap counts messages, each of which may be a run."""

    __slots__ = ("_busy_consumer_count", "_capped_consumers", "_consumers", "_memory_guard")

    def __init__(self, consumers: Consumers, guard: MemoryGuard) -> None:
        self._consumers = consumers
        self._memory_guard = guard
        self._busy_consumer_count = 0  # those with a cap that hold or get messages
        # With the messages that they had sent at the last tick.
        self._capped_consumers: dict[ClientConsumer, int] = {}

    def begin(self, consumer: ClientConsumer) -> None:
        """Give a consumer its first cap, if it needs one. Call this before it is attached, and `add` afterwards."""
        spare = self._memory_guard.available(ASSIGNED_RUN, is_urgent=_has_usual_prefetch(consumer))
        if spare and not consumer.reads_stream:
            return
        wanted, cap = (
            _wanted_window(consumer),
            max(spare // FIRST_CAP_DIVISOR, CAP_MIN) if spare else self._fair_share_cap(1),
        )
        if self._memory_guard.is_recovering_from_oom and consumer.reads_stream:
            cap = 1
        self._memory_guard.spend(ASSIGNED_RUN.times(min(wanted, cap)))
        if cap < WINDOW_MAX:  # also if it wants less now: its window may grow
            consumer.limits.cap = cap

    def add(self, consumer: ClientConsumer) -> None:
        if consumer.limits.cap != UNLIMITED:
            self._capped_consumers[consumer] = 0
            self._busy_consumer_count += 1

    def admit_get(self, getter: Getter) -> None:
        """Charge a basic.get with acks. It cannot wait for room: the client would not ack meanwhile.

        Raises:
            ResourceError: even the room beyond the alarm is used up, and the getter holds more than its share.
        """
        if getter.unacked < getter.peak:
            return
        if self._memory_guard.is_exhausted(
            ASSIGNED_RUN, is_urgent=True
        ) and getter.unacked >= self._fair_share_cap(1):
            raise ResourceError("low on memory: acknowledge messages before you get more")
        getter.peak += 1
        self._memory_guard.spend(ASSIGNED_RUN)

    def charge_gaps(self, session: ClientConnection, holders: Iterable[AckProgress], run_count: int) -> None:
        """Charge the gaps that a client has left in the deliveries of a channel.

        It is closed only if it holds more than a cap allows now. So it gets on when it has connected again.
        """
        guard = self._memory_guard
        if guard.is_exhausted(ASSIGNED_RUN, is_urgent=False):
            held = max([each.unsettled_count for each in holders], default=0)
            if held > 2 * self._fair_share_cap(1) and guard.is_exhausted(
                ASSIGNED_RUN, is_urgent=held <= USUAL_PREFETCH_MAX
            ):
                text = "too many gaps between unacknowledged messages; settle each, or lower the prefetch"
                session.fail(ResourceError(f"low on memory: {text}"))
                return
        guard.pace(session, ASSIGNED_RUN.times(run_count))

    @property
    def is_busy(self) -> bool:
        """Whether a cap may have to change with the next tick."""
        return bool(self._capped_consumers or self._consumers.assigned_since_tick)

    def tick(self) -> None:
        """Submit the caps that must change. Call this a few times a second."""
        consumers = self._consumers
        if consumers.assigned_since_tick:
            self._charge_assigned_runs()
        if len(self._capped_consumers) < len(consumers.by_id) and self._memory_guard.is_exhausted(
            ASSIGNED_RUN, is_urgent=False
        ):
            self._cap_all()
        self._busy_consumer_count = self._raise_caps() if self._capped_consumers else 0

    def _charge_assigned_runs(self) -> None:
        fed, runs, is_crowded = list(self._consumers.assigned_since_tick), 0, False
        self._consumers.assigned_since_tick.clear()
        for consumer in fed:
            runs += consumer.take_run_growth()
            is_crowded = is_crowded or consumer.read_ahead.count > UNSENT_SLICES_MAX  # it has no more slices
        if runs:
            self._memory_guard.spend(ASSIGNED_RUN.times(runs))
        if is_crowded or not self._memory_guard.available(ASSIGNED_RUN):
            self._lower_caps([consumer for consumer in fed if consumer.id in self._consumers.by_id])

    def _cap_all(self) -> None:
        """Else each idle one could still take its whole window, when its queue fills or its client gives credit."""
        spares_usual = not self._memory_guard.is_exhausted(ASSIGNED_RUN, is_urgent=True)
        uncapped = (
            each
            for each in self._consumers.by_id.values()
            if each.limits.cap == UNLIMITED and not (spares_usual and _has_usual_prefetch(each))
        )
        for consumer in list(islice(uncapped, CAP_CHANGES_PER_TICK)):
            self._set_cap(consumer, self._fair_share_cap(len(self._consumers.by_id)))

    def _set_cap(self, consumer: ClientConsumer, cap: int) -> None:
        self._capped_consumers.setdefault(consumer, consumer.assigned_count - consumer.read_ahead.count)
        consumer.set_window_cap(cap)

    def _lower_caps(self, fed: list[ClientConsumer]) -> None:
        spare, share = self._spare_runs(), self._fair_share_cap(len(fed))
        for consumer in fed:
            cap = UNLIMITED if spare[_has_usual_prefetch(consumer)] else share
            if consumer.read_ahead.slice_count > UNSENT_SLICES_MAX:
                cap = min(cap, CAPPED_WINDOW_MAX)
            # The share changes a little with each tick, which is not worth a command.
            if 2 * cap <= consumer.limits.cap:
                self._set_cap(consumer, cap)

    def _raise_caps(self) -> int:
        """Returns how many are busy."""
        hungry: list[ClientConsumer] = []
        idle: list[ClientConsumer] = []
        busy = 0
        for consumer, before in list(self._capped_consumers.items()):
            if consumer.id not in self._consumers.by_id:
                del self._capped_consumers[consumer]
                continue
            buffer, cap = consumer.read_ahead, consumer.limits.cap
            self._capped_consumers[consumer] = sent = consumer.assigned_count - buffer.count
            busy += sent > before or consumer.limits.unacked + buffer.count > 0
            if 2 * buffer.slice_count > UNSENT_SLICES_MAX or (
                self._memory_guard.is_recovering_from_oom and consumer.reads_stream
            ):
                continue
            if 2 * (sent - before) >= cap:
                hungry.append(consumer)
            elif 2 * buffer.count <= cap:
                (hungry if 2 * consumer.limits.unacked >= cap else idle).append(consumer)
        spare, share, served = self._spare_runs(), self._fair_share_cap(busy), hungry[:CAP_CHANGES_PER_TICK]
        for consumer in served:
            self._capped_consumers[consumer] = self._capped_consumers.pop(
                consumer
            )  # the others go first in the next tick
            self._raise_cap(consumer, spare[_has_usual_prefetch(consumer)] // (2 * len(served)), share)
        if not hungry and self._memory_guard.is_measured(ASSIGNED_RUN):
            for consumer in list(
                islice((each for each in idle if spare[_has_usual_prefetch(each)]), CAP_CHANGES_PER_TICK)
            ):
                self._remove_cap(consumer)
        return busy

    def _raise_cap(self, consumer: ClientConsumer, part: int, share: int) -> None:
        """Some room stays spare, or the next tick would take the caps back."""
        if part < CAP_MIN:
            part = CAP_MIN * (
                self._memory_guard.available(ASSIGNED_RUN, is_urgent=_has_usual_prefetch(consumer))
                >= 2 * CAP_MIN
            )
        held = consumer.limits.unacked + consumer.read_ahead.count
        cap, enough = max(consumer.limits.cap, held) + part, _wanted_window(consumer) + READ_AHEAD_MAX
        if not part:
            if share >= 2 * consumer.limits.cap:
                consumer.set_window_cap(share)
        elif part >= WINDOW_MAX or cap >= enough:
            self._memory_guard.spend(
                ASSIGNED_RUN.times(min(WINDOW_MAX, max(enough - consumer.limits.cap, 0)))
            )
            self._remove_cap(consumer)
        else:
            self._memory_guard.spend(ASSIGNED_RUN.times(part))
            consumer.set_window_cap(cap)

    def _remove_cap(self, consumer: ClientConsumer) -> None:
        del self._capped_consumers[consumer]
        consumer.set_window_cap(UNLIMITED)

    def _spare_runs(self) -> tuple[int, int]:
        """Runs, by `_has_usual_prefetch`."""
        return self._memory_guard.available(ASSIGNED_RUN), self._memory_guard.available(
            ASSIGNED_RUN, is_urgent=True
        )

    def _fair_share_cap(self, others: int) -> int:
        """The cap while there is no room: all busy consumers together may hold what a reserve has."""
        share = self._memory_guard.reserved(ASSIGNED_RUN) // max(self._busy_consumer_count, others, 1)
        return min(max(share, CAP_MIN), CAPPED_WINDOW_MAX)


def _has_usual_prefetch(consumer: ClientConsumer) -> bool:
    return not consumer.reads_stream and (consumer.no_ack or 0 < consumer.limits.window <= USUAL_PREFETCH_MAX)


def _wanted_window(consumer: ClientConsumer) -> int:
    return min(consumer.limits.window or UNLIMITED, WINDOW_MAX if consumer.reads_stream else UNLIMITED)
