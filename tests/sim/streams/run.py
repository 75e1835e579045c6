"""The random runs with streams. Odd seeds have fixed members."""

import random

from tests.sim.run import Report, Run
from tests.sim.streams.features import FEATURES

EVENTS = 1_500


class StreamsRun(Run):
    def __init__(self, seed: int, *, keep_trace: bool = False) -> None:
        super().__init__(seed, EVENTS, keep_trace=keep_trace, has_fixed_members=seed % 2 == 1)
        self.is_upgraded = False
        rng = random.Random(f"streams of {seed}")
        self.features = [FEATURES[seed // 2 % len(FEATURES)](self, rng)] if FEATURES else []

    def _queue_names(self) -> tuple[str, ...]:
        return ()

    def _create_clients(self) -> None:
        for feature in self.features:
            self.actors += feature.cast()


def run(seed: int, *, keep_trace: bool = False) -> Report:
    return StreamsRun(seed, keep_trace=keep_trace).execute()


def failure(seed: int) -> str:
    return run(seed).failure
