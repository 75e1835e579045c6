"""Keeps a link from overtaking the messages that RabbitMQ still assigns to its earlier connection or owner.

The lock is an exclusive queue of the consuming connection, so RabbitMQ frees it when it takes the messages back. The
count of consumers cannot tell that: a queue may be shared, and a cancelled consumer keeps its messages.

A link that may not declare the queue, or has waited too long, goes on without it.
"""

from collections.abc import Callable, Generator
from contextlib import suppress
from typing import Any, Final

from cluster.backoff import Backoff
from node.broker.exchanges.federation_upstream import PURPOSE_ARGUMENT
from node.links.amqp.client import AmqpClient, ChannelError, Script
from node.links.amqp.declarations import RESOURCE_LOCKED
from node.links.rabbitmq.options import LOCK_PURPOSE
from node.message.field_types import Table
from node.protocols.amqp091.wire.methods import Method, QueueDeclare, QueueDelete

WAIT_MS_MAX: Final = 60_000
"""Twice the time in which RabbitMQ drops a silent link. Without heartbeats it may never do so."""
CONSUMERS_WAIT_MS_MAX: Final = 200_000
"""RabbitMQ drops a silent client of AMQP 1.0 within three of its own heartbeats, which are 60 s by default."""
RETRY_BACKOFF_MS: Final = (500, 4_000)
"""RabbitMQ logs each refusal."""
REQUEUE_WAIT_MS: Final = 1_000
"""RabbitMQ frees the lock and requeues the messages side by side, so a link that had to wait waits so much longer."""
RENEW_MS: Final = 30_000
"""A policy may let unused queues expire."""
PREFIX_BYTES_MAX: Final = 200
"""The name begins with that of the source, so that the same permissions are likely to cover it."""
_ARGUMENTS: Final[Table] = {PURPOSE_ARGUMENT: LOCK_PURPOSE, "x-queue-type": "classic"}


class SourceLock:
    """One for each connection. `awaits_consumers`: whether the queue must also have no consumer.

    Attributes:
        may_consume: it stays true. `on_change` is called after each attempt.
        was_contended: another connection has had the lock.
    """

    def __init__(
        self,
        client: AmqpClient,
        queue: str,
        *,
        awaits_consumers: Callable[[], bool],
        on_change: Callable[[], None],
    ) -> None:
        self._client, self._queue, self._now_ms = client, queue, client.context.now_ms
        self._awaits_consumers, self._on_change = awaits_consumers, on_change
        prefix = queue.encode(errors="replace")[:PREFIX_BYTES_MAX].decode(errors="ignore")
        self._name = f"{prefix}.lock-{client.context.key:016x}"
        self.may_consume = self.was_contended = self._had_to_wait = False
        self.wait_reason = ""
        self._is_wanted = True
        self._begun_ms = self._due_ms = self._now_ms()
        self._retry_backoff = Backoff(*RETRY_BACKOFF_MS)

    def tick(self) -> None:
        if not self._client.is_busy and self._now_ms() >= self._due_ms:
            self._client.run(self._renew() if self.may_consume else self.acquire())

    def acquire(self) -> Script:
        """One attempt. `tick` makes the others."""
        reason = yield from self._find_wait_reason()
        was_busy, self._had_to_wait, now_ms = self._had_to_wait, bool(reason), self._now_ms()
        if reason:
            self._retry_backoff.start(now_ms)
            self.wait_reason, self._due_ms = reason, self._retry_backoff.due_ms
        elif was_busy:
            self._due_ms = now_ms + REQUEUE_WAIT_MS
        else:
            self.may_consume, self.wait_reason, self._due_ms = True, "", now_ms + RENEW_MS
        self._on_change()

    def release(self) -> Script:
        if self._is_wanted:
            self._is_wanted = False
            with suppress(ChannelError):
                yield QueueDelete(queue=self._name)

    def _find_wait_reason(self) -> Generator[Method, Any, str]:
        waited_ms = self._now_ms() - self._begun_ms
        if (yield from self._declare()) and waited_ms < WAIT_MS_MAX:
            self.was_contended = True
            return _describe_wait("its earlier connection", WAIT_MS_MAX)
        if self._awaits_consumers() and waited_ms < CONSUMERS_WAIT_MS_MAX:
            with suppress(ChannelError):
                reply = yield QueueDeclare(queue=self._queue, passive=True)
                if getattr(reply, "consumer_count", 0):
                    return _describe_wait("the queue's other consumers", CONSUMERS_WAIT_MS_MAX)
        return ""

    def _renew(self) -> Script:
        self._due_ms = self._now_ms() + RENEW_MS
        yield from self._declare()

    def _declare(self) -> Generator[Method, Any, bool]:
        """Returns whether another connection has the lock."""
        if self._is_wanted:
            try:
                yield QueueDeclare(queue=self._name, exclusive=True, arguments=_ARGUMENTS)
            except ChannelError as error:
                if error.code == RESOURCE_LOCKED:
                    return True
                self._is_wanted = False
        return False


def _describe_wait(what: str, wait_ms_max: int) -> str:
    return f"to keep the order, the link waits up to {wait_ms_max // 1000} s for {what} to end"
