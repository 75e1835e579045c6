"""A getter takes single messages of a queue for one channel (basic.get).

If a client takes one message after the other, the getter reads ahead. So not every message needs a round
between the nodes. Messages that the client does not take go back to the queue.

The group counts the read-ahead as ready until it is told that it has ended. So it is told even if none is left.
"""

from node.broker.effects import GetResult
from node.broker.queues import commands
from node.broker.queues.read_ahead import EXPIRY_MS_MIN
from node.session.delivery.consumer import Consumers
from node.session.delivery.progress import AckProgress
from node.session.delivery.read_ahead import AckRate, ReadAheadBuffer


class Getter:
    """The state of basic.get for one channel and queue.

    Args:
        session: id of the channel's session. When it ends, the messages that the client holds go back.

    Attributes:
        id: the id by which the group knows this getter.
        unacked: number of messages that were sent to the client and that it has not settled.
        peak: so many were charged.
        last_get_was_empty: the last get has found nothing, or there was none yet.
        is_urgent: its acks free unique ids, so they wait for no batch.
        has_moved: it takes nothing more. The next shard may have given it up, and would use its delivery ids again.
    """

    __slots__ = (
        "_ack_rate",
        "_buffer",
        "_consumers",
        "_last_sent_id",
        "_queue_message_count",
        "_requested_ms",
        "_session",
        "_taken_at_tick",
        "_taken_count",
        "group",
        "has_moved",
        "id",
        "is_urgent",
        "last_get_was_empty",
        "peak",
        "progress",
        "uid",
        "unacked",
    )  # fmt: skip

    def __init__(self, consumers: Consumers, group: int, uid: int, session: int) -> None:
        self._consumers = consumers
        self._session = session
        self._buffer = ReadAheadBuffer()
        self._queue_message_count = 0  # number of messages in the queue, as the group has last reported
        self._requested_ms = 0  # when it asked for the messages in the buffer, by the stopwatch
        self._ack_rate = AckRate(consumers.node.now_ms())
        self._taken_count = self._taken_at_tick = 0  # messages that the client has taken since the beginning
        self._last_sent_id = 0  # the delivery id of the last message that was sent to the client
        self.unacked = self.peak = 0
        self.last_get_was_empty, self.has_moved, self.is_urgent = True, False, False
        self.progress = AckProgress(consumers.stopwatch)
        self.id = consumers.node.next_consumer_id()
        self.group = group
        self.uid = uid

    def take(self) -> GetResult | None:
        """Return the next message from the read-ahead buffer; None: the group must be asked.

        If the node has stood still, the buffered messages may have expired before `tick` could return them.
        """
        if self._buffer.count and self._consumers.stopwatch.now_ms() - self._requested_ms < EXPIRY_MS_MIN:
            return self._next_result()
        return None

    def request(self, request_id: int, *, no_ack: bool) -> None:
        """Request the next message from the group, and some to read ahead if the client is fast."""
        node = self._consumers.node
        if self.id in self._consumers.getters:
            self.return_read_ahead()
        self._requested_ms = self._consumers.stopwatch.now_ms()
        depth = self._ack_rate.target_depth(self._taken_count, node.now_ms(), node.round_ms(self.group))
        ids = (request_id, self._session, self.id, self.uid)
        node.submit(self.group, commands.get_some(*ids, depth, settles_on_send=no_ack))

    def keep(self, got: GetResult) -> GetResult:
        """Take the reply of the group: buffer the read-ahead, and return the message for the client."""
        self._buffer.keep(0)  # the group may have removed this getter, and then its delivery ids restart
        self._buffer.add((got.slice, *got.ahead))
        self._queue_message_count, self.last_get_was_empty = got.remaining, False
        if got.ahead:
            self._consumers.getters[self.id] = self
        return self._next_result()

    def put_back(self, got: GetResult) -> None:
        """Return the message for the client to its queue, with all that follow it."""
        self._buffer.put_back(got.slice)
        self.return_read_ahead()

    def fetch(self, got: GetResult) -> None:
        """The message for the client could not be read."""
        self._consumers.node.fetch_records(self.group, (got.slice, *self._buffer.peek(self._buffer.count)))

    def sent(self, got: GetResult, *, no_ack: bool) -> None:
        """The message is the one that was located last."""
        self._last_sent_id = got.slice.first_id
        due_ms, now_ms = self._consumers.locator.due_ms, self._consumers.stopwatch.now_ms()
        self.progress.sent(self.uid, got.slice, 0 if no_ack else 1, due_ms, now_ms)
        if no_ack:
            self._consumers.ack_batcher.add(self.group, self.id, *got.slice.ids)
            if self.is_urgent:
                self._consumers.submit_settlements(self.group, is_deferred=False)
        else:
            self.unacked += 1

    def tick(self, now_ms: int) -> None:
        """Return the read-ahead if the client has stopped getting, or if it has waited for too long."""
        if self._taken_count == self._taken_at_tick or self._buffer.is_stale(now_ms):
            self.return_read_ahead()
        self._taken_at_tick = self._taken_count

    def return_read_ahead(self, *, needs_reply: bool = False, is_all: bool = True) -> None:  # noqa: ARG002 - it is always all
        """Return the messages that the client has not taken; see `ClientConsumer.return_read_ahead`."""
        was_reading_ahead = self._consumers.getters.pop(self.id, None) is not None
        count, first_id = self._buffer.count, self._buffer.keep(0)
        if count or was_reading_ahead or needs_reply:
            ids = [(first_id, first_id + count - 1)] if count else []
            self._consumers.node.submit(self.group, commands.requeue_unsent(self.id, ids))

    def leaving(self) -> commands.Parts:
        """Make the command that precedes the end of the session, so that unsent messages do not count as failed.

        The command also covers a reply in flight. All acks must be submitted first.
        """
        self._consumers.getters.pop(self.id, None)
        # The group removes a getter that holds nothing. Then the delivery ids restart.
        return commands.rewind(self.id, self._last_sent_id + 1 if self.unacked else 1)

    def _next_result(self) -> GetResult:
        self._taken_count += 1
        return GetResult(self._buffer.take(1), self._queue_message_count + self._buffer.count)
