"""Deliveries from the queue of a shared subscription."""

from collections.abc import Callable, Sequence
from typing import Final

from node.broker.metadata.records import QueueRecord
from node.broker.queues import commands
from node.broker.queues.mqtt.commands import keep_with_member, move_to_member_queue
from node.broker.topics.names import is_reserved
from node.broker.topics.subscriptions import Subscription
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.session.delivery.consumer import QueueConsumer
from node.protocols.mqtt.session.delivery.options import Options
from node.protocols.mqtt.session.delivery.outbound import Outbound, Stage
from node.session.delivery.consumer import UNLIMITED
from node.session.delivery.credit_turns import CreditTurns
from node.session.pending_requests import Script, Task

SHARE_WINDOW_MAX: Final = 100
"""Messages that one member of a shared subscription holds. More would wait behind a slow one."""
WITHHELD_MAX: Final = 10_000
"""Forbidden messages past which a member still gets its own."""
WITHHOLD_MS_MIN: Final = 200
WITHHOLD_MS_MAX: Final = 5_000
"""A member keeps forbidden messages a millisecond longer for each that it has returned the last time."""


class ShareConsumer(QueueConsumer):
    """One member of a shared subscription. What it has not acknowledged at QoS 1 when it leaves goes to another.

    A delivery at QoS 2 may not pass to another member, so the queue commits that before it is sent. The message moves
    to the queue of a persistent session. For a clean one it stays unacknowledged until PUBCOMP, and becomes a dead
    letter if the session ends first.

    What the member may not read goes back to the queue as unsent. It may come here again, so it first waits a while,
    outside the member's window.
    """

    __slots__ = (
        "_extra_window",
        "_returned_count",
        "_withheld_count",
        "_withheld_ranges",
        "subscription",
    )

    def __init__(
        self,
        outbound: Outbound,
        queue: QueueRecord,
        on_cancel: Callable[[QueueConsumer], None],
        subscription: Subscription,
    ) -> None:
        super().__init__(outbound, queue, min(outbound.window, SHARE_WINDOW_MAX), on_cancel)
        if outbound.turns is None:
            outbound.turns = CreditTurns(self.session.context.requests, self.session)
        self.subscription = subscription
        self._withheld_ranges: list[tuple[int, int]] = []
        self._withheld_count = self._returned_count = self._extra_window = 0

    @property
    def open_window(self) -> int:
        return self.window + self._extra_window if self._extra_window else super().open_window

    @property
    def may_yield(self) -> bool:
        """While it withholds messages, their return decides on its window."""
        return not (self._withheld_ranges or (self.may_be_scheduled and self.settings.key_delivery_rate))

    def _options(self, _header: Header, _payloads: list[bytes], _index: int, _first_id: int) -> Subscription:
        return self.subscription

    def _withhold(self, topic: str, first: int, last: int) -> None:
        if is_reserved(topic):  # no member may read it
            self._drop(first, last, is_expired=False)
            return
        if not self._withheld_ranges:
            pause_ms = min(WITHHOLD_MS_MIN + self._returned_count, WITHHOLD_MS_MAX)
            self.session.requests.run(self._return_withheld_after, pause_ms, session=self.session)
        self._withheld_ranges.append((first, last))
        self._withheld_count += last - first + 1

    def full_window(self, *, is_scheduled: bool) -> int | None:
        return None if self._extra_window else super().full_window(is_scheduled=is_scheduled)

    def flush(self, count_max: int = UNLIMITED) -> bool:
        """The window grows by doubling, so that a few rounds lead past many forbidden messages."""
        has_sent = super().flush(count_max)
        if self._extra_window < min(self._withheld_count, WITHHELD_MAX):
            self._extra_window = min(2 * self._withheld_count, WITHHELD_MAX)
            self._submit(commands.resize_window(self.id, self.window + self._extra_window))
        return has_sent

    def _return_withheld_after(self, task: Task, pause_ms: int) -> Script:
        yield from task.sleep(pause_ms)
        self._return_withheld()

    def _return_withheld(self) -> None:
        if self._withheld_ranges:
            # The wider window may have brought more than the client takes.
            narrowing = commands.resize_window(self.id, self.window) + self._rewind(0)
            self._submit(narrowing + commands.requeue_unsent(self.id, self._withheld_ranges))
            self.settled(self._withheld_count, is_returned=False)
            for first, last in self._withheld_ranges:
                self.progress.settled(first, last, is_returned=True)
            self._returned_count = self._withheld_count
            self._withheld_ranges, self._withheld_count, self._extra_window = [], 0, 0

    def end(self) -> None:
        self._return_withheld()
        super().end()

    def _write_with_ids(
        self,
        header: Header,
        payloads: list[bytes],
        options: Subscription | Options,
        topics: Sequence[str],
        first: int,
        *,
        is_dup: bool,
    ) -> None:
        session, ranges = self.session, [(first, first + len(payloads) - 1)]
        if min(header.qos, options.qos) == 1:
            super()._write_with_ids(header, payloads, options, topics, first, is_dup=is_dup)
        elif session.is_persistent:
            self.settled(len(payloads), is_returned=False)
            session.node.submit(self.group, move_to_member_queue(self.id, ranges, session.queue_uid))
        else:
            session.requests.run(self._commit_and_send, header, payloads, options, first, session=session)

    def _commit_and_send(
        self, task: Task, header: Header, payloads: list[bytes], options: Subscription | Options, first: int
    ) -> Script:
        session, outbound, last = self.session, self._outbound, first + len(payloads) - 1
        packet_ids = outbound.new_packet_ids(len(payloads))
        outbound.stages.update(dict.fromkeys(packet_ids, Stage.HAND_OVER_COMMITTED))
        self._await_acks(first, len(payloads))
        command = keep_with_member(self.id, [(first, last)])
        session.node.submit(self.group, command + commands.sync_point(task.request(self.group)))
        yield
        if session.ended:
            return
        if outbound.readable.allows(header.topic):
            outbound.held.update({each: (self, first + at) for at, each in enumerate(packet_ids)})
            outbound.write(header, payloads, packet_ids, options, queue=self.queue)
        else:
            outbound.complete(packet_ids)
            self._drop(first, last, is_expired=False)
            session.flush()
