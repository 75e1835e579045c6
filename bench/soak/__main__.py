"""python -m bench.soak [--minutes 120] [--pace 3] [--to FOLDER] [--draw]: churn, and curves of what it leaves.

Writes samples.csv, which grows during the run, and curves.svg at the end, or from what another run has saved.
"""

import argparse
import signal
import sys
import time
from collections import Counter
from pathlib import Path

from bench import machine
from bench.clusters import ClusterError, Warren
from bench.soak import churn
from bench.soak.client import Refused
from bench.soak.curves import draw
from bench.soak.samples import Sample, Sampler

MINUTES_MAX = 24 * 60
SAMPLE_S = 10
ERRORS_SHOWN = 5


def main() -> int:
    """Run for as long as asked; 0 if no scenario failed."""
    parser = argparse.ArgumentParser(prog="python -m bench.soak", description=__doc__)
    parser.add_argument("--minutes", type=float, default=120, help="how long (120)")
    parser.add_argument("--pace", type=float, default=3.0, help="scenarios a second (3)")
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
    """Run scenarios on all nodes in turn, and write samples; returns what went wrong, and how often."""
    errors: Counter[str] = Counter()
    with Warren() as cluster, to.open("w") as file:
        churn.prepare(cluster.hosts[0])
        sampler = Sampler(cluster)
        print(Sample.header(), file=file)
        started = time.monotonic()
        number, sampled_s = 0, -SAMPLE_S
        while (now := time.monotonic() - started) < seconds:
            if now - sampled_s >= SAMPLE_S:
                sampled_s = int(now) // SAMPLE_S * SAMPLE_S
                for sample in sampler.sample(sampled_s):
                    print(sample.line(), file=file, flush=True)
            scenario = churn.SCENARIOS[number % len(churn.SCENARIOS)]
            round_ = number // len(churn.SCENARIOS)
            try:
                scenario(cluster.hosts[round_ % len(cluster.hosts)], round_)
            except (OSError, Refused) as error:
                errors[f"{scenario.__name__}: {error}"] += 1
            number += 1
            time.sleep(max(0.0, started + number / pace - time.monotonic()))
        sampler.close()
    return errors


if __name__ == "__main__":
    sys.exit(main())
