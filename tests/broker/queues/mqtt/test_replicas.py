"""Random MQTT commands: a replica that restarts from checkpoints at random points must equal one that never does."""

import random

import pytest

from cluster.replication.state_machine import ApplyContext
from node.broker.queues import commands
from node.broker.queues.commands import Parts
from node.broker.queues.machine import QueueMachine
from node.broker.queues.mqtt import commands as mqtt
from node.broker.queues.mqtt import handlers, lifecycle
from node.broker.queues.mqtt.state import MqttState
from node.broker.queues.state import consumer as consumer_module
from node.broker.queues.state import timer_heap
from tests.broker.golden_mqtt import make_mqtt_command
from tests.broker.queues.driver import config, enqueue
from tests.broker.queues.mqtt.shard import VHOST, WILL, Shard
from tests.broker.queues.whole_state import state_bytes
from tests.sweeps import sweep

NODES = (1, 2, 3)
CONFIGS = (
    config(),
    config(x_max_length=4),
    config(x_expires=3000),
    config(x_message_ttl=1500),
    config(x_single_active_consumer=True),
)


def draw(rng: random.Random, machine: QueueMachine, node: int, ts: int) -> Parts:
    """Mostly a command of a session that the node owns."""
    owned = list(machine.state_of(MqttState).sessions.by_node.get(node, {}).values())
    if not owned or rng.random() < 0.3:
        return make_mqtt_command(rng, ts)
    session = rng.choice(owned)
    owner, consumer, uid = (session.connection, session.uid), session.consumer, session.queue_uid
    some_id = session.first_new_id + rng.randint(-1, 4)
    new_uid, number = rng.choice((uid, uid, rng.randint(1, 60))), rng.randint(1, 30)
    attach = commands.create_queue(1, new_uid, rng.choice(CONFIGS))
    attach += mqtt.attach_session(1, *owner, new_uid, number, window=rng.randint(0, 5))
    ending = {"expiry_s": rng.choice((0, 2, 60)), "first_unsent": rng.choice((0, some_id))}
    return rng.choice(
        (
            attach,
            attach,
            enqueue([uid], rng.randint(1, 6)),
            enqueue([uid], rng.randint(1, 6)),
            commands.settle(consumer, [(some_id, some_id + 1)]),
            commands.set_read_ahead(consumer, 3),
            commands.rewind(consumer, some_id),
            commands.attach(1, 10, number, uid, prefetch=2, no_ack=False, exclusive=False, priority=0),
            commands.detach(1, consumer),
            commands.close_session(1, session.connection),
            commands.purge(1, uid),
            commands.pause_queue(1, uid, is_paused=rng.random() < 0.5, by="ann"),
            commands.delete_queue(1, uid, if_unused=True, if_empty=False),
            mqtt.receive_qos2(1, *owner, session.next_number, rng.sample(range(9), 2)),
            mqtt.forget_received(1, *owner, rng.sample(range(9), 5)),
            mqtt.release_qos2(1, *owner, consumer, [(some_id, rng.randrange(9))]),
            mqtt.forget_released(*owner, rng.sample(range(9), 5)),
            mqtt.pin_qos(1, *owner, {some_id: rng.randint(0, 2)}, rng.randint(-1, 2)),
            mqtt.end_connection(1, *owner, has_will=True, **ending),
        )
    )


def all_checksums(machine: QueueMachine, size: int) -> dict[int, int]:
    found, start = machine.checksums(0, size)
    while start:
        part, start = machine.checksums(start, size)
        assert len(part) <= size
        found |= part
    return found


def save(machine: QueueMachine, store: dict[bytes, bytes]) -> None:
    for key, value in machine.checkpoint(full=False):
        if value is None:
            store.pop(key, None)
        else:
            store[key] = value


def check_deliveries(machine: QueueMachine) -> None:
    """Each live message is in a queue, and each holder is of a session that lives."""
    engine = machine._engine
    stored = sum(
        [each.ready_count + each.unacked_count + each.outbox.message_count for each in engine.stored.values()]
    )
    assert stored == sum(machine.live().values())
    for (node, uid), (holder, queue) in engine.consumers.by_key.items():
        assert node or (
            holder.unacked and machine.state_of(MqttState).sessions.by_uid[uid].queue_uid == queue.uid
        )


@pytest.mark.parametrize("seed", sweep(range(8), sample=[0]))
def test_restored_replica_stays_equal(monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    monkeypatch.setattr(lifecycle, "FIRED_TIMERS_MAX", 1)
    monkeypatch.setattr(handlers, "VHOST_DROP_BATCH_MAX", 2)
    monkeypatch.setattr(timer_heap, "STALE_TIMERS_MAX", 0)
    monkeypatch.setattr(consumer_module, "HELD_SHIFT", 1)
    rng, ts = random.Random(seed), 1_000_000
    steady, restarting, store = QueueMachine(1), QueueMachine(1), dict[bytes, bytes]()
    for index in range(1, 400):
        ts += rng.choice((0, 1, 1, 700))
        meta = ApplyContext(index, ts, rng.choice(NODES))
        steady.relayed = restarting.relayed = NODES[1:]
        if rng.random() < 0.04:
            effects = [machine.origin_gone(meta) for machine in (steady, restarting)]
        else:
            data = b"".join([b"".join(draw(rng, steady, meta.origin, ts)) for _ in range(rng.randint(1, 3))])
            effects = [machine.apply(meta, data, 0) for machine in (steady, restarting)]
        assert repr(effects[0]) == repr(effects[1])
        if rng.random() < 0.3:
            save(restarting, store)
            if rng.random() < 0.5:
                restarting.restore(rng.sample(list(store.items()), len(store)))
        assert state_bytes(restarting) == state_bytes(steady)
        assert all_checksums(restarting, 3) == all_checksums(steady, 99)
        assert (restarting.serves(), restarting.state_of(MqttState).counts()) == (
            steady.serves(),
            steady.state_of(MqttState).counts(),
        )
        check_deliveries(restarting)


def test_checksums_show_each_kind_of_change() -> None:
    shard = Shard()
    client = shard.subscriber(will=WILL)
    seen = [all_checksums(shard.machine, 1)]
    for command in (
        mqtt.receive_qos2(1, *client.owner, 1, [1]),
        mqtt.forget_received(1, *client.owner, [1]),
        mqtt.store_retained(1, VHOST, [mqtt.Retained("a", b"one")], count_max=1, bytes_max=9),
        mqtt.store_retained(1, VHOST, [mqtt.Retained("a", b"two")], count_max=1, bytes_max=9),
        mqtt.end_connection(1, *client.owner, has_will=True, expiry_s=9, first_unsent=0),
        mqtt.await_will(1, VHOST, "c"),
        mqtt.wills_done(1),
    ):
        shard.submit(command)
        assert all_checksums(shard.machine, 1) not in seen
        seen.append(all_checksums(shard.machine, 1))


def test_session_between_two_checkpoints_costs_no_row() -> None:
    shard = Shard()
    machine, session = shard.machine, shard.now_ms << 16
    made = mqtt.open_session(1, 1, VHOST, "c", "ann", clean_start=True, expiry_s=0, will=WILL, will_delay_s=0)
    made += mqtt.end_connection(1, 1, session, has_will=True, expiry_s=0, first_unsent=0) + mqtt.wills_done(1)
    machine.checkpoint(full=False)
    machine.apply(ApplyContext(1, shard.now_ms, 1), b"".join(made), 0)
    assert [key for key, _ in machine.checkpoint(full=False)] == [b"T\0"]  # the counters
