"""A queue's only consumer loses its node, consumes through another at once, and goes on in the queue's order."""

import asyncio
import contextlib
from pathlib import Path

import aio_pika
import aio_pika.exceptions

from integration.harness import READY_S_MAX, Cluster, Node

COUNT = 20
PREFETCH = 5


async def _bodies_after_reconnect(old: Node, new: Node, queue_name: str) -> list[int]:
    received: asyncio.Queue[aio_pika.abc.AbstractIncomingMessage] = asyncio.Queue()
    first = await aio_pika.connect(old.url)
    async with await aio_pika.connect(new.url) as spare:
        channel = await spare.channel()
        queue = await channel.declare_queue(queue_name, durable=True)
        for number in range(COUNT):
            await channel.default_exchange.publish(aio_pika.Message(b"%d" % number), queue_name)
        doomed = await first.channel()
        await doomed.set_qos(PREFETCH)
        await (await doomed.get_queue(queue_name)).consume(received.put)
        for _ in range(PREFETCH):
            await received.get()
        old.pause()
        try:
            await queue.consume(received.put)
            return [int((await received.get()).body) for _ in range(COUNT)]
        finally:
            old.kill()
            with contextlib.suppress(aio_pika.exceptions.AMQPError, ConnectionError):
                await first.close()


def test_consumer_of_a_silent_node_goes_on_in_order(tmp_path: Path) -> None:
    """The client gives its node up before the cluster does."""
    with Cluster(tmp_path, settings={"session_grace_ms": 2_000}) as cluster:
        scene = _bodies_after_reconnect(cluster.nodes[0], cluster.nodes[1], "steps")
        assert asyncio.run(asyncio.wait_for(scene, READY_S_MAX)) == list(range(COUNT))
