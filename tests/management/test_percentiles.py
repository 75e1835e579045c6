"""A percentile is within a tenth of the truth and never above the maximum, and the metrics' buckets stay exact."""

import math
import random
from bisect import bisect_left

import pytest

from node.cli.latency import format_latency
from node.management.stats.percentiles import PERCENTILES, add_latencies, show_latencies
from node.session.monitoring.latencies import (
    BOUNDS_MS,
    FINE_BOUNDS_MS,
    PERIOD_MS,
    SUM_INDEX,
    Latencies,
    Recent,
    pack_times,
)
from tests.management.time_units import UNITS_MS


def random_times(rng: random.Random) -> list[int]:
    """Around a few values between a millisecond and a year."""
    modes = [10 ** rng.uniform(0, 10.5) for _ in range(rng.randint(1, 3))]
    spread = rng.choice([0, 0.02, 1])
    return [int(rng.choice(modes) * (1 - spread * rng.random())) for _ in range(rng.randint(1, 200))]


def recent_of(waits: list[int]) -> Recent:
    latencies = Latencies()
    latencies.add_waits(sum(pack_times(each, 1) for each in waits), 0)
    recent = latencies.recent(0)
    assert recent is not None
    return recent


def coarse_half(times: list[int]) -> list[int]:
    buckets = [bisect_left(BOUNDS_MS, each) for each in times]
    return [*map(buckets.count, range(SUM_INDEX)), sum(times)]


def test_percentiles_of_three_nodes_are_close_below_the_truth() -> None:
    rng = random.Random(1)
    for _ in range(200):
        nodes = [random_times(rng) for _ in range(3)]
        times = sorted(each for node in nodes for each in node)
        shown = show_latencies(add_latencies(list(map(recent_of, nodes))))["time_in_queue"]
        assert (shown["count"], shown["mean_ms"]) == (len(times), round(sum(times) / len(times), 1))
        for percent in PERCENTILES:
            true_ms = times[math.ceil(len(times) * percent / 100) - 1]
            assert 0.93 * true_ms <= shown[f"p{percent}_ms"] <= min(1.075 * true_ms, times[-1])


def test_equal_times_are_shown_exactly_in_every_bucket() -> None:
    for bound_ms in FINE_BOUNDS_MS:
        for time_ms in (bound_ms, bound_ms + 1)[: 1 + (bound_ms < FINE_BOUNDS_MS[-1])]:
            shown = show_latencies(recent_of([time_ms] * 3))["time_in_queue"]
            assert [shown[f"p{percent}_ms"] for percent in PERCENTILES] == [time_ms] * 3


def test_coarse_buckets_count_all_times_since_the_start() -> None:
    rng, whole = random.Random(2), Latencies()
    own, waits, holds = Latencies(whole), [*BOUNDS_MS, 0], [each + 1 for each in BOUNDS_MS]
    for now_ms, (wait_ms, hold_ms) in enumerate(zip(waits, [*holds, 10**13], strict=True)):
        own.add_waits(pack_times(wait_ms, 1), now_ms * PERIOD_MS // 3)
        own.add_holds(pack_times(hold_ms, 1), now_ms * PERIOD_MS // 3)
    for wait_ms in (more := random_times(rng)):
        own.add_waits(pack_times(wait_ms, 1), 99 * PERIOD_MS)
    assert own.numbers == whole.numbers == coarse_half(waits + more) + coarse_half([*holds, 10**13])


@pytest.mark.parametrize("time_ms", [0, 999, 1_000, 2_600, 119_999, 179_000, 10_700_000, 259_000_000, 10**11])
def test_text_of_a_percentile_is_at_most_a_hundredth_too_low(time_ms: int) -> None:
    number, unit = (format_latency(time_ms) or "").split()
    assert 0.99 * time_ms <= float(number) * UNITS_MS[unit] <= time_ms
