"""Deliveries from the queue of a shared subscription."""

from collections.abc import Callable, Sequence
from typing import Final, override

from node.broker.metadata.records import QueueRecord
from node.broker.queues import commands
from node.broker.queues.mqtt.commands import keep_with_member, move_to_member_queue
from node.broker.topics.names import is_reserved
from node.broker.topics.subscriptions import Subscription
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.session.delivery.consumer import QueueConsumer
from node.protocols.mqtt.session.delivery.options import Options
from node.protocols.mqtt.session.delivery.outbound import Outbound, Stage
from node.protocols.mqtt.session.delivery.withheld import (
    STRANDED_MAX,
    WITHHELD_MAX,
    Withheld,
    count_of,
    decide_fates,
)
from node.protocols.mqtt.session.refusal import Refusal
from node.protocols.mqtt.wire.reasons import Reason
from node.session.access.access_control import ReadableTopics
from node.session.delivery.credit_turns import CreditTurns
from node.session.delivery.send_limits import UNLIMITED
from node.session.flow_control.output_budget import STALL_TIMEOUT_MS
from node.session.pending_requests import Script, Task

SHARE_WINDOW_MAX: Final = 100
"""Messages that one member of a shared subscription holds. More would wait behind a slow one."""
WITHHOLD_MS_MIN: Final = 200
WITHHOLD_MS_MAX: Final = 5_000
"""A member keeps forbidden messages a millisecond longer for each that it has returned the last time."""
WANTED_PER_MS: Final = 10
"""Of those for which another member waits, so many make a millisecond."""


class ShareConsumer(QueueConsumer):
    """One member of a shared subscription. What it has not acknowledged at QoS 1 when it leaves goes to another.

    A delivery at QoS 2 may not pass to another member, so the queue commits that before it is sent. The message moves
    to the queue of a persistent session. For a clean one it stays unacknowledged until PUBCOMP, and becomes a dead
    letter if the session ends first.

    What the member may not read is withheld for a while, outside its window. If no member may read it, it is then
    dropped. Otherwise it goes back to the queue as unsent, and may come here again. When thousands wait for members
    that are away or stalled, they move to the queue of such a member's session. A stalled clean session ends instead.
    """

    __slots__ = (
        "_busy_since",
        "_extra_window",
        "_has_logged_drop",
        "_is_giving_way",
        "_pause_ms",
        "_withheld",
        "_withheld_count",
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
        self._withheld: list[Withheld] = []
        self._withheld_count = self._extra_window = 0
        self._pause_ms = WITHHOLD_MS_MIN
        self._has_logged_drop = self._is_giving_way = False
        # Its `sent_count`, and since when it has been busy without a change of that.
        self._busy_since: tuple[int, int] | None = None
        self.session.service.share_readers.add(self)

    @property
    def open_window(self) -> int:
        return self.limits.window + self._extra_window if self._extra_window else super().open_window

    @property
    def may_yield(self) -> bool:
        """While it withholds messages, their return decides on its window."""
        return not (self._withheld or (self.may_be_scheduled and self.settings.key_delivery_rate))

    def _options(self, _header: Header, _payloads: list[bytes], _index: int, _first_id: int) -> Subscription:
        return self.subscription

    @override
    def _withhold(self, header: Header, first: int, last: int, *, has_begun: bool) -> None:
        if is_reserved(header.topic):  # no member may read it
            self._drop(first, last, is_expired=False)
            return
        if not self._withheld:
            self.session.requests.run(self._dispose_of_withheld, session=self.session)
        self._withheld.append(Withheld(header.topic, first, last))
        self._withheld_count += last - first + 1

    def full_window(self, *, is_scheduled: bool) -> int | None:
        return None if self._extra_window else super().full_window(is_scheduled=is_scheduled)

    def flush(self, count_max: int = UNLIMITED) -> bool:
        """The window grows by doubling, so that a few rounds lead past many forbidden messages."""
        has_sent = super().flush(count_max)
        if self._extra_window < min(self._withheld_count, WITHHELD_MAX) and not self._is_giving_way:
            self._extra_window = min(2 * self._withheld_count, WITHHELD_MAX)
            self._submit(commands.resize_window(self.id, self.limits.window + self._extra_window))
        return has_sent

    def _dispose_of_withheld(self, task: Task) -> Script:
        yield from task.sleep(self._pause_ms)
        search, judged = self.session.service.share_readers, self._withheld[:]
        fates = yield from decide_fates(task, search, self.uid, judged)
        if not self._withheld:
            return  # it has ended
        if fates.unreadable:
            self._log_drop()
            self._let_go(fates.unreadable, commands.drop(self.id, fates.unreadable, is_expired=False))
        for reader, ranges in fates.stranded.items():
            if reader.queue_uid:
                self._let_go(ranges, move_to_member_queue(self.id, ranges, reader.queue_uid))
            else:
                fates.returned += ranges
                if count_of(ranges) >= STRANDED_MAX // len(fates.stranded):  # it is among the causes
                    search.dismiss(self.uid, reader)
        self._plan_next_pause(count_of(fates.returned), fates.wanted_count)
        self._return([*sorted(fates.returned), *[each[1:] for each in self._withheld[len(judged) :]]])

    def _plan_next_pause(self, returned_count: int, wanted_count: int) -> None:
        """A wide window would take the messages of other members again, so it stays narrow in every second pause."""
        if self._is_giving_way:
            self._is_giving_way = False
            return
        self._is_giving_way = wanted_count > self.limits.window
        more_ms = returned_count - wanted_count + wanted_count // WANTED_PER_MS
        self._pause_ms = min(WITHHOLD_MS_MIN + more_ms, WITHHOLD_MS_MAX)

    def _log_drop(self) -> None:
        """A wildcard may match forbidden topics all the time, so only the first drop is logged."""
        if not self._has_logged_drop:
            self._has_logged_drop = True
            self.session.log(f"queue '{self.queue}' drops messages whose topics none of its members may read")

    def _let_go(
        self, ranges: list[commands.Range], command: commands.Parts, *, is_returned: bool = False
    ) -> None:
        """Submit the command by which these withheld deliveries leave it."""
        self._submit(command)
        self.settled(count_of(ranges), is_returned=False)
        for first, last in ranges:
            self.progress.settled(first, last, is_returned=is_returned)

    def _return(self, ranges: list[commands.Range]) -> None:
        """Return the last of the withheld deliveries, and what the wider window has brought beyond the client's credit.

        The window is closed meanwhile, so that the other members choose first.
        """
        self._withheld, self._withheld_count, self._extra_window = [], 0, 0
        parts = commands.resize_window(self.id, 0) + self._rewind(0)
        parts += commands.requeue_unsent(self.id, ranges) if ranges else ()
        self._let_go(ranges, parts + commands.resize_window(self.id, self.open_window), is_returned=True)

    @override
    def end(self) -> None:
        self.session.service.share_readers.remove(self)
        if self._withheld:
            self._return([each[1:] for each in self._withheld])
        super().end()

    # As a `Member`

    @property
    def readable(self) -> ReadableTopics:
        return self._outbound.readable

    @property
    def own_queue_uid(self) -> int:
        return self.session.queue_uid

    def check_stall(self) -> bool:
        now_ms = self.session.node.run_ms()
        is_busy = self.lacks_credit or self.limits.unacked - self._withheld_count >= self.limits.open_window
        if not is_busy or self._busy_since is None or self._busy_since[0] != self.sent_count:
            self._busy_since = (self.sent_count, now_ms) if is_busy else None
            return False
        return now_ms - self._busy_since[1] >= STALL_TIMEOUT_MS

    def dismiss(self) -> None:
        if self.check_stall():
            text = f"it takes no messages from queue '{self.queue}', where thousands wait that no other member may read"
            self.session.leave(
                Refusal(Reason.QUOTA_EXCEEDED, f"{text}: take them, or use a persistent session")
            )

    # Deliveries at QoS 2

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
