"""The compiled `fill` writes what its reference does."""

import random

import pytest

from node.storage.journal import blocks
from node.storage.journal.blocks import BLOCK_BYTES, DATA_BYTES, file_bytes

EDGES = (0, 1, 504, 512, DATA_BYTES - 1, DATA_BYTES, DATA_BYTES + 1, BLOCK_BYTES, 3 * DATA_BYTES)


def test_both_fill_alike_whatever_the_memory_held() -> None:
    rng = random.Random(1)
    for _ in range(300):
        lengths = [rng.choice((rng.choice(EDGES), rng.randrange(20_000))) for _ in range(rng.randrange(5))]
        parts = [rng.randbytes(length) for length in lengths]
        size = file_bytes(sum(lengths) or 1) + rng.choice((0, BLOCK_BYTES))
        stamps = rng.randbytes(36), rng.getrandbits(64), rng.random() < 0.5, rng.random() < 0.5
        expected, found = bytearray(size), bytearray(rng.randbytes(size))
        blocks.fill_reference(memoryview(expected), parts, *stamps)
        blocks.fill(memoryview(found), parts, *stamps)
        assert found == expected


@pytest.mark.parametrize("lengths", [[DATA_BYTES + 1], [DATA_BYTES, 1]])
@pytest.mark.parametrize("is_installed", [False, True])
def test_nothing_is_written_behind_the_blocks(is_installed: bool, lengths: list[int]) -> None:
    memory = memoryview(bytearray(2 * BLOCK_BYTES))
    fill = blocks.fill if is_installed else blocks.fill_reference
    with pytest.raises(ValueError, match=r"longer than the blocks|negative count"):
        fill(memory[:BLOCK_BYTES], [b"x" * length for length in lengths], b"seed", 1, True, True)
    assert memory[BLOCK_BYTES:] == bytes(BLOCK_BYTES)
