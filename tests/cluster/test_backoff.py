"""Exponential backoff."""

from cluster.backoff import Backoff


def test_delays_grow_up_to_their_bound() -> None:
    doubling, steep = Backoff(50, 300), Backoff(100, 1_000, factor=4)
    assert [doubling.grow() for _ in range(5)] == [50, 100, 200, 300, 300]
    assert [steep.grow() for _ in range(3)] == [100, 400, 1_000]


def test_bound_wins_over_a_longer_first_delay() -> None:
    assert Backoff(500, 200).grow() == 200


def test_attempt_is_due_when_the_delay_ends_or_after_a_reset() -> None:
    backoff = Backoff(50, 300)
    assert backoff.is_due(0)
    backoff.start(1_000)
    backoff.start(1_050)
    assert [backoff.is_due(now_ms) for now_ms in (1_149, 1_150)] == [False, True]
    backoff.reset()
    assert backoff.is_due(1_051)
    assert backoff.grow() == 50
