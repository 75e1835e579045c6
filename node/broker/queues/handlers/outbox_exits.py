"""Disposes of the letters that leave an outbox. What the target of a move has refused goes back to its place."""

from cluster.replication.steps import Steps
from node.broker.queues.commands import Range
from node.broker.queues.engine import Engine
from node.broker.queues.ordering.kind import KeyedKind
from node.broker.queues.state import packed
from node.broker.queues.state.books import Exit
from node.broker.queues.state.dead_letter_outbox import DeadLetter
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import LOG_INDEX, PRIORITY, PRIORITY_MASK, RETURNS, TRAITS, Run, count_of
from node.broker.version import Behaviour


class OutboxExits:
    """Those of one command. If any are `Exit.TAKEN_BACK`, `finish` must follow."""

    def __init__(self, engine: Engine, queue: Queue) -> None:
        self._engine = engine
        self._queue = queue
        self._taken_back: list[DeadLetter] = []
        self._taken_back_numbers: list[Range] = []

    def take_due(self, last: int, reason: Exit) -> None:
        """Remove the due letters up to the number `last`."""
        first = self._queue.outbox.first_due_number
        if letters := self._queue.take_dead_letters(last):
            self.note_numbers(first, self._queue.outbox.first_due_number - 1, reason)
        self.add(letters, reason)

    def note_numbers(self, first: int, last: int, reason: Exit) -> None:
        if reason is Exit.TAKEN_BACK:
            self._taken_back_numbers.append((first, last))

    def add(self, letters: list[DeadLetter], reason: Exit) -> None:
        if reason is Exit.TAKEN_BACK:
            self._taken_back += letters
        elif reason is Exit.FORWARDED and self._engine.version >= Behaviour.RELEASE_1_3:
            self._queue.drop([each.run for each in letters if not each.target], reason)
            self._queue.drop([each.run for each in letters if each.target], Exit.TRANSFERRED)
        else:
            self._queue.drop([each.run for each in letters], reason)

    def add_forwarded_block(self, block: bytes) -> None:
        """Dispose of packed letters that have gone by the dead letter exchange."""
        count, size_bytes = packed.count_and_bytes(block)
        self._queue.count_exit(Exit.FORWARDED, count, (), (block,))
        self._queue.drop_blocks((block,), size_bytes)

    def finish(self, index: int) -> Steps[None]:
        """`index` is that of the present entry."""
        if not self._taken_back:
            return
        queue = self._queue
        self._engine.unsaved_runs += len(self._taken_back)
        if queue.has_ended:  # they have no place any more, so they are offered again under new numbers
            for letter in self._taken_back:
                queue.outbox.append(letter)
            return
        queue.outbox.note_taken_back(self._taken_back_numbers)
        messages = self._taken_back
        if queue.settings.dead_letters:  # what was moved while it waited is a dead letter again
            messages = [each for each in self._taken_back if not each.has_died]
            for letter in self._taken_back:
                if letter.has_died:
                    queue.outbox.append(letter._replace(target=0).as_waited())
        if messages:
            yield from self._put_back(messages, index)

    def _put_back(self, messages: list[DeadLetter], index: int) -> Steps[None]:
        queue, runs = self._queue, [each.run for each in messages]
        count = sum(map(count_of, runs))
        queue.count_exit(Exit.TAKEN_BACK, count, runs)
        queue.books.received += count
        for letter in messages:
            if letter.due_ms:
                queue.delay(letter.run, letter.due_ms)
        ready = [each.run for each in messages if not each.due_ms]
        if delivered := [run for run in ready if run[RETURNS]]:
            queue.make_ready_again(sorted(delivered))
        if undelivered := [run for run in ready if not run[RETURNS]]:
            self._insert(undelivered)
        if queue.unique_ids is not None:
            self._read_ids_again(min([run[LOG_INDEX] for run in runs]), index)
        yield from queue.kind.reindex(queue)

    def _insert(self, runs: list[Run]) -> None:
        queue = self._queue
        if isinstance(queue.kind, KeyedKind):  # parked messages stand before the lanes, and may be newer
            queue.kind.unpark(queue)
        by_priority: dict[int, list[Run]] = {}
        for run in runs:
            by_priority.setdefault(run[TRAITS][PRIORITY] & PRIORITY_MASK, []).append(run)
        for priority, part in by_priority.items():
            queue.insert(priority, part)

    def _read_ids_again(self, first_index: int, last_index: int) -> None:
        """They gave up their unique ids when they left. Only a revised queue saves that a backfill is pending."""
        queue = self._queue
        queue.revision, queue.backfill_floors = max(queue.revision, 1), None
        queue.backfill_pending = (min(queue.backfill_pending[0] or first_index, first_index), last_index)
        self._engine.backfill_pending[queue.uid] = queue.backfill_pending
