"""Finds the names of a stream's readers and publishers that each round of its copy must send.

No other row depends on a name, so they need no snapshot. The first round goes through all, and each later one sends
those that have changed since the one before began. The last round begins after the seal, and so leaves none behind.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Any

from cluster.replication.state_machine import Row
from node.broker.queues.streams.kind import StreamKind
from node.broker.queues.streams.names import NameTable

STEP_NAMES_MAX = 1024


class StreamNameRounds:
    """The stream notes its changes until `close`."""

    def __init__(self, uid: int, kind: StreamKind) -> None:
        self._uid = uid
        self._stream_kind = kind
        self._tables: tuple[NameTable[Any], ...] = (kind.stream.offsets, kind.stream.publishing_ids)
        self._changed_names: list[dict[bytes, None]] = []

    @classmethod
    def of(cls, uid: int, kind: object) -> StreamNameRounds | None:
        """None: it is no stream."""
        return cls(uid, kind) if isinstance(kind, StreamKind) else None

    def follows(self, kind: object) -> bool:
        """False: it has missed changes, as when a snapshot has replaced the stream."""
        return kind is self._stream_kind and len(self._tracked_tables()) == len(self._changed_names)

    def begin_round(self) -> Iterator[list[Row]]:
        """The rows, a step's worth at a time. The stream may change between two steps."""
        of_readers, of_publishers = [list(names) for names in self._changed_names or self._tables]
        self._changed_names = [{}, {}]
        for table, changed in zip(self._tables, self._changed_names, strict=True):
            table.changed = changed
        rows = self._stream_kind.name_rows(self._uid, of_readers, of_publishers)
        return iter(lambda: list(islice(rows, STEP_NAMES_MAX)), [])

    def close(self) -> None:
        for table in self._tracked_tables():
            table.changed = None

    def _tracked_tables(self) -> list[NameTable[Any]]:
        return [
            table
            for table, own in zip(self._tables, self._changed_names, strict=False)
            if table.changed is own
        ]
