"""Bounds the reads of retained messages that a node has in flight."""

from collections import deque
from collections.abc import Callable
from typing import Final

from node.broker.queues.commands import Parts
from node.session.context import SessionContext
from node.session.pending_requests import NoReply, Runner, Script

READS_MAX: Final = 256
"""Of one node, in flight. A log entry answers only so much, and the reads beyond that have to be repeated."""


class RetainedReads:
    """Lets the reads of a node take turns, when very many clients subscribe at once."""

    def __init__(self, context: SessionContext) -> None:
        self._context = context
        self._waiting: deque[tuple[int, int, Callable[[int], Parts]]] = deque()
        self._in_flight = 0

    def submit(self, request_id: int, shard: int, command: Callable[[int], Parts]) -> None:
        self._waiting.append((request_id, shard, command))
        self._submit_next()

    def _submit_next(self) -> None:
        requests = self._context.requests
        while self._waiting and self._in_flight < READS_MAX:
            request_id, shard, command = self._waiting.popleft()
            if requests.waiter(request_id) is not None:
                requests.run(self._read, request_id, shard, command)

    def _read(self, runner: Runner, request_id: int, shard: int, command: Callable[[int], Parts]) -> Script:
        self._in_flight += 1
        self._context.node.submit(shard, command(runner.request(shard)))
        try:
            page = yield
        except NoReply:
            page = None  # nobody gets it: `request_id` was open in the same shard
        self._in_flight -= 1
        self._context.requests.answer(request_id, page)
        self._submit_next()
