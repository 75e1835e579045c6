"""Reads an auto-delete queue of RabbitMQ with basic.get.

RabbitMQ deletes such a queue, with its messages, when its last consumer goes. If that were a link, each pause, move or
lost connection would do so. A queue that has other consumers is not polled: the link only lets it last longer.
"""

from collections.abc import Callable, Generator
from typing import Any, Final

from node.links.amqp.client import ChannelError
from node.protocols.amqp091.wire.methods import BasicGet, Method, QueueDeclare

GETS_MAX: Final = 100
"""That await their answers."""


def needs_polling(queue: str) -> Generator[Method, Any, bool]:
    """AMQP tells a queue's flags only by refusing a declaration, which needs the permission to configure it."""
    try:
        reply = yield QueueDeclare(queue=queue, passive=True)
    except ChannelError:
        return False
    for is_durable in () if reply.consumer_count else (True, False):
        try:
            yield QueueDeclare(queue=queue, durable=is_durable)
            break
        except ChannelError as error:
            if "inequivalent arg 'durable'" not in str(error):
                return "inequivalent arg 'auto_delete'" in str(error)
    return False


class Poller:
    """It asks an empty queue once a tick. Each message allows two more requests, within the prefetch."""

    def __init__(self, queue: str, send: Callable[[Method], None]) -> None:
        self._get, self._send = BasicGet(queue=queue), send
        self._prefetch = self._unacked_count = self._asked_count = 0
        self._burst = 1

    @property
    def is_active(self) -> bool:
        """Whether messages may still come."""
        return bool(self._prefetch or self._asked_count)

    def set_prefetch(self, prefetch: int) -> None:
        """0 stops it."""
        self._prefetch = prefetch
        self.tick()

    def tick(self) -> None:
        self._burst = max(self._burst, 1)
        self._ask()

    def on_messages(self, count: int) -> None:
        self._asked_count -= count
        self._unacked_count += count
        self._burst = min(self._burst + count, GETS_MAX)
        self._ask()

    def on_empty(self) -> None:
        self._asked_count -= 1
        self._burst = 0

    def on_acked(self, count: int) -> None:
        self._unacked_count -= count
        self._ask()

    def _ask(self) -> None:
        while self._asked_count < min(self._burst, self._prefetch - self._unacked_count):
            self._asked_count += 1
            self._send(self._get)
