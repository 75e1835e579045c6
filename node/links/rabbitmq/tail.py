"""Finds the newest message of a stream over AMQP 1.0. Over AMQP 0-9-1, RabbitMQ fails on values such as a UUID."""

from collections.abc import Callable

from node.links.amqp.client import PREFETCH_MAX
from node.links.amqp.stream_tail import OFFSET_KEY, StreamError, Tail
from node.links.interfaces import LinkContext
from node.links.rabbitmq.messages import stream_message
from node.links.rabbitmq.receiver import Receiver, offset_in
from node.links.uri import Uri


class TailReceiver(Receiver):
    """A connection of its own, because that of the messages is not read while they wait."""

    role = "tail"

    def __init__(
        self,
        context: LinkContext,
        uri: Uri,
        on_found: Callable[[Tail], None],
        on_failed: Callable[[str], None],
    ) -> None:
        super().__init__(context, uri, self._advance_search)
        self._on_found, self._on_failed = on_found, on_failed
        self._tail: Tail | None = None

    def search(self, stream: str, count: int | None) -> None:
        """Unless a search is under way."""
        if self._tail is None:
            self._tail = Tail(count, self.context.now_ms())
            self.subscribe(stream, {OFFSET_KEY: "last"}, PREFETCH_MAX)
            self.drain()

    @property
    def _awaits_answer(self) -> bool:
        return self._tail is not None

    def _advance_search(self) -> None:
        if self.failure:
            self._on_failed(self.failure)
        elif (tail := self._tail) is not None:
            try:
                self._note_newest(tail)
            except StreamError as error:
                self.fail(str(error))
            if not (self.is_subscribed or self.is_closed):
                self._tail = None
                self._on_found(tail)
            elif not (self.credit or self._is_detaching):
                self.unsubscribe()

    def _note_newest(self, tail: Tail) -> None:
        if self.deliveries:
            newest = self.deliveries.pop()
            self.deliveries.clear()
            offset = offset_in(newest)
            tail.end, tail.newest = offset + 1, stream_message(newest.body, b"", offset)
