"""The canonical workloads, and what each is to reach."""

from bench.generator import Settings
from bench.workload import CLASSIC, ITSELF, QUORUM, Target, Workload, at_least, at_most

HOUR_MS = 3_600_000
"""Nothing expires of it: what is measured is the rule, not its effect."""


def _pairs(count: int, size: int, queues: int) -> Settings:
    return {"size": size, "producers": count, "consumers": count, "queues": queues}


def _backlog(prefetch: int) -> Workload:
    return Workload(
        f"backlog{prefetch}",
        f"1 KiB from a full queue, prefetch {prefetch}, each acked singly",
        {"producers": 0, "prefetch": prefetch, "ack": 1, "backlog": 50_000, "warmup": 0},
        (at_least(1.5, beside=CLASSIC), at_least(5)),
        kinds=(QUORUM, CLASSIC),
        quick={"backlog": 20_000},
    )


def _get(clients: int) -> Workload:
    return Workload(
        f"get{clients}",
        f"basic.get and ack, {clients} client{'s' if clients > 1 else ''}",
        {"clients": clients, "backlog": 50_000},
        (at_least(1, beside=CLASSIC),),
        job="get",
        kinds=(QUORUM, CLASSIC),
        quick={"backlog": 20_000},
    )


def _full(prefetch: int) -> Workload:
    keeps_up = (at_least(0.98, "share", ITSELF),) if prefetch >= 50 else ()
    return Workload(
        f"full{prefetch}",
        f"1 KiB at full speed, prefetch {prefetch}",
        {"prefetch": prefetch, "ack": max(1, prefetch // 10), "seconds": 60},
        (*keeps_up, at_most(0.3, "p99_ms"), at_most(1, "p99_growth", ITSELF)),
        quick={"seconds": 6, "drain": 1},
    )


FEW_AT_A_TIME: tuple[Workload, ...] = (
    *[_backlog(prefetch) for prefetch in (1, 10, 50)],
    *[_get(clients) for clients in (1, 10)],
    *[_full(prefetch) for prefetch in (1, 10, 50, 250, 500)],
    Workload(
        "jobs",
        "2,000 jobs of 1 to 500 ms for 10 workers, prefetch 1",
        {"clients": 10, "backlog": 2000, "seconds": 120},
        (at_most(1.02, "over_best", ITSELF), at_most(2, "idle_trips", ITSELF)),
        job="work",
        kinds=(QUORUM, CLASSIC),
        quick={"backlog": 500},
    ),
    Workload(
        "catchup",
        "256 B at full speed while 1,000,000 wait, prefetch 250",
        {"size": 256, "prefetch": 250, "ack": 25, "backlog": 1_000_000, "warmup": 0, "seconds": 120},
        quick={"backlog": 50_000, "seconds": 10},
    ),
    Workload(
        "celery",
        "empty Celery tasks, 1 worker with default settings",
        {"count": 4000},
        (at_least(1.1, beside=CLASSIC), at_least(1.1, "publish_rate", CLASSIC)),
        job="celery",
        kinds=(CLASSIC,),
        quick={"count": 400},
    ),
)
"""Consumers that hold few messages, as most do."""

WORKLOADS: tuple[Workload, ...] = (
    Workload("one", "1 KiB, 1 producer, 1 consumer", {}, (at_least(6), at_most(0.15, "p99_ms"))),
    Workload(
        "small",
        "128 B, window 2000",
        {"size": 128, "window": 2000, "prefetch": 2000, "ack": 200},
        (at_least(20),),
    ),
    Workload(
        "four",
        "1 KiB, 4 producers, 4 consumers, 4 queues",
        _pairs(4, 1024, 4),
        (at_least(6), at_most(0.1, "p99_ms")),
    ),
    Workload("shared", "1 KiB, 4 producers, 4 consumers, 1 queue", _pairs(4, 1024, 1), (at_least(4),)),
    Workload("lockstep", "1 KiB, window 1, ack every 1", {"window": 1, "ack": 1}, (at_least(1.3),)),
    Workload(
        "steady",
        "1 KiB, steady 2,000 msg/s",
        {"rate": 2000},
        (at_most(0.8, "p50_ms"), at_most(0.2, "p99_ms")),
    ),
    Workload("acks", "1 KiB, each message acked singly", {"ack": 1}, (at_least(4),)),
    Workload("16k", "16 KiB bodies", {"size": 16 << 10}, (at_least(3),)),
    Workload(
        "1m",
        "1 MiB bodies, window 50",
        {"size": 1 << 20, "window": 50, "prefetch": 50, "ack": 5},
        (at_least(2),),
    ),
    Workload(
        "fanout",
        "fanout to 100 queues, 256 B (deliveries)",
        {"exchange": "fanout", "queues": 100, "consumers": 100, "size": 256},
        (at_least(5),),
    ),
    Workload(
        "topic",
        "topic exchange with 10,000 bindings, 256 B",
        {"exchange": "topic", "queues": 10, "consumers": 10, "bindings": 10_000, "size": 256},
        (at_least(5),),
    ),
    Workload("hundred", "256 B, 100 producers, consumers and queues", _pairs(100, 256, 100), (at_least(4),)),
    Workload(
        "remote",
        "1 KiB, both clients on nodes that do not lead",
        {"publish_at": 1, "consume_at": 2},
        (Target("rate", 0.7, beside="one"),),
    ),
    Workload(
        "transient",
        "1 KiB, exclusive queue, no confirms, no acks",
        {"kind": "transient", "window": 0, "ack": 0, "drain": 3},
        (at_least(1.5),),
    ),
    Workload(
        "rpc", "request and reply over exclusive queues", {"size": 128}, (at_most(0.9, "p50_ms"),), job="rpc"
    ),
    Workload("declare", "queue.declare, 1 client", {}, (at_least(10),), job="declare"),
    Workload("declare20", "queue.declare, 20 clients", {"clients": 20}, (at_least(20),), job="declare"),
    Workload("connect", "connect, open a channel, close", {}, (at_least(1.5),), job="connect"),
    # What a feature costs, beside `one`. RabbitMQ has priorities and transactions for classic queues only.
    Workload("ttl", "as the first, the queue with x-message-ttl", {"ttl": HOUR_MS}),
    Workload("expiration", "as the first, each message with expiration", {"expiration": HOUR_MS}),
    Workload("length", "as the first, the queue with x-max-length", {"length": 1_000_000}),
    Workload(
        "priority",
        "as the first, 10 priorities (a classic queue there)",
        {"priorities": 9, "kind": CLASSIC},
    ),
    Workload("dead", "as the first, through a queue in which all expires", {"dead": 1}),
    Workload("tx", "as the first, transactions of 500 (a classic queue there)", {"tx": 1, "kind": CLASSIC}),
    *FEW_AT_A_TIME,
)
