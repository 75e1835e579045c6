"""The MQTT commands of golden logs."""

import random
from collections.abc import Callable

from node.broker.queues import commands
from node.broker.queues.commands import Parts, QueueConfig
from node.broker.queues.commands.eviction import take_eviction_turn
from node.broker.queues.mqtt import commands as mqtt
from node.broker.queues.mqtt.retained import UNDATED, Date
from tests.broker.old_commands import list_sessions
from tests.broker.queues.driver import enqueue, packed

VHOSTS = (1, 1, 1, 2)
CLIENTS = "abcd"
TOPICS = ("a", "a/b", "a/c", "/", "$x/y")


def _connect(rng: random.Random, ts: int) -> Parts:
    """A connection with some traffic. Its later commands hit if it has begun the first session of this millisecond."""
    vhost, client_id, connection = rng.choice(VHOSTS), rng.choice(CLIENTS), rng.randint(10, 12)
    owner, uid, consumer = (connection, ts << 16), rng.randrange(10_000, 20_000), rng.randint(10, 99)
    made = _open(rng, connection, vhost, client_id, clean_start=True)
    made += commands.create_queue(1, uid, QueueConfig().encode()) + enqueue([uid], 6)
    made += mqtt.attach_session(1, *owner, uid, consumer, window=4)
    made += mqtt.receive_qos2(1, *owner, 1, [7, 3, 5]) + mqtt.forget_received(1, *owner, [3])
    made += mqtt.release_qos2(1, *owner, consumer, [(2, 2), (1, 1)]) + mqtt.forget_released(*owner, [1])
    made += mqtt.free_stale_ids(1, *owner, rng.choice((1, 5, 40_000)))
    made += mqtt.pin_qos(1, *owner, {3: 2, 4: rng.randint(0, 2)}, rng.randint(-1, 2))
    made += mqtt.move_to_member_queue(consumer, [(3, 3)], rng.choice((uid, 0)))
    if rng.random() < 0.6:
        ending = {"expiry_s": rng.choice((0, 2, 60)), "first_unsent": rng.choice((0, 5))}
        ending["heard_ts"] = rng.choice((0, ts - 500))
        made += mqtt.end_connection(1, *owner, has_will=rng.random() < 0.7, **ending)
        made += take_eviction_turn(1) + mqtt.evict(1, rng.choice((owner[1], 0, 1, 1)), uid)
    elif rng.random() < 0.3:
        made += take_eviction_turn(1, 2) + mqtt.evict(1, owner[1], uid, is_stalled=True)
    if rng.random() < 0.4:
        made += _open(rng, connection, vhost, client_id, clean_start=False)
        made += mqtt.attach_session(1, *owner, uid, consumer + 100, window=3)
    elif rng.random() < 0.4:
        made += _open(rng, connection, vhost, client_id, clean_start=True, replaces=ts << 16)
    return made + mqtt.expire_queue(rng.choice((uid, 0, 0, 0)))


def _open(
    rng: random.Random, connection: int, vhost: int, client_id: str, *, clean_start: bool, replaces: int = 0
) -> Parts:
    return mqtt.open_session(
        1,
        connection,
        vhost,
        client_id,
        rng.choice(("ann", "ann", "ann", "bob")),
        clean_start=clean_start,
        expiry_s=rng.choice((0, 3, 60, mqtt.NEVER_EXPIRES_S)),
        will=packed(rng.randint(0, 1), 3),
        will_delay_s=rng.choice((0, 1, 9)),
        replaces=replaces,
        in_turn=rng.random() < 0.3,
        is_external=connection == 11,
    )


def _leave_share(rng: random.Random, _ts: int) -> Parts:
    """A member without a queue leaves with deliveries at QoS 2."""
    uid, consumer, first = rng.randrange(20_000, 30_000), rng.randint(200, 299), rng.randint(1, 4)
    made = commands.create_queue(1, uid, QueueConfig().encode()) + enqueue([uid], 6)
    made += commands.attach(1, 13, consumer, uid, prefetch=5, no_ack=False, exclusive=False, priority=0)
    made += mqtt.keep_with_member(consumer, [(first, first + 2)]) + commands.settle(consumer, [(3, 3)])
    return made + commands.close_session(1, 13) + mqtt.expire_queue(rng.choice((uid, uid, 0)))


def _pass_paused_will(rng: random.Random, _ts: int) -> Parts:
    """Each connection ends the one before it. Of the wills in the outbox, only the first few stay."""
    will = {"will": packed(1, 3), "will_delay_s": 0, "clean_start": True, "expiry_s": 0}
    made: Parts = ()
    for client_id in ("paused", "paused", "passing", "passing", "passing"):
        made += mqtt.open_session(1, 12, VHOSTS[0], client_id, "ann", **will)
        made += mqtt.await_will(1, VHOSTS[0], client_id)
    return made + mqtt.wills_done(1 << 20, first_number=rng.randint(2, 9))


def _store_retained(rng: random.Random, ts: int) -> Parts:
    items = [
        mqtt.Retained(
            topic, packed(rng.choice((0, 1, 1)), rng.choice((1, 30))), rng.choice((0, ts, ts + 2_000))
        )
        for topic in rng.sample(TOPICS, 3)
    ]
    will = {"source": rng.randint(0, 1), "number": rng.randint(1, 9)}
    date = rng.choice((UNDATED, Date(ts, 1), Date(ts - 2_000, 2)))
    return mqtt.store_retained(1, rng.choice(VHOSTS), items, count_max=3, bytes_max=90, date=date, **will)


COMMANDS: tuple[tuple[int, Callable[[random.Random, int], Parts]], ...] = (
    (8, _connect),
    (5, lambda rng, _: _open(rng, 10, rng.choice(VHOSTS), rng.choice(CLIENTS), clean_start=False)),
    (2, _leave_share),
    (2, _pass_paused_will),
    (8, _store_retained),
    (3, lambda rng, _: mqtt.await_will(1, rng.choice(VHOSTS), rng.choice(CLIENTS))),
    (2, lambda rng, _: mqtt.wills_done(rng.randint(1, 20))),
    (2, lambda rng, _: mqtt.delete_session(1, rng.choice(VHOSTS), rng.choice(CLIENTS))),
    (1, lambda *_: mqtt.drop_vhost(2)),
    (1, lambda *_: list_sessions(1, 0, "", 3)),
    (1, lambda *_: mqtt.read_retained(1, 1, ["#"], (0, ""))),
    (1, lambda *_: mqtt.list_topics(1, 1, None, "", 3)),
)
"""How often each comes, relative to the others."""


def make_mqtt_command(rng: random.Random, ts: int) -> Parts:
    return rng.choices([maker for _, maker in COMMANDS], [weight for weight, _ in COMMANDS])[0](rng, ts)
