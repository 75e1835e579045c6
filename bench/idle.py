"""What a node takes while its cluster has nothing to do."""

import contextlib
import time
from functools import partial
from pathlib import Path

from bench import report
from bench.clusters import AT_REST_S, MIB, Warren, cpu_s, private_bytes
from bench.comparison import Results, in_turns
from bench.generator import Figures
from bench.tables import Table
from bench.workload import Plan


def measure(plan: Plan, baseline: Path | None) -> Results:
    with contextlib.ExitStack() as stack:
        clusters = [stack.enter_context(Warren(checkout=each)) for each in dict.fromkeys([None, baseline])]
        for cluster in clusters:
            cluster.wait_until_settled()
        time.sleep(0 if plan.quick else AT_REST_S)
        rounds = {cluster.name: partial(_round, cluster.pids(), plan.seconds) for cluster in clusters}
        return {"idle": in_turns(rounds, plan.rounds)}


def table(results: Results) -> Table:
    figures = "core_percent", "private_mib"
    return report.ratio_table([report.Line("the costliest of three nodes", results["idle"], figures)])


def _round(pids: list[int], seconds: float) -> Figures:
    before = {pid: cpu_s(pid) for pid in pids}
    time.sleep(seconds)
    used_s = max(cpu_s(pid) - was for pid, was in before.items())
    return {"core_percent": 100 * used_s / seconds, "private_mib": max(map(private_bytes, pids)) / MIB}
