"""The memory that the copy of a queue takes on each replica of its target."""

from typing import Final, NamedTuple

from node.broker.queues.moves.weights import weight_of
from node.broker.queues.sizes import count_queue_memory
from node.broker.queues.state.queue import Queue
from node.sizes import Sizes

MESSAGE_TO_TABLE_BYTES_RATIO: Final = 256
"""For so many bytes of messages, the table of places takes one, beside what it takes for each run."""


class Footprint(NamedTuple):
    """Of a queue: its memory, the part of that which lists its messages, and the bytes of those."""

    state_bytes: int = 0
    index_bytes: int = 0
    message_bytes: int = 0

    @classmethod
    def of(cls, queue: Queue) -> Footprint:
        count_queue_memory(queue, sizes := Sizes())
        state_bytes = sizes.by_holder.total() + queue.dedup_window.pooled_bytes
        return cls(state_bytes, sum(map(len, queue.blocks())), weight_of(queue))

    def memory_needed_bytes(self, *, state_bytes: int, message_bytes: int) -> int:
        """The memory that a replica of the target still needs when it has got so much.

        The table of places grows with the messages. The checkpoint after the import takes the index once more.
        """
        unsent_bytes = max(self.message_bytes - message_bytes, 0)
        places_bytes = unsent_bytes // MESSAGE_TO_TABLE_BYTES_RATIO + self.index_bytes * unsent_bytes // max(
            self.message_bytes, 1
        )
        return max(self.state_bytes - state_bytes, 0) + self.index_bytes + places_bytes
