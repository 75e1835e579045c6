"""Start both brokers, and print each difference and the table of pairs. Fails if a difference has no reason."""

import argparse
import sys

from integration.differential.pairs.compare import differences, record, table
from integration.differential.pairs.observe import observe, rabbitmq, warren


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--record", action="store_true", help="keep RabbitMQ's deliveries for the quick test")
    arguments = parser.parse_args()
    with rabbitmq() as ports:
        theirs = observe(ports)
    if arguments.record:
        record(theirs)
    with warren() as ports:
        ours = observe(ports)
    found = differences(rabbitmq=theirs, warren=ours)
    for each in found:
        print(f"{each.reason or 'UNEXPLAINED'}: {each}")
    print(table(ours, found))
    return any(each.reason is None for each in found)


if __name__ == "__main__":
    sys.exit(main())
