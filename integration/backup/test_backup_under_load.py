"""A backup of a busy cluster is one instant of it, also for dead letters that are between two shards.

The cluster has five nodes, so none of them has all shards, and it has added one.
"""

import asyncio
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from cluster.replication.checkpoint import GroupState, restore
from integration.backup.commands import FEW_SHARDS, api_url, channel_of, restored, succeed, take_all
from integration.harness import ANSWER_S_MAX, IS_RELAYED, READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.history import History
from integration.helpers.traffic import Publisher, decode
from node.backup.catalog import Catalog
from node.backup.parts import PartReader
from node.backup.targets.folder import Folder
from node.broker.queues.machine import QueueMachine

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")
CHAIN = ("first", "second", "third", "end")
"""A message expires at once in each queue but the last, and goes to the next one."""
PUBLISHERS = {"direct": "plain", "a": "first", "b": "second"}
RATE = 500
BACKUPS_MAX = 20
SHARDS_MIN = FEW_SHARDS["shards"] + (0 if IS_RELAYED else 1)
"""The planner of a relayed cluster adds no shards."""

Message = tuple[str, int, int]


@dataclass(frozen=True)
class Taken:
    """`confirmed`: before the command for the last backup began. `published`: before it ended."""

    target: Path
    confirmed: set[Message]
    published: set[Message]


@pytest.fixture(scope="module")
def taken(tmp_path_factory: pytest.TempPathFactory) -> Taken:
    directory = tmp_path_factory.mktemp("source")
    with Cluster(directory, 5, FEW_SHARDS) as cluster:
        assert wait_for(lambda: len(shards_of(cluster.nodes[0])) >= SHARDS_MIN, READY_S_MAX)
        cluster.wait_settled()
        for place, queue in enumerate((*CHAIN, "plain")):
            onward = {"x-message-ttl": 1, "x-dead-letter-exchange": ""}
            arguments = onward | {"x-dead-letter-routing-key": CHAIN[place + 1]} if place < 3 else {}
            with channel_of(cluster.holders[place % len(cluster.holders)].url) as channel:
                channel.queue_declare(queue, durable=True, arguments=arguments)
        assert len({cluster.group_of(queue) for queue in CHAIN}) >= 3
        return asyncio.run(back_up_under_load(cluster, directory / "backups"))


def shards_of(node: Node) -> list[dict[str, Any]]:
    return [shard for shard in node.status()["shards"] if shard["group"]]


async def back_up_under_load(cluster: Cluster, target: Path) -> Taken:
    """Take backups, through one node after the other, until an increment has caught dead letters on their way."""
    history = History()
    publishers = [
        Publisher(name, queue, cluster.nodes, place, history, size=100, rate=RATE)
        for place, (name, queue) in enumerate(PUBLISHERS.items())
    ]
    for publisher in publishers:
        publisher.start()
    try:
        assert await asyncio.to_thread(wait_for, lambda: history.confirmed > RATE, ANSWER_S_MAX)
        for number in range(BACKUPS_MAX):
            confirmed = {message for message, fate in history.fates.items() if fate.confirmed}
            url = api_url(cluster.nodes[number % 5])
            line = await asyncio.to_thread(succeed, "backup", target, "--url", url, "--keep", 1)
            published = set(history.fates)
            assert ("incremental" if number else "full") in line
            if number and await asyncio.to_thread(dead_letters_on_their_way, target):
                assert (history.errors, history.refused, {session for _, session, _ in published}) == (
                    [],
                    0,
                    {1},
                )
                return Taken(target, confirmed, published)
    finally:
        connections = [each.connection for each in publishers if each.connection]
        for publisher in publishers:
            await publisher.stop()
        await asyncio.to_thread(wait_for, lambda: all(each.is_closed for each in connections), ANSWER_S_MAX)
    pytest.fail("no backup has caught a dead letter on its way")


def dead_letters_on_their_way(target: Path) -> int:
    catalog, count = Catalog(Folder(target)), 0
    for group in catalog.manifest(catalog.ids[-1]).groups[1:]:
        machine = QueueMachine(0)
        restore(list(PartReader(catalog.target).rows(group.rows)), group.index, GroupState(machine))
        count += sum(machine.waiting(uid)[1] for uid in machine.queue_uids())
    return count


def has_its_copies(cluster: Cluster) -> bool:
    """The founder has begun with every shard."""
    counts = [len(shard["replicas"]) for shard in shards_of(cluster.nodes[0])]
    return len(counts) >= SHARDS_MIN and set(counts) == {min(3, len(cluster.holders))}


@pytest.mark.parametrize("nodes", [5, 1, *[pytest.param(n, marks=pytest.mark.long) for n in (3, 9)]])
def test_all_that_was_confirmed_is_restored_once(taken: Taken, tmp_path: Path, nodes: int) -> None:
    with restored(tmp_path, taken.target, nodes) as cluster, channel_of(cluster.nodes[-1].url) as channel:
        # New dead letters must not be mistaken for repeated old ones. They also arrive after all of those.
        channel.basic_publish("", CHAIN[0], b"last")
        bodies = take_all(channel, "plain")
        for _, _, body in channel.consume(CHAIN[-1], auto_ack=True, inactivity_timeout=ANSWER_S_MAX):
            assert body is not None, "the dead letters do not arrive"
            if body == b"last":
                break
            bodies.append(body)
        assert wait_for(lambda: has_its_copies(cluster), READY_S_MAX), shards_of(cluster.nodes[0])
    messages = [decode(body) for body in bodies]
    assert taken.confirmed <= set(messages) <= taken.published
    for name in PUBLISHERS:
        numbers = [number for publisher, _, number in messages if publisher == name]
        assert numbers == list(range(len(numbers))), f"{name}: a gap, a double or a wrong order"
