"""Streams, ordered and retaining queues, and links, as a release leaves them in a store or a backup, and their check.

Golden files hold what `leave` made, so `check` must keep accepting that.
"""

import contextlib
import queue
from collections.abc import Iterator
from typing import Any

import pika

from integration.clients.blocking import ANSWER_S_MAX, Channel
from integration.harness import READY_S_MAX, Node, wait_for
from integration.nothing_lost import connected

RELEASES_WITHOUT = ("0.1.0", "0.3.0", "0.4.0")
QUEUES: dict[str, dict[str, Any]] = {
    "log": {"x-queue-type": "stream"},
    "keyed": {"x-order-by": "header:key"},
    "retaining": {"x-retain-acked": "50Y"},
    **{name: {} for name in ("log.copy", "near", "far", "near.paused", "far.paused")},
}
SHOVELS: dict[str, dict[str, Any]] = {
    "copy": {"src-queue": "log", "dest-queue": "log.copy", "src-consumer-args": {"x-stream-offset": "first"}},
    "mover": {"src-queue": "near", "dest-queue": "far"},
    "paused": {"src-queue": "near.paused", "dest-queue": "far.paused"},
}
READER = {"x-stream-consumer": "billing", "x-stream-offset": "first"}
COUNT = 12
READ = 5
"""Each `leave` publishes `COUNT` messages to each source. The named reader acknowledges `READ` of them."""
KEYS = 3


@contextlib.contextmanager
def leave(node: Node, number: int) -> Iterator[None]:
    """Call it with 0, 1 and so on. In the block, which may end the nodes, each key has a message unacknowledged."""
    with connected(node) as channel:
        _fill(node, channel, number)
        holder = channel.connection.channel()
        assert len(_receive(holder, "keyed", KEYS, is_acked=False)) == KEYS
        yield


def _fill(node: Node, channel: Channel, number: int) -> None:
    channel.confirm_delivery()
    if number == 0:
        for name, arguments in QUEUES.items():
            channel.queue_declare(name, durable=True, arguments=arguments)
        for name, value in SHOVELS.items():
            ends = {"src-uri": "amqp://", "dest-uri": "amqp://"}
            node.api("PUT", f"parameters/shovel/%2F/{name}", {"value": ends | value})
        node.api("PUT", "links/%2F/shovel/paused/pause")
    end = (number + 1) * COUNT
    for name in ("log", "keyed", "retaining", "near", "near.paused"):
        _publish(channel, name, range(end - COUNT, end))
    assert _read(channel, "log", READ, READER) == list(range(number * READ, (number + 1) * READ))
    assert _read(channel, "retaining", COUNT) == list(range(end - COUNT, end))
    assert wait_for(lambda: _count(channel, "log.copy") == _count(channel, "far") == end, READY_S_MAX)
    assert wait_for(lambda: _links(node)["copy"]["offset"] == end, READY_S_MAX)


def check(node: Node, count: int) -> None:
    """Assert that all is there of `count` calls of `leave`, and that the links go on. This uses the state up."""
    end = count * COUNT
    numbers, one_more = list(range(end)), list(range(end + 1))
    with connected(node) as channel:
        channel.confirm_delivery()
        for name, arguments in QUEUES.items():
            channel.queue_declare(name, passive=True)
            channel.queue_declare(name, durable=True, arguments=arguments)
        assert _read(channel, "log", end, {"x-stream-offset": "first"}) == numbers
        assert (
            _read(channel, "log", end // KEYS, {"x-stream-offset": 0, "x-stream-filter": "0"})
            == numbers[::KEYS]
        )
        assert _read(channel, "log", 1, READER) == [count * READ]
        keyed = _read(channel, "keyed", end)
        assert sorted(keyed, key=lambda each: each % KEYS) == sorted(numbers, key=lambda each: each % KEYS)
        assert _count(channel, "retaining") == 0
        assert node.api("POST", "queues/%2F/retaining/replay", {"since_ms": 0}) == {"messages": end}
        assert _read(channel, "retaining", end) == numbers
        assert (_links(node)["paused"]["state"], _count(channel, "far.paused")) == ("paused", 0)
        for name, value in SHOVELS.items():  # a restore pauses them all
            node.api("DELETE", f"links/%2F/shovel/{name}/pause")
            _publish(channel, value["src-queue"], range(end, end + 1))
        for value in SHOVELS.values():
            assert _read(channel, value["dest-queue"], end + 1) == one_more, value


def _publish(channel: Channel, name: str, numbers: range) -> None:
    for number in numbers:
        headers = {"key": number % KEYS, "x-stream-filter-value": str(number % KEYS)}
        channel.basic_publish(
            "", name, b"%d" % number, pika.BasicProperties(delivery_mode=2, headers=headers)
        )


def _read(channel: Channel, name: str, count: int, arguments: dict[str, Any] | None = None) -> list[int]:
    """Acknowledge so many messages. They are stored when this returns."""
    own = channel.connection.channel()
    numbers = _receive(own, name, count, arguments)
    _count(own, name)
    own.close()
    return numbers


def _receive(
    channel: Channel, name: str, count: int, arguments: dict[str, Any] | None = None, *, is_acked: bool = True
) -> list[int]:
    deliveries: queue.SimpleQueue[Any] = queue.SimpleQueue()
    channel.basic_qos(prefetch_count=100)
    channel.basic_consume(name, lambda *delivery: deliveries.put(delivery), arguments=arguments)
    numbers = []
    for _ in range(count):
        _, method, _, body = deliveries.get(timeout=ANSWER_S_MAX)
        numbers.append(int(body))
        if is_acked:
            channel.basic_ack(method.delivery_tag)
    return numbers


def _count(channel: Channel, name: str) -> int:
    return int(channel.queue_declare(name, passive=True).method.message_count)


def _links(node: Node) -> dict[str, Any]:
    return {row["name"]: row for row in node.api("GET", "links")}
