"""Lets clients that connect, subscribe, declare, bind or consume at the same time share their rounds of consensus.

A pipeline gathers commands only while its own batch is in flight. But such clients are spread over many groups, and
drift apart, so nearly each request would cost an entry, envelopes and a flush of its own. While several are at work,
their commands are therefore held until the last batch is answered. Then they leave together, for all groups.

This only chooses when batches leave. The commands keep their order, and a message or an ack takes them along.
"""

from collections.abc import Callable, Generator
from typing import Any, Concatenate, Final

from cluster.cluster_time import TICK_MS
from cluster.replication.origin import HELD_TICKS_MAX
from cluster.types import transient_owner_of
from node.broker.queues.commands import Parts
from node.session.interfaces import NodeInterface
from node.session.pending_requests import Task

BATCHING_REQUESTS_MIN: Final = 4
"""Fewer requests never wait."""
BATCH_REQUESTS_MAX: Final = 256
"""So many requests are worth a round of their own."""
ROUND_MS_MAX: Final = HELD_TICKS_MAX * TICK_MS
"""A group that takes longer may have no leader. Nobody waits for it until it has answered."""
LINGER_MS_MIN: Final = 2
"""Clients that were answered are awaited for half the time of their round: at least so long, and at most a tick."""


class RequestBatcher:
    """Attributes: is_batching: call `send_if_due` before each turn, and every few milliseconds."""

    def __init__(self, node: NodeInterface) -> None:
        self._node = node
        self.is_batching = False
        self._in_flight: dict[int, int] = {}  # the group of each request of the last batch
        self._next_batch: dict[int, int] = {}  # and of the next one
        self._late_groups: set[int] = set()
        self._returning_client_count = 0  # clients that were answered, and have not asked again
        self._sent_ms = self._due_ms = 0

    def ask[**Fields](
        self,
        script: Task,
        group: int,
        command: Callable[Concatenate[int, Fields], Parts],
        /,
        *args: Fields.args,
        **kwargs: Fields.kwargs,
    ) -> Generator[None, Any, Any]:
        """Like `Task.ask`."""
        request_id = script.request(group)
        try:
            return (yield from self.submit(group, request_id, command(request_id, *args, **kwargs)))
        except Exception:
            script.requests.drop(request_id)  # its command may never have left
            raise

    def submit(
        self, group: int, request_id: int, command: Parts, *, will_return: bool = False
    ) -> Generator[None, Any, Any]:
        """Submit the command of an open request, and return its reply.

        Args:
            will_return: the client is likely to send its next request at once, so the next batch waits a moment.
        """
        if transient_owner_of(group):  # a transient group takes no round
            self._node.submit(group, command)
            return (yield)
        self._node.submit_held(group, command)
        self._next_batch[request_id] = group
        self._returning_client_count = max(self._returning_client_count - 1, 0)
        if not self.is_batching:
            self.send_if_due()
        elif not (self._in_flight or self._returning_client_count):
            self._node.hurry(group)  # the batch stays open until the turn that this causes
        try:
            value = yield
        finally:  # nobody waits for a client that has gone
            self._next_batch.pop(request_id, None)
            was_awaited = self._in_flight.pop(request_id, None) is not None
        self._late_groups.discard(group)
        self._returning_client_count += will_return
        if not self._in_flight and (was_awaited or will_return):
            self._end_round()
        return value

    def send_if_due(self) -> None:
        now_ms, count = self._node.now_ms(), len(self._next_batch)
        if now_ms >= self._due_ms:
            self._late_groups.update(self._in_flight.values())
            self._in_flight.clear()
            self._returning_client_count = 0
        awaited = len(self._in_flight) + self._returning_client_count
        self.is_batching = count + awaited >= BATCHING_REQUESTS_MIN
        if not count or (self.is_batching and awaited and count < BATCH_REQUESTS_MAX):
            return
        self._flush_next_batch()
        if not self._in_flight:
            self._sent_ms, self._due_ms = now_ms, now_ms + ROUND_MS_MAX
        self._in_flight |= {
            each: group for each, group in self._next_batch.items() if group not in self._late_groups
        }
        self._next_batch.clear()

    def _end_round(self) -> None:
        now_ms = self._node.now_ms()
        self._due_ms = now_ms + max(min((now_ms - self._sent_ms) // 2, TICK_MS), LINGER_MS_MIN)
        if not self._returning_client_count:
            self._flush_next_batch()

    def _flush_next_batch(self) -> None:
        for group in dict.fromkeys(self._next_batch.values()):
            self._node.hurry(group)
