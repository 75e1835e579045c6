"""The loads. Each draws its clients and sizes, pushes the nodes, lets the operator end the alarms, and cleans up.

A slow machine does less in a scene, or takes longer. No verdict depends on that.
"""

import asyncio
import os
import random
import shutil
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

from integration.harness import Node
from integration.soak import faults
from integration.soak.flows import PUBLISHERS, Flow
from integration.soak.memory.crowds import Crowd, StalledReader, Store, draw_route
from integration.soak.memory.hoards import RetainedMessages, UnusedQueues
from integration.soak.memory.operator import Operator, Remedies
from integration.soak.memory.stage import PATIENCE_S, Failure, Stage, until, while_it_moves

KIB, MIB = 1 << 10, 1 << 20
LIMIT_BYTES = 512 * MIB
PROTOCOLS = tuple(PUBLISHERS)
BATCH = 100
PUSH_S = 30
PUSH_BYTES_MAX = 2 * LIMIT_BYTES
"""A crowd publishes for so long, or until so much is confirmed."""
SURGE_S = 120
HELD_S = 15
"""Publishers that get no confirm for so long are taken to be held up."""
BACKLOG_S_MAX = 120
OVERFILL_STEP_BYTES = 256 * MIB
"""A node counts the free pages of its store as space. So another file grows by such steps, until the alarms begin."""
DISK_CHECK_S = 6
"""An idle node has measured its disk within so long."""


class Scene:
    """One load. Its `name` begins the names of its queues and clients."""

    def __init__(
        self, stage: Stage, operator: Operator, flows: Sequence[Flow], *, name: str, seed: int
    ) -> None:
        self._stage, self._operator, self._flows = stage, operator, flows
        self._name, self._draw = name, random.Random(f"{seed} {name}")
        self._nodes = stage.site.nodes

    async def busy_publishers(self) -> None:
        crowd, store = await self._connect_crowd(
            self._draw.randint(100, 250), (16 * KIB, 64 * KIB, 256 * KIB)
        )
        if self._draw.random() < 0.5:
            await store.consume()
        crowd.start(BATCH)
        await until(lambda: crowd.confirmed_bytes > PUSH_BYTES_MAX, PUSH_S)
        await self._recover(_remedies_for(crowd, store))
        await self._finish(crowd, store)

    async def disk_alarm(self) -> None:
        """Very many publishers send on while they are blocked."""
        crowd, store = await self._connect_crowd(self._draw.randint(1000, 3000), (4 * KIB, 16 * KIB))
        other_file = self._stage.site.directory / "other-file"

        async def delete_other_file() -> None:
            other_file.unlink(missing_ok=True)

        try:
            await self._fill_disk(other_file)
            crowd.start(BATCH)
            await asyncio.sleep(PUSH_S)
            await self._recover({"delete other files": delete_other_file, **_remedies_for(crowd, store)})
        finally:
            await delete_other_file()
        await _surge(crowd)
        await self._recover(_remedies_for(crowd, store))
        await self._finish(crowd, store)

    async def memory_alarm(self) -> None:
        """Queues fill every node until it refuses more, and publishers send on while they are blocked."""
        crowd, store = await self._connect_crowd(self._draw.randint(100, 600), (4 * KIB, 64 * KIB))
        queues = UnusedQueues(self._stage, self._name)
        await queues.declare_until_refused(self._draw.choice(self._nodes), LIMIT_BYTES)
        self._stage.note(f"{len(queues.names):,} large queues were asked for")
        crowd.start(BATCH)
        await asyncio.sleep(PUSH_S)
        remedies = {"delete unused queues": queues.delete, **_remedies_for(crowd, store)}
        # The alarm ends with the first deletions. Beside the crowd, the others would take a guest hours.
        await asyncio.gather(self._recover(remedies), _surge(crowd))
        await self._finish(crowd, store)
        await queues.delete()

    async def stalled_readers(self) -> None:
        """Subscribers of each protocol stop reading. Each has a topic and publishers of its own."""
        nodes = self._draw_nodes()
        protocols = [*PROTOCOLS, *self._draw.choices(PROTOCOLS, k=self._draw.randint(0, 7))]
        pairs = [await self._stall(nodes, protocol, number) for number, protocol in enumerate(protocols)]
        self._stage.note(f"{len(pairs)} readers stall at {_names(nodes)}")

        def confirmed_bytes() -> int:
            return sum(crowd.confirmed_bytes for _, crowd in pairs)

        async def let_read() -> None:
            for reader, _ in pairs:
                reader.peer.resume()

        async def close_readers() -> None:
            for reader, _ in pairs:
                reader.peer.close()

        for _, crowd in pairs:
            crowd.start(batch=10)
        end_s = self._stage.elapsed_s + BACKLOG_S_MAX
        await while_it_moves(
            confirmed_bytes,
            lambda: confirmed_bytes() > PUSH_BYTES_MAX or self._stage.elapsed_s > end_s,
            HELD_S,
        )
        self._stage.note(f"{confirmed_bytes() // MIB} MiB were confirmed to their publishers")
        for _, crowd in pairs:
            await crowd.stop()  # nothing holds it up, so it would fill the disk while the operator works
        closing = (
            "the connections that do not read",
            "are blocked or do not read",
            "close these connections",
        )
        remedies = dict.fromkeys(closing, close_readers)
        if self._draw.random() < 0.5:  # otherwise the operator takes the alarm's command
            remedies |= {"subscriber read": let_read, "subscribers read": let_read}
        await self._recover(remedies)
        await let_read()
        for reader, crowd in pairs:
            await reader.check_and_close(crowd)
            await self._stage.api("DELETE", f"queues/%2F/{crowd.topic}")

    async def wiped_node(self) -> None:
        """It copies retained messages, up to their default limit, and must serve them all."""
        size_bytes, total_bytes = (
            self._draw.choice((64 * KIB, 256 * KIB)),
            self._draw.choice((128, 256, 256)) * MIB,
        )
        retained = RetainedMessages(self._stage, self._name, self._draw.randbytes(size_bytes))
        remedies = {"warren mqtt delete retained": retained.delete}
        route = draw_route(self._draw, self._nodes, ["mqtt"])
        publishing = asyncio.create_task(retained.publish(route, total_bytes // size_bytes))
        await while_it_moves(lambda: retained.confirmed, publishing.done, 4 * HELD_S)
        publishing.cancel()
        node = self._draw.choice(self._nodes)
        self._stage.note(
            f"{retained.confirmed * size_bytes // MIB} MiB are retained; {node.name} loses its disk"
        )
        await self._await_whole()
        faults.lose_disk(self._stage.site, node)
        await self._await_whole()
        self._stage.note(f"{node.name} has rejoined")
        await retained.check(node)
        self._stage.note(f"its {retained.confirmed:,} retained messages were checked")
        await self._recover(remedies)
        await retained.clear(route)

    async def _fill_disk(self, other_file: Path) -> None:
        site = self._stage.site
        with other_file.open("wb") as file:
            while not all(["disk" in await self._stage.alarms(node) for node in self._nodes]):
                free_bytes = shutil.disk_usage(site.directory).free
                if free_bytes < 2 * OVERFILL_STEP_BYTES:
                    raise Failure("the disk is nearly full, and a node has no disk alarm")
                more_bytes = max(free_bytes - site.disk_free_bytes_min, 0) + OVERFILL_STEP_BYTES
                os.posix_fallocate(file.fileno(), other_file.stat().st_size, more_bytes)
                await asyncio.sleep(DISK_CHECK_S)

    def _draw_nodes(self) -> list[Node]:
        """Mostly one, which then takes the whole load."""
        return self._draw.sample(self._nodes, self._draw.choice((1, 1, len(self._nodes))))

    async def _connect_crowd(self, count: int, sizes: Sequence[int]) -> tuple[Crowd, Store]:
        nodes, size_bytes = self._draw_nodes(), self._draw.choice(sizes)
        routes = [draw_route(self._draw, nodes, PROTOCOLS) for _ in range(count)]
        store = Store(self._stage, self._name)
        await store.declare()
        crowd = Crowd(self._stage, self._name, routes, self._draw.randbytes(size_bytes))
        await crowd.connect()
        self._stage.note(
            f"{crowd.connected:,} of {count:,} publishers of {size_bytes // KIB} KiB are at {_names(nodes)}"
        )
        return crowd, store

    async def _stall(self, nodes: Sequence[Node], protocol: str, number: int) -> tuple[StalledReader, Crowd]:
        topic, route = f"{self._name}-{number}", draw_route(self._draw, nodes, [protocol])
        reader = StalledReader(
            self._stage, route, f"reader-{topic}", acks_automatically=self._draw.random() < 0.5
        )
        await reader.subscribe(topic)
        sources = [each for each in PROTOCOLS if (each == "stream") == (protocol == "stream")]
        # A stream is on the disk, so its publishers get little of the time that the others need to fill the memory.
        size_bytes = 16 * KIB if protocol == "stream" else self._draw.choice((64 * KIB, 256 * KIB, 512 * KIB))
        routes = [draw_route(self._draw, self._nodes, sources) for _ in range(self._draw.randint(1, 3))]
        crowd = Crowd(self._stage, topic, routes, self._draw.randbytes(size_bytes))
        await crowd.connect()
        return reader, crowd

    async def _recover(self, remedies: Remedies) -> None:
        """Afterwards, each steady flow must move again, beside what is left of the load."""
        before = [(flow, flow.confirmed) for flow in self._flows]
        end_s = self._stage.elapsed_s + 2 * PATIENCE_S
        while True:
            await self._operator.end_alarms(remedies)
            if await until(lambda: all(flow.confirmed > count for flow, count in before), HELD_S):
                return
            if self._stage.elapsed_s > end_s:
                stuck = [flow.topic for flow, count in before if flow.confirmed == count]
                raise Failure(f"these flows get no confirms, although the alarms end: {stuck}")

    async def _finish(self, crowd: Crowd, store: Store) -> None:
        await crowd.stop()
        self._stage.note(f"{crowd.confirmed_bytes // MIB} MiB were confirmed, and are read now")
        await store.check_and_delete(crowd)

    async def _await_whole(self) -> None:
        end_s = self._stage.elapsed_s + 2 * PATIENCE_S
        await asyncio.to_thread(self._stage.site.wait_ready, timeout_s=PATIENCE_S)
        while any(["healing" in await self._stage.alarms(node) for node in self._nodes]):
            if self._stage.elapsed_s > end_s:
                raise Failure("a node is still healing")
            await asyncio.sleep(1)


async def _surge(crowd: Crowd) -> None:
    """The end of an alarm frees all publishers at once. They send what they have held back, and then they leave."""
    await until(lambda: not crowd.connected or crowd.confirmed_bytes > PUSH_BYTES_MAX, SURGE_S)
    await crowd.stop()


def _remedies_for(crowd: Crowd, store: Store) -> Remedies:
    closing = ("warren connections close NAME", "close the connections that are blocked")
    return {"consume or purge messages": store.consume, **dict.fromkeys(closing, crowd.stop)}


def _names(nodes: Sequence[Node]) -> str:
    return ", ".join(sorted(node.name for node in nodes))


SCENES: dict[str, Callable[[Scene], Awaitable[None]]] = {
    "busy": Scene.busy_publishers,
    "disk": Scene.disk_alarm,
    "memory": Scene.memory_alarm,
    "stalled": Scene.stalled_readers,
    "wiped": Scene.wiped_node,
}
