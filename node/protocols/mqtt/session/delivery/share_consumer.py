"""Deliveries from the queue of a shared subscription."""

from typing import TYPE_CHECKING, Final

from node.broker.queues import commands
from node.broker.queues.commands.mqtt import hand_over
from node.protocols.mqtt.session.delivery.consumer import QueueConsumer
from node.protocols.mqtt.session.delivery.options import Options, size_of
from node.session.delivery.consumer import ClientConsumer
from node.session.pending_requests import Callback

if TYPE_CHECKING:
    from collections.abc import Callable

    from node.broker.metadata.records import QueueRecord
    from node.broker.metadata.subscriptions import Subscription
    from node.protocols.mqtt.message import Header
    from node.protocols.mqtt.session.delivery.outbound import Outbound

SHARE_WINDOW_MAX: Final = 100
"""Messages that one member of a shared subscription holds. More would wait behind a slow one."""


class ShareConsumer(QueueConsumer):
    """One member of a shared subscription. What it has not acknowledged at QoS 1 when it leaves goes to another.

    A delivery at QoS 2 may not pass to another member. So the message first leaves the common queue for good: it moves
    to the queue of a kept session, or is settled and then waits in the backlog of a clean one.
    """

    __slots__ = ("_groups", "_settling", "subscription")

    def __init__(
        self,
        outbound: "Outbound",
        queue: "QueueRecord",
        on_cancel: "Callable[[QueueConsumer], None]",
        subscription: "Subscription",
        groups: dict[int, None],
    ) -> None:
        """Args: groups: gets the shards in which the consumer is, or was."""
        super().__init__(outbound, queue, min(outbound.window, SHARE_WINDOW_MAX), on_cancel)
        self.subscription = subscription
        self._groups = groups
        self._settling = 0  # messages on their way to the backlog
        self.join(queue.group)

    def join(self, group: int) -> None:
        self._groups[group] = None

    def moved(self, consumer: ClientConsumer) -> None:
        self.join(consumer.group)

    def _options(
        self, _header: "Header", _payloads: list[bytes], _index: int, _first_id: int
    ) -> "Subscription":
        return self.subscription

    @property
    def credit(self) -> int:
        return super().credit - self._settling

    def _write_with_ids(
        self,
        header: "Header",
        payloads: list[bytes],
        options: "Subscription | Options",
        first: int,
        *,
        is_dup: bool,
    ) -> None:
        session, ranges = self.session, [(first, first + len(payloads) - 1)]
        if min(header.qos, options.qos) == 1:
            super()._write_with_ids(header, payloads, options, first, is_dup=is_dup)
            return
        self.settled(len(payloads), is_returned=False)
        if session.is_kept:
            session.node.submit(self.group, hand_over(self.id, ranges, session.subscriptions.queue_uid))
            return

        def settled(_value: object) -> None:
            self._settling -= len(payloads)
            if not session.ended:
                session.clean_subscriptions.backlog.send(header, payloads, size_of(header, payloads), options)
                self.flush()

        self._settling += len(payloads)
        request_id = session.requests.issue(Callback(settled, session), self.group, has_deadline=False)
        session.node.submit(self.group, commands.settle(self.id, ranges) + commands.fence(request_id))
