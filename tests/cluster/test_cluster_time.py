"""The time of the cluster and of a log: no single clock moves it, and nothing makes it stand still."""

import pytest

from cluster.cluster_time import SAMPLE_AGE_MS_MAX, SKEW_TOLERANCE_MS, Clock, LogTime

NOW = 1_700_000_000_000
HOUR = 3_600_000


def received(own_ms: int, *others_ms: int) -> Clock:
    """The clock of a node in a cluster of three, which has heard others; all are given as what they are ahead."""
    clock = Clock(NOW + own_ms, nodes=3)
    for node, other_ms in enumerate(others_ms, start=2):
        clock.observe(node, NOW + other_ms)
    clock.advance(NOW + own_ms)
    return clock


@pytest.mark.parametrize(
    ("own_ms", "others_ms", "time_ms"),
    [
        (HOUR, (0, 0), 0),
        (-HOUR, (0, 0), 0),
        (0, (0, HOUR), 0),
        (0, (-HOUR, 0), 0),
        (HOUR, (0,), 0),
        (0, (HOUR,), 0),
        (
            0,
            (-HOUR,),
            -HOUR,
        ),  # nobody can tell which is right: a log that has gone further is not pulled back
        (HOUR, (), HOUR),
        (SKEW_TOLERANCE_MS, (0, 0), SKEW_TOLERANCE_MS),
        (SKEW_TOLERANCE_MS + 1, (0, 0), 0),
    ],
)
def test_cluster_time_is_what_a_majority_has_reached(
    own_ms: int, others_ms: tuple[int, ...], time_ms: int
) -> None:
    """One wrong clock of three moves nothing, be it the own one; clocks that differ by a second agree."""
    assert received(own_ms, *others_ms).ts == NOW + time_ms


@pytest.mark.parametrize("own", [1, 3])
def test_the_processes_of_a_node_have_one_clock(own: int) -> None:
    names = {1: "n1", 2: "n2", 3: "n3", 4: "n3", 5: "n3"}
    now_ms = {member: NOW + HOUR * (name == "n3") for member, name in names.items()}
    clock = Clock(now_ms[own])
    clock.set_nodes(3, names, own)
    for member in names.keys() - {own}:
        clock.observe(member, now_ms[member])
    clock.advance(now_ms[own])
    assert clock.ts == NOW


def test_node_that_hears_only_its_own_processes_keeps_the_clusters_time() -> None:
    clock = Clock(NOW + HOUR)
    clock.set_nodes(3, {1: "n1", 2: "n2", 3: "n3", 4: "n1"}, 1)
    clock.observe(2, NOW)
    for passed_ms in range(0, 2 * SAMPLE_AGE_MS_MAX, 500):
        clock.observe(4, NOW + HOUR + passed_ms)
        clock.advance(NOW + HOUR + passed_ms)
        assert clock.ts == NOW + passed_ms


def test_clock_that_fell_silent_has_no_say() -> None:
    """Two clocks that agree are a majority, until one of them was not heard for too long."""
    clock = received(HOUR, HOUR)
    for passed_ms in range(500, SAMPLE_AGE_MS_MAX + 501, 500):
        assert clock.ahead_ms == 0
        clock.observe(3, NOW + passed_ms)
        clock.advance(NOW + HOUR + passed_ms)
    assert clock.ahead_ms == HOUR


def test_clock_that_jumps_takes_no_time_along() -> None:
    """Until another node was heard, a leader whose clock jumped would write that into its logs."""
    clock = received(0, 0, 0)
    clock.advance(NOW + HOUR)
    assert clock.ts == NOW
    clock.observe(2, NOW + 50)
    clock.advance(NOW + HOUR + 50)
    assert clock.ts == NOW + 50


def test_paused_node_does_not_take_its_pause_for_an_error() -> None:
    """What others said is compared with the time after the pause, which the node learns a moment later."""
    clock = received(0, 0, 0)
    for node in (2, 3):
        clock.observe(node, NOW + 10_000)
    clock.advance(NOW + 10_000)
    assert (clock.ts, clock.ahead_ms) == (NOW + 10_000, 0)


def test_clock_that_was_wrong_is_believed_again_only_when_it_is_much_closer() -> None:
    clock = received(SKEW_TOLERANCE_MS + 1, 0, 0)
    for error_ms, ahead_ms in (
        (SKEW_TOLERANCE_MS, SKEW_TOLERANCE_MS),
        (600, 600),
        (500, 0),
        (SKEW_TOLERANCE_MS, 0),
    ):
        for node in (2, 3):
            clock.observe(node, clock.now_ms - error_ms)
        clock.advance(clock.now_ms)
        assert clock.ahead_ms == ahead_ms


def test_difference_of_clocks_is_counted_from_its_begin() -> None:
    """An alarm tells since when."""
    clock = received(HOUR, 0, 0)
    began_ms = clock.now_ms
    clock.observe(2, NOW + 100)
    clock.advance(began_ms + 100)
    assert (clock.ahead_ms, clock.ahead_since_ms) == (HOUR, began_ms)


def test_log_that_is_ahead_goes_on_a_little_slower() -> None:
    """The clocks were an hour ahead and were set right: delays are over nearly in time, until the clocks catch up."""
    clock = Clock(NOW)
    time = LogTime(clock, NOW + HOUR)
    assert time.now() == NOW + HOUR
    for passed_ms in range(0, 10_001, 50):
        clock.advance(NOW + passed_ms)
        time.stamp()
    assert time.last_ts == NOW + HOUR + 9_800
    clock.advance(NOW + 50 * HOUR)
    assert (time.stamp(), time.lead_ms) == (NOW + 50 * HOUR, 0)


def test_log_that_is_ahead_goes_on_while_nothing_is_written() -> None:
    """An idle group with delayed messages has no other entry than the one that says that they are due."""
    clock = Clock(NOW)
    time = LogTime(clock, NOW + HOUR)
    time.now()
    clock.advance(NOW + 60_000)
    assert time.now() == NOW + HOUR + 58_800


def test_log_waits_for_a_clock_that_is_a_little_behind() -> None:
    """Leaders' clocks differ by less than a second: their log needs no time of its own."""
    clock = Clock(NOW)
    time = LogTime(clock, NOW + SKEW_TOLERANCE_MS)
    clock.advance(NOW + 500)
    assert (time.stamp(), time.lead_ms) == (NOW + SKEW_TOLERANCE_MS, 0)


def test_clock_that_runs_fast_does_not_take_a_log_along() -> None:
    """At double speed, corrected whenever others are heard, the log stays where it was ahead, and no further."""
    clock = Clock(NOW, nodes=3)
    time = LogTime(clock, NOW + HOUR)
    time.now()
    for passed_ms in range(0, 100_001, 100):
        for node in (2, 3):
            clock.observe(node, NOW + passed_ms)
        clock.advance(NOW + 2 * passed_ms)
        time.stamp()
    assert time.last_ts - (NOW + 100_000) <= HOUR + SKEW_TOLERANCE_MS


def test_log_follows_a_clock_that_was_behind_for_a_moment() -> None:
    """What others said came ten seconds late: the log is not ahead once the clocks agree again."""
    clock = received(0, 0, 0)
    time = LogTime(clock, NOW)
    for node in (2, 3):
        clock.observe(node, NOW - 10_000)
    clock.advance(NOW)
    assert time.now() == NOW and time.lead_ms
    for node in (2, 3):
        clock.observe(node, NOW + 500)
    clock.advance(NOW + 500)
    assert (time.now(), time.lead_ms) == (NOW + 500, 0)


def test_log_does_not_follow_a_clock_that_no_other_node_has_checked() -> None:
    """The only voter of a shard starts with a wrong clock, and reaches nobody."""
    clock = received(HOUR)
    time = LogTime(clock, NOW)
    assert time.stamp() == NOW
    clock.observe(2, NOW + 100)
    clock.advance(NOW + HOUR + 100)
    assert time.stamp() == NOW + 100


def test_new_log_does_not_begin_with_a_clock_that_no_other_node_has_checked() -> None:
    """The only voter of a new shard elects itself before it has reached anybody."""
    clock = received(HOUR)
    time = LogTime(clock)
    assert time.stamp() == 0
    clock.observe(2, NOW + 100)
    clock.advance(NOW + HOUR + 100)
    assert time.stamp() == NOW + 100
