"""The peer messages that release 1.2 sends as notes: a group, and a list of numbers whose first is the kind.

count u32, numbers u64 ..., and then the excerpts of a `RecordsReply`
"""

import struct
from collections import Counter
from collections.abc import Callable, Sequence
from hashlib import blake2b

from cluster.replication.envelope import (
    Flows,
    FlowSubscription,
    MemoryReport,
    PeerMessage,
    RecordsReply,
    RecordsRequest,
    StoredBytes,
    UsageReport,
)

_COUNT_LAYOUT = struct.Struct(">I")

_READERS: dict[int, Callable[[int, tuple[int, ...], memoryview], PeerMessage]] = {
    1: lambda group, numbers, _: RecordsRequest(group, _split_into_rows(numbers, 4)),
    2: lambda group, numbers, excerpts: RecordsReply(group, numbers, _COUNT_LAYOUT.pack(0) + excerpts),
    3: lambda group, numbers, _: Flows(group, _split_into_rows(numbers, 4)),
    4: lambda group, numbers, _: FlowSubscription(group, numbers),
    5: lambda group, numbers, _: StoredBytes(group, _SizesByVhostDigest(numbers)),
    6: lambda _, numbers, __: UsageReport(numbers[0], _split_into_rows(numbers[1:], 3)),
    7: lambda _, numbers, __: MemoryReport(numbers[0], numbers[1]),
}


def decode(group: int, note: bytes) -> PeerMessage | None:
    """None: its kind is of a newer release. Raises ValueError."""
    try:
        (count,) = _COUNT_LAYOUT.unpack_from(note)
        numbers = struct.unpack_from(f">{count}Q", note, _COUNT_LAYOUT.size)
        read = _READERS.get(numbers[0])
        return read(group, numbers[1:], memoryview(note)[_COUNT_LAYOUT.size + 8 * count :]) if read else None
    except (IndexError, ValueError, struct.error) as error:
        raise ValueError(f"a malformed note on group {group}: {error!r}") from error


def _split_into_rows(numbers: Sequence[int], width: int) -> tuple[tuple[int, ...], ...]:
    return tuple(zip(*[iter(numbers)] * width, strict=True))


def _digest(vhost: str) -> int:
    return int.from_bytes(blake2b(vhost.encode(errors="surrogatepass"), digest_size=8).digest())


class _SizesByVhostDigest(Counter[str]):
    """A note has only the digests of the vhosts' names."""

    def __init__(self, numbers: Sequence[int]) -> None:
        self._sizes = dict(zip(numbers[::2], numbers[1::2], strict=True))

    def __missing__(self, vhost: str) -> int:
        return self._sizes.get(_digest(vhost), 0)
