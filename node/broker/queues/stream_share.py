"""How much of a shard's entries its streams take. It spares the disk some work, and is not replicated."""

from collections import deque

from node.broker.queues.state.runs import COUNT, LOG_INDEX, OFFSET, Run

SHARE_MIN = 0.75
SURPLUS_BYTES_MIN = 256 << 10
SURPLUS_BYTES_MAX = 4 * SURPLUS_BYTES_MIN
FILLED_BYTES_MIN = 64 << 10
FILLED_ENTRIES_MAX = 1024


class StreamShare:
    """Attributes:
    surplus_bytes: by how much streams have lately exceeded `SHARE_MIN`. While it is 0, `end_entry` changes nothing.
    """

    __slots__ = ("_command_offset", "_count", "_filled", "_index", "_taken_bytes", "surplus_bytes")

    def __init__(self) -> None:
        self.surplus_bytes = 0
        self._index = self._count = self._taken_bytes = 0  # of the present entry
        self._command_offset = -1
        self._filled: deque[tuple[int, int]] = deque(maxlen=FILLED_ENTRIES_MAX)

    def add(self, run: Run, size_bytes: int) -> None:
        """A stream takes a run of the present entry. A command's bytes count once, however many streams take it."""
        self._index, self._count = run[LOG_INDEX], self._count + run[COUNT]
        if run[OFFSET] != self._command_offset:
            self._command_offset = run[OFFSET]
            self._taken_bytes += size_bytes
            self.surplus_bytes += size_bytes

    def end_entry(self, entry_bytes: int) -> bool:
        """Returns `StateMachine.is_retaining`."""
        share_bytes = int(SHARE_MIN * entry_bytes)
        if self._taken_bytes >= max(share_bytes, FILLED_BYTES_MIN):
            self._filled.append((self._index, self._count))
        self._count, self._taken_bytes, self._command_offset = 0, 0, -1
        self.surplus_bytes = max(0, min(self.surplus_bytes - share_bytes, SURPLUS_BYTES_MAX))
        return self.surplus_bytes >= SURPLUS_BYTES_MIN

    def take_filled_entries(self) -> dict[int, int]:
        """The last large entries that streams have filled, each with the reference count at which it is still full."""
        filled = dict(self._filled)
        self._filled.clear()
        return filled
