"""python -m integration.differential.release [GENERATOR...] [--release 1.3.0] [--seeds 1-200]"""

import argparse
import sys
import time

from integration.differential.release.compare import GENERATORS, compare
from integration.differential.release.programs import running
from integration.differential.release.size import Size
from integration.harness import PROGRAM, temporary_directory
from integration.released_mqtt import RELEASES_WITHOUT
from tests.compatibility.releases import NEWEST, RELEASES, check_out, program


def main() -> int:
    """Start both programs, and print each change that is no listed correction; 1 if there is one."""
    parser = argparse.ArgumentParser(prog="python -m integration.differential.release", description=__doc__)
    parser.add_argument("generators", nargs="*", help=f"of {', '.join(GENERATORS)}; default: all")
    parser.add_argument(
        "--release", choices=list(RELEASES)[1:], default=NEWEST, help="the first had no HTTP API"
    )
    parser.add_argument("--seeds", default="1-200", help="first-last, or one")
    parser.add_argument("--every", type=int, default=1, help="of the fixed cases, only each nth")
    parser.add_argument("--nodes", type=int, default=1, help="of each cluster")
    asked = parser.parse_args()
    has_mqtt = asked.release not in RELEASES_WITHOUT
    possible = [name for name in GENERATORS if has_mqtt or name != "mqtt"]
    if unknown := set(asked.generators) - set(possible):
        parser.error(f"{', '.join(sorted(unknown))}: choose from {', '.join(possible)}")
    first, _, last = asked.seeds.partition("-")
    size, broken = Size(range(int(first), int(last or first) + 1), asked.every), 0
    with temporary_directory() as directory:
        release = program(check_out(asked.release, directory / "sources"))
        with running(directory, release, PROGRAM, nodes=asked.nodes, has_mqtt=has_mqtt) as pair:
            for name in asked.generators or possible:
                begun_s = time.monotonic()
                result = compare(name, pair, size, asked.release)
                broken += len(result.broken)
                for line in (*result.broken, *(f"{n} x {why}" for why, n in result.corrected.items())):
                    print(line)
                took_s = time.monotonic() - begun_s
                print(
                    f"== {name}: {result.cases} cases in {took_s:.0f} s, {len(result.broken)} changes",
                    flush=True,
                )
    return 1 if broken else 0


if __name__ == "__main__":
    sys.exit(main())
