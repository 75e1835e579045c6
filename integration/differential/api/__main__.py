"""python -m integration.differential.api --seeds 1-500     (needs RabbitMQ 4.2 on PATH)"""

import argparse
import sys
from collections import Counter

from bench.rabbitmq import Missing
from integration.differential.api.brokers import both_apis
from integration.differential.api.cross_protocol import play_all


def main() -> int:
    """Start both brokers, send the requests of all seeds, and say how it went."""
    parser = argparse.ArgumentParser(prog="python -m integration.differential.api", description=__doc__)
    parser.add_argument("--seeds", default="1-500", help="first-last, or one")
    first, _, last = parser.parse_args().seeds.partition("-")
    done, asked, known, failed = 0, 0, Counter[str](), 0
    try:
        with both_apis() as brokers:
            for played in play_all(range(int(first), int(last or first) + 1), *brokers):
                done += 1
                asked += played.asked
                known += played.known
                if played.difference:
                    failed += 1
                    print(played.difference, flush=True)
    except Missing as error:
        print(f"differential: {error}", file=sys.stderr)
        return 2
    for row, count in known.most_common():
        print(f"{count:6} x {row}")
    print(f"{done} sequences, {asked} requests; {failed} differ unexplained")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
