"""Browsers that lose their WebSockets at once, and subscribe again over STOMP."""

from bench import generator
from bench.clusters import WARREN, Warren
from bench.comparison import Results, in_turns
from bench.generator import Figures, Settings
from bench.tables import Table, with_spread
from bench.workload import Plan

BROWSERS = 10_000
QUICK_BROWSERS = 1_000
STORM_S_MAX = 180
SILENCE_S_MAX = 60
FIGURES = {
    "joined_s": "connecting at once: until all are subscribed, s",
    "browser_kib": "the same: RSS of all nodes for each, KiB",
    "rejoined_s": "reconnecting at once: until all are subscribed, s",
    "retries": "the same: attempts that were turned away",
    "cpu_ms": "the same: CPU of all nodes for each, ms",
    "pause_ms": "the same: longest pause of another client, ms",
    "broadcast_s": "then one message: until all have it, s",
}


def measure(plan: Plan) -> Results:
    count = QUICK_BROWSERS if plan.quick else BROWSERS

    def on_new_cluster() -> Figures:
        """A process that has freed memory before would not have to grow."""
        with Warren(has_stomp=True) as cluster:
            cluster.wait_until_settled()
            return reconnect(cluster, count)

    return {f"{count:,} browsers": in_turns({WARREN: on_new_cluster}, plan.rounds)}


def reconnect(cluster: Warren, count: int) -> Figures:
    settings: Settings = {"connections": count, "seconds": STORM_S_MAX, "drain": SILENCE_S_MAX}
    return generator.run("browsers", cluster.web_stomp_hosts, settings | generator.watching(cluster.pids()))


def table(results: Results) -> Table:
    return [["", *results]] + [
        [title, *(with_spread(brokers[WARREN], figure) for brokers in results.values())]
        for figure, title in FIGURES.items()
    ]
