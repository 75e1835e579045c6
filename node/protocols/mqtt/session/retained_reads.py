"""Bounds the reads of retained messages that a node has in flight."""

from collections.abc import Callable, Generator
from typing import Any, Final

from node.broker.queues.commands import Parts
from node.session.pending_requests import AnyRunner, Runner, Signal

READS_MAX: Final = 256
"""Of one node, in flight. A log entry answers only so much, and the reads beyond that have to be repeated."""


class RetainedReads:
    """Lets the reads of a node take turns, when very many clients subscribe at once."""

    def __init__(self) -> None:
        self._in_flight = 0
        self._answered = Signal()

    def read(
        self, script: AnyRunner, shard: int, command: Callable[[int], Parts]
    ) -> Generator[None, Any, object]:
        if self._in_flight >= READS_MAX:
            yield from script.wait(self._answered)
        return (yield from script.shield(self._read, shard, command))

    def _read(
        self, runner: Runner, shard: int, command: Callable[[int], Parts]
    ) -> Generator[None, Any, object]:
        """A read counts until its reply, also if its client has gone."""
        self._in_flight += 1
        try:
            page = yield from runner.ask(shard, command)
        except Exception:
            self._end_read()
            raise
        self._end_read()
        return page

    def _end_read(self) -> None:
        self._in_flight -= 1
        while self._answered.waits and self._in_flight < READS_MAX:
            self._answered.fire_first()
