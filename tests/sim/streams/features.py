"""The features of ordinary queues that the workload `streams` runs beside its streams: one in each seed, in turns."""

from tests.sim.features.base import Feature
from tests.sim.features.key_order import KeyOrder
from tests.sim.features.replay import Replays

FEATURES: tuple[type[Feature], ...] = (Replays, KeyOrder)
