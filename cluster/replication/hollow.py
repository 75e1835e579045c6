"""The head of a hollow entry: what is left of a compacted batch when its dead messages are taken out (ADR 74).

Each replica hollows by itself, so the rows of one index may differ between replicas. A hollow entry names a log index
as of which it has every live message. A dead message never revives, so the entry serves all later states too. It is
never applied, and never part of Raft's log. What follows the head is the machine's.
"""

import struct
from typing import Final

from cluster.types import Entry, EntryKind

MAGIC: Final = b"\0\0\xff"
"""No batch begins so, because no node has the id 0. Readers that have only the data compare `data[:3]` with it."""
HEAD: Final = struct.Struct(">3sQ")
"""The magic bytes, and the index as of which the entry is complete."""


def hollowed_at_index(entry: Entry) -> int:
    """The first log index whose state finds all its messages in this copy of an entry. 0: the copy is whole."""
    return int(HEAD.unpack_from(entry.data)[1]) if entry.kind == EntryKind.HOLLOW else 0
