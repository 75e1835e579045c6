"""pika as most tests want it: a publish returns when the broker has answered it."""

import queue
from collections.abc import Callable
from types import TracebackType
from typing import Any

import pika

from integration.harness import ANSWER_S_MAX


class Refused(Exception):
    """The broker answered a publish with basic.nack."""


class Returned(Exception):
    """No queue wanted a message that was mandatory."""


class Client:
    """A connection."""

    def __init__(self, parameters: pika.connection.Parameters) -> None:
        self._channels: list[Channel] = []
        self._connection = pika.Connection(parameters, on_close_callback=self._on_close)

    def __enter__(self) -> Client:
        return self

    def __exit__(
        self, _type: type[BaseException] | None, _error: BaseException | None, _trace: TracebackType | None
    ) -> None:
        self.close()

    def channel(self) -> Channel:
        """A new channel."""
        self._channels.append(Channel(self, self._connection.channel()))
        return self._channels[-1]

    def on_blocked(self, callback: Callable[[str], None]) -> None:
        """Have `callback` called with the reason when the broker does not read the connection."""
        self._connection.add_on_connection_blocked_callback(lambda _, frame: callback(frame.method.reason))

    def close(self) -> None:
        """End the connection, if it has not ended."""
        self._connection.close()

    def _on_close(self, _connection: pika.Connection, reason: Exception) -> None:
        for channel in self._channels:
            channel.answers.put(reason)


class Channel:
    """All that pika's channel does, but that `basic_publish` waits for the confirm once confirms are on."""

    def __init__(self, connection: Client, channel: Any) -> None:
        self.connection = connection
        self.answers: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._channel = channel
        self._is_confirming = False

    def __getattr__(self, name: str) -> Any:
        return getattr(self._channel, name)

    def confirm_delivery(self) -> None:
        """From here on publishes wait."""
        self._channel.add_on_return_callback(lambda _channel, method, *_message: self.answers.put(method))
        self._channel.confirm_delivery(lambda frame: self.answers.put(frame.method))
        self._is_confirming = True

    def basic_publish(self, *arguments: Any, **named: Any) -> None:
        """Publish. Raises Refused, Returned, or why the connection ended."""
        self._channel.basic_publish(*arguments, **named)
        if not self._is_confirming:
            return
        answer = self.answers.get(timeout=ANSWER_S_MAX)
        if isinstance(answer, Exception):
            raise answer
        if isinstance(answer, pika.spec.Basic.Return):
            self.answers.get(timeout=ANSWER_S_MAX)  # the confirm comes as well
            raise Returned(answer.reply_text)
        if isinstance(answer, pika.spec.Basic.Nack):
            raise Refused

    def take(self, name: str, count: int, within_s: float) -> list[bytes]:
        """Consume and ack so many messages of a queue; fewer if the next one does not come in time."""
        bodies: list[bytes] = []
        deliveries: queue.SimpleQueue[Any] = queue.SimpleQueue()
        # On a channel of its own, which gives back what came beyond the count when it closes.
        channel = self.connection.channel()
        if count:
            channel.basic_consume(name, lambda *delivery: deliveries.put(delivery))
        try:
            while len(bodies) < count:
                _, method, _, body = deliveries.get(timeout=within_s)
                bodies.append(body)
                channel.basic_ack(method.delivery_tag)
        except queue.Empty:
            pass
        channel.close()
        return bodies
