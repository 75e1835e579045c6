"""Clients on every node of a cluster that changes, and what each step of the change costs them.

Each node brings a queue with one publisher and one consumer, so the order of all messages is checked
(integration/helpers/history.py). A client whose connection ends goes to another node.
"""

import asyncio
import math
import time
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from typing import Any

from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.history import History
from integration.helpers.traffic import PREFETCH, Consumer, Publisher
from integration.nothing_lost import connected

PERIOD_S = 0.1
"""Between two bursts of a publisher, and so the least gap that can be measured. Nine nodes must fit two cores."""
STEP_CONFIRMS = 3
"""Each publisher gets so many confirms before and after each step."""


@dataclass(slots=True)
class Step:
    """The longest waits for the next confirm, on one connection and from one to the next; and whose were closed."""

    gap_s: float = 0.0
    failover_gap_s: float = 0.0
    closed_on: list[tuple[str, str]] = field(default_factory=list)


class _Publisher(Publisher):
    """It waits for late confirms: a connection that it gave up would count as one that its node has closed."""

    silent_s = math.inf
    load: Load
    confirms = 0
    _last: tuple[Any, float] | None = None  # channel and time of the last confirm

    def _on_confirm(self, channel: Any, frame: Any) -> None:
        now_s, step = time.monotonic(), self.load.step
        if self._last is not None and self._last[0] is channel:
            step.gap_s = max(step.gap_s, now_s - self._last[1])
        elif self._last is not None:
            step.failover_gap_s = max(step.failover_gap_s, now_s - self._last[1])
        self._last = (channel, now_s)
        self.confirms += 1
        super()._on_confirm(channel, frame)

    def closed(self) -> None:
        super().closed()
        self.load.step.closed_on.append((self.node.name, self.reason))


class _Consumer(Consumer):
    load: Load

    def closed(self) -> None:
        super().closed()
        self.load.step.closed_on.append((self.node.name, self.reason))


class Load:
    """An async context, at whose end every confirmed message must have been consumed, once and in order.

    Args:
        rate: messages a second of each publisher.
    """

    def __init__(self, cluster: Cluster, *, rate: float = 100.0, size: int = 256) -> None:
        self.cluster = cluster
        self.history = History()
        self.step = Step()
        self._rate = rate
        self._size = size
        self._publishers: list[_Publisher] = []
        self._consumers: list[_Consumer] = []

    async def __aenter__(self) -> Load:
        await self.cover_new_nodes()
        return self

    async def cover_new_nodes(self) -> None:
        nodes = self.cluster.nodes
        for at, node in enumerate(nodes):
            queue = f"load-{node.name}"
            if any(publisher.queue == queue for publisher in self._publishers):
                continue
            await asyncio.to_thread(_declare, node, queue)
            publisher = _Publisher(
                node.name, queue, nodes, at, self.history, size=self._size, rate=self._rate
            )
            publisher.period_s = PERIOD_S
            consumer = _Consumer(queue, nodes, at - 1, self.history, PREFETCH, is_shared=False)
            publisher.load = consumer.load = self
            self._publishers.append(publisher)
            self._consumers.append(consumer)
            publisher.start()
            consumer.start()

    async def during(self, title: str, action: Callable[[], Collection[Node]]) -> Step:
        """Run an action in a thread, and print its figures. It returns the nodes whose clients may be cut off."""
        await self._confirm_more()
        self.step = step = Step()
        began_s = time.monotonic()
        excused = [node.name for node in await asyncio.to_thread(action)]
        took_s = time.monotonic() - began_s
        await self._confirm_more()
        line = f"{title}: took {took_s:.1f} s, largest gap between confirms {step.gap_s * 1000:.0f} ms"
        print(
            line
            + (f", {step.failover_gap_s * 1000:.0f} ms with a change of node" if step.failover_gap_s else "")
        )
        cut_off = [(name, reason) for name, reason in step.closed_on if name not in excused]
        assert cut_off == [], f"{title}: clients of staying nodes were cut off: {cut_off}"
        return step

    async def _confirm_more(self) -> None:
        wanted = {publisher: publisher.confirms + STEP_CONFIRMS for publisher in self._publishers}
        await _until(lambda: all(each.confirms >= count for each, count in wanted.items()), "confirms come")

    async def __aexit__(self, kind: object, *_: object) -> None:
        try:
            for publisher in self._publishers:
                publisher.enough = lambda: True
            if kind is None:
                await _until(
                    lambda: not any(each.unconfirmed for each in self._publishers), "all is confirmed"
                )
                await _until(self._is_drained, "the queues are empty")
        finally:
            clients = [*self._publishers, *self._consumers]
            connections = [client.connection for client in clients if client.connection is not None]
            for client in clients:
                await client.stop()
        await _until(lambda: all(each.is_closed for each in connections), "the connections are closed")
        if kind is None:  # else what is still in the queues would count as lost
            print(" ".join(f"{name}={value}" for name, value in self.history.line().items()))
            assert (violations := self.history.check()[:10]) == [], violations
            assert self.history.refused == 0
            nodes = self.cluster.nodes + self.cluster.former_nodes
            assert [node.name for node in nodes if "Traceback" in node.log()] == []

    def _is_drained(self) -> bool:
        node = next(node for node in self.cluster.nodes if node.is_running)
        return all(self.cluster.counts(each.queue, node) == (0, 0) for each in self._publishers)


def _declare(node: Node, queue: str) -> None:
    with connected(node) as channel:
        channel.queue_declare(queue, durable=True)


async def _until(condition: Callable[[], bool], what: str) -> None:
    assert await asyncio.to_thread(wait_for, condition, READY_S_MAX), (
        f"not within {READY_S_MAX:.0f} s: {what}"
    )
