"""The rows of `EffectBuffer.unreported_overflows`."""

from collections.abc import Iterable

from cluster.replication.state_machine import Row
from node.broker.queues.checkpoint.layout import OVERFLOW_KEY

_PREFIX = b"Z"


def changed_rows(saved: set[int], origins: set[int]) -> list[Row]:
    return [
        (OVERFLOW_KEY.pack(_PREFIX, node), b"" if node in origins else None)
        for node in sorted(saved ^ origins)
    ]


def split(rows: Iterable[tuple[bytes, bytes]]) -> tuple[list[tuple[bytes, bytes]], set[int]]:
    """The other rows of a queue machine, and the origins."""
    others, origins = [], set()
    for row in rows:
        if row[0][:1] == _PREFIX and len(row[0]) == OVERFLOW_KEY.size:
            origins.add(OVERFLOW_KEY.unpack(row[0])[1])
        else:
            others.append(row)
    return others, origins
