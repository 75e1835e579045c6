"""One prefetch for several consumers of a client together (basic.qos with global=true). They take turns for credit.

A consumer may have a prefetch of its own as well. Then the smaller credit counts.
"""

from collections.abc import Mapping
from typing import Final

from node.limits import NEVER_MS
from node.session.clients.timers import Timers
from node.session.delivery.consumer import UNLIMITED, ClientConsumer, window_of

POLL_MS: Final = 1000
"""While a client holds as many messages as it may, its waiting messages are checked after each such time."""


class SharedPrefetch:
    """The shared credit of a channel, whose `consumers` are a live view. It is created with the first limit.

    Messages of consumers without acks do not count. But such a consumer gets nothing either while the limit is reached.

    Attributes:
        prefetch: number of messages that the client may hold; 0: any number.
        credit: how many more it may hold now.
    """

    __slots__ = (
        "_consumers",
        "_next_ids_at_last_poll",
        "_round_robin_index",
        "_timers",
        "_unacked_by_consumer",
        "_without_credit",
        "credit",
        "prefetch",
        "timer_due_ms",
    )  # fmt: skip

    def __init__(self, consumers: Mapping[str, ClientConsumer], timers: Timers) -> None:
        self._consumers = consumers
        self._timers = timers
        self._unacked_by_consumer = {each.id: each.unacked for each in consumers.values() if not each.no_ack}
        self._round_robin_index = 0  # which consumer is served next
        self._next_ids_at_last_poll: dict[int, int] = {}  # consumer -> its next delivery id at the last check
        self._without_credit: list[ClientConsumer] = []  # they get no messages while there is no credit
        self.prefetch, self.credit = 0, UNLIMITED - sum(self._unacked_by_consumer.values())
        self.timer_due_ms = NEVER_MS

    def sent(self, consumer: int, count: int) -> None:
        self._unacked_by_consumer[consumer] = self._unacked_by_consumer.get(consumer, 0) + count
        self.credit -= count
        if self.credit <= 0 and self.timer_due_ms == NEVER_MS:
            self._set_timer()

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
        self._without_credit.clear()
        for consumer in self._consumers.values():
            if not consumer.no_ack:
                self._resize(consumer)
        self.flush()
        if self.credit <= 0:
            self._set_timer()

    def flush(self) -> None:
        """Share the credit among the consumers that wait for it. They take turns."""
        if self._without_credit and self.credit > 0:
            without_credit, self._without_credit = self._without_credit, []
            for consumer in without_credit:
                self._resize(consumer)
        consumers = list(self._consumers.values())
        start = self._round_robin_index % len(consumers) if consumers else 0
        order = [*range(start, len(consumers)), *range(start)]
        waiting = [number for number in order if consumers[number].read_ahead.count]
        while waiting and self.credit > 0:
            share = -(-self.credit // len(waiting))
            served = []
            for number in waiting:
                consumer = consumers[number]
                if consumer.flush(share):
                    self._round_robin_index = number + 1
                    if consumer.read_ahead.count:
                        served.append(number)
            waiting = served

    def on_timer(self, _now_ms: int) -> None:
        """Called once a second while there is no credit: return messages that have waited since the last call.

        The client is busy for long, and others may take these messages. Under a rate a message stays, because it has
        used up its turn: a client that is nearly always busy would never get one.
        """
        next_ids, self._next_ids_at_last_poll = self._next_ids_at_last_poll, {}
        if self.credit > 0:
            return
        for consumer in self._consumers.values():
            if not consumer.read_ahead.count or consumer.no_ack:
                continue
            if next_ids.get(consumer.id) == consumer.read_ahead.next_id and not (
                consumer.may_be_scheduled and consumer.has_rate_limit
            ):
                consumer.suspend_window()
                self._without_credit.append(consumer)
            else:
                self._next_ids_at_last_poll[consumer.id] = consumer.read_ahead.next_id
        self._set_timer()

    def _resize(self, consumer: ClientConsumer) -> None:
        consumer.resize(window_of(consumer.prefetch, self.prefetch))

    def _set_timer(self) -> None:
        self._timers.after(POLL_MS, self)
