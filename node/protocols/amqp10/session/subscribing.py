"""A link that consumes from a durable or shared subscription. Only its client's word deletes a durable one."""

from collections.abc import Callable
from contextlib import suppress
from typing import Final

from node.broker.effects import Rejection
from node.errors import AccessRefused, AmqpError, NotFound
from node.protocols.amqp10.connection.outgoing import OutgoingLink
from node.protocols.amqp10.session.consuming import ConsumingLink
from node.protocols.amqp10.session.link import OnEnd
from node.protocols.amqp10.session.subscriptions import Subscription, unsubscribe
from node.protocols.amqp10.session.termini import Terminus
from node.protocols.amqp10.wire.errors import Amqp10Error, Condition
from node.session.clients.client import ClientSession
from node.session.pending_requests import Script
from node.session.topology.declare import inspect_queue
from node.session.topology.lookup import rejection_error

ATTEMPTS_MAX: Final = 4
"""The queue of a subscription may end with its last consumer while the next one attaches."""


class SubscribingLink(ConsumingLink):
    __slots__ = ("_subscription",)

    def __init__(
        self,
        session: ClientSession,
        wire: OutgoingLink,
        on_end: OnEnd,
        on_held: Callable[[], None],
        subscription: Subscription,
    ) -> None:
        super().__init__(session, wire, on_end, on_held)
        self._subscription = subscription

    def _attach(self, terminus: Terminus, /) -> Script:
        terminus.subscription = self._subscription
        for retries in reversed(range(1 if self._is_null_source_lookup else ATTEMPTS_MAX)):
            try:
                yield from super()._attach(terminus)
            except (AccessRefused, NotFound) as error:
                if self._is_caused_by(error, Rejection.EXCLUSIVE_USE):
                    raise self._subscription.in_use_error from None  # JMS would report a missing permission
                if not (retries and self._is_caused_by(error, Rejection.NO_QUEUE)):
                    raise
            else:
                return
            with suppress(NotFound):  # this takes an ended queue out of the metadata
                yield from inspect_queue(self, self._subscription.queue)

    def _is_caused_by(self, error: AmqpError, rejection: Rejection) -> bool:
        return error.text == rejection_error(self.session, rejection, self._subscription.queue).text

    @property
    def _is_null_source_lookup(self) -> bool:
        return self.wire.attach.source is None

    def _leave(self, error: AmqpError | None) -> None:
        """Qpid JMS also closes a link whose attach has timed out. It unsubscribes only by a lookup."""
        detach = self.wire.peer_detach
        is_closed = detach is not None and detach.closed and detach.error is None
        if (
            is_closed
            and self._subscription.is_durable
            and (self._is_null_source_lookup or not self._is_qpid_jms)
        ):
            self.run(self._unsubscribe())
        else:
            super()._leave(error)

    def _unsubscribe(self) -> Script:
        text = f"the deletion of the subscription '{self._subscription.queue}' is not confirmed: try again"
        self.wire.set_error(Amqp10Error(Condition.DETACH_FORCED, text))
        self.free(is_awaited=True)
        yield from unsubscribe(self, self._subscription)
        self.wire.set_error(None)
        yield from self._finish_when_done()
