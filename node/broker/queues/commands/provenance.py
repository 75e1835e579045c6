"""The name that a message keeps when its queue moves to another shard, although its place in the log changes."""

import struct
from typing import Final, NamedTuple

PROVENANCE: Final = struct.Struct(">QQII")


class Provenance(NamedTuple):
    """The place at which a message has come into its queue, and the `Queue.generation` of that time.

    Invariant: the messages of a queue have the same order by their provenances as by their present places. A move
    copies them in the order of their places, and before any message of the next generation comes.
    """

    generation: int
    log_index: int
    command_offset: int
    record: int

    @property
    def place(self) -> tuple[int, int, int]:
        return self.log_index, self.command_offset, self.record

    def after(self, count: int) -> Provenance:
        """Of a later message of the same command."""
        return Provenance(self.generation, self.log_index, self.command_offset, self.record + count)


NO_PROVENANCE: Final = Provenance(0, 0, 0, 0)
"""It lies before every message."""
