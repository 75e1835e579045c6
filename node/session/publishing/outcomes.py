"""For a protocol that has more answers to a message than "stored" and "not stored"."""

from typing import Protocol

from node.errors import AmqpError
from node.message.published_run import PublishedRun
from node.session.flow_control.accounting import RUN_BYTES
from node.session.publishing.bundler import Bundler
from node.session.publishing.publisher import Publisher


class Outcomes(Protocol):
    """Gets ranges of confirm numbers. Each number comes once: here, or to `Publisher.confirm`."""

    def unroutable(self, first_seq: int, last_seq: int) -> None:
        """No queue takes these mandatory messages."""

    def refused(self, first_seq: int, last_seq: int, error: AmqpError) -> None:
        """These messages are wrong or forbidden. Those behind them are published all the same."""


class ReportingBundler(Bundler):
    """For a burst with confirm numbers, whose publisher has `Outcomes`."""

    __slots__ = ("_outcomes",)

    def __init__(self, publisher: Publisher, first_seq: int, outcomes: Outcomes) -> None:
        super().__init__(publisher, first_seq)
        self._outcomes = outcomes

    def refuse(self, run: PublishedRun, error: AmqpError) -> PublishedRun:
        """Refuse the next run of the burst. Returns what takes its place there: a run without records."""
        args, count, packed = run
        error.drop_traceback()
        self._outcomes.refused(self.next_seq, self.next_seq + count - 1, error)
        self.size_bytes += RUN_BYTES
        self._skip(count, len(packed) + RUN_BYTES)
        return args, count, b""

    def _return(self, count: int, _packed: bytes, size_bytes: int) -> None:
        self._outcomes.unroutable(self.next_seq, self.next_seq + count - 1)
        self._skip(count, size_bytes)

    def _skip(self, count: int, size_bytes: int) -> None:
        self.next_seq += count
        self._publisher.session.release(size_bytes)
