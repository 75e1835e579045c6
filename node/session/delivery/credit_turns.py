"""Consumers that share their client's credit take turns for it.

Each has a window for all of that credit, so its queue may assign it messages while the other queues have used it up.
Such a consumer tells its group; see `ClientConsumer.report_unsent`. If another consumer could have the messages, they
are recalled, and the window stays closed until the client has credit again.

Credit goes to the messages that are here, and to the closed windows when it is left over or when it is their turn.
One credit reopens one window, and more only if that brings nothing. Otherwise a worker would fetch a job from each of
its queues, just to return all but one. The queues whose windows have stayed open would take that credit first, every
time, so it is reserved until the reopened ones have answered. A quick client soon has more, so it reopens all
windows and reserves nothing.
"""

from collections.abc import Sequence
from typing import Final, Protocol

from node.broker.effects import PendingSupply
from node.broker.queues.commands.internal import query_pending_supply
from node.session.clients.connection import ClientConnection
from node.session.delivery.consumer import QUICK_CREDIT_MS, ClientConsumer
from node.session.pending_requests import PendingRequests, Script, Signal, Task

RESERVED_MS_MAX: Final = 100
"""A group that does not answer holds up the client's other queues for no longer."""
REACH_RATIO: Final = 8
"""If the reopened queues are empty, so many times more follow."""
QUERIES_MAX: Final = 3
"""A message that waits for another busy client takes so many rounds to come."""


class CreditPool(Protocol):
    """The credit of a client."""

    @property
    def credit(self) -> int:
        """Without what is reserved."""

    def reserve(self, count: int) -> None:
        """Take credit out of use. A negative count gives it back."""

    def flush(self) -> None:
        """Use the credit, by `CreditTurns.share`."""

    def resume_window(self, consumer: ClientConsumer) -> None:
        """Submit the window that a consumer has while there is credit."""


class CreditTurns:
    """Its owner calls `share` whenever the credit has grown. It keeps no `CreditPool`, which would be a cycle."""

    __slots__ = (
        "_closed", "_is_quick", "_is_reopening", "_next_index", "_passed_count", "_reach",
        "_requests", "_reserved_count", "_session", "credited_ms",
    )  # fmt: skip

    def __init__(self, requests: PendingRequests, session: ClientConnection) -> None:
        self._requests = requests
        self._session = session
        self._closed: list[ClientConsumer] = []  # in the order of their turns
        self._next_index = 0  # which consumer is served next
        self._passed_count = 0  # how often credit has come since the closed windows had their turn
        self._reach = 1  # so many windows are reopened at once for each credit
        self._reserved_count = self.credited_ms = 0
        self._is_quick = self._is_reopening = False

    def is_exhausted(self, pool: CreditPool) -> bool:
        return pool.credit <= 0 and not self._reserved_count

    def suspend_window(self, consumer: ClientConsumer) -> None:
        """The consumer returns its unsent messages, and gets none until there is credit."""
        consumer.close_window()
        self._closed = [each for each in self._closed if each.writer is not None and each is not consumer]
        self._closed.append(consumer)

    def share(self, pool: CreditPool, consumers: Sequence[ClientConsumer]) -> None:
        """Share the credit among the consumers that wait for it."""
        if pool.credit > 0 and not self._is_reopening:
            now_ms = self._requests.node.clock.now_ms
            self._is_quick, self.credited_ms = now_ms < self.credited_ms + QUICK_CREDIT_MS, now_ms
            self._passed_count += bool(self._closed)
            if self._passed_count >= len(consumers) > 0:
                self._reopen_some(pool)
        start = self._next_index % len(consumers) if consumers else 0
        order = [*range(start, len(consumers)), *range(start)]
        backed_up = [
            number
            for number in order
            if (each := consumers[number]).read_ahead.count or each.limits.slow_start
        ]
        self._serve(pool, consumers, backed_up)
        if self._closed and pool.credit > 0 and not self._is_reopening:
            self._reopen_some(pool)
        for number in backed_up:
            if not consumers[number].has_unsent:
                consumers[number].report_unsent()

    def _serve(self, pool: CreditPool, consumers: Sequence[ClientConsumer], waiting: list[int]) -> None:
        while waiting and pool.credit > 0:
            share = -(-pool.credit // len(waiting))
            served = []
            for number in waiting:
                consumer = consumers[number]
                if consumer.flush(share):
                    self._next_index = number + 1
                    if pool.credit <= 0:
                        return
                    if consumer.read_ahead.count:
                        served.append(number)
            waiting = served

    def _reopen_some(self, pool: CreditPool) -> None:
        closed = [each for each in self._closed if each.writer is not None]
        count = len(closed) if self._is_quick else pool.credit * self._reach
        reopened, self._closed = closed[:count], closed[count:]
        self._passed_count = 0
        if reopened:
            self._is_reopening = True
            self._requests.run(self._reopen, pool, reopened, session=self._session)

    def _reopen(self, task: Task, pool: CreditPool, consumers: list[ClientConsumer]) -> Script:
        awaited, answered = set(consumers), Signal()
        self._reserved_count = 0 if self._is_quick else min(pool.credit, len(consumers))
        pool.reserve(self._reserved_count)
        before = _assigned_count(consumers)
        for consumer in consumers:
            pool.resume_window(consumer)
            self._requests.run(_await_supply, consumer, awaited, answered, session=self._session)
        yield from task.wait(answered, RESERVED_MS_MAX)
        is_supplied = _assigned_count(consumers) > before
        self._reach = 1 if is_supplied or not self._closed else self._reach * REACH_RATIO
        pool.reserve(-self._reserved_count)
        self._reserved_count = 0
        pool.flush()
        self._is_reopening = False
        if pool.credit > 0:
            self._reopen_some(pool)


def _assigned_count(consumers: list[ClientConsumer]) -> int:
    return sum([each.assigned_count for each in consumers])


def _await_supply(
    task: Task, consumer: ClientConsumer, awaited: set[ClientConsumer], answered: Signal
) -> Script:
    """The group's reply follows all that it assigns up to then."""
    before = consumer.assigned_count
    for _ in range(QUERIES_MAX):
        pending = yield from task.ask(consumer.group, query_pending_supply, consumer.id)
        if pending == PendingSupply.NOTHING or consumer.assigned_count > before or consumer.writer is None:
            break
    awaited.remove(consumer)
    if not awaited:
        answered.fire()
