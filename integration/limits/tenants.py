"""Floods of tenants' messages, and pika consumers for them."""

import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any

import pika

from cluster.cluster_time import TICK_MS
from integration.harness import READY_S_MAX, Node
from integration.helpers.raw_client import Raw, publish

BURST_MS = 250 + TICK_MS
"""A leader stamps an entry with the time of its last turn, which may be a tick old."""
BATCH = 1_000


@contextmanager
def channel_at(node: Node) -> Iterator[Any]:
    with pika.BlockingConnection(pika.URLParameters(node.url)) as connection:
        yield connection.channel()


def of_tenant(tenant: str) -> pika.BasicProperties:
    return pika.BasicProperties(headers={"tenant": tenant})


def flood(
    node: Node, queue: str, batches: Iterable[tuple[pika.BasicProperties, int]], body: bytes = b"job"
) -> None:
    """Publish so many messages with each of the properties, and wait until they are in the queue."""
    with Raw(node, READY_S_MAX).open() as client:  # pika would need a minute for a large flood
        for properties, count in batches:
            header = pika.frame.Header(1, len(body), properties).marshal()
            message = publish(1, queue) + header + pika.frame.Body(1, body).marshal()
            for sent in range(0, count, BATCH):
                client.send(message * min(BATCH, count - sent))
        client.send(pika.frame.Method(1, pika.spec.Queue.Declare(queue=queue, passive=True)).marshal())
        client.wait(*divmod(pika.spec.Queue.DeclareOk.INDEX, 1 << 16))


class Worker:
    """It acknowledges each message at once, and notes its tenant and its time."""

    def __init__(self, channel: Any, queue: str, prefetch: int) -> None:
        self.tenants: list[str] = []
        self.times: list[float] = []
        self._channel = channel
        channel.basic_qos(prefetch_count=prefetch)
        self._deliveries = channel.consume(queue, inactivity_timeout=READY_S_MAX)

    def work(self, count: int = 1) -> None:
        for _ in range(count):
            method, properties, _ = next(self._deliveries)
            assert method is not None, "no message has come"
            self.tenants.append(properties.headers["tenant"])
            self.times.append(time.monotonic())
            self._channel.basic_ack(method.delivery_tag)

    def work_until(self, tenant: str) -> int:
        """Returns how many messages have come before one of this tenant."""
        before = len(self.tenants)
        self.work()
        while self.tenants[-1] != tenant:
            self.work()
        return len(self.tenants) - before - 1
