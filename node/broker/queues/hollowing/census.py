"""Finds which messages of some entries were live at one moment. The reference counts only say how many."""

from collections.abc import Collection, Mapping

from node.broker.queues.commands.hollow import Span
from node.broker.queues.state import columns, packed
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, FIRST, LOG_INDEX, OFFSET

BOUNDS_RUNS = 8
"""To pass over a block by its bounds costs as much as to scan so many runs."""
EMPTY_PER_QUEUE = 16
"""To pass over so many empty queues costs as much as to take the runs of one."""


class Census:
    """Takes the runs of all queues at once. Blocks never change, so they are scanned later, a few at a time.

    Args:
        uses: the reference counts of the wanted entries, at this moment.

    Attributes:
        cost: in queues with messages.
    """

    def __init__(self, queues: Collection[Queue], uses: Mapping[int, int]) -> None:
        self._uses = uses
        self._indexes = sorted(uses)
        self._spans: dict[int, list[Span]] = {index: [] for index in uses}
        self._blocks: list[bytes] = []
        self.cost = len(queues) // EMPTY_PER_QUEUE
        for queue in queues:
            if not queue.is_drained():
                self.cost += 1
                self._blocks += queue.blocks()
                for run in queue.loose_runs():
                    if run[LOG_INDEX] in uses:
                        self._spans[run[LOG_INDEX]].append((run[OFFSET], run[FIRST], run[COUNT]))

    def scan(self, runs_max: int) -> bool:
        """Go on for about so many runs. Returns whether all are scanned."""
        while self._blocks and runs_max > 0:
            block = self._blocks.pop()
            runs_max -= BOUNDS_RUNS
            if packed.may_have_entries(self._indexes, block):
                runs_max -= columns.length(block)
                fields = [columns.column(block, field) for field in (LOG_INDEX, OFFSET, FIRST, COUNT)]
                for index, offset, first, count in zip(*fields, strict=True):
                    if index in self._spans:
                        self._spans[index].append((offset, first, count))
        return not self._blocks

    def spans(self, index: int) -> list[Span] | None:
        """The live messages of an entry. None: they do not add up to its count, so something else refers to it too."""
        spans = self._spans[index]
        return spans if sum([count for _, _, count in spans]) == self._uses[index] else None
