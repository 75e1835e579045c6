"""One prefetch for several consumers of a client together (basic.qos with global=true). See `CreditTurns`.

A consumer may have a prefetch of its own as well. Then the smaller credit counts.
"""

from collections.abc import Mapping

from node.broker.queues import commands
from node.session.clients.client import ClientSession
from node.session.delivery.consumer import ClientConsumer
from node.session.delivery.credit_turns import CreditTurns
from node.session.delivery.send_limits import ACTIVE, UNLIMITED, window_of


class SharedPrefetch:
    """The shared credit of a channel, whose `consumers` are a live view. It is created with the first limit.

    Messages of consumers without acks do not count. But such a consumer gets nothing either while the limit is reached.

    Attributes:
        prefetch: number of messages that the client may hold; 0: any number.
        credit: how many more it may hold now.
    """

    __slots__ = ("_consumers", "_turns", "_unacked_by_consumer", "credit", "prefetch")

    def __init__(self, consumers: Mapping[str, ClientConsumer], session: ClientSession) -> None:
        self._consumers = consumers
        self._turns = CreditTurns(session.context.requests, session)
        self._unacked_by_consumer = {
            each.id: each.limits.unacked for each in consumers.values() if not each.no_ack
        }
        self.prefetch, self.credit = 0, UNLIMITED - sum(self._unacked_by_consumer.values())

    def sent(self, consumer: int, count: int) -> None:
        self._unacked_by_consumer[consumer] = self._unacked_by_consumer.get(consumer, 0) + count
        self.credit -= count

    def settled(self, consumer: int, count: int) -> None:
        """Return the credit of messages that the client has settled or lost."""
        held = self._unacked_by_consumer.get(consumer)
        if held is None:
            return
        self.credit += count
        if held == count:
            del self._unacked_by_consumer[consumer]
        else:
            self._unacked_by_consumer[consumer] = held - count

    def set(self, prefetch: int) -> None:
        """Change the limit. It counts for the client at once, and for the groups with their next entry."""
        self.credit += (prefetch or UNLIMITED) - (self.prefetch or UNLIMITED)
        self.prefetch = prefetch
        for consumer in self._consumers.values():
            if consumer.limits.state is ACTIVE:
                self.resume_window(consumer)
        self.flush()

    def flush(self) -> None:
        self._turns.share(self, list(self._consumers.values()))

    @property
    def is_exhausted(self) -> bool:
        return self._turns.is_exhausted(self)

    @property
    def credited_ms(self) -> int:
        return self._turns.credited_ms

    def reserve(self, count: int) -> None:
        self.credit -= count

    def suspend_window(self, consumer: ClientConsumer) -> None:
        self._turns.suspend_window(consumer)

    def resume_window(self, consumer: ClientConsumer) -> None:
        window = (
            commands.NO_ACK_WINDOW if consumer.no_ack else window_of(consumer.limits.prefetch, self.prefetch)
        )
        consumer.resize(window)
