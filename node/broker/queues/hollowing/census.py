"""Finds which messages of some entries are live. The reference counts only say how many."""

from collections.abc import Iterable, Mapping

from node.broker.queues.commands.hollow import Span
from node.broker.queues.state import columns, packed
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, FIRST, LOG_INDEX, OFFSET

BLOCK_SKIP_COST_RUNS = 8
"""To pass over a block by its bounds costs as much as to scan so many runs."""
QUEUE_VISIT_COST_RUNS = 16
"""To take the runs of a queue costs as much as to scan so many, beside those runs."""
EMPTY_QUEUES_PER_COST = 16
"""To pass over so many empty queues costs as much as to take the runs of one."""


class Census:
    """Visits the queues a few at a time. Blocks never change, so they are scanned later, also a few at a time.

    Entries may be applied between two visits. A reference never passes to another queue, and a dead message never
    revives. So the census has every message that is live at the last visit.

    The exception is an entry that an incoming copy pins: its messages are in no queue, and enter one at the import.
    Equal sums do not rule that out, because the readers of a stream take further references. So no such entry may be
    wanted. An entry gets its pins while it is applied, and never later.

    Args:
        uses: the reference counts of the wanted entries, at this moment.

    Attributes:
        unvisited: the uids of queues.
        cost: in queues with messages.
    """

    def __init__(self, uids: Iterable[int], uses: Mapping[int, int]) -> None:
        self._refcounts = uses
        self._indexes = sorted(uses)
        self._spans: dict[int, list[Span]] = {index: [] for index in uses}
        self._blocks: list[bytes] = []
        self.unvisited = list(uids)
        self.cost = len(self.unvisited) // EMPTY_QUEUES_PER_COST

    def visit(self, queues: Mapping[int, Queue], runs_max: int) -> None:
        """Take about so many runs from the next queues. Not while an entry is applied."""
        while self.unvisited and runs_max > 0:
            queue = queues.get(self.unvisited.pop())
            runs_max -= 1
            if queue is None or queue.is_drained():
                continue
            self.cost += 1
            self._blocks += (blocks := list(queue.blocks()))
            for run in (runs := queue.unpacked_runs()):
                if run[LOG_INDEX] in self._spans:
                    self._spans[run[LOG_INDEX]].append((run[OFFSET], run[FIRST], run[COUNT]))
            runs_max -= QUEUE_VISIT_COST_RUNS + len(blocks) + len(runs)

    def scan(self, runs_max: int) -> bool:
        """Go on for about so many runs. Returns whether all are scanned."""
        while self._blocks and runs_max > 0:
            block = self._blocks.pop()
            runs_max -= BLOCK_SKIP_COST_RUNS
            if packed.may_have_entries(self._indexes, block):
                runs_max -= columns.record_count(block)
                fields = [columns.column(block, field) for field in (LOG_INDEX, OFFSET, FIRST, COUNT)]
                for index, offset, first, count in zip(*fields, strict=True):
                    if index in self._spans:
                        self._spans[index].append((offset, first, count))
        return not self._blocks

    def spans(self, index: int) -> list[Span] | None:
        """The live messages of an entry. None: its count differs, so it is changing."""
        spans = self._spans[index]
        return spans if sum([count for _, _, count in spans]) == self._refcounts[index] else None
