"""The target's side of a move (`Behaviour.RELEASE_1_3`): it stores what fits, and leaves the rest to the sender.

A queue takes back what its target refuses, so that answer must be final: a former leader may send the same numbers
again. Once the target is full, it also refuses the rest of the move, so that no message overtakes another.
"""

from collections.abc import Callable

from cluster.replication.steps import finish
from node.broker.queues.commands import MessageOptions, Range
from node.broker.queues.commands.publishing import records_bytes
from node.broker.queues.engine import Engine
from node.broker.queues.handlers.admission import is_linked
from node.broker.queues.handlers.uniqueness import read_digests
from node.broker.queues.move_room import Misfit, MoveRoom, takes_every_move
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, OFFSET, Run
from node.broker.queues.state.sequence_window import SequenceWindow


class MovedCommand:
    """An enqueue command with `MessageOptions.move`, for one queue. `run` has all its messages."""

    def __init__(  # noqa: PLR0917 - as `admit`
        self, queue: Queue, run: Run, options: MessageOptions, sizes: list[int], engine: Engine, data: bytes
    ) -> None:
        assert options.move is not None
        self._queue = queue
        self._engine = engine
        self._base = options.source_seq
        self._last_number = options.move.last_number
        self._is_final = not is_linked(options, engine)  # a link sends the same numbers again
        self._takes_all = takes_every_move(queue.settings)
        if not self._takes_all:
            count = run[COUNT]
            self._sizes = sizes or [0] * count
            self._head_bytes = -(-(records_bytes(data, run[OFFSET]) - sum(sizes)) // count)
            self._dues = options.times(count, engine.now)[0]
            self._unique_ids = read_digests(data, run) if queue.unique_ids is not None else [b""] * count

    def admit(
        self, window: SequenceWindow, first: int, last: int, store: Callable[[int, int], list[Range]]
    ) -> list[Range]:
        """Store what fits of the records `first..last`, which the window has just accepted. Returns the others."""
        base, refused = self._base, []
        was_refused = window.refused_among(base + first, base + last) if self._is_final else set()
        at = first
        while at <= last:
            stop, misfit = self._fitting(at, last, was_refused)
            if stop > at:  # consumers may take these at once, so the room is counted anew
                refused += store(at, stop - 1)
                at = stop
            elif misfit is None or (misfit is Misfit.DUPLICATE and self._is_final):
                refused.append((at, at))
                at += 1
            else:
                refused.append((at, last))
                if self._is_final:
                    window.refuse_untaken(base + at, max(self._last_number, base + last))
                break
        return refused

    def _fitting(self, first: int, last: int, was_refused: set[int]) -> tuple[int, Misfit | None]:
        """The first record that cannot be stored, and why. No reason: it was refused before, or lies behind `last`."""
        if self._takes_all and not was_refused:
            return last + 1, None
        finish(self._queue.sweep_unique_ids())
        room = MoveRoom(self._queue, self._engine.now)
        for at in range(first, last + 1):
            if self._base + at in was_refused:
                return at, None
            if not self._takes_all and (misfit := self._take(room, at)):
                return at, misfit
        return last + 1, None

    def _take(self, room: MoveRoom, at: int) -> Misfit | None:
        return room.take(
            body_bytes=self._sizes[at],
            head_bytes=self._head_bytes,
            unique_id=self._unique_ids[at],
            is_delayed=self._dues[at] > self._engine.now,
        )
