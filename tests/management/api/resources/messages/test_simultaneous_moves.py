"""Each of several moves from one queue counts what has become of its own messages."""

import asyncio
from functools import partial
from typing import Any

import pytest

from tests.management.api.resources.topology.moves import COUNT, QUEUE, Site
from tests.management.api.simulated import SimulatedLoop
from tests.sim.steps import declare

ROOM = 10


def ids_in(site: Site, queue: str) -> list[str]:
    messages = site.api("GET", f"queues/%2F/{queue}/messages?count=100").json["messages"]
    return [each["id"] for each in messages]


def message_ids_in(site: Site, queue: str) -> set[str]:
    messages = site.api("GET", f"queues/%2F/{queue}/messages?count=100").json["messages"]
    return {each["properties"]["message_id"] for each in messages}


@pytest.mark.parametrize("targets", [("small", "small"), ("small", "small", "large", "small")])
def test_each_move_counts_its_own_refusals(targets: tuple[str, ...]) -> None:
    site = Site()
    declare(site.cluster, site.client, "small", {"x-max-length": ROOM}, durable=True)
    declare(site.cluster, site.client, "large", None, durable=True)
    ids, size = ids_in(site, "q"), 7
    parts = [range(at * size, (at + 1) * size) for at in range(len(targets))]

    async def move_all() -> list[Any]:
        bodies = [
            {"ids": [ids[at] for at in part], "to": to} for part, to in zip(parts, targets, strict=True)
        ]
        return await asyncio.gather(
            *[site.api.request("POST", f"{QUEUE}/messages/move", each) for each in bodies]
        )

    with asyncio.Runner(loop_factory=partial(SimulatedLoop, site.cluster.world)) as runner:
        answers = [each.json for each in runner.run(move_all())]

    assert len(ids_in(site, "small")) == ROOM
    for part, target, answer in zip(parts, targets, answers, strict=True):
        arrived = len(message_ids_in(site, target) & {f"m{at}" for at in part})
        assert (answer["moved"], answer.get("no_room", 0)) == (arrived, size - arrived)
    assert len(ids_in(site, "q")) == COUNT - sum(each["moved"] for each in answers)
