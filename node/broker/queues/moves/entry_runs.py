"""Finds the runs that a queue has in each log entry, for a reader who pauses between blocks."""

from collections.abc import Iterator

from node.broker.queues.moves.places import Place
from node.broker.queues.state import columns, packed
from node.broker.queues.state.lane import BLOCK_RUNS
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import LOG_INDEX


class EntryRuns:
    """`by_index`: the blocks that were added, by each entry in which they have a run."""

    def __init__(self, queue: Queue) -> None:
        self._queue = queue
        self.generation = queue.generation
        self.by_index: dict[int, list[bytes]] = {}

    def blocks(self) -> Iterator[tuple[int, bytes]]:
        """All runs as of the first step. Each block comes with its lowest index."""
        blocks, loose = list(self._queue.blocks()), self._queue.unpacked_runs()
        for block in blocks:
            yield columns.bounds(block, LOG_INDEX)[0], block
        for start in range(0, len(loose), BLOCK_RUNS):
            block = packed.pack(loose[start : start + BLOCK_RUNS])
            yield columns.bounds(block, LOG_INDEX)[0], block

    def add(self, block: bytes) -> None:
        for index in set(columns.column(block, LOG_INDEX)):
            self.by_index.setdefault(index, []).append(block)

    def places_in(self, index: int) -> Iterator[list[Place]]:
        """Where the runs of an entry begin, a block at a time."""
        for block in self.by_index[index]:
            yield [run[:3] for run in packed.runs_of_entries(block, index, index).values()]
