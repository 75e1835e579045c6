"""Credit that counts deliveries: the client says how many more it takes, whatever it has settled.

A group counts unsettled messages instead. So this node enforces the credit, and keeps the consumer's window at what the
client holds plus its credit. Each resize ends the read-ahead. So the window grows at once, and shrinks only at a poll:
a client that soon renews its credit costs the group nothing, and the window of one that does not is closed.
It is closed at once if a message waits in it that another consumer could have; see `ClientConsumer.report_unsent`.

A queue with limits or keys counts each message that it assigns, also one that the node returns unsent. There the window
is exact: it begins closed, and shrinks before each settlement.
"""

from typing import Final, Protocol

from node.broker.effects import PendingSupply
from node.broker.queues import commands
from node.broker.queues.commands.internal import query_pending_supply
from node.limits import NEVER_MS
from node.session.clients.client import ClientSession
from node.session.delivery.consumer import ClientConsumer
from node.session.delivery.read_ahead import AGE_MS_MAX, SLOW_MESSAGE_MS
from node.session.delivery.send_limits import NO_CREDIT
from node.session.flow_control.windows import CAPPED_WINDOW_MAX
from node.session.pending_requests import Script, Task

POLL_MS: Final = SLOW_MESSAGE_MS // 2
"""A consumer's window is closed when it has had no credit from one poll to the next."""
DRAIN_POLLS_MAX: Final = AGE_MS_MAX // POLL_MS
"""A drain waits so often at `PendingSupply.HELD`. A dead node may have read ahead, or the queue may be paused."""
ASSIGNED_MAX: Final = CAPPED_WINDOW_MAX
"""Of a larger credit, the group learns only so much at a time."""


class CreditedReceiver(Protocol):
    """The protocol's count of the credit. It falls as messages are written."""

    @property
    def credit(self) -> int: ...

    @property
    def sendable(self) -> int:
        """The part of the credit that the protocol can use now."""

    @property
    def is_draining(self) -> bool:
        """The client wants the messages that are there now, and the rest of its credit to lapse."""

    def drained(self) -> None:
        """Tell the client that the drain is over. Then there is no credit."""

    def tell_active(self, *, is_active: bool) -> None:
        """Tell the client whether it is the single active consumer, unless it knows."""


class ClientCredit:
    """The `limit` of a channel with one consumer. Call `start` when that is attached, and `update` after each flow.

    Attributes:
        is_exact: its queue has limits or keys.
        presettled: the ids of the slice that is being written, if the client will not settle it. For the group such a
            consumer uses acks too, because only then can its window change.
    """

    __slots__ = (
        "_awaits_drain_reply",
        "_consumer",
        "_drain_polls",
        "_flow_frame_count",
        "_had_credit",
        "_link",
        "_peak_window",
        "_session",
        "credited_ms",
        "is_exact",
        "presettled",
        "timer_due_ms",
    )  # fmt: skip

    def __init__(self, session: ClientSession, link: CreditedReceiver) -> None:
        self._session = session
        self._link = link
        self._consumer: ClientConsumer | None = None
        # The largest window that was needed since the last poll; 0: there was no credit.
        self._peak_window = 0
        self._flow_frame_count = 0  # how many have come
        self._had_credit = False  # after the last flow or delivery
        self._drain_polls = 0
        self._awaits_drain_reply = False  # a round of the drain waits for the group
        self.credited_ms = 0
        self.is_exact = False
        self.presettled: tuple[int, int] | None = None
        self.timer_due_ms = NEVER_MS

    @property
    def prefetch(self) -> int:
        """The first window, unless that is exact."""
        return min(max(self._link.credit, 1), ASSIGNED_MAX)

    @property
    def credit(self) -> int:
        """The consumer asks when it has messages. Another link may have used up what this one could send."""
        sendable = self._link.sendable
        if not sendable:
            self._poll()
        return sendable

    @property
    def is_exhausted(self) -> bool:
        return not self._link.sendable

    def suspend_window(self, consumer: ClientConsumer, /) -> None:
        consumer.close_window()

    def start(self, consumer: ClientConsumer) -> None:
        self._consumer, self._had_credit = consumer, True
        if consumer.may_be_scheduled:
            consumer.close_window()
        self.update()

    def tell_active(self, *, is_active: bool) -> None:
        self._link.tell_active(is_active=is_active)
        self._session.touch()

    def update(self) -> None:
        """The client has set its credit. If it has taken that back, it is not about to renew it."""
        self._flow_frame_count += 1
        self._drain_polls = 0
        consumer = self._live_consumer()
        if consumer is not None and consumer.may_be_scheduled:
            self.is_exact = consumer.settings.has_keys_or_throttles
        if self.is_exact:
            self.before_settling(0)
        if consumer is not None and self._had_credit and not self._link.credit:
            consumer.close_window()
        self.resume()

    def resume(self) -> None:
        """More or less of the credit is `sendable`."""
        if (consumer := self._live_consumer()) is None:
            return
        if self._link.sendable:
            self.credited_ms = self._session.node.clock.now_ms
        self._widen_window(consumer)
        if consumer.read_ahead.count or consumer.limits.slow_start is not None:
            consumer.flush()
            if consumer.writer is None:
                return
        if self._link.sendable and not consumer.read_ahead.count:
            consumer.submit_blocking_acks()
        self._advance(consumer)

    def sent(self, _consumer: int, count: int, /) -> None:
        if (consumer := self._live_consumer()) is None:
            return
        self._peak_window = max(self._peak_window, consumer.limits.unacked)
        if self.is_exact:
            self.before_settling(0 if self.presettled is None else count)
        if self.presettled is not None:
            consumer.ack(*self.presettled)
        self._widen_window(consumer)
        self._advance(consumer)

    def before_settling(self, count: int) -> None:
        """Keep an exact window: the group must not fill the places of these messages."""
        if (consumer := self._live_consumer()) is None:
            return
        if self._link.credit:
            consumer.narrow_window(consumer.limits.unacked - count + self._link.credit)
        else:
            consumer.close_window()

    def settled(self, _consumer: int, _count: int, /) -> None:
        """That gives no credit."""

    def returned(self) -> None:
        """The client has requeued messages. Without credit, it must keep neither them nor later ones in their place."""
        consumer = self._live_consumer()
        if consumer is not None and not self._had_credit and not consumer.reads_stream:
            consumer.close_window()

    def flush(self) -> None:
        """It follows `settled`, so no more can be sent. A transaction has settled without `before_settling`."""
        if self.is_exact:
            self.before_settling(0)
        if (consumer := self._live_consumer()) is not None:
            consumer.report_unsent()

    def on_timer(self, _now_ms: int) -> None:
        if (consumer := self._live_consumer()) is None:
            return
        self.is_exact = consumer.may_be_scheduled and consumer.settings.has_keys_or_throttles
        self._widen_window(consumer)
        peak, self._peak_window = self._peak_window, 0
        if not peak:
            consumer.close_window()
        elif (
            2 * peak < consumer.limits.window
            and consumer.limits.state is not NO_CREDIT
            and consumer.read_ahead.count
        ):
            consumer.resize(peak)
        self._advance(consumer)

    def _live_consumer(self) -> ClientConsumer | None:
        consumer = self._consumer
        return None if consumer is None or consumer.writer is None else consumer

    def _widen_window(self, consumer: ClientConsumer) -> None:
        if not self._link.sendable:
            return
        credit = min(self._link.credit, ASSIGNED_MAX)
        window = consumer.limits.unacked + credit
        self._peak_window = max(self._peak_window, window)
        if consumer.limits.state is not NO_CREDIT and consumer.limits.window >= consumer.limits.unacked + min(
            credit, ASSIGNED_MAX // 2
        ):
            return
        if (
            consumer.limits.depth
        ):  # it hoards no more by that, and its next peak need not end its read-ahead again
            window += window // 4
        if window > CAPPED_WINDOW_MAX and self._session.context.memory.has_any_alarm:
            window = CAPPED_WINDOW_MAX  # as for a consumer without a prefetch
            self._poll()
        consumer.resize(window)

    def _advance(self, consumer: ClientConsumer) -> None:
        """Go on with a drain, and keep polling while the consumer may get messages that it cannot send."""
        link = self._link
        awaits_socket = consumer.read_ahead.count or (
            consumer.limits.slow_start and not self._session.writable
        )
        if link.is_draining and not link.credit:
            self._end_drain(consumer)
        elif link.is_draining and link.sendable and not (self._awaits_drain_reply or awaits_socket):
            self._session.requests.run(self._drain_round, consumer, session=self._session)
        self._had_credit = link.credit > 0
        if consumer.limits.state is not NO_CREDIT and (link.is_draining or not link.sendable):
            self._poll()

    def _poll(self) -> None:
        if self.timer_due_ms == NEVER_MS:
            self._session.context.timers.after(POLL_MS, self, self._session)

    def _drain_round(self, task: Task, consumer: ClientConsumer) -> Script:
        """Ask the group whether it has more. Its reply follows all that it assigns up to then."""
        group, flows, before = consumer.group, self._flow_frame_count, consumer.assigned_count
        self._session.context.consumers.submit_settlements(group)
        self._awaits_drain_reply = True
        pending = PendingSupply((yield from task.ask(group, query_pending_supply, consumer.id)))
        self._awaits_drain_reply = False
        if consumer.writer is None:
            return
        is_current = (group, flows) == (
            consumer.group,
            self._flow_frame_count,
        ) and not consumer.limits.pending_rewinds
        # In an ordered queue, the acks of presettled messages release further keys.
        may_go_on = consumer.assigned_count > before and (
            pending is not PendingSupply.NOTHING or consumer.is_ordered
        )
        if may_go_on or consumer.read_ahead.count or not (self._link.is_draining and is_current):
            self._advance(consumer)
        elif pending is PendingSupply.COMING or (
            pending is PendingSupply.HELD and consumer.limits.slow_start
        ):
            self._poll()
        elif pending is PendingSupply.HELD and self._drain_polls < DRAIN_POLLS_MAX:
            self._drain_polls += 1
            self._poll()
        elif self.is_exact:
            yield from self._end_exact_drain(task, consumer)
        else:
            self._end_drain(consumer)

    def _end_exact_drain(self, task: Task, consumer: ClientConsumer) -> Script:
        """A rate may release a message until the group has closed the window. The credit must last until then."""
        flows, self._awaits_drain_reply = self._flow_frame_count, True
        yield from task.ask(
            consumer.group, lambda request_id: consumer.closing() + commands.sync_point(request_id)
        )
        self._awaits_drain_reply = False
        if consumer.writer is None:
            return
        if flows == self._flow_frame_count and self._link.is_draining and not consumer.read_ahead.count:
            self._end_drain(consumer)
        else:
            self._session.node.submit(
                consumer.group, commands.resize_window(consumer.id, consumer.open_window)
            )
            self._advance(consumer)

    def _end_drain(self, consumer: ClientConsumer) -> None:
        consumer.close_window()
        self._link.drained()
        self._session.touch()
