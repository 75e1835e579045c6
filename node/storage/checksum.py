"""The checksum of everything in the store: 32 bits of XXH3, several times cheaper than CRC-32 (ADR 18)."""

from collections.abc import Callable, Iterable, Sequence

import xxhash

_MASK = 0xFFFFFFFF

Buffer = bytes | memoryview


def checksum(*parts: Buffer) -> int:
    """The checksum of the parts. It also depends on where one part ends and the next begins."""
    value = 0
    for part in parts:
        value = xxhash.xxh3_64_intdigest(part, value) & _MASK
    return value


def checksum_of_joined(pieces: Iterable[Buffer], *, after: int) -> int:
    """What `checksum` gives if one more part follows those whose checksum is `after`. That part is in pieces."""
    state = xxhash.xxh3_64(seed=after)
    for piece in pieces:
        state.update(piece)
    return state.intdigest() & _MASK


def matches(value: int, *parts: Buffer) -> bool:
    return value == checksum(*parts)


def matches_pieces(value: int, parts: Sequence[Buffer], pieces: Callable[[], Iterable[Buffer]]) -> bool:
    """Like `matches` with one more part, which is read in pieces and is never in memory as a whole."""
    return value == checksum_of_joined(pieces(), after=checksum(*parts))
