"""The figures of `warren bench`."""

import time

from node.cli.load_generator import LatencySamples


def test_share_counts_each_message_of_those_that_came_together() -> None:
    """Half of the messages were fast, though most arrivals were slow."""
    samples, now_ns = LatencySamples(), time.monotonic_ns()
    for wait_s, count in ((60, 1), (50, 1), (0, 98)):
        samples.add(now_ns - wait_s * 1_000_000_000, count)
    assert samples.quantile_ms(0.5) < 49_000
    assert [int(samples.quantile_ms(quantile) // 10_000) for quantile in (0.99, 1.0)] == [5, 6]
    assert LatencySamples().quantile_ms(0.5) == 0
