"""The fuzz target of the codec on seeded random changes of good streams, so that it cannot rot."""

import random

import pytest

from tests.fuzz.fuzz_codec import SEEDS, fuzz_one
from tests.sweeps import sweep


def changed(stream: bytes, draw: random.Random) -> bytes:
    """The stream with some bytes changed, dropped, repeated, or runs of it moved."""
    damaged = bytearray(stream)
    for _ in range(draw.randint(0, 6)):
        at = draw.randrange(len(damaged) + 1)
        end = min(len(damaged), at + draw.choice((1, 1, 2, 4, 20)))
        match draw.randrange(4):
            case 0:
                damaged[at:end] = draw.randbytes(end - at)
            case 1:
                del damaged[at:end]
            case 2:
                damaged[at:at] = damaged[at:end]
            case _:
                damaged[at:end] = draw.choice((b"\x00", b"\xff", b"\xce", b"\x01")) * (end - at)
    return bytes(damaged)


@pytest.mark.parametrize("seed", sweep(range(8), sample=range(3)))
def test_codec_keeps_its_claims_on_random_changes(seed: int) -> None:
    draw = random.Random(seed)
    for _ in range(250):
        stream = b"".join(draw.choices(SEEDS, k=draw.randint(1, 3)))
        fuzz_one(draw.randbytes(2) + changed(stream, draw))
