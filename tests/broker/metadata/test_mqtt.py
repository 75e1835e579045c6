"""The nodes that serve MQTT, and the filters of persistent sessions and shared subscriptions."""

import random
import sys

import pytest

from cluster.replication.state_machine import ApplyContext
from node.broker.effects import Reply
from node.broker.metadata import changes
from node.broker.metadata.effects import QueueDeleted, QueueEndReason, RowsChanged
from node.broker.metadata.events import events_of
from node.broker.metadata.mqtt import changes as mqtt_changes
from node.broker.metadata.records import MoveReason, Scope
from node.broker.topics.names import matches, split_share
from node.broker.topics.subscriptions import (
    IDENTIFIER_MAX,
    Subscription,
    SubscriptionsChanged,
    session_queue_name,
    share_queue_name,
)
from node.broker.version import Behaviour
from node.errors import PreconditionFailed
from tests.broker.metadata.checkpoints import as_rows, restored
from tests.broker.metadata.driver import MetadataDriver
from tests.sweeps import sweep

ONE = Subscription(1)


def subscribe(client_id, *filters, session=5, vhost="/", options=ONE, removed=(), arguments=None):
    added = dict.fromkeys(filters, options)
    return mqtt_changes.subscribe(
        1,
        vhost,
        client_id,
        session,
        generation=0,
        group=2,
        arguments=arguments or {},
        added=added,
        removed=removed,
    )


def share(share_filter, vhost="/"):
    return mqtt_changes.declare_share(1, vhost, share_filter, group=3, arguments={})


def subscribers(machine, topic, vhost="/"):
    return sorted(item for found in machine.subscribers.matching(vhost, topic) for item in found.items())


@pytest.fixture
def driver():
    return MetadataDriver()


def test_the_first_join_fixes_the_shard_count_and_a_join_ends_with_its_epoch(driver):
    mqtt = driver.machine.subscribers
    assert driver.error(mqtt_changes.join_mqtt(1, 0)).startswith("406")
    first = driver.one(mqtt_changes.join_mqtt(1, 4))
    driver.run(mqtt_changes.join_mqtt(1, 8), origin=2)
    driver.machine.version = Behaviour.RELEASE_0_5
    assert driver.one(mqtt_changes.join_mqtt(1, 8)) == first
    assert (mqtt.shard_count, list(mqtt.nodes)) == (4, [1, 2])
    driver.machine.version = Behaviour.RELEASE_1_0
    assert driver.one(mqtt_changes.join_mqtt(1, 8)) == mqtt.nodes[1] > first
    for node in (1, 2, 3):
        driver.machine.origin_gone(ApplyContext(driver.index, 0, node))
    assert (mqtt.shard_count, mqtt.nodes) == (4, {})
    assert driver.one(mqtt_changes.join_mqtt(1, 8)) > first


def test_subscribing_declares_the_queue_and_tells_every_node_before_the_reply(driver):
    options = Subscription(2, no_local=True, retain_as_published=True, identifier=IDENTIFIER_MAX)
    record = driver.one(subscribe("c", "a/+", "b", options=options))
    assert (record.name, record.group, record.durable) == ("mqtt-subscription-cqos1", 2, True)
    assert driver.effects == [SubscriptionsChanged("/", ("a/+", "b")), Reply(1, record)]
    assert subscribers(driver.machine, "a/1.2") == [(record.uid, options)]
    driver.run(subscribe("c", "a/+", "c", options=options, removed=["b", "none", "x\0c"]), origin=2)
    assert driver.effects == [SubscriptionsChanged("/", ("b", "c"))]


def test_a_newer_session_replaces_the_queue_and_an_older_one_is_refused(driver):
    foreign = driver.queue(session_queue_name("c"), exclusive=True)
    old = driver.one(subscribe("c", "old"))
    assert QueueDeleted(foreign, QueueEndReason.REPLACED) in driver.effects
    new = driver.one(subscribe("c", "new", session=6))
    assert driver.effects[:2] == [
        SubscriptionsChanged("/", ("old",)),
        QueueDeleted(old, QueueEndReason.REPLACED),
    ]
    assert driver.error(subscribe("c", "late")).startswith("405")
    assert [(each.uid, each.filters) for each in driver.machine.subscribers.queues()] == [
        (new.uid, {"new": ONE})
    ]


def test_a_refused_command_changes_nothing(driver):
    driver.run(subscribe("c", "a"), changes.set_limits(1, Scope.VHOST, "/", {"max-queues": 2}))
    driver.queue(share_queue_name("$share/g/locked"), exclusive=True)
    before = as_rows(driver.machine)
    assert driver.error(subscribe("c", "a", vhost="none")).startswith("404")
    assert "queue limit" in driver.error(subscribe("d", "a"))
    assert "queue limit" in driver.error(share("$share/g/a"))
    assert driver.error(share("$share/g/locked")).startswith("405")
    assert driver.error(share("plain")).startswith("406")
    assert driver.error(subscribe("c", "b", session=6, arguments={"x-max-length": -1})).startswith("406")
    with pytest.raises(PreconditionFailed):
        subscribe("c", "a/#/b")
    driver.machine.version = Behaviour.RELEASE_0_3
    for command in (subscribe("c", "b"), share("$share/g/a"), mqtt_changes.join_mqtt(1, 1)):
        assert "upgraded" in driver.error(command)
    assert as_rows(driver.machine) == before


def test_a_share_routes_through_its_own_queue_and_counts_its_persistent_members(driver):
    mqtt = driver.machine.subscribers
    member = driver.one(subscribe("c", "$share/g/a/#"))
    driver.run(subscribe("d", "$share/g/a/#"), subscribe("d", "$share/g/a/#", options=Subscription(0)))
    assert (mqtt.share_member_count("/", "$share/g/a/#"), mqtt.matching("/", "a/b")) == (2, [])
    imported = driver.queue("mqtt-share-g/a/#")
    assert driver.run(share("$share/g/a/#"), share("$share/g/a/#")) == [imported, imported]
    assert driver.effects[:-2] == [SubscriptionsChanged("/", ("a/#",))]
    assert subscribers(driver.machine, "a") == [(imported.uid, ONE)]
    driver.run(changes.delete_queue(1, member.uid))
    assert mqtt.share_member_count("/", "$share/g/a/#") == 1


def test_subscribing_raises_the_revision_and_leaves_the_routes_of_amqp_alone(driver):
    driver.exchange("linked")
    driver.link("amq.topic", "linked")
    assert driver.route("amq.topic") == []
    version = driver.machine.routes_version
    for command in 2 * [subscribe("c", "a"), share("$share/g/a"), mqtt_changes.join_mqtt(1, 1)]:
        revision = driver.machine.revision
        driver.run(command)
        assert driver.machine.revision > revision
    assert driver.machine.routes_version == version


def test_the_queue_of_a_session_never_leaves_its_home_shard(driver):
    kept, shared = driver.run(subscribe("c", "a"), share("$share/g/a"))
    for each in (kept, shared):
        driver.run(changes.plan_move(1, each.uid, source=each.group, target=1, reason=MoveReason.OPERATOR))
    assert driver.one(changes.begin_queue_cutover(1, kept.uid, source=2, target=1)) is False
    assert driver.one(changes.begin_queue_cutover(1, shared.uid, source=3, target=1)) is True


def test_the_queue_of_a_session_joins_no_colocation_group(driver):
    driver.run(changes.set_policy(1, "/", "all", pattern="", definition={"colocate": "shop"}))
    _, shared = driver.run(subscribe("c", "a"), share("$share/g/a"))
    assert driver.machine.colocation.members(shared.uid) == [shared.uid]


def test_a_vhost_takes_its_filters_along_and_comes_back_with_another_uid(driver):
    vhosts = driver.machine.vhosts
    driver.run(changes.add_vhost(1, "v"), subscribe("c", "a", vhost="v"))
    uid = vhosts.uid_of("v")
    assert restored(as_rows(driver.machine)).vhosts.name_of(uid) == "v"
    driver.run(changes.delete_vhost(1, "v"))
    assert SubscriptionsChanged("v", ("a",)) in driver.effects
    assert (vhosts.uid_of("v"), vhosts.name_of(uid), list(driver.machine.subscribers.queues())) == (
        0,
        None,
        [],
    )
    driver.run(changes.add_vhost(1, "v"))
    assert vhosts.uid_of("v") > uid


def test_the_event_exchange_reports_the_queues_of_sessions(driver):
    driver.queue("events")
    driver.bind("amq.rabbitmq.event", "events", "#")
    driver.run(mqtt_changes.join_mqtt(1, 1), subscribe("c", "a"), subscribe("c", "b", session=6))
    rows = [row for effect in driver.effects if isinstance(effect, RowsChanged) for row in effect.rows]
    names = [event[0] for event in events_of(rows, driver.machine, "node") if event]
    assert names == ["queue.created", "queue.deleted", "queue.created"]


def test_queue_names_fit_and_no_client_id_gets_that_of_another():
    ids = ["a", "a\n", "a\r", "é" * 116, "é" * 117, "é" * 118, "x" * 233, "x" * 234, "x" * 65535]
    ids += [session_queue_name(each)[len("mqtt-subscription-") : -len("qos1")] for each in ids]
    names = {session_queue_name(each) for each in ids} | {
        share_queue_name(f"$share/g/{each}") for each in ids
    }
    assert len(names) == 2 * len(set(ids))
    assert all(len(name.encode()) <= 255 and name == changes.strip_name(name) for name in names)
    assert session_queue_name("x" * 233) == f"mqtt-subscription-{'x' * 233}qos1"


def test_a_command_takes_as_many_steps_among_many_sessions_as_among_few():
    def steps_among(count):
        driver, events = MetadataDriver(), []
        records = driver.run(*[subscribe(f"d{n}", f"d/{n}/#", "all") for n in range(count)])

        def trace(_frame, event, _argument):
            events.append(event)
            return trace

        previous = sys.gettrace()
        sys.settrace(trace)
        try:
            driver.run(subscribe("new", "d/new/#", "all"), changes.delete_queue(1, records[3].uid))
        finally:
            sys.settrace(previous)
        return len(events)

    assert steps_among(500) <= steps_among(10)


def some_command(rng, machine):
    filters = ["a", "a/#", "+/b", "#", "$share/g/a", "$share/h/+/b"]
    vhost, uids = rng.choice("/v"), [record.uid for record in machine.topology.queues()]
    options = Subscription(rng.randrange(3), rng.random() < 0.5, rng.random() < 0.5, rng.randrange(3))
    change = {"session": rng.randint(1, 3), "options": options, "removed": rng.sample(filters, 2)}
    return rng.choice(
        [
            *6 * [subscribe(rng.choice("cde"), *rng.sample(filters, 2), vhost=vhost, **change)],
            share(rng.choice(filters[-2:]), vhost),
            changes.delete_queue(1, rng.choice([0, *uids])),
            rng.choice([changes.add_vhost, changes.add_vhost, changes.delete_vhost])(1, "v"),
            mqtt_changes.join_mqtt(1, rng.randint(1, 4)),
            rng.choice([changes.skip_uids(), changes.adopt_queue(max(machine.revision - 9, 0), 1, bytes(4))]),
        ]
    )


def view(machine):
    mqtt = machine.subscribers
    return (
        [(each.uid, each.client_id, each.session, list(each.filters.items())) for each in mqtt.queues()],
        [subscribers(machine, topic, vhost) for topic in ("a", "a/b") for vhost in "/v"],
        [mqtt.share_member_count(vhost, "$share/g/a") for vhost in "/v"],
        (mqtt.shard_count, list(mqtt.nodes.items()), mqtt.subscription_count),
        machine.checksums(0, 1000),
        machine.checksums(5, 5),
    )


@pytest.mark.parametrize("seed", sweep(range(5), sample=[0]))
def test_checkpoints_restore_what_any_history_has_built(seed):
    rng, driver, stored, other = random.Random(seed), MetadataDriver(), {}, restored([])
    machine = driver.machine
    for _ in range(120):
        driver.run(some_command(rng, machine), origin=rng.randint(1, 3))
        if rng.random() < 0.1:
            machine.origin_gone(ApplyContext(driver.index, 0, rng.randint(1, 3)))
        stored.update(machine.checkpoint(full=False))
        other.restore([(key, value) for key, value in stored.items() if value is not None])
        assert view(other) == view(machine)
        assert subscribers(machine, "a/b") == sorted(
            (queue.uid, options)
            for queue in machine.subscribers.queues()
            for each, options in queue.filters.items()
            if queue.vhost == "/" and matches(each if queue.session else split_share(each)[1], "a/b")
        )
        assert len(machine.checksums(0, 1000)[0]) == len(as_rows(machine)), "each row has a uid of its own"
