"""The rate limit for failed logins."""

from node.auth.login_throttle import BUCKETS_MAX, BURST_COUNT, CHECKS_PER_S, WAIT_S_MAX, LoginThrottle

PENALTY_S = 1 / CHECKS_PER_S


def test_first_mistakes_cost_no_time_and_later_ones_do() -> None:
    """Each further check waits for one penalty more, until it would be too long."""
    throttle = LoginThrottle()
    waits = [throttle.wait_s("a", "u", 5.0) for _ in range(BURST_COUNT + 10)]
    steps = int(WAIT_S_MAX / PENALTY_S)
    assert waits == [0.0] * BURST_COUNT + [PENALTY_S * (1 + step) for step in range(steps)] + [None] * (
        10 - steps
    )


def test_time_and_the_correct_password_reset_the_limit() -> None:
    throttle = LoginThrottle()
    for _ in range(BURST_COUNT + 3):
        throttle.wait_s("a", "u", 0.0)
    assert throttle.wait_s("a", "u", 3 * PENALTY_S) == PENALTY_S
    throttle.reset("a", "u")
    assert throttle.wait_s("a", "u", 3 * PENALTY_S) == 0.0


def test_others_do_not_wait() -> None:
    """Neither other users at the same address, nor the same user elsewhere."""
    throttle = LoginThrottle()
    for _ in range(BURST_COUNT + 3):
        throttle.wait_s("a", "u", 0.0)
    assert [throttle.wait_s(*who, 0.0) for who in (("a", "v"), ("b", "u"))] == [0.0, 0.0]


def test_buckets_are_bounded() -> None:
    """Buckets that have refilled are evicted first."""
    throttle = LoginThrottle()
    for number in range(BUCKETS_MAX):
        throttle.wait_s("a", f"u{number}", 0.0)
    for _ in range(BURST_COUNT + 3):
        throttle.wait_s("b", "u", 2 * PENALTY_S)
    assert throttle.wait_s("b", "u", 2 * PENALTY_S) == 4 * PENALTY_S
