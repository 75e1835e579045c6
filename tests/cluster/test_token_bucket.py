"""The token bucket."""

from cluster.token_bucket import TokenBucket


def test_new_bucket_is_full_and_then_runs_into_debt() -> None:
    bucket = TokenBucket(100, 50)
    assert [bucket.take(count, 0) for count in (5, 1, 3)] == [0, 10, 40]
    assert [bucket.has_refilled(2, at_ms) for at_ms in (59, 60)] == [False, True]


def test_idle_time_refills_no_more_than_the_burst() -> None:
    bucket = TokenBucket(100, 50)
    bucket.take(5, 0)
    assert bucket.take(6, 60_000) == 10


def test_debt_over_the_cap_is_waived() -> None:
    bucket = TokenBucket(100, 50)
    assert bucket.take(1_000, 0, debt_ms_max=30) == 30
    assert bucket.take(1, 40) == 0
