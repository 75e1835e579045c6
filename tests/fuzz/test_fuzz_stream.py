"""Law: whatever a client of the stream protocol sends, nothing is raised, and all answers are well-formed."""

import random

import pytest

from node.protocols.stream.connection import unpacking
from tests.fuzz import fuzz_stream
from tests.protocols.stream import frames
from tests.sweeps import sweep


@pytest.mark.parametrize("block", sweep(range(12), sample=[0]))
def test_damaged_frames_raise_nothing(block: int, monkeypatch: pytest.MonkeyPatch) -> None:
    if block % 2:
        monkeypatch.setattr(unpacking, "STEP_BYTES", 3000)
    for seed in range(block * 50, block * 50 + 50):
        fuzz_stream.run(seed)


def test_random_content_raises_nothing() -> None:
    rng = random.Random(1)
    for key in range(33):
        for _ in range(10):
            content = bytes(rng.choices((0, 0, 0, 1, 128, 255), k=rng.randrange(30)))
            fuzz_stream.one_input(frames.encode(key, content))
            fuzz_stream.one_input(
                fuzz_stream.GREETING + frames.encode(key, content, version=rng.choice((1, 1, 2)))
            )
