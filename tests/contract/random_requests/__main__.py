"""Plays seeds of random requests, and reports each that fails: `python -m tests.contract.random_requests mqtt 0-99`."""

import argparse
import gc
import sys
import time
import traceback

from node.runtime.protocols import PROTOCOLS
from tests.contract.random_requests.play import play


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("protocol", choices=list(PROTOCOLS))
    parser.add_argument("seeds", help="one, or the first and the last")
    parser.add_argument("--trace", action="store_true", help="print what the clients send and receive")
    arguments = parser.parse_args()
    gc.set_threshold(50_000)  # as in the tests
    first, _, last = arguments.seeds.partition("-")
    seeds, failed, began_s = range(int(first), int(last or first) + 1), 0, time.process_time()
    for seed in seeds:
        log: list[str] = []
        try:
            play(arguments.protocol, seed, log=log if arguments.trace else None)
        except Exception as error:  # the next seed must be played too
            failed += 1
            log += [traceback.format_exc()] * arguments.trace
            place = traceback.extract_tb(error.__traceback__)[-1]
            log.append(f"seed {seed}: {error!r:.400} in {place.name}")
        if log:
            print("\n".join(log))
    seed_ms = 1000 * (time.process_time() - began_s) / len(seeds)
    print(f"{len(seeds) - failed} of {len(seeds)} seeds pass, with {seed_ms:.0f} ms of processor time each")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
