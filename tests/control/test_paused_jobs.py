"""Work that makes a backlog take more memory waits for room. What lets messages leave goes on without any."""

from typing import Any

import pytest

from cluster.cluster_time import TICK_MS
from node.broker.queues import commands
from node.broker.queues.commands.costs import RUN_BYTES
from node.broker.queues.handlers import reconfigure
from node.broker.queues.ordering.kind import order_of
from node.control import backfill, jobs
from node.control.memory_survey import Survey
from node.protocols.amqp091.wire import methods
from node.session.flow_control.charges import JOB_BYTE
from node.session.flow_control.memory_guard import UNMEASURED_ROOM, Room
from node.session.publishing import route_cache
from node.sizes import Holder
from tests.management.advice import advice_of
from tests.management.api.client import ApiDriver
from tests.node.parts import memory_guard_of
from tests.session.client import content

ENTRIES, PER_ENTRY = 6, 70
COUNT = ENTRIES * PER_ENTRY
NO_ROOM = Room(0, 32 << 10)
FAIR = {"fair-by": "header:x-deduplication-header"}
ORDERED = {"order-by": "header:x-deduplication-header"}
POLICY = "policies/%2F/p"


@pytest.fixture(autouse=True)
def _small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reconfigure, "BACKFILL_RUNS_MAX", PER_ENTRY)
    monkeypatch.setattr(backfill, "FORECAST_CHECKS", 2)


class Backlog:
    """A node without room, whose queue `q` has messages with different keys and sizes."""

    def __init__(self, policy: dict[str, Any] | None = None) -> None:
        api = self.api = ApiDriver()
        api.use_real_status()
        api.alone.declare("q")
        if policy:
            self.set_policy(policy)
        self.client, self.guard = api.connect(), memory_guard_of(api.core)
        for first in range(0, COUNT, PER_ENTRY):
            numbers = map(str, range(first, first + PER_ENTRY))
            frames = [
                content(1, "q", each.encode(), headers={"x-deduplication-header": each}) for each in numbers
            ]
            self.client.write(b"".join(frames))
        self.record = api.core.metadata.topology.queue("/", "q")
        self.machine = api.core.shards[self.record.group]
        self.guard.set_headroom(NO_ROOM, [])

    def set_policy(self, definition: dict[str, Any], ticks: int = 20) -> None:
        assert self.api("PUT", POLICY, {"pattern": "^q$", "definition": definition}).status < 300
        self.api.alone.wait(ticks)

    def wait(self, _condition: object = None) -> None:
        self.api.alone.wait(30)

    def alarm(self) -> str | None:
        return next(
            (each.text for each in self.api.node.status.status().alarms if each.name == "work_paused"), None
        )

    @property
    def ready_count(self) -> int:
        return self.machine.counts(self.record.uid)[0]


@pytest.mark.parametrize(
    ("policy", "remedy"),
    [
        (FAIR, "undo the policy"),
        (ORDERED, "purge"),
        ({"message-deduplication": True}, "more memory"),
        ({"max-length-bytes": 1 << 30}, "undo the policy"),
        ({"message-ttl": 3_600_000}, "purge"),
    ],
)
def test_backfill_waits_for_the_room_of_any_node_until_its_remedy(
    policy: dict[str, Any], remedy: str
) -> None:
    backlog = Backlog()
    backlog.guard.set_headroom(UNMEASURED_ROOM, [NO_ROOM])
    backlog.set_policy(policy)
    with advice_of("work_paused", backlog.alarm, backlog.wait) as text:
        assert "queue 'q' of vhost '/'" in text and remedy in text
        assert backlog.machine.backfill_pending[backlog.record.uid][0] == 1
        if remedy == "purge":
            backlog.api.core.submit(backlog.record.group, commands.purge(0, backlog.record.uid))
        elif remedy == "more memory":
            backlog.guard.set_headroom(UNMEASURED_ROOM, [])
        else:
            backlog.api("DELETE", POLICY)
    assert not backlog.machine.backfill_pending


def test_paused_backfills_count_as_what_a_purge_frees() -> None:
    backlog = Backlog()
    backlog.guard.set_headroom(UNMEASURED_ROOM, [])
    names = [f"q{number}" for number in range(100)]
    for name in names:
        backlog.api.alone.declare(name)
        backlog.client.write(content(1, name, b"", headers={"x-deduplication-header": name}) * 2)
    backlog.guard.set_headroom(Room(0, 1 << 20), [])  # the reserve has room for the queues' new settings
    before = Survey(backlog.api.core).finish().by_holder
    backlog.api("PUT", POLICY, {"pattern": "^q.", "definition": FAIR})
    backlog.api.alone.wait(200)
    assert "99 more" in (backlog.alarm() or "")
    grown = Survey(backlog.api.core).finish().by_holder - before
    assert grown[Holder.MESSAGE_INDEX] > max(1_000 * len(names), 3 * grown[Holder.OTHER]), grown


def test_alarm_stays_on_while_single_steps_pass() -> None:
    backlog = Backlog()
    backlog.set_policy(FAIR)
    pending = backlog.machine.backfill_pending
    before = pending[backlog.record.uid]
    backlog.guard.set_headroom(UNMEASURED_ROOM, [])
    while pending[backlog.record.uid] == before:
        backlog.api.alone.wait(1)
        assert backlog.alarm()
    backlog.guard.spend(JOB_BYTE.times(UNMEASURED_ROOM.free_bytes))  # the next step awaits a measurement
    backlog.api.alone.wait(5)
    assert backlog.alarm()
    for _ in range(jobs.PAUSE_HOLD_MS // TICK_MS // 5):
        backlog.guard.spend(JOB_BYTE.times(UNMEASURED_ROOM.free_bytes))
        backlog.api.alone.wait(5)
    assert pending and not backlog.alarm()


def test_ordered_backlog_becomes_fair_only_as_far_as_there_is_room() -> None:
    backlog = Backlog(ORDERED)
    backlog.set_policy(FAIR)
    with advice_of("work_paused", backlog.alarm):
        assert order_of(backlog.machine.stored_queues()[backlog.record.uid]).parked.count == PER_ENTRY
        backlog.set_policy(ORDERED)


def test_backfill_waits_after_the_node_has_run_out_of_memory() -> None:
    backlog = Backlog()
    backlog.guard.set_headroom(UNMEASURED_ROOM, [])
    backlog.guard.is_recovering_from_oom = True
    backlog.set_policy(FAIR)
    assert backlog.alarm()


@pytest.mark.parametrize(
    ("before", "policy"),
    [({}, FAIR), ({}, ORDERED), ({}, FAIR | {"key-delivery-rate": "10/s"}), (ORDERED, FAIR)],
)
def test_paused_backfill_stays_just_ahead_of_a_consumer(
    before: dict[str, Any], policy: dict[str, Any]
) -> None:
    backlog = Backlog(before)
    backlog.set_policy(policy)
    client, bodies = backlog.client, set[bytes]()
    backlog.guard.set_headroom(
        Room(100_000, NO_ROOM.reserve_bytes), []
    )  # for the consumer, and none to spare
    client.call(methods.BasicQos(prefetch_count=20), methods.BasicQosOk)
    client.send(1, methods.BasicConsume(queue="q"))
    backlog.guard.set_headroom(NO_ROOM, [])
    backlog.wait()
    assert backlog.alarm()
    for _ in range(COUNT):
        if got := [each for each in client.take() if isinstance(each.method, methods.BasicDeliver)]:
            bodies |= {each.body for each in got}
            client.send(1, methods.BasicAck(delivery_tag=got[-1].method.delivery_tag, multiple=True))
        elif len(bodies) < COUNT:
            backlog.api.alone.wait(1)
    assert len(bodies) == COUNT


@pytest.mark.parametrize("limit", [{"message-ttl": 500}, {"max-length-bytes": 1}])
def test_limit_that_removes_messages_needs_no_room(limit: dict[str, Any]) -> None:
    backlog = Backlog()
    backlog.set_policy(FAIR | limit, ticks=60)
    assert backlog.ready_count == 0


def test_longer_time_to_live_needs_no_room() -> None:
    others = {"message-deduplication": True, "max-length-bytes": 1 << 30}
    backlog = Backlog(others | {"message-ttl": 2_000})
    backlog.set_policy(others | {"message-ttl": 3_600_000}, ticks=60)
    assert (backlog.ready_count, backlog.alarm()) == (COUNT, None)


@pytest.mark.parametrize("ttl", [{"message-ttl": 3_600_000}, {}])
@pytest.mark.parametrize("before", [{}, {"message-deduplication": True}])
def test_paused_backfill_lets_nothing_expire_by_a_former_time_to_live(
    before: dict[str, Any], ttl: dict[str, Any]
) -> None:
    backlog = Backlog(before | {"message-ttl": 5_000})
    backlog.set_policy(before | FAIR | ttl)
    backlog.api.alone.wait(120)
    assert backlog.machine.backfill_pending[backlog.record.uid][0] == 1
    assert backlog.ready_count == COUNT and backlog.alarm()
    backlog.guard.set_headroom(UNMEASURED_ROOM, [])
    backlog.client.write(content(1, "q", b"again", headers={"x-deduplication-header": str(COUNT - 1)}))
    backlog.wait()
    assert (backlog.ready_count, backlog.alarm()) == (COUNT + (not before), None)


def test_messages_of_a_paused_backfill_expire_by_their_longer_time_to_live() -> None:
    backlog = Backlog({"message-ttl": 3_000})
    backlog.set_policy(FAIR | {"message-ttl": 6_000}, ticks=80)
    assert backlog.ready_count == COUNT
    backlog.api.alone.wait(60)
    assert backlog.ready_count == 0


@pytest.mark.parametrize("arguments", [{}, {"x-fair-by": "routing-key"}])
def test_dead_letters_wait_only_if_they_take_more_in_their_target(arguments: dict[str, Any]) -> None:
    backlog = Backlog()
    backlog.guard.set_headroom(UNMEASURED_ROOM, [])
    backlog.api("PUT", "queues/%2F/dead", {"durable": True, "arguments": arguments})
    backlog.client.write(content(1, "dead", b"older"))
    backlog.guard.set_headroom(NO_ROOM, [])
    backlog.set_policy({"max-length": 0, "dead-letter-exchange": "", "dead-letter-routing-key": "dead"})
    assert (
        ("dead letters of queue 'q'" in (backlog.alarm() or ""))
        == bool(backlog.machine.with_dead_letters)
        == bool(arguments)
    )
    backlog.guard.set_headroom(UNMEASURED_ROOM, [])
    backlog.wait()
    assert (backlog.api("GET", "queues/%2F/dead").json["messages"], backlog.alarm()) == (COUNT + 1, None)


def test_dead_letters_reach_an_empty_target_without_room() -> None:
    backlog = Backlog()
    backlog.guard.set_headroom(UNMEASURED_ROOM, [])
    backlog.api("PUT", "queues/%2F/dead", {"durable": True, "arguments": {"x-fair-by": "routing-key"}})
    backlog.client.write(content(1, "dead", b"older"))
    backlog.guard.set_headroom(NO_ROOM, [])
    backlog.set_policy({"max-length": 0, "dead-letter-exchange": "", "dead-letter-routing-key": "dead"})
    with advice_of("work_paused", backlog.alarm, backlog.wait) as text:
        assert "purge the queues that get them" in text
        target = backlog.api.core.metadata.topology.queue("/", "dead")
        backlog.api.core.submit(target.group, commands.purge(0, target.uid))
    assert backlog.api("GET", "queues/%2F/dead").json["messages"] == COUNT


@pytest.mark.parametrize(("arguments", "at_once"), [({}, PER_ENTRY), ({"x-fair-by": "routing-key"}, 1)])
def test_dead_letters_reach_a_wide_fanout_whenever_it_is_empty(
    monkeypatch: pytest.MonkeyPatch, arguments: dict[str, Any], at_once: int
) -> None:
    """Their outbox may be what holds the memory. Each target gets about one run at a time."""
    monkeypatch.setattr(route_cache, "COSTLY_RUN_BYTES_MIN", 2 * RUN_BYTES)
    backlog, names = Backlog(), ("a", "b")
    api = backlog.api
    backlog.guard.set_headroom(UNMEASURED_ROOM, [])
    for name in names:
        api("PUT", f"queues/%2F/{name}", {"durable": True, "arguments": arguments})
        api("POST", f"bindings/%2F/e/amq.fanout/q/{name}", {})
    backlog.guard.set_headroom(NO_ROOM, [])
    backlog.set_policy({"max-length": 0, "dead-letter-exchange": "amq.fanout"})
    targets = [api.core.metadata.topology.queue("/", name) for name in names]
    for _ in range(3):
        assert [api.core.shards[each.group].counts(each.uid)[0] for each in targets] == [at_once] * 2
        assert backlog.alarm()
        for each in targets:
            api.core.submit(each.group, commands.purge(0, each.uid))
        backlog.wait()
