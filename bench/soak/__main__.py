"""python -m bench.soak [--minutes 120] [--pace 3] [--to FOLDER] [--draw]: churn, and curves of what it leaves.

Writes samples.csv, which grows during the run, and curves.svg at the end, or from what another run has saved.
Every ten minutes it prints the memory of each node, and how many sessions have come and gone.
"""

import argparse
import signal
import sys
import threading
import time
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TextIO

from bench import machine
from bench.clusters import ClusterError, Warren
from bench.soak import churn, mqtt_churn
from bench.soak.client import Client, Refused
from bench.soak.curves import MIB, draw
from bench.soak.device import Device
from bench.soak.samples import Sample, Sampler

MINUTES_MAX = 24 * 60
SAMPLE_S = 10
PRINT_S = 600
ERRORS_SHOWN = 5


def main() -> int:
    """Run for as long as asked; 0 if no scenario failed."""
    parser = argparse.ArgumentParser(prog="python -m bench.soak", description=__doc__)
    parser.add_argument("--minutes", type=float, default=120, help="how long (120)")
    parser.add_argument("--pace", type=float, default=3.0, help="scenarios a second of each protocol (3)")
    parser.add_argument("--to", type=Path, default=Path("bench/results/soak"), help="folder for the results")
    parser.add_argument("--draw", action="store_true", help="only draw what is there already")
    options = parser.parse_args()
    samples = options.to / "samples.csv"
    errors: Counter[str] = Counter()
    if not options.draw:
        # The cluster must also be stopped on SIGTERM.
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
        options.to.mkdir(parents=True, exist_ok=True)
        about = machine.describe()
        print(f"commit {about['commit']}, {about['cores']} cores, {about['processor']}", flush=True)
        try:
            errors = run(min(options.minutes, MINUTES_MAX) * 60, options.pace, samples)
        except ClusterError as error:
            print(f"soak: {error}", file=sys.stderr)
            return 1
    rows = [Sample.read(line) for line in samples.read_text().splitlines()[1:]]
    (options.to / "curves.svg").write_text(draw(rows))
    for text, count in errors.most_common(ERRORS_SHOWN):
        print(f"{count} times: {text}", file=sys.stderr)
    return 1 if errors else 0


def run(seconds: float, pace: float, to: Path) -> Counter[str]:
    """Run the scenarios of each protocol in a thread, and write samples; returns what went wrong, and how often."""
    stop = threading.Event()
    with Warren(has_mqtt=True) as cluster, to.open("w") as file, ThreadPoolExecutor() as threads:
        churn.prepare(cluster.hosts[0])
        sampler = Sampler(cluster)
        print(Sample.header(), file=file)
        mqtt = mqtt_churn.Churn(cluster.mqtt_hosts)
        plays = [
            threads.submit(_play, churn.SCENARIOS, cluster.hosts, pace, stop),
            threads.submit(_play, mqtt.scenarios, cluster.mqtt_hosts, pace, stop),
        ]
        started = time.monotonic()
        try:
            for time_s in (*range(0, int(seconds), SAMPLE_S), int(seconds)):
                time.sleep(max(0.0, started + time_s - time.monotonic()))
                _sample(sampler, time_s, file, is_last=time_s == int(seconds))
        finally:
            stop.set()
        sampler.close()
        return sum([play.result() for play in plays], Counter())


def _play(
    scenarios: Sequence[churn.Scenario], hosts: list[str], pace: float, stop: threading.Event
) -> Counter[str]:
    """Run scenarios on all nodes in turn."""
    errors: Counter[str] = Counter()
    started, number = time.monotonic(), 0
    while not stop.wait(started + number / pace - time.monotonic()):
        round_, turn = divmod(number, len(scenarios))
        try:
            scenarios[turn](hosts[round_ % len(hosts)], round_)
        except (OSError, Refused) as error:
            errors[f"{scenarios[turn].__name__}: {error}"] += 1
        number += 1
    return errors


def _sample(sampler: Sampler, time_s: int, file: TextIO, *, is_last: bool = False) -> None:
    samples = sampler.sample(time_s)
    for sample in samples:
        print(sample.line(), file=file, flush=True)
    if is_last or time_s % PRINT_S == 0:
        memory = ", ".join(f"{sample.private_bytes / MIB:.1f}" for sample in samples)
        counts = f"{Device.count} MQTT and {Client.count} AMQP connections"
        print(f"{time_s / 60:.0f} minutes: {memory} MiB of private memory after {counts}", flush=True)


if __name__ == "__main__":
    sys.exit(main())
