"""How long a group takes: to commit what it leads, and to answer the clients of this node. Pure.

These are samples: while one wait lasts, no other one is measured. So a turn costs the same however much is in flight.
"""

from cluster.raft.core import Raft
from cluster.replication.histogram import LATENCY_BUCKETS_MS, Histogram
from cluster.replication.origin import CommandPipeline


class Stopwatch:
    """How long a count takes to reach the position `until`, in milliseconds. `until` 0: nothing is measured."""

    __slots__ = ("_since_ms", "histogram", "last_ms", "until")

    def __init__(self) -> None:
        self.until = self.last_ms = self._since_ms = 0
        self.histogram = Histogram(LATENCY_BUCKETS_MS)

    def begin(self, until: int, now_ms: int) -> None:
        self.until, self._since_ms = until, now_ms

    def end(self, now_ms: int) -> None:
        self.until = 0
        self.last_ms = now_ms - self._since_ms
        self.histogram.add(self.last_ms)


class CommandStopwatch(Stopwatch):
    """From a command of this node until this node knows that the group has carried it out."""

    __slots__ = ("_epoch", "_pipeline")

    def __init__(self, pipeline: CommandPipeline) -> None:
        super().__init__()
        self._pipeline = pipeline
        self._epoch = pipeline.epoch

    def observe(self, now_ms: int) -> None:
        pipeline = self._pipeline
        if pipeline.epoch != self._epoch:  # its commands were lost, and it counts from 0 again
            self._epoch, self.until = pipeline.epoch, 0
        if self.until:
            if pipeline.applied >= self.until:
                self.end(now_ms)
        elif pipeline.pending and pipeline.is_busy:
            self.begin(pipeline.submitted if pipeline.is_awaited else pipeline.pending[-1].upto, now_ms)


class Latencies:
    """Samples a group at the end of its share of each turn.

    Attributes:
        commits: from an entry until a majority has it, while this node leads.
        is_measuring: if not, a follower without commands in flight has nothing to observe.
    """

    __slots__ = ("_pipeline", "_raft", "answers", "commits", "is_measuring")

    def __init__(self, raft: Raft, pipeline: CommandPipeline) -> None:
        self._raft = raft
        self._pipeline = pipeline
        self.answers = CommandStopwatch(pipeline)
        self.commits = Stopwatch()
        self.is_measuring = False

    def observe(self, now_ms: int) -> None:
        answers, log, commits = self.answers, self._raft.log, self.commits
        if answers.until or self._pipeline.pending:
            answers.observe(now_ms)
        if not self._raft.is_leader:
            commits.until = 0
        elif commits.until:
            if log.commit >= commits.until:
                commits.end(now_ms)
        elif log.last_index > log.commit:
            commits.begin(log.last_index, now_ms)
        self.is_measuring = bool(answers.until or commits.until)
