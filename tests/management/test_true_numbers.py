"""For random traffic, the numbers that the page reads and the commands print agree with the books of the clients."""

import asyncio
import json
import math
import random
import re
from collections import Counter, deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlencode

import pytest

from node.cli.api_client import ApiClient
from node.cli.main import main
from node.cli.status_summary import summarize_status
from node.management.stats.recorder import sample
from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import ApiDriver
from tests.management.time_units import UNITS_MS
from tests.session.client import Client
from tests.sweeps import sweep

STEPS = 120
QUEUES = ("plain", "capped", "other")
LENGTH_MAX = 6
"""Of the queue `capped`, which drops its oldest messages."""
PREFETCH = 3


@dataclass
class Books:
    """What the client of one queue has done and seen. Each body begins with the time when it was sent."""

    client: Client
    is_consuming: bool = False
    ready: deque[bytes] = field(default_factory=deque)
    unacked: dict[int, tuple[bytes, int]] = field(default_factory=dict)  # by tag, with the time of delivery
    counts: Counter[str] = field(default_factory=Counter)
    waits: list[int] = field(default_factory=list)
    holds: list[int] = field(default_factory=list)


class Traffic:
    """Publishes, gets, consumes, acks, rejects, requeues and purges, with pauses of up to five seconds."""

    def __init__(self, seed: int) -> None:
        self.rng, self.api = random.Random(seed), ApiDriver()
        self.api.use_real_status()
        self.books = {name: Books(self.api.connect()) for name in QUEUES}
        for name, books in self.books.items():
            arguments = {"x-max-length": LENGTH_MAX} if name == "capped" else {}
            declare = m.QueueDeclare(queue=name, durable=True, arguments=arguments)
            books.client.send(1, declare, m.ConfirmSelect(), m.BasicQos(prefetch_count=PREFETCH))
        steps = [self.publish] * 4 + [self.settle] * 5 + [self.get] * 2 + [self.pause] * 2
        for _ in range(STEPS):
            name = self.rng.choice(QUEUES)
            self.rng.choice([*steps, self.consume, self.purge, self.miss])(name, self.books[name])
            self.take_deliveries()
        self.pause("", self.books["plain"])

    def publish(self, name: str, books: Books) -> None:
        for _ in range(self.rng.randint(1, 6)):
            number = books.counts["publish"]
            body = f"{self.api.alone.now_ms} {number} ".encode() + bytes(self.rng.randrange(300))
            books.client.publish(name, body)
            books.counts.update(["publish", "confirm"])
            books.ready.append(body)
            if name == "capped" and len(books.ready) > LENGTH_MAX:
                books.ready.popleft()
                books.counts["lost"] += 1

    def miss(self, _name: str, books: Books) -> None:
        is_mandatory = self.rng.random() < 0.5
        books.client.publish("nowhere", b"", mandatory=is_mandatory)
        books.counts.update(["missed", "confirm", "return_unroutable" if is_mandatory else "drop_unroutable"])

    def get(self, name: str, books: Books) -> None:
        if not books.is_consuming:
            books.client.send(1, m.BasicGet(queue=name))

    def consume(self, name: str, books: Books) -> None:
        """Never from `capped`: what is read ahead for a consumer cannot be dropped, and its client cannot know that."""
        if name != "capped" and not books.is_consuming:
            books.client.send(1, m.BasicConsume(queue=name, consumer_tag=name))
            books.is_consuming = True

    def settle(self, name: str, books: Books) -> None:
        for tag in self.rng.sample(list(books.unacked), min(len(books.unacked), 2)):
            body, delivered_ms = books.unacked.pop(tag)
            books.holds.append(self.api.alone.now_ms - delivered_ms)
            match self.rng.choice(["ack", "ack", "reject", "ack" if name == "capped" else "requeue"]):
                case "ack":
                    books.client.send(1, m.BasicAck(delivery_tag=tag))
                    books.counts["ack"] += 1
                case "reject":
                    books.client.send(1, m.BasicReject(delivery_tag=tag, requeue=False))
                    books.counts["lost"] += 1
                case _:
                    books.client.send(1, m.BasicReject(delivery_tag=tag, requeue=True))
                    books.ready.append(body)

    def purge(self, name: str, books: Books) -> None:
        if not books.is_consuming:
            books.client.send(1, m.QueuePurge(queue=name))
            books.ready.clear()

    def pause(self, _name: str, _books: Books) -> None:
        for _ in range(self.rng.choice([3, 10, 100])):
            self.api.alone.wait(1)
            self.take_deliveries()

    def take_deliveries(self) -> None:
        now_ms = self.api.alone.now_ms
        for books in self.books.values():
            for _, method, body, _ in books.client.take():
                books.counts["get_empty"] += isinstance(method, m.BasicGetEmpty)
                if isinstance(method, m.BasicDeliver | m.BasicGetOk):
                    assert body is not None
                    books.ready.remove(body)
                    books.unacked[method.delivery_tag] = (body, now_ms)
                    books.counts.update(
                        ["deliver_get", "get" if isinstance(method, m.BasicGetOk) else "deliver"]
                    )
                    books.counts["redeliver"] += method.redelivered
                    books.waits += [] if method.redelivered else [now_ms - int(body.split()[0])]


@pytest.fixture(params=sweep(range(30), sample=range(3)))
def traffic(request: pytest.FixtureRequest) -> Traffic:
    return Traffic(request.param)


def assert_percentile(shown_ms: float, times: list[int], percent: int) -> None:
    true_ms = sorted(times)[math.ceil(len(times) * percent / 100) - 1]
    assert 0.9 * true_ms <= shown_ms <= min(1.1 * true_ms, max(times))


def assert_latencies(row: dict[str, Any], books: Iterable[Books]) -> None:
    for name, times in (
        ("time_in_queue", [time for each in books for time in each.waits]),
        ("time_at_consumer", [time for each in books for time in each.holds]),
    ):
        if not times:
            assert row[name] is None
            continue
        assert (row[name]["count"], row[name]["mean_ms"]) == (len(times), round(sum(times) / len(times), 1))
        for percent in (50, 90, 99):
            assert_percentile(row[name][f"p{percent}_ms"], times, percent)


def assert_lengths(row: dict[str, Any], books: Iterable[Books]) -> None:
    ready, unacked = sum(len(each.ready) for each in books), sum(len(each.unacked) for each in books)
    assert (row["messages_ready"], row["messages_unacknowledged"], row["messages"]) == (
        ready,
        unacked,
        ready + unacked,
    )


def assert_counters(row: dict[str, Any], counts: Counter[str], *, is_queue: bool = False) -> None:
    names = ["deliver", "get", "get_empty", "deliver_get", "redeliver", "ack"]
    names += [] if is_queue else ["confirm", "return_unroutable", "drop_unroutable"]
    stats = row["message_stats"]
    assert {name: stats[name] for name in names} == {name: counts[name] for name in names}
    assert stats["publish"] == counts["publish"] + (0 if is_queue else counts["missed"])


def test_each_number_agrees_with_what_was_sent(
    traffic: Traffic, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    check_totals(traffic)
    check_queues(traffic)
    check_clients(traffic)
    check_status(traffic)
    monkeypatch.setattr(
        ApiClient, "get", lambda _, path, **query: traffic.api("GET", f"{path}?{urlencode(query)}").json
    )
    check_commands(traffic, capsys)


def check_totals(traffic: Traffic) -> None:
    api, books = traffic.api, list(traffic.books.values())
    counts = sum((each.counts for each in books), Counter[str]())
    overview, (vhost,) = api("GET", "overview").json, api("GET", "vhosts").json
    for row, lengths in ((overview, overview["queue_totals"]), (vhost, vhost)):
        assert_counters(row, counts)
        assert_lengths(lengths, books)
    assert_latencies(overview, books)
    assert overview["queue_totals"]["messages_lost_recently"] == counts["lost"]
    objects = [overview["object_totals"][name] for name in ("connections", "channels", "queues", "consumers")]
    assert objects == [len(books)] * 3 + [sum(each.is_consuming for each in books)]
    routed = api("GET", "exchanges/%2F/amq.default").json["message_stats"]
    assert (routed["publish_in"], routed["publish_out"]) == (
        counts["publish"] + counts["missed"],
        counts["publish"],
    )


def check_queues(traffic: Traffic) -> None:
    for listed in traffic.api("GET", "queues").json:
        books = traffic.books[listed["name"]]
        for row in (listed, traffic.api("GET", f"queues/%2F/{listed['name']}").json):
            assert_lengths(row, [books])
            assert_counters(row, books.counts, is_queue=True)
            assert_latencies(row, [books])
            bodies = [*books.ready, *[body for body, _ in books.unacked.values()]]
            assert row["message_bytes"] == sum(map(len, bodies))
            assert (row["consumers"], row["messages_lost"]) == (books.is_consuming, books.counts["lost"])
        assert (row["books"]["received"], row["books"]["waiting"]) == (books.counts["publish"], len(bodies))
        assert row["books"]["left"].get("acked", 0) == books.counts["ack"]


def check_clients(traffic: Traffic) -> None:
    for row, books in zip(traffic.api("GET", "channels").json, traffic.books.values(), strict=True):
        assert_counters(row, books.counts)
        assert (row["messages_unacknowledged"], row["consumer_count"]) == (
            len(books.unacked),
            books.is_consuming,
        )


def check_status(traffic: Traffic) -> None:
    summary = summarize_status(json.loads(asyncio.run(traffic.api.read("/status?peer_alarms=true"))))
    for name, books in traffic.books.items():
        numbers = f"{len(books.ready)} +{len(books.unacked)} +{books.is_consuming:d}"
        assert re.search(f"(?m)^{name} +/ +{numbers}$", summary)
    lost = re.search(r"Lost: (\d+) message", summary)
    assert (int(lost[1]) if lost else 0) == sum(each.counts["lost"] for each in traffic.books.values())
    assert f"has {len(QUEUES)} connections" in summary


def check_commands(traffic: Traffic, capsys: pytest.CaptureFixture[str]) -> None:
    def rows_of(command: str) -> list[dict[str, str]]:
        assert main([command]) == 0
        header, *lines = [re.split(" {2,}", line) for line in capsys.readouterr().out.splitlines()]
        return [dict(zip(header, line, strict=True)) for line in lines]

    def numbers(row: dict[str, str], *columns: str) -> list[int]:
        return [int(row[column]) for column in columns]

    queues = {
        row["QUEUE"]: numbers(row, "READY", "UNACKED", "CONSUMERS", "LOST") for row in rows_of("queues")
    }
    assert queues == {
        name: [len(each.ready), len(each.unacked), each.is_consuming, each.counts["lost"]]
        for name, each in traffic.books.items()
    }
    (vhost,) = rows_of("vhosts")
    assert numbers(vhost, "READY", "UNACKED") == [sum(each[at] for each in queues.values()) for at in (0, 1)]
    assert [numbers(row, "UNACKED", "CONSUMERS") for row in rows_of("channels")] == [
        queues[name][1:3] for name in QUEUES
    ]
    for row in rows_of("consumers"):
        if waits := traffic.books[row["QUEUE"]].waits:
            for percent in (50, 99):
                number, unit = row[f"WAIT P{percent}"].split()
                assert_percentile(float(number) * UNITS_MS[unit], waits, percent)


@pytest.mark.parametrize("seed", range(2))
def test_rates_of_steady_traffic_are_within_a_tenth(seed: int) -> None:
    rng, api = random.Random(seed), ApiDriver()
    api.use_real_status()
    client, sent = api.connect(), rng.randint(3, 9)
    taken = rng.randint(1, sent - 1)
    client.send(1, m.QueueDeclare(queue="q", durable=True))
    for _ in range(100):
        client.publish("q", *[b"job"] * sent)
        client.send(1, *[m.BasicGet(queue="q", no_ack=True)] * taken)
        api.alone.wait(4)
        if api.alone.now_ms % 5_000 == 0:
            asyncio.run(sample(api.here, api.alone.now_ms // 1_000))
    overview, queue = api("GET", "overview").json, api("GET", "queues/%2F/q").json
    for row, lengths in ((overview, overview["queue_totals"]), (queue, queue)):
        stats = row["message_stats"]
        shown = [stats["publish_details"], stats["deliver_get_details"], lengths["messages_ready_details"]]
        assert [each["rate"] for each in shown] == pytest.approx(
            [5 * sent, 5 * taken, 5 * (sent - taken)], rel=0.1
        )
