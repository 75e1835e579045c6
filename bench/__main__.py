"""python -m bench: runs the workloads on a local Warren cluster, and optionally on another broker."""

import argparse
import shutil
import signal
import sys
import time
import traceback
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from bench import machine, micro, page, perftest, processes, rabbitmq, report
from bench.clusters import ClusterError
from bench.generator import LoadError
from bench.mqtt import loads
from bench.mqtt.brokers import RABBITMQ
from bench.parts import PARTS, Part, Run, measure_workloads
from bench.published import saved, tables
from bench.tables import plain
from bench.wide import compared, sizes
from bench.workload import Plan
from bench.workloads import WORKLOADS

AD_HOC = Part(0, Plan(), measure_workloads, report.workload_table)
"""What runs without `--part` and `--publish`."""
NAMES = [*(each.name for each in WORKLOADS), *loads.NAMES, *compared.CASES, *sizes.CASES, *processes.CASES]
NOT_WITH_PUBLISH = ("only", "baseline", "quick", "rounds", "seconds", "micro")
BEGAN_S = time.monotonic()


def main() -> int:
    """Exit status 0 if every measurement was completed."""
    options = _options()
    # Clusters that were started here must also be stopped on SIGTERM.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        if options.publish:
            return _publish(options)
        plans = {name: _plan(options, _part(name).plan) for name in options.part or [None]}
        completed = [_run_in_time(options, name, plan) for name, plan in plans.items()]
    except KeyboardInterrupt:
        return 130
    return 0 if all(completed) else 1


def _publish(options: argparse.Namespace) -> int:
    """Measure the parts that were named, or else what the saved run of this code lacks. Then write the pages."""
    about = machine.describe()
    if about["is_dirty"]:
        print("bench: commit the changes of the product first", file=sys.stderr)
        return 1
    plans = {name: tables.plans()[name] for name in options.part} or saved.lacking(saved.resume(about))
    if obstacle := _obstacle(plans):
        print(f"bench: {obstacle}", file=sys.stderr)
        return 1
    _log(f"parts to measure: {', '.join(plans) or 'none'}")
    completed = [_run_in_time(options, name, plan) for name, plan in plans.items()]
    published = saved.resume(about)
    if options.part:
        published = saved.with_older_parts(
            {name: each for name, each in published.items() if name in options.part}
        )
    if reason := saved.objection(published):
        print(f"bench: not published, because {reason}. --publish measures only those.", file=sys.stderr)
        return 1
    page.publish(published)
    _log(f"wrote {page.PAGE}, {page.SIZING}, {page.PROCESSES} and the README")
    return 0 if all(completed) else 1


def _obstacle(plans: dict[str, Plan]) -> str | None:
    """What would otherwise fail only after many minutes."""
    if plans.keys() & {"mqtt", "wide"} and shutil.which("mosquitto") is None:
        return "Mosquitto is not on PATH"
    if not any(need.contender.startswith(RABBITMQ) for need in tables.needs() if need.part in plans):
        return None
    try:
        rabbitmq.installed_version()
    except ClusterError as error:
        return str(error)
    return None


def _options() -> argparse.Namespace:
    parser = _parser()
    options = parser.parse_args()
    if unknown := set(options.only) - set(NAMES):
        parser.error(f"no workload is called {', '.join(sorted(unknown))}")
    if unknown := set(options.part) - set(PARTS):
        parser.error(f"no part is called {', '.join(sorted(unknown))}")
    if set(options.only) & set(loads.NAMES) and "mqtt" not in options.part:
        parser.error("the workloads of MQTT need --part mqtt")
    if set(options.only) & set(processes.CASES) and "processes" not in options.part:
        parser.error("the workloads of several processes need --part processes")
    if options.baseline is not None and not (options.baseline / ".venv/bin/python").exists():
        parser.error(f"{options.baseline} has no .venv: run `make install` there")
    if options.publish:
        if options.against not in (None, "rabbitmq"):
            parser.error("--publish measures against rabbitmq")
        if any(getattr(options, name) for name in NOT_WITH_PUBLISH):
            parser.error(f"--publish has its own plan: leave out --{', --'.join(NOT_WITH_PUBLISH)}")
        if unknown := set(options.part) - set(tables.PLANS):
            parser.error(f"the manual shows nothing of {', '.join(sorted(unknown))}")
        options.against = "rabbitmq"
    if "perftest" in options.part:
        try:
            perftest.command(options.perftest)
        except ClusterError as error:
            parser.error(str(error))
    return options


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m bench", description="benchmark a local cluster")
    parser.add_argument("--only", type=_names, default=(), metavar="NAME,...", help=f"of {', '.join(NAMES)}")
    parser.add_argument(
        "--part",
        type=_names,
        default=(),
        metavar="NAME,...",
        help=f"measure parts of the benchmark, each with its own rounds and seconds: {', '.join(PARTS)}",
    )
    parser.add_argument(
        "--baseline",
        type=lambda text: Path(text).absolute(),
        metavar="CHECKOUT",
        help="also measure workloads and counts of another checkout of Warren, which has its own .venv",
    )
    parser.add_argument("--quick", action="store_true", help="a smoke run: 1 round of 2 s, fewer messages")
    parser.add_argument("--rounds", type=int, help="measurements of each workload on each cluster (5)")
    parser.add_argument("--seconds", type=float, help="measured in each round (8)")
    parser.add_argument(
        "--against",
        metavar="CLUSTER",
        help="rabbitmq (4.2 from PATH, started here), or HOST:PORT,... of any AMQP 0-9-1 cluster with guest/guest",
    )
    parser.add_argument("--micro", action="store_true", help="also the microbenchmark of each hop")
    parser.add_argument(
        "--publish",
        action="store_true",
        help="measure what the manual shows, and rewrite its figures; it resumes from the parts that are saved "
        "for this code; with --part, it measures those parts, and keeps the published figures of the others",
    )
    parser.add_argument(
        "--minutes", type=float, metavar="N", help="leave out the parts that would not end within so many"
    )
    parser.add_argument(
        "--perftest",
        default=perftest.PROGRAM,
        metavar="PROGRAM",
        help=f"RabbitMQ's PerfTest, as a program or a jar ({perftest.PROGRAM})",
    )
    return parser


def _names(text: str) -> tuple[str, ...]:
    return tuple(name for name in text.split(",") if name)


def _plan(options: argparse.Namespace, plan: Plan) -> Plan:
    if options.quick:
        plan = Plan(1, 2.0, 0.7, quick=True, only=plan.only)
    return replace(
        plan,
        rounds=options.rounds or plan.rounds,
        seconds=options.seconds or plan.seconds,
        only=options.only or plan.only,
    )


def _log(line: str) -> None:
    minutes, seconds = divmod(int(time.monotonic() - BEGAN_S), 60)
    print(f"{minutes:2}:{seconds:02} {line}", flush=True)


def _part(name: str | None) -> Part:
    return AD_HOC if name is None else PARTS[name]


def _run_in_time(options: argparse.Namespace, name: str | None, plan: Plan) -> bool:
    """Whether the part is complete. One that fails does not stop the next."""
    if name is not None:
        minutes = tables.MINUTES[name] if options.publish else PARTS[name].minutes
        if options.minutes and (time.monotonic() - BEGAN_S) / 60 + minutes > options.minutes:
            _log(f"no time is left for --part {name}")
            return False
        _log(f"part {name}, about {minutes:g} minutes in full")
    try:
        return _run(options, name, plan)
    except (ClusterError, LoadError, OSError) as error:
        print(f"bench: {error}", file=sys.stderr)
    except Exception:
        traceback.print_exc()
    return False


def _run(options: argparse.Namespace, name: str | None, plan: Plan) -> bool:
    """Measure and save one part."""
    part, began = _part(name), time.monotonic()
    about = machine.describe(options.baseline)
    _log(f"commit {about['commit']}, {about['cores']} cores, {about['processor']}, Python {about['python']}")
    run = Run(plan, options.against, options.baseline, about, _log, options.perftest)
    stolen_before, ticks_before = machine.processor_ticks()
    results = part.measure(run)
    stolen, ticks = machine.processor_ticks()
    about["stolen_percent"] = 100 * (stolen - stolen_before) / max(ticks - ticks_before, 1)
    hops = micro.run_all(_log) if options.micro else {}
    document = {"part": name, **report.as_json(about, run.plan, results, hops)}
    suffix = f"-{saved.SUFFIX}" if options.publish else ""
    file = report.save(document, f"{datetime.now(UTC):%Y%m%dT%H%M%SZ}-{name or 'run'}{suffix}")
    if results:
        print(f"\n{plain(part.table(results))}\n")
    _log(f"saved {file} after {time.monotonic() - began:.0f} s")
    failed = [(row, who, one) for row, each in results.items() for who, one in each.items() if one.error]
    for row, who, series in failed:
        print(f"bench: {row}, {who}: {series.error}", file=sys.stderr)
    return not failed


if __name__ == "__main__":
    sys.exit(main())
