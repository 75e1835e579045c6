"""What a slow queue keeps on disk beside a busy one: `python -m bench.sparse [OTHER_CHECKOUT]`.

One node has one shard. Each transaction, and so each log entry, has 200 kB that expire at once and 100 B that stay.
"""

import sys
import time
from collections.abc import Iterator
from pathlib import Path

import lmdb
import pika

from bench.clusters import ClusterError, Warren
from bench.growth import MIB, Row
from bench.probes import longest_confirm

SLOW = [b"%100d" % number for number in range(3_000)]
BUSY = [bytes(100_000)] * 2
ENTRIES_PER_S = 200
REST_S = 5


def main() -> None:
    for row in measure(Path(sys.argv[1]) if sys.argv[1:] else None):
        print(f"{row.figure:10.2f}  {row.title}", flush=True)


def measure(checkout: Path | None) -> Iterator[Row]:
    with Warren(1, checkout=checkout, environment={"WARREN_SHARDS": "1"}) as cluster:
        with longest_confirm(cluster.hosts[0]) as wait_s:
            yield Row("published, MB/s", _publish(cluster.hosts[0]) / 1e6)
            time.sleep(REST_S)
        yield Row("longest wait of another client for a confirm, ms", wait_s.result() * 1000)
        cluster.stop()
        (file,) = cluster.data.rglob("data.mdb")
        yield Row("data.mdb, MiB", file.stat().st_size / MIB)
        log_bytes, hollow_bytes = _table_bytes(file, b"log.1"), _table_bytes(file, b"live")
        yield Row("whole entries, with the recent log, MiB", log_bytes / MIB)
        yield Row("hollow entries, MiB", hollow_bytes / MIB)
        yield Row("stored bytes for each live byte", (log_bytes + hollow_bytes) / sum(map(len, SLOW)))
        cluster.start()
        _verify(cluster.hosts[0])


def _publish(host: str) -> float:
    """Returns the bytes per second."""
    with pika.BlockingConnection(pika.URLParameters(f"amqp://{host}")) as connection:
        channel = connection.channel()
        channel.queue_declare("slow", durable=True)
        channel.queue_declare("busy", durable=True, arguments={"x-message-ttl": 0})
        channel.tx_select()
        began_s = time.monotonic()
        for number, body in enumerate(SLOW):
            for each in BUSY:
                channel.basic_publish("", "busy", each)
            channel.basic_publish("", "slow", body)
            channel.tx_commit()
            time.sleep(max(0, began_s + number / ENTRIES_PER_S - time.monotonic()))
        return len(SLOW) * sum(map(len, BUSY)) / (time.monotonic() - began_s)


def _table_bytes(file: Path, name: bytes) -> int:
    with lmdb.open(str(file.parent), readonly=True, max_dbs=1) as environment, environment.begin() as txn:
        stat = txn.stat(environment.open_db(name, txn=txn, create=False))
    return int(stat["psize"] * (stat["branch_pages"] + stat["leaf_pages"] + stat["overflow_pages"]))


def _verify(host: str) -> None:
    with pika.BlockingConnection(pika.URLParameters(f"amqp://{host}")) as connection:
        deliveries = connection.channel().consume("slow", auto_ack=True, inactivity_timeout=30)
        if any(sent != body for sent, (_, _, body) in zip(SLOW, deliveries, strict=False)):
            raise ClusterError("the slow queue has lost a message")


if __name__ == "__main__":
    main()
