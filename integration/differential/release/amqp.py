"""AMQP's sequences, grid and frames."""

import contextlib
from collections.abc import Iterator, Mapping

from integration.differential import frames
from integration.differential.cases import CASES
from integration.differential.generator import sequence
from integration.differential.grid import grid
from integration.differential.lockstep import Lockstep
from integration.differential.release.changes import Change
from integration.differential.release.programs import Pair
from integration.differential.release.size import Size
from integration.differential.steps import Step

ATTEMPTS = 3
"""A change shows each time. Which of two consumers gets a message, or what comes within a timeout, does not."""


def of_sequences(pair: Pair, size: Size) -> Iterator[list[Change]]:
    return _play(pair, {f"seed {seed}": sequence(seed) for seed in size.seeds})


def of_grid(pair: Pair, size: Size) -> Iterator[list[Change]]:
    return _play(pair, dict(size.sample(grid().items())))


def of_frames(pair: Pair, size: Size) -> Iterator[list[Change]]:
    for name, release, present in frames.compare(size.sample(CASES), *pair.amqp):
        yield [Change(name, f"{release}", f"{present}")] if release != present else []


def _play(pair: Pair, sequences: Mapping[str, list[Step]]) -> Iterator[list[Change]]:
    with contextlib.closing(Lockstep(*pair.amqp, explain=None)) as lockstep:
        for title, steps in sequences.items():
            for _ in range(ATTEMPTS):
                if (found := lockstep.run(steps).difference) is None:
                    yield []
                    break
            else:
                assert found is not None
                where = f"{title}, step {found.step}: {steps[found.step]}"
                yield [Change(where, f"{found.reference}", f"{found.warren}")]
