"""A getter takes single messages of a queue for one channel (basic.get).

If a client takes one message after the other, the getter asks for some more ahead. So not every message needs a round
between the nodes. Messages that the client does not take go back to the queue.
"""

from typing import TYPE_CHECKING

from node.broker.effects import GetResult
from node.broker.queues import commands
from node.broker.version import Behaviour
from node.session.delivery.read_ahead import AckRate, ReadAheadBuffer

if TYPE_CHECKING:
    from node.session.delivery.consumer import Consumers


class Getter:
    """See the module.

    Args:
        consumers: all consumers of the node.
        group: the group of the queue.
        uid: of the queue.
        session: id of the channel's session. When it ends, the messages that the client holds go back.

    Attributes:
        id: the id by which the group knows this getter.
        unacked: number of messages that were sent to the client and that it has not settled.
    """

    __slots__ = (
        "_consumers", "_pace", "_remaining", "_sent_id", "_session", "_stock", "_taken_at_tick", "_taken_count",
        "group", "id", "uid", "unacked",
    )  # fmt: skip

    def __init__(self, consumers: "Consumers", group: int, uid: int, session: int) -> None:
        self._consumers = consumers
        self._session = session
        self._stock = ReadAheadBuffer()
        self._remaining = 0  # number of messages in the queue, as the group has last said
        self._pace = AckRate(consumers.node.now_ms())
        self._taken_count = self._taken_at_tick = 0  # messages that the client has taken since the beginning
        self._sent_id = 0  # the delivery id of the last message that was sent to the client
        self.unacked = 0
        self.id = consumers.node.next_id()
        self.group = group
        self.uid = uid

    def take(self) -> GetResult | None:
        """Return the next message if one lies ahead, else None."""
        return self._next() if self._stock.count else None

    def request(self, request_id: int) -> None:
        """Ask the group for the next message, and for some ahead if the client is fast."""
        node = self._consumers.node
        more = self._pace.ahead(self._taken_count, node.now_ms(), node.round_ms(self.group))
        who = (request_id, self._session, self.id, self.uid)
        if node.has_version(self.group, Behaviour.RELEASE_0_3):
            node.submit(self.group, commands.get_some(*who, more))
        else:
            node.submit(self.group, commands.get_one(*who))

    def keep(self, got: GetResult) -> GetResult:
        """Take the answer of the group: keep the messages ahead, and return the message for the client."""
        self._stock.keep(0)  # the group may have forgotten this getter, and then its delivery ids begin anew
        self._stock.add((got.slice, *got.ahead))
        self._remaining = got.remaining
        if got.ahead:
            self._consumers.getters[self.id] = self
        return self._next()

    def sent(self, got: GetResult, *, no_ack: bool) -> None:
        """Note that a message was written to the client."""
        self._sent_id = got.slice.first_id
        if no_ack:
            self._consumers.ack_batcher.add(self.group, self.id, *got.slice.ids)
        else:
            self.unacked += 1

    def tick(self, now_ms: int) -> None:
        """Give back the messages ahead if the client has stopped asking, or if they have waited for too long."""
        if self._taken_count == self._taken_at_tick or self._stock.is_stale(now_ms):
            self.return_read_ahead()
        self._taken_at_tick = self._taken_count

    def return_read_ahead(self, *, is_asked: bool = False, is_all: bool = True) -> None:  # noqa: ARG002 - it is always all
        """Give back the messages that the client has not taken; see `ClientConsumer.return_read_ahead`."""
        self._consumers.getters.pop(self.id, None)
        count, first_id = self._stock.count, self._stock.keep(0)
        if count or is_asked:
            ids = [(first_id, first_id + count - 1)] if count else []
            self._consumers.node.submit(self.group, commands.unsent(self.id, ids))

    def leaving(self) -> commands.Parts:
        """Make the command that precedes the end of the session, so that unsent messages do not count as failed.

        The command also covers an answer that is on its way here. The group must hear all acks first.
        """
        self._consumers.getters.pop(self.id, None)
        # The group forgets a getter that holds nothing. Then the delivery ids begin anew.
        return commands.rewind(self.id, self._sent_id + 1 if self.unacked else 1)

    def _next(self) -> GetResult:
        self._taken_count += 1
        return GetResult(self._stock.take(1), self._remaining + self._stock.count)
