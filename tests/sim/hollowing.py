"""Bounds with which logs are short, and every compacted entry is hollowed, whether that frees anything or not."""

import random
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from cluster.replication import compactor
from node.broker.queues.hollowing import candidates
from node.control import hollower
from tests.sim.limits import Limits

EAGER = (
    (compactor, "CHECKPOINT_ENTRIES", (3, 10, 20)),
    (hollower, "KEPT_PERCENT_MAX", (1_000,)),
    (hollower, "FREED_BYTES_MIN", (-1_000,)),
    (hollower, "ROUND_MS", (0, 0, 100)),
    (hollower, "STEP_ENTRIES_MAX", (3, 256)),
    (hollower, "STEP_RUNS_MAX", (30, 16_384)),
    (candidates, "ENTRIES_MAX", (5, 4096)),
)


@contextmanager
def eager() -> Iterator[None]:
    original = Limits.drawn

    def drawn(rng: random.Random) -> Limits:
        limits = original(rng)
        limits.constants += [(module, name, rng.choice(values)) for module, name, values in EAGER]
        return limits

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Limits, "drawn", drawn)
        for module, name, values in EAGER:  # for workloads that draw none
            patch.setattr(module, name, values[0])
        yield
