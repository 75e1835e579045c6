"""The rows that wait to be deleted from LMDB. After a large deletion they are millions, so each takes 8 bytes."""

from array import array
from collections.abc import Iterator, Sequence
from typing import NamedTuple


class Trims(NamedTuple):
    """Some rows of one table. `is_live`: they are beside the log."""

    is_live: bool
    group: int
    packed: bytes

    @property
    def indexes(self) -> Sequence[int]:
        return array("Q", self.packed)


def batched(group: int, indexes: Sequence[int], count_max: int, *, is_live: bool) -> Iterator[Trims]:
    for at in range(0, len(indexes), count_max):
        yield Trims(is_live, group, array("Q", indexes[at : at + count_max]).tobytes())
