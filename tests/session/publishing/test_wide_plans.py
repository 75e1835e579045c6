"""Plans for topics with many persistent sessions."""

from typing import Any

import pytest

from cluster.cluster_time import TICK_MS
from cluster.types import METADATA_GROUP
from node.broker.metadata.changes import set_policy
from node.broker.metadata.mqtt import changes
from node.broker.queues import commands
from node.broker.queues.commands.framing import HEAD
from node.broker.queues.commands.publishing import UID_BYTES, decode_enqueue
from node.broker.topics.subscriptions import Subscription
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from node.session.monitoring import counters
from node.session.publishing import route_cache, router
from node.session.publishing.route_cache import WIDE_PLAN_QUEUES_MIN, RoutePlan, new_plan
from node.session.publishing.router import QueuesNotReady, TopicPlans
from tests.counting import counted
from tests.node.parts import context_of
from tests.session.loopback import SHARDS, Loopback
from tests.session.ready import publisher

COUNT = 2 * WIDE_PLAN_QUEUES_MIN


class Scene:
    def __init__(self, count: int = COUNT) -> None:
        self.broker = Loopback()
        self.router = context_of(self.broker).router
        for device in range(count):
            self.subscribe(device)

    def subscribe(
        self, device: int, *, is_wanted: bool = True, no_local: bool = False, **arguments: Any
    ) -> None:
        command = changes.subscribe(
            0, "/", f"d{device}", 1 + device, generation=1, group=1 + device % SHARDS, arguments=arguments,
            added={"all/#": Subscription(1, no_local)} if is_wanted else {}, removed=["all/#"],
        )  # fmt: skip
        self.broker.submit_elsewhere(METADATA_GROUP, command)
        self.broker.run()

    def plan(self, topic: str = "all", sender: int = 0) -> RoutePlan:
        return TopicPlans(self.router, "/", is_local=True).plan(topic, BasicProperties, sender)


def _meaning(plan: RoutePlan) -> tuple[Any, ...]:
    targets = dict(zip(plan.groups, plan.targets, strict=True))
    return (
        targets,
        plan.uids,
        plan.records,
        plan.may_refuse,
        plan.id_flags,
        plan.priority_max,
        plan.may_sort_by_priority,
    )


@pytest.mark.parametrize("arguments", [{}, {"x-max-length": 1, "x-overflow": "reject-publish"}])
def test_a_new_subscriber_costs_no_step_for_the_others(arguments: dict[str, Any]) -> None:
    scene = Scene()
    scene.plan()
    scene.subscribe(COUNT, **arguments)
    with counted() as work:
        plan = scene.plan()
    assert work.lines < 2 * COUNT
    assert _meaning(plan) == _meaning(new_plan(list(scene.broker.metadata.topology.queues())))
    scene.router.topics.evict_all()
    assert scene.plan() is scene.plan("all/other") is plan


def test_a_plan_leaves_out_who_has_gone_or_wants_none_of_its_own() -> None:
    scene = Scene()
    first, second, *others = sorted(scene.plan().uids)
    scene.subscribe(0, is_wanted=False)
    scene.subscribe(1, no_local=True)
    assert scene.plan(sender=second).uids == {*others}
    assert scene.plan(sender=others[0]).uids == {second, *others}
    scene.subscribe(0)
    assert scene.plan().uids == {first, second, *others}


def test_a_plan_outlasts_a_deleted_queue_but_not_a_policy() -> None:
    scene = Scene()
    client = publisher(scene.broker, queues=())
    client.call(m.QueueDelete(queue=scene.plan().records[0].name), m.QueueDeleteOk)
    with counted() as work:
        plan = scene.plan()
    assert work.lines < 2 * COUNT
    assert _meaning(plan) == _meaning(new_plan(list(scene.broker.metadata.topology.queues())))
    limit = {"max-length": 1, "overflow": "reject-publish"}
    scene.broker.submit_elsewhere(METADATA_GROUP, set_policy(0, "/", "p", pattern="d7q", definition=limit))
    scene.broker.run()
    assert scene.plan().may_refuse


@pytest.mark.parametrize(("is_disturbed", "attempts"), [(False, 4), (True, 17)])
def test_a_new_plan_takes_several_turns_and_always_ends(
    monkeypatch: pytest.MonkeyPatch, is_disturbed: bool, attempts: int
) -> None:
    monkeypatch.setattr(router, "QUEUES_PER_STEP", COUNT // 4)
    scene = Scene()
    for _ in range(attempts - 1):
        for _publisher in range(5):
            with pytest.raises(QueuesNotReady):
                scene.plan()
        scene.broker.tick(TICK_MS)
        if is_disturbed:
            scene.router.evict_all()
    assert _meaning(scene.plan()) == _meaning(new_plan(list(scene.broker.metadata.topology.queues())))


def test_the_last_step_of_a_plan_finds_who_has_come_or_gone(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(router, "QUEUES_PER_STEP", COUNT // 4 + 2)
    scene = Scene()
    for attempt in range(3):
        with pytest.raises(QueuesNotReady):
            scene.plan()
        scene.subscribe(COUNT // 2 + attempt, is_wanted=False)
        scene.subscribe(COUNT + attempt)
        scene.broker.tick(TICK_MS)
    assert scene.plan().uids == scene.router.topics.subscribers("/", "all", sender=0, is_local=True)[0]


def test_a_whole_tick_lies_between_two_steps_of_a_plan(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(router, "QUEUES_PER_STEP", COUNT // 2)
    scene = Scene()
    client = publisher(scene.broker, queues=())
    client.publish("all", b"x", exchange="amq.topic")
    for answers in ([], [m.BasicAck]):
        scene.broker.tick(TICK_MS)
        assert [type(each) for each in client.take_methods()] == answers


def test_outdated_plans_do_not_pile_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(route_cache, "CACHED_TARGETS_MAX", 2 * COUNT)
    scene = Scene()
    for device in range(COUNT, COUNT + 10):
        scene.subscribe(device)
        scene.plan()
    assert len(scene.router.shared_plans("/")._by_targets) <= 3


def test_queues_are_created_over_several_turns(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(router, "CREATIONS_PER_TURN_MAX", 4)
    scene = Scene(15)
    with pytest.raises(QueuesNotReady):
        scene.plan()
    assert scene.broker.submitted == 4
    client = publisher(scene.broker, queues=())
    client.publish("all", b"x", exchange="amq.topic")
    assert not client.take()
    scene.broker.tick(TICK_MS)
    assert [type(each) for each in client.take_methods()] == [m.BasicAck]
    for record in scene.broker.metadata.topology.queues():
        assert not scene.broker.is_empty(record.group, record.uid)


def test_each_queue_counts_its_messages_by_the_next_sample(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(counters, "EAGERLY_COUNTED_QUEUES_MAX", 2)
    scene = Scene(3)
    client = publisher(scene.broker, queues=())
    for device in range(3, 20):
        client.publish("all", b"x", exchange="amq.topic")
        assert device > 3 or not scene.broker.frontend.counters.queues
        scene.subscribe(device)
    scene.broker.tick(counters.SAMPLE_MS)
    queues = scene.broker.frontend.counters.queues
    assert [queues[uid].publish for uid in sorted(queues)] == [17, 17, *range(17, 0, -1)]


def test_more_queues_of_a_group_than_a_command_can_count_get_several_commands() -> None:
    def named(plan: RoutePlan) -> list[int]:
        encoded = [b"".join(commands.enqueue(1, each, 1, [bytes(8)])) for each in plan.targets]
        return [uid for data in encoded for uid in decode_enqueue(data, HEAD.size, len(data))[2]]

    uids = list(range(1, 65_538))
    whole = RoutePlan([(1, uids)])
    grown = (
        RoutePlan([(1, uids[:-2])]).joined(RoutePlan([(1, uids[-2:-1])])).joined(RoutePlan([(1, uids[-1:])]))
    )
    assert named(whole) == named(grown) == uids
    assert whole.groups == grown.groups == (1, 1)
    assert named(whole.without(frozenset([1]))) == uids[1:]
    assert whole.without(frozenset([1, 2])).groups == (1,)


@pytest.mark.parametrize("is_transacted", [False, True])
def test_a_message_in_several_commands_for_a_group_is_answered_once(
    monkeypatch: pytest.MonkeyPatch, is_transacted: bool
) -> None:
    monkeypatch.setattr(route_cache, "TARGETS_BYTES_MAX", 2 * UID_BYTES)
    scene = Scene(5 * SHARDS)
    scene.subscribe(5 * SHARDS, **{"x-max-length": 1, "x-overflow": "reject-publish"})
    if is_transacted:
        client = scene.broker.connect().login().open()
        client.call(m.TxSelect(), m.TxSelectOk)
        client.publish("all", b"x", exchange="amq.topic")
        client.call(m.TxCommit(), m.TxCommitOk)
    else:
        client = publisher(scene.broker, queues=())
        for answer in (m.BasicAck, m.BasicNack):
            client.publish("all", b"x", exchange="amq.topic")
            assert [type(each) for each in client.take_methods()] == [answer]
    assert len(scene.plan().groups) == 3 * SHARDS
    for record in scene.plan().records[:-1]:
        declared = client.call(m.QueueDeclare(queue=record.name, passive=True), m.QueueDeclareOk)
        assert declared.message_count == 2 - is_transacted
