"""Time series keep RabbitMQ's resolution, within a budget of memory."""

from itertools import accumulate

from node.management.stats.time_series import SAMPLE_S, Key, Samples

START_S = 1_800_000_000
KEY: Key = ("replicated queue", 1)


def run(samples: Samples, at_s: int, ready: dict[Key, int]) -> None:
    samples.begin(at_s)
    for key, count in ready.items():
        samples.record(key[0], [(key[1], (count, 0))])
    samples.end()


def size_bytes(samples: Samples) -> int:
    return sum(len(series) for table in samples._series.values() for series in table.values())


def read(samples: Samples, times_s: range, key: Key = KEY) -> list[int]:
    changes = dict(samples.changes(key, times_s))
    return list(accumulate(changes.get(index, {}).get("messages_ready", 0) for index in range(len(times_s))))


def test_samples_are_exact_at_each_resolution_for_a_day() -> None:
    """The length is the number of seconds since the start, so each sample shows which one it is."""
    samples, end = Samples(), 90_000
    for second in range(0, end + 1, SAMPLE_S):
        run(samples, START_S + second, {KEY: second})
    for age, step in ((600, 5), (3600, 60), (28_800, 600), (86_400, 1800)):
        seconds = range(end - age, end + 1, step)
        assert read(samples, range(START_S + seconds.start, START_S + seconds.stop, step)) == list(seconds)
    assert size_bytes(samples) <= 300 * 3 * 8


def test_busy_queues_share_the_budget_and_keep_their_newest_samples() -> None:
    samples = Samples(budget_bytes=24_000)
    for tick in range(1, 101):
        run(samples, START_S + tick * SAMPLE_S, {("replicated queue", uid): tick for uid in range(100)})
    assert size_bytes(samples) <= 24_000
    assert read(samples, range(START_S + 490, START_S + 501, SAMPLE_S)) == [98, 99, 100]


def test_empty_and_deleted_queues_take_nothing() -> None:
    samples = Samples()
    run(samples, START_S, {KEY: 5})
    run(samples, START_S + 5, {("replicated queue", 2): 0})
    assert size_bytes(samples) == 0


def test_backlog_at_the_start_of_a_node_has_not_grown_but_a_later_one_has() -> None:
    samples, later = Samples(), ("replicated queue", 2)
    run(samples, START_S, {KEY: 1000})
    run(samples, START_S + 5, {KEY: 1000, later: 10})
    assert (samples.rates(KEY), samples.rates(later)) == ({}, {"messages_ready": 2.0})


def test_samples_restart_when_the_clock_is_set_back() -> None:
    samples = Samples()
    run(samples, START_S, {KEY: 1})
    run(samples, START_S - 60, {KEY: 2})
    assert (read(samples, range(START_S, START_S + 1)), samples.rates(KEY)) == ([2], {})


def test_queues_whose_numbers_go_alike_share_one_series() -> None:
    samples = Samples()
    for tick, count in enumerate((0, 1, 0)):
        run(samples, START_S + tick * SAMPLE_S, {("replicated queue", uid): count for uid in range(1000)})
    assert len(set(map(id, samples._series["replicated queue"].values()))) == 1
    assert read(samples, range(START_S, START_S + 11, SAMPLE_S)) == [0, 1, 0]
