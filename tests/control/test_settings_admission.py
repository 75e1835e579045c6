"""What queues grow by for new settings is admitted, in whatever way the settings reach them."""

import asyncio
from functools import partial
from typing import Any

import pytest

from cluster.membership.failure_detector import REPORT_MS_MAX
from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.queue_arguments import Settings
from node.control import backfill, leader_tasks
from node.management.interfaces import Caller
from node.session.flow_control.memory_guard import UNMEASURED_ROOM, Room
from tests.management.advice import advice_of
from tests.management.api.client import ApiDriver
from tests.node.parts import memory_guard_of
from tests.session.client import content

NAMES = [f"q{number}" for number in range(40)]
NO_ROOM = Room(0, 40 << 10)
FAIR = {"fair-by": "routing-key"}
POLICY = "policies/%2F/p"


class Fleet:
    """A node whose queues have one message each."""

    def __init__(self) -> None:
        api = self.api = ApiDriver()
        api.use_real_status()
        api.alone.declare("dead", *NAMES)
        client = api.connect()
        for name in NAMES:
            client.write(content(1, name, b"body"))
        self.records = [api.core.metadata.topology.queue("/", name) for name in NAMES]
        self.machine, self.guard = api.core.shards[self.records[0].group], memory_guard_of(api.core)
        self.wait()

    def put(
        self, definition: dict[str, Any], path: str = POLICY, pattern: str = "^q", priority: int = 0
    ) -> Any:
        return self.api("PUT", path, {"pattern": pattern, "definition": definition, "priority": priority})

    def commit(self, definition: dict[str, Any]) -> None:
        """As a node that dies before it has told the shards."""
        command = changes.set_policy(0, "/", "p", pattern="^q", definition=definition)
        self.api.core.submit(METADATA_GROUP, command)
        self.wait()

    def peer_has(self, room: Room) -> None:
        self.guard.set_headroom(UNMEASURED_ROOM, [room])

    def wait(self, _condition: object = None) -> None:
        self.api.alone.wait(100)

    def alarm(self) -> str | None:
        alarms = self.api.node.status.status().alarms
        return next((each.text for each in alarms if each.name == "work_paused"), None)

    @property
    def settings(self) -> list[Settings]:
        """As the shard has them."""
        return [self.machine.stored_queues()[record.uid].settings for record in self.records]

    @property
    def fair_count(self) -> int:
        return sum([each.is_fair for each in self.settings])


@pytest.mark.parametrize("way", ["policy", "operator policy", "deletion", "import"])
def test_change_without_room_on_some_node_is_refused_whole(way: str) -> None:
    fleet = Fleet()
    if way == "deletion":
        fleet.put({"max-length": 5}, priority=1)
        fleet.put(FAIR, "policies/%2F/hidden")

    def change(*, is_dry_run: bool = False) -> Any:
        prefix = "dry-run/" if is_dry_run else ""
        if way == "deletion":
            return fleet.api("DELETE", prefix + POLICY)
        if way == "import":
            policy = {"vhost": "/", "name": "p", "pattern": "^q", "definition": FAIR}
            path = "definitions?dry_run=true" if is_dry_run else "definitions"
            return fleet.api("POST", path, {"policies": [policy]})
        return fleet.put(FAIR, prefix + (POLICY if way == "policy" else f"operator-{POLICY}"))

    fleet.peer_has(NO_ROOM)
    revision, refusal = fleet.api.core.metadata.revision, change()
    assert refusal.status == 503 and "nothing was changed" in refusal.body.decode()
    assert fleet.api.core.metadata.revision == revision
    preview = change(is_dry_run=True)
    assert (preview.status, preview.body) == (503, refusal.body)
    fleet.peer_has(UNMEASURED_ROOM)
    assert change(is_dry_run=True).status == 200
    assert change().status < 300
    assert fleet.fair_count == len(NAMES)


def test_small_changes_share_one_reserve() -> None:
    fleet = Fleet()
    fleet.peer_has(NO_ROOM)
    for name, status in zip(NAMES, (201, 201, 503, 503), strict=False):
        assert fleet.put(FAIR, f"{POLICY}{name}", f"^{name}$").status == status
        fleet.wait()
    assert fleet.fair_count == 2


def test_limit_needs_no_room() -> None:
    fleet = Fleet()
    fleet.peer_has(NO_ROOM)
    assert fleet.put({"max-length": 0}).status == 201
    assert {each.length_max for each in fleet.settings} == {0}


def test_limit_that_makes_dead_letters_stops_without_room_and_says_so() -> None:
    fleet = Fleet()
    dead_letters = {"dead-letter-exchange": "", "dead-letter-routing-key": "dead"}
    assert fleet.put(dead_letters).status == 201
    fleet.wait()
    fleet.peer_has(NO_ROOM)
    answer = fleet.put({"max-length": 0} | dead_letters)
    assert answer.status == 503 and "38 of its queues keep their settings" in answer.body.decode()
    fleet.peer_has(UNMEASURED_ROOM)
    fleet.wait()
    assert {each.length_max for each in fleet.settings} == {0}


@pytest.mark.parametrize("remedy", ["undo the policy", "more memory"])
def test_reconciler_waits_for_room_until_the_remedy(remedy: str) -> None:
    fleet = Fleet()
    fleet.peer_has(NO_ROOM)
    fleet.commit(FAIR)
    with advice_of("work_paused", fleet.alarm, fleet.wait) as text:
        assert "and 37 more" in text and remedy in text
        assert fleet.fair_count == 2
        if remedy == "more memory":
            fleet.peer_has(UNMEASURED_ROOM)
        else:
            assert fleet.api("DELETE", POLICY).status == 204
    assert fleet.fair_count == (len(NAMES) if remedy == "more memory" else 0)


def test_without_room_unused_queues_stay_uncreated_but_serve_their_clients() -> None:
    fleet, names = Fleet(), [f"new{number}" for number in range(10)]
    fleet.peer_has(NO_ROOM)
    fleet.api.alone.declare(*names)
    fleet.wait()
    uids = [fleet.api.core.metadata.topology.queue("/", name).uid for name in names]
    assert sum(map(fleet.machine.has_queue, uids)) == 1 and fleet.alarm() is None
    fleet.api.connect().write(content(1, names[-1], b"body"))
    fleet.wait()
    assert fleet.machine.counts(uids[-1])[0] == 1
    fleet.peer_has(UNMEASURED_ROOM)
    fleet.wait()
    assert all(map(fleet.machine.has_queue, uids))


def test_message_for_many_new_queues_waits_for_measurements() -> None:
    fleet, names = Fleet(), [f"new{number}" for number in range(10)]
    fleet.peer_has(Room(64 << 10, 1 << 10))
    client = fleet.api.connect()
    fleet.api.alone.declare(*names)
    uids = [fleet.api.core.metadata.topology.queue("/", name).uid for name in names]
    client.write(b"".join([content(1, name, b"body") for name in names]))
    assert 0 < sum(map(fleet.machine.has_queue, uids)) < len(names)
    fleet.api.alone.wait(400)
    assert [fleet.machine.counts(uid)[0] for uid in uids] == [1] * len(names)


def test_change_that_outruns_the_measurements_waits_for_them() -> None:
    fleet = Fleet()
    fleet.peer_has(Room(NO_ROOM.reserve_bytes * 4 + (300 << 10), NO_ROOM.reserve_bytes))
    before_ms = fleet.api.alone.now_ms

    async def change() -> None:
        command = partial(changes.set_policy, vhost="/", name="p", pattern="^q", definition=FAIR)
        task = asyncio.create_task(fleet.api.node.changes.change(Caller("guest", ()), "a policy", command))
        while not task.done():
            await asyncio.sleep(0)
            fleet.api.alone.wait(1)
        await task

    asyncio.run(change())
    assert fleet.fair_count == len(NAMES)
    assert fleet.api.alone.now_ms - before_ms >= REPORT_MS_MAX


def test_few_backfills_wait_at_a_time_and_all_get_their_turn(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backfill, "RUNNING_MAX", 4)
    monkeypatch.setattr(leader_tasks, "BACKFILL_JOB_KIND", backfill.BACKFILL_JOB_KIND._replace(running_max=4))
    fleet = Fleet()
    fleet.peer_has(NO_ROOM)
    assert fleet.put({"message-ttl": 20_000}).status == 201
    fleet.wait()
    assert len(fleet.machine.backfill_pending) == len(NAMES)
    assert "and 39 more" in (fleet.alarm() or "")
    assert len(fleet.api.core.loops.leader_tasks._backfills.refused) <= 4
    fleet.api.alone.wait(400)
    assert not any(fleet.machine.counts(record.uid)[0] for record in fleet.records)
