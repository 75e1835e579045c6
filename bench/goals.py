"""The goals: how Warren should compare with RabbitMQ, and whether it does."""

from dataclasses import dataclass

from bench.clusters import BASELINE, WARREN
from bench.comparison import Results, Series, ratios
from bench.tables import Table, number, with_spread


@dataclass(slots=True, frozen=True)
class Goal:
    """The ratio of a figure of Warren to that of `rival`: at least `ratio` for a rate, else at most."""

    workload: str
    title: str
    ratio: float
    figure: str = "rate"
    rival: str = "RabbitMQ quorum"


# The light loads come first, so that no compaction after a heavy one runs beside them.
GOALS = (
    Goal("across", "200 a second, consumer on another node: p50, ms", 1.0, "p50_ms"),
    Goal("across", "the same: CPU of three nodes, µs a message", 0.7, "broker_cpu_ms_per_1000"),
    Goal("lockstep", "a publisher that waits for each confirm, messages a second", 1.2),
    Goal("sixty", "60 such publishers, queues and consumers", 3),
    Goal("celery", "Celery with its defaults, beside a classic queue", 1.1, rival="RabbitMQ classic"),
    Goal("one", "1 KiB", 5.9),
    Goal("small", "128 B", 18),
    Goal("four", "4 publishers, 4 consumers, 4 queues", 4.3),
    Goal("16k", "16 KiB", 2),
)
WORKLOAD_NAMES = tuple(dict.fromkeys(goal.workload for goal in GOALS))


def goals_table(results: Results) -> Table:
    """Ratios are taken round by round; spreads are in brackets."""
    has_baseline = any(BASELINE in brokers for brokers in results.values())
    table = [["workload", "Warren", "RabbitMQ", "ratio", "goal", "result"]]
    if has_baseline:
        table[0] += ["baseline", "its ratio"]
    for goal in GOALS:
        if goal.workload not in results:
            continue
        ours, theirs, baseline = (
            results[goal.workload].get(broker, Series()) for broker in (WARREN, goal.rival, BASELINE)
        )
        row = [goal.title, with_spread(ours, goal.figure), with_spread(theirs, goal.figure)]
        row += judged(ratios(ours, theirs, goal.figure), goal.ratio, is_ceiling=goal.figure != "rate")
        if has_baseline:
            row += [
                with_spread(baseline, goal.figure),
                number(ratios(baseline, theirs, goal.figure).median("ratio")),
            ]
        table.append(row)
    return table


def judged(measured: Series, goal: float, *, is_ceiling: bool) -> list[str]:
    """Three cells: the ratio, its goal, and the verdict."""
    values, median = measured.values("ratio"), measured.median("ratio")
    if median is None:
        verdict = "not measured"
    elif (miss := median - goal if is_ceiling else goal - median) <= 0:
        verdict = "met"
    else:
        verdict = "within the spread" if miss < max(values) - min(values) else "missed"
    return [with_spread(measured, "ratio"), f"{'≤' if is_ceiling else '≥'} {goal:g}", verdict]
