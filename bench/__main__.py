"""python -m bench: runs the workloads on a local Warren cluster, and optionally on another broker."""

import argparse
import contextlib
import signal
import sys
from datetime import UTC, datetime

from bench import comparison, growth, machine, micro, report
from bench.clusters import Cluster, ClusterError, Remote, Warren
from bench.generator import LoadError
from bench.rabbitmq import RabbitMq
from bench.report import Growth
from bench.workload import Plan
from bench.workloads import PUBLISHED, WORKLOADS


def main() -> int:
    """Exit status 0 if Warren completed every workload."""
    parser = _parser()
    options = parser.parse_args()
    if options.publish:
        if options.against not in (None, "rabbitmq"):
            parser.error("--publish measures against rabbitmq")
        options.against = "rabbitmq"
    plan = _plan(options)
    unknown = set(plan.only) - {workload.name for workload in WORKLOADS} - set(growth.GROWTH)
    if unknown:
        print(f"bench: no workload is called {', '.join(sorted(unknown))}", file=sys.stderr)
        return 2
    # Clusters that were started here must also be stopped on SIGTERM.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        return _run(options, plan)
    except KeyboardInterrupt:
        return 130
    except (ClusterError, LoadError) as error:
        print(f"bench: {error}", file=sys.stderr)
        return 1


def _parser() -> argparse.ArgumentParser:
    names = ", ".join([workload.name for workload in WORKLOADS] + list(growth.GROWTH))
    parser = argparse.ArgumentParser(
        prog="python -m bench", description="benchmark a local cluster of three nodes"
    )
    parser.add_argument("--only", default="", metavar="NAME,...", help=f"of {names}")
    parser.add_argument("--quick", action="store_true", help="a smoke run: 1 round of 2 s, fewer messages")
    parser.add_argument("--rounds", type=int, help="measurements of each workload on each cluster (5)")
    parser.add_argument("--seconds", type=float, help="measured in each round (8)")
    parser.add_argument(
        "--against",
        metavar="CLUSTER",
        help="rabbitmq (4.2 from PATH, started here), or HOST:PORT,... of any AMQP 0-9-1 cluster with guest/guest",
    )
    parser.add_argument(
        "--growth", action="store_true", help="also backlogs, many queues, connections, disk (slow)"
    )
    parser.add_argument("--micro", action="store_true", help="also the microbenchmark of each hop")
    parser.add_argument(
        "--publish",
        action="store_true",
        help="measure the workloads of docs/performance.md against rabbitmq (3 rounds of 3 s), and rewrite the page",
    )
    return parser


def _plan(options: argparse.Namespace) -> Plan:
    plan = Plan(3, 3.0, 1.0, only=PUBLISHED) if options.publish else Plan()
    if options.quick:
        plan = Plan(1, 2.0, 0.7, quick=True, only=plan.only)
    plan.rounds = options.rounds or plan.rounds
    plan.seconds = options.seconds or plan.seconds
    plan.only = tuple(name for name in options.only.split(",") if name) or plan.only
    return plan


def _rival(against: str | None) -> Cluster | None:
    if against is None:
        return None
    return RabbitMq() if against == "rabbitmq" else Remote("other", against.split(","))


def _log(line: str) -> None:
    print(line, flush=True)


def _run(options: argparse.Namespace, plan: Plan) -> int:
    about = machine.describe()
    _log(f"commit {about['commit']}, {about['cores']} cores, {about['processor']}, Python {about['python']}")
    chosen = [workload for workload in WORKLOADS if plan.includes(workload.name)]
    results: comparison.Results = {}
    if chosen:
        with contextlib.ExitStack() as stack:
            rival = _rival(options.against)
            if rival is not None:
                stack.enter_context(rival)
            if isinstance(rival, RabbitMq):
                about["rabbitmq"] = rival.version
                _log(f"against RabbitMQ {rival.version}")
            results = comparison.compare(chosen, stack.enter_context(Warren()), rival, plan, _log)
        _log("\n" + report.plain(report.workload_table(results)))
    grown = _measure_growth(plan, include_all=options.growth)
    hops = micro.run_all(_log) if options.micro else {}
    document = report.as_json(about, plan, results, grown, hops)
    _log(f"\nsaved {report.save(document, datetime.now(UTC).strftime('%Y%m%dT%H%M%SZ'))}")
    if options.publish and results:
        report.publish(document)
        _log(f"wrote {report.DOCS / report.PAGE}")
    return 1 if any(series[comparison.WARREN].error for series in results.values()) else 0


def _measure_growth(plan: Plan, *, include_all: bool) -> Growth:
    rows: Growth = {}
    for name, measure in growth.GROWTH.items():
        if name not in plan.only and not (include_all and plan.includes(name)):
            continue
        try:
            rows[name] = measure(plan)
        except (ClusterError, LoadError, OSError) as error:
            _log(f"{name:<12} failed: {error}")
            continue
        for row in rows[name]:
            _log(f"{name:<12} {row.title}: {report.number(row.figure)}")
    return rows


if __name__ == "__main__":
    sys.exit(main())
