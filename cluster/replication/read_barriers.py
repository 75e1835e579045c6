"""Read barriers: linearizable reads from the local replica, by Raft's ReadIndex (dissertation 6.4)."""

from dataclasses import dataclass

from cluster.raft.core import Raft
from cluster.raft.ready import ReadState
from cluster.replication.origin import CommandPipeline

BARRIER_RETRY_MS = 500
"""A ReadIndex without an answer by then may be lost. It is repeated under a new token, and at once for a new leader."""


@dataclass(slots=True, eq=False)
class Barrier:
    request_id: int  # 0: its owner watches `index`, and is not told when it passes
    submitted: int  # number of own commands that must be applied first
    index: int  # that must be applied; 0: not known yet
    first_token: int = 0  # of its first ReadIndex; the answer to this or a later one will do
    token: int = 0  # of the ReadIndex in flight; 0: none
    requested_ms: int = 0
    asked: tuple[int, int] = (0, 0)  # term and leader at that time


class ReadBarriers:
    """The barriers that wait in one group.

    Invariant: a barrier passes only when this replica has applied all that was committed, and all that this node had
    submitted, when the barrier was added.
    """

    def __init__(self, raft: Raft, pipeline: CommandPipeline) -> None:
        self.waiting: list[Barrier] = []
        self._raft = raft
        self._pipeline = pipeline
        self._next_token = 1

    def add(self, request_id: int, applied: int) -> None:
        if self._pipeline.is_last_batch_background:
            self._pipeline.submit(())  # the next batch releases it
        # Gathered commands become an entry behind all that is committed now. Once that entry is applied, so is the
        # rest, and no ReadIndex is needed.
        index = applied if self._pipeline.has_unbatched else 0
        self.waiting.append(Barrier(request_id, self._pipeline.submitted, index))
        self._pipeline.hurry()

    def request_index(self, now_ms: int) -> None:
        """Send one ReadIndex for all barriers that need one."""
        token, asked = 0, (self._raft.term, self._raft.leader)
        for barrier in self.waiting:
            if barrier.index or self._pipeline.applied < barrier.submitted:
                continue
            is_in_flight = barrier.token and (barrier.asked == asked or not self._raft.leader)
            if is_in_flight and now_ms - barrier.requested_ms < BARRIER_RETRY_MS:
                continue
            if not token:
                token = self._next_token
                self._next_token += 1
                self._raft.read_index(token)
            barrier.token, barrier.requested_ms, barrier.asked = token, now_ms, asked
            barrier.first_token = barrier.first_token or token

    def on_read_state(self, state: ReadState) -> None:
        for barrier in self.waiting:
            if barrier.first_token <= state.token <= barrier.token and not barrier.index:
                barrier.index = state.index

    def take_passed(self, applied: int) -> list[int]:
        """Remove the barriers that have passed, and return their request ids."""
        passed, waiting = [], []
        for barrier in self.waiting:
            if 0 < barrier.index <= applied and barrier.submitted <= self._pipeline.applied:
                if barrier.request_id:
                    passed.append(barrier.request_id)
            else:
                waiting.append(barrier)
        self.waiting = waiting
        return passed
