"""`python -m tests.sim.mqtt`: the random runs with MQTT's clients, by seed; see --help."""

import argparse
import sys
import time
from collections import Counter

from tests.sim.__main__ import seeds_of
from tests.sim.mqtt.run import MqttRun
from tests.sim.trace import format_line


def main() -> int:
    """1 if a seed failed."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.sim.mqtt", description="MQTT under faults, by seed."
    )
    parser.add_argument("seeds", help="A-B, or one seed")
    parser.add_argument("--mode", choices=("safety", "liveness", "both"), default="both")
    parser.add_argument("--trace", action="store_true", help="print every event")
    args = parser.parse_args()
    seeds, failures = seeds_of(args.seeds), 0
    for mode in ("safety", "liveness") if args.mode == "both" else (args.mode,):
        begun_s, totals = time.process_time(), Counter[str]()
        for seed in seeds:
            report = MqttRun(seed, mode, keep_trace=args.trace).execute()
            totals += report.changes
            for line in report.trace if args.trace else ():
                print(format_line(line))
            if report.failure:
                failures += 1
                print(f"{mode} {seed}: {report.failure}\n{report.where}", end="", flush=True)
        seen = [f"{name[5:]} {count}" for name, count in sorted(totals.items()) if name.startswith("MQTT ")]
        print(
            f"{mode}, seeds {args.seeds}, {time.process_time() - begun_s:.0f} s of processor: {', '.join(seen)}"
        )
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
