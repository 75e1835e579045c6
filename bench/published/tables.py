"""The tables of measured figures in the manual, and the plan by which each part is measured for them."""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from bench import node_down, processes, standby
from bench.clusters import WARREN
from bench.mqtt.brokers import MOSQUITTO, RABBITMQ
from bench.workload import Plan

QUORUM_QUEUES, CLASSIC_QUEUES = "RabbitMQ quorum", "RabbitMQ classic"
REPLICATED = "RabbitMQ's quorum queues and streams"
UNREPLICATED = "RabbitMQ's unreplicated classic queues"

BESIDE_A_RIVAL = Plan(5, 5.0, 1.0)
"""Shorter rounds mostly measure how fast a broker warms up."""
PLANS = {
    "workloads": BESIDE_A_RIVAL,
    "protocols": BESIDE_A_RIVAL,
    "mqtt": BESIDE_A_RIVAL,
    "stream-protocol": BESIDE_A_RIVAL,
    "wide": Plan(3, 1.0, 0.0),
    "node-down": Plan(3, 3.0, 0.5),
    "fairness": Plan(3, 3.0, 0.5),
    "nodes": Plan(3, 5.0, 1.0),
    "processes": Plan(3, 3.0, 1.0),
    "standby": Plan(3, 6.0, 0.5),
    "sizing": Plan(1, 0.0, 0.0),
}
"""The pages state these rounds and seconds."""
MINUTES = {
    "workloads": 12.5,
    "protocols": 2.7,
    "mqtt": 5.5,
    "stream-protocol": 4.5,
    "wide": 4.5,
    "sizing": 5,
    "node-down": 1.1,
    "fairness": 0.8,
    "nodes": 4,
    "processes": 7,
    "standby": 1.7,
}
"""About how long each plan takes on two idle cores."""
SUBJECTS = {
    "workloads": ("queues over AMQP 0-9-1",),
    "protocols": ("AMQP 1.0", "STOMP"),
    "mqtt": ("the rates of MQTT",),
    "stream-protocol": ("streams",),
    "wide": ("fleets of devices",),
    "node-down": ("one node down",),
    "fairness": ("fair queues",),
    "nodes": ("more nodes",),
    "processes": ("several processes",),
    "standby": ("a standby",),
    "sizing": ("the tested sizes",),
}
"""What the page calls each part, where it says from which run the figures come."""


class Row(NamedTuple):
    """A figure of a workload of a part, for two contenders. The summary names its `topic`, which rows may share."""

    title: str
    part: str
    workload: str
    rival: str
    topic: str = ""
    figure: str = "rate"
    ours: str = WARREN


class Comparison(NamedTuple):
    """A table of ratios.

    Args:
        columns: the headings of the medians, ours first. A median that another table has is left out.
        beside: what the summary calls the rival. Empty where Warren is compared with itself.
    """

    rows: tuple[Row, ...]
    columns: tuple[str, ...]
    beside: str = ""


class Listing(NamedTuple):
    """A table of one round of Warren alone. `rows`: the title of each workload. `columns`: that of each figure."""

    part: str
    heading: str
    rows: dict[str, str]
    columns: dict[str, str]


def _versus(rival: str, unit: str, beside: str, *rows: Row) -> Comparison:
    return Comparison(rows, (f"{WARREN}, {unit}", f"{rival}, {unit}"), beside)


def _amqp(title: str, workload: str, topic: str, figure: str = "rate") -> Row:
    return Row(title, "workloads", workload, QUORUM_QUEUES, topic, figure)


def _stream(title: str, workload: str, topic: str) -> Row:
    return Row(title, "stream-protocol", workload, RABBITMQ, topic)


def _fleet(devices: int, rival: str) -> list[Row]:
    steps = (
        ("connect and subscribe", "connecting many MQTT devices", "connect_s"),
        ("receive five messages each", "a fanout to many MQTT devices", "five_s"),
        ("reconnect", "reconnecting many MQTT devices", "reconnect_s"),
    )
    return [
        Row(f"{devices:,} devices {step}", "wide", f"devices{devices}", rival, topic, figure)
        for step, topic, figure in steps
    ]


def _processes(title: str, workload: str, rival: str = processes.ONE) -> Row:
    return Row(title, "processes", workload, rival, ours=processes.SEVERAL)


RATE = "messages/s"
SMALL = "small messages"
ONE_BY_ONE = "a publisher that waits for each confirm"
LATENCY = "latency under light load"
REPLAYS = "stream replays"
KIB = "1 KiB with ids and headers"

COMPARISONS = {
    "latency": _versus(
        RABBITMQ,
        "ms",
        REPLICATED,
        _amqp("1 queue, 200 messages/s", "across", LATENCY, "p50_ms"),
        _amqp("30 queues, 250 messages/s", "thirty250", LATENCY, "p50_ms"),
    ),
    "throughput": _versus(
        RABBITMQ,
        RATE,
        REPLICATED,
        _amqp("1 queue", "keys", SMALL),
        _amqp("30 queues", "thirty", SMALL),
        _amqp("1 publisher that waits for each confirm", "lockstep", ONE_BY_ONE),
        _amqp("60 publishers that wait for each confirm", "sixty", SMALL),
    ),
    "large": _versus(
        RABBITMQ,
        RATE,
        REPLICATED,
        _amqp("16 KiB, 500 in flight", "16k", "messages of 16 KiB"),
        _amqp("1 MiB, 50 in flight", "1m", "messages of 1 MiB"),
        _amqp("10 MiB, 5 in flight", "10m", "messages of 10 MiB"),
    ),
    "fanouts": _versus(
        RABBITMQ,
        "deliveries/s",
        REPLICATED,
        _amqp("AMQP 0-9-1, 256 B to 100 queues", "fanout20", "fanouts"),
        Row("MQTT, 64 B to 100 persistent sessions", "mqtt", "mqtt-kept-fan", RABBITMQ, "fanouts"),
    ),
    "protocols": _versus(
        RABBITMQ,
        RATE,
        REPLICATED,
        Row("AMQP 1.0, 30 queues", "protocols", "AMQP 1.0, 30 queues", RABBITMQ, SMALL),
        Row("STOMP, 30 queues", "protocols", "STOMP, 30 queues", RABBITMQ, SMALL),
        Row("MQTT, 30 persistent sessions", "mqtt", "mqtt-kept30", RABBITMQ, SMALL),
    ),
    "streams": _versus(
        RABBITMQ,
        RATE,
        REPLICATED,
        _stream("Writing, 128 B", "writing, 128 B", "stream writes of 128 B"),
        _stream("Writing, 1 KiB", f"writing, {KIB}", "stream writes of 1 KiB"),
        _stream("One reader replays, 128 B", "replaying, 128 B", REPLAYS),
        _stream("One reader replays, 1 KiB", f"replaying, {KIB}", REPLAYS),
        _stream("Ten readers replay, 128 B", "ten readers on three nodes, 128 B", REPLAYS),
        _stream("Ten readers replay, 1 KiB", f"ten readers on three nodes, {KIB}", REPLAYS),
    ),
    "unreplicated": Comparison(
        (
            Row(
                "1 publisher that waits for each confirm", "workloads", "lockstep", CLASSIC_QUEUES, ONE_BY_ONE
            ),
        ),
        ("", f"{CLASSIC_QUEUES}, {RATE}"),
        UNREPLICATED,
    ),
    "mosquitto": _versus(
        MOSQUITTO,
        RATE,
        MOSQUITTO,
        Row(
            "1,000 devices publish to one subscriber",
            "mqtt",
            "mqtt-devices",
            MOSQUITTO,
            "MQTT devices that share one subscriber",
        ),
        Row(
            "500 devices publish to a subscriber each",
            "mqtt",
            "mqtt-pairs500",
            MOSQUITTO,
            "MQTT devices with a subscriber each",
        ),
    ),
    "fleet-rabbitmq": _versus(CLASSIC_QUEUES, "s", UNREPLICATED, *_fleet(2000, RABBITMQ)),
    # Without the reconnect: it takes Mosquitto a second even for 500 devices, as a retransmitted SYN would.
    "fleet-mosquitto": _versus(MOSQUITTO, "s", MOSQUITTO, *_fleet(10_000, MOSQUITTO)[:2]),
    "node-down": Comparison(
        tuple(
            Row(title, "node-down", workload, node_down.WHOLE, figure="p50_ms", ours=node_down.DEGRADED)
            for title, workload in (
                ("1 queue, 200 messages/s", "trickle"),
                ("30 queues, 250 messages/s", "thirty250"),
            )
        ),
        (),
    ),
    "fairness": Comparison(
        (
            Row("A publisher and a consumer at full speed", "fairness", "full speed", "plain", ours="fair"),
            Row("Draining a backlog of 50,000", "fairness", "draining 50,000", "plain", ours="fair"),
        ),
        ("Fair queue, deliveries/s",),
    ),
    "nodes": Comparison(
        (
            Row("Clients on the node that declared their queue", "nodes", "own", "3 nodes", ours="9 nodes"),
            Row("Clients on random nodes, after 30 s", "nodes", "stayed", "3 nodes", ours="9 nodes"),
            Row("Clients that keep changing nodes", "nodes", "random", "3 nodes", ours="9 nodes"),
        ),
        (f"9 nodes, {RATE}", f"3 nodes, {RATE}"),
    ),
    "processes": Comparison(
        (
            _processes("60 publishers that wait for each confirm: 1 node of 4", "sixty-1x4"),
            _processes("The same: 3 nodes of 3", "sixty-3x3"),
            _processes("18 queues with a publisher and a consumer each: 1 node of 4", "pairs-1x4"),
            _processes("The same: 3 nodes of 3", "pairs-3x3"),
            _processes("The same with TLS: 1 node of 4", "pairs-tls-1x4"),
            _processes("3 publishers to 30 queues: 1 node of 4", "thirty-1x4"),
            _processes("The same: 3 nodes of 3", "thirty-3x3"),
            _processes("500 MQTT devices with a subscriber each: 1 node of 4", "mqtt-1x4"),
            _processes("240 publishers that wait: 1 node of 4", "fourfold-1x4", processes.ONE_WITH_ALL),
            _processes("The same, but one process has only 60", "fourfold-1x4"),
            _processes(
                "240 publishers that wait, with TLS: 1 node of 4", "fourfold-tls-1x4", processes.ONE_WITH_ALL
            ),
            _processes("The same, but one process has only 60", "fourfold-tls-1x4"),
        ),
        (f"Several processes, {RATE}", f"One process, {RATE}"),
    ),
    "standby": Comparison((Row("1 queue at full speed", "standby", standby.RATE, standby.ALONE),), ()),
}
LISTINGS = {
    "standby-copy": Listing(
        "standby",
        "Backlog",
        {standby.COPY: "1,000,000 messages of 1 KiB"},
        {"copy_s": "First copy, s", "promote_s": "From `warren standby promote` to the first confirm, s"},
    ),
    "sizes": Listing(
        "sizing",
        "Contents of the cluster",
        {
            "empty": "nothing",
            "topology": "100,000 queues, 100,000 bindings and 1,000 virtual hosts",
            "wide-backlog": "10,000 queues, in each of which the same 1,000 messages wait",
            "sessions": "100,000 persistent MQTT sessions",
        },
        {
            "memory when full, MiB": "Memory of a node, MiB",
            "failover, s": "Failover, s",
            "start of the killed node, s": "Start of the killed node, s",
        },
    ),
}


class Need(NamedTuple):
    """A figure of one contender that a table shows, and the rounds that must have it."""

    part: str
    workload: str
    contender: str
    figure: str
    rounds: int


def needs() -> Iterator[Need]:
    for row in (row for table in COMPARISONS.values() for row in table.rows):
        for contender in (row.ours, row.rival):
            yield Need(row.part, row.workload, contender, row.figure, PLANS[row.part].rounds)
    for part, _, workloads, figures in LISTINGS.values():
        yield from (Need(part, workload, WARREN, figure, 1) for workload in workloads for figure in figures)


def plans() -> dict[str, Plan]:
    """By part, with the workloads that the tables show."""
    return {
        part: replace(plan, only=tuple({need.workload: None for need in needs() if need.part == part}))
        for part, plan in PLANS.items()
    }
