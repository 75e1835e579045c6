"""Publish and consume on five nodes while the network splits, and count what is lost.

This is the workload of RabbitMQ's own Jepsen test. It needs Linux and iproute2, and root only where user namespaces
are not allowed. The exit status is 1 if a run fails or proves nothing, and 2 if it could not be set up.
"""

import argparse
import asyncio
import json
import logging
import os
import random
import shutil
from collections import Counter
from functools import partial
from pathlib import Path

from bench.rabbitmq import Missing, installed_version
from integration.yardsticks.command import FOUND, PASSED, SetupError, run_in_sandbox
from integration.yardsticks.network import Network
from integration.yardsticks.queue import tally
from integration.yardsticks.queue.planted import PLANTED
from integration.yardsticks.queue.rabbitmq import RabbitMq
from integration.yardsticks.queue.runs import NODES, RUNS, SECONDS, Run
from integration.yardsticks.queue.warren import Warren
from integration.yardsticks.queue.workload import Workload

EXAMPLES_MAX = 10


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m integration.yardsticks.queue", description=__doc__)
    add = parser.add_argument
    add("--broker", choices=("warren", "rabbitmq"), default="warren", help="RabbitMQ must be on the PATH")
    add("--run", choices=RUNS, metavar="NAME", help=f"play only one of {', '.join(RUNS)}")
    add("--planted", choices=PLANTED, help="give Warren's nodes a bug, which one run must find")
    add("--seconds", type=int, metavar="N", help=f"how long the clients of a run work; default: {SECONDS}")
    add("--seed", type=int, metavar="N", help="draws the partitions and the operations; default: a new one")
    add("--counts", type=Path, metavar="FILE", help="write the sums over all runs there, in JSON")
    add("--logs", type=Path, metavar="DIRECTORY", help="keep the nodes' logs there")
    options = parser.parse_args()
    if options.planted and options.broker != "warren":
        parser.error("--planted needs --broker warren")
    if options.seconds is not None and options.seconds < 1:
        parser.error("--seconds must be at least 1")
    if options.counts and not options.counts.parent.is_dir():
        parser.error(f"--counts: there is no directory {options.counts.parent}")
    planted = PLANTED.get(options.planted)
    options.runs = [planted.run] if planted else list(RUNS.values())
    if options.run:
        options.runs = [RUNS[options.run]]
    options.seconds = options.seconds or (planted.seconds if planted else SECONDS)
    if options.seed is None:
        options.seed = random.randrange(1_000_000)
    return options


def play_all(options: argparse.Namespace, directory: Path) -> int:
    logging.getLogger("pika").setLevel(logging.CRITICAL)  # it logs each lost connection as an error
    os.environ["HOME"] = str(directory)  # even `rabbitmqctl version` leaves a cookie there
    runs = options.runs
    print(f"{name_broker(options)}, {NODES} nodes, {options.seconds} s a run, seed {options.seed}")
    sums: Counter[str] = Counter()
    failed = []
    for number, run in enumerate(runs, 1):
        print(f"\nrun {number} of {len(runs)}: {run.name}")
        counts, has_passed = play(run, options, directory / run.name)
        sums.update(counts)
        if not has_passed:
            failed.append(run.name)
        if options.counts:
            options.counts.write_text(json.dumps(sums, indent=2) + "\n")
    print(f"\n{len(runs) - len(failed)} of {len(runs)} runs passed")
    for kind, count in sums.items():
        print(f"{count:9,} {kind}")
    if failed:
        print(f"FAILED: {', '.join(failed)}")
    if failed and options.planted and not tally.faults(sums):
        raise SetupError("the run has failed, but not by a message that the planted bug has cost")
    return FOUND if failed else PASSED


def name_broker(options: argparse.Namespace) -> str:
    if options.broker == "warren":
        return f"Warren with the planted bug {options.planted}" if options.planted else "Warren"
    try:
        return f"RabbitMQ {installed_version()}"
    except Missing as error:
        raise SetupError(error) from None


def play(run: Run, options: argparse.Namespace, directory: Path) -> tuple[dict[str, int], bool]:
    """Play it on a new cluster, and print the verdict. Returns the counts, and whether it has passed."""
    planted = PLANTED[options.planted].function if options.planted else None
    try:
        with Network(NODES) as network:
            is_warren = options.broker == "warren"
            broker = (
                Warren(network, directory, run.replicas, planted)
                if is_warren
                else RabbitMq(network, directory)
            )
            with broker:
                workload = Workload(run, network, broker.count_messages, options.seed)
                asyncio.run(workload.play(options.seconds))
                troubles = broker.troubles() + workload.troubles
    finally:
        if options.logs:
            copy_logs(directory, options.logs / run.name)
        shutil.rmtree(directory, ignore_errors=True)
    history = workload.history
    counts = tally.count(history)
    print("  " + ", ".join(f"{count:,} {kind}" for kind, count in counts.items()))
    print(f"  the longest time without a confirm was {workload.pause_s_max:.1f} s")
    for kind, bodies in (("lost", history.lost), ("unexpected", history.unexpected)):
        if bodies:
            examples = sorted(bodies, key=lambda body: (len(body), body))[:EXAMPLES_MAX]
            print(f"  the first {kind}: {b' '.join(examples).decode(errors='replace')}")
    failures = tally.faults(counts) + tally.gaps(counts) + troubles
    print(f"  FAILED: {'; '.join(failures)}" if failures else "  passed")
    return counts, not failures


def copy_logs(directory: Path, target: Path) -> None:
    target.mkdir(parents=True, exist_ok=True)
    for log in [*directory.glob("*.log"), *directory.glob("*/*.log")]:
        shutil.copy(log, target / "-".join(log.relative_to(directory).parts))


if __name__ == "__main__":
    run_in_sandbox(partial(play_all, parse_options()))
