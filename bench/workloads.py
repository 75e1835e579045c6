"""The workloads of AMQP 0-9-1.

The defaults are in load/main.c: 1 KiB, 1 publisher with 500 unconfirmed messages, 1 consumer with a prefetch of 500.
"""

from bench.generator import Settings
from bench.workload import CLASSIC, QUORUM, Workload

BOTH = (QUORUM, CLASSIC)

HEADLINE = (
    *("thirty100", "thirty250", "thirty500", "trickle", "sixty"),
    *("thirty", "plain", "keys", "expiring", "ranked", "16k"),
)
FURTHER = ("lockstep", "rpc", "celery", "backlog1", "one", "small", "1m", "10m", "fanout20")
"""Those of the parts `headline` and `workloads`. The light loads come first, so that no compaction after a heavy one
runs beside them."""


OWN_KEYS: Settings = {"exchange": "topic", "own_keys": 1, "headers": 1}
ROUTED: Settings = {
    **OWN_KEYS,
    "size": 512,
    "ack": 1,
    "producers": 3,
    "scatter": 1,
    "window": 200,
    "prefetch": 50,
}
"""Three publishers, each on another node, send to all queues in turn."""
THIRTY: Settings = {**ROUTED, "queues": 30, "consumers": 30}
ONE_QUEUE: Settings = {"size": 512, "ack": 1, "publish_at": 0, "consume_at": 1}

APPLICATIONS: tuple[Workload, ...] = (
    *[
        # In the warm-up, each publisher must reach each queue once.
        Workload(f"thirty{rate}", f"30 queues, {rate} a second", {**THIRTY, "rate": rate, "warmup": warmup})
        for rate, warmup in ((100, 1.0), (250, 0.5), (500, 0.5))
    ],
    Workload("thirty", "30 queues, full speed", THIRTY),
    Workload("plain", "1 queue, equal messages", ONE_QUEUE),
    Workload("keys", "1 queue, own key and headers", ONE_QUEUE | OWN_KEYS),
    Workload(
        "expiring",
        "1 queue, own headers and expiration",
        {**ONE_QUEUE, "headers": 1, "expiration": 600_000, "expiration_spread": 60_000},
    ),
    Workload("ranked", "1 queue, own headers, priorities", {**ONE_QUEUE, "headers": 1, "priorities": 9}),
)
"""Traffic as applications make it."""

HABITS: tuple[Workload, ...] = (
    Workload(
        "request", "connect, declare, bind, publish, close", {"exchange": "topic", "size": 512}, job="request"
    ),
    Workload("count", "a passive declare", {}, job="count"),
    Workload("poll", "`basic.get` on an empty queue", {}, job="poll"),
    Workload("commit", "a transaction of one message", {"size": 512}, job="commit"),
)
"""What frameworks do all day, one request at a time."""

WORKLOADS: tuple[Workload, ...] = (
    *APPLICATIONS,
    *HABITS,
    Workload("one", "1 KiB messages", {}, queue_types=BOTH),
    Workload(
        "small",
        "128 B messages, 2,000 in flight",
        {"size": 128, "window": 2000, "prefetch": 2000, "ack": 200},
    ),
    Workload("16k", "16 KiB messages", {"size": 16 << 10}),
    Workload("1m", "1 MiB messages, 50 in flight", {"size": 1 << 20, "window": 50, "prefetch": 50, "ack": 5}),
    Workload(
        "10m",
        "10 MiB messages, 5 in flight",
        # A shorter round would count only a few messages.
        {"size": 10 << 20, "window": 5, "prefetch": 5, "ack": 1, "seconds": 5, "warmup": 1},
        quick={"seconds": 2},
    ),
    Workload(
        "fanout20",
        "fanout to 100 queues, 256 B, 20 in flight (deliveries)",
        # With more, RabbitMQ's consumers are still busy when the next round begins.
        {"exchange": "fanout", "queues": 100, "consumers": 100, "size": 256, "window": 20},
    ),
    Workload("remote", "both clients on followers", {"publish_at": 1, "consume_at": 2}),
    # Consumers that hold few messages, as most do.
    Workload(
        "backlog1",
        "draining a queue, prefetch 1, single acks",
        {"producers": 0, "prefetch": 1, "ack": 1, "backlog": 15_000, "warmup": 0},
        queue_types=BOTH,
        quick={"backlog": 10_000},
    ),
    Workload(
        "get",
        "basic.get and ack",
        {"backlog": 50_000},
        job="get",
        queue_types=BOTH,
        quick={"backlog": 20_000},
    ),
    Workload(
        "jobs",
        "2,000 jobs of 1 to 500 ms for 10 workers, prefetch 1",
        {"clients": 10, "backlog": 2000, "seconds": 120},
        job="work",
        queue_types=BOTH,
        quick={"backlog": 500},
    ),
    Workload(
        "catchup",
        "256 B at full speed behind a backlog of 1,000,000, prefetch 250",
        {"size": 256, "prefetch": 250, "ack": 25, "backlog": 1_000_000, "warmup": 0, "seconds": 120},
        quick={"backlog": 50_000, "seconds": 10},
    ),
    # Latency.
    Workload(
        "lockstep", "a publisher that waits for each confirm", {"window": 1, "ack": 1}, queue_types=BOTH
    ),
    Workload(
        "sixty",
        "60 publishers that wait for each confirm, 60 queues and consumers",
        {"producers": 60, "consumers": 60, "queues": 60, "window": 1, "ack": 1},
    ),
    Workload(
        "trickle",
        "a steady 200 messages a second",
        {"rate": 200, "ack": 1},
        queue_types=BOTH,
    ),
    Workload(
        "across",
        "a steady 200 messages a second, consumer on another node",
        {"rate": 200, "ack": 1, "publish_at": 0, "consume_at": 1},
    ),
    Workload("steady", "a steady 2,000 messages a second", {"rate": 2000}),
    Workload(
        "rpc", "request and reply, exclusive queues, 128 B", {"size": 128}, job="rpc", queue_types=(CLASSIC,)
    ),
    Workload(
        "celery",
        "empty Celery tasks, 1 worker, default settings",
        {"count": 2000},
        job="celery",
        queue_types=(CLASSIC,),
        quick={"count": 400},
    ),
    Workload("dead", "every message dead-lettered once", {"dead": 1}),
)
