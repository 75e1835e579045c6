"""State machines that hold N of one thing, and the turns that a command causes in them.

Every scene of a shard has the queue `Q` with the consumer `FIRST`, an MQTT session and an empty queue that is about to
move. Every scene of the metadata has one of each kind of record. So each command finds something to act on.
"""

import random
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, nullcontext
from functools import cache, partial
from typing import Any, NamedTuple

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from cluster.types import Entry, EntryKind
from node.broker.metadata import changes
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.mqtt import changes as mqtt_changes
from node.broker.metadata.records import LinkCreator, LinkPermissions, Scope
from node.broker.queues import commands
from node.broker.queues.commands import Parts, TimeColumns
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves import commands as moves
from node.broker.queues.mqtt import commands as mqtt
from node.broker.queues.mqtt.state import MqttState
from node.broker.queues.streams import commands as streams
from node.broker.topics.subscriptions import Subscription
from node.control.backfill import BACKFILL_JOB_KIND
from node.message.properties import BasicProperties
from node.message.records import pack_record
from tests.broker.metadata import driver as metadata
from tests.broker.queues.driver import config, enqueue, enqueue_with, packed
from tests.control.lone_leader import LoneLeader

Q, OTHER, MOVING, DEVICE_QUEUE = 1, 2, 3, 4
FIRST, DEVICE, NEW = 1, 2, 3  # consumers, and their sessions
MANY = 100  # the first number of those that are multiplied
VHOST, LINK, SOURCE = 1, 1, 1 << 40
HOUR_MS = 3_600_000
BATCH = 128
_SCATTERED_BATCH = 8

Meter = Callable[[], AbstractContextManager[Any]]
"""Measures one piece of work. It may give a function, which is called wherever that work can pause."""


class Replica:
    """A machine with its log.

    Attributes:
        effects: of the entries so far.
    """

    def __init__(self, machine: Any) -> None:
        self.machine = machine
        self.log: list[Entry] = []
        self.ts = 1_000_000
        self.effects: list[Any] = []
        self.meter: Meter = nullcontext
        self.rows: list[Any] = []

    def run(self, *batch: Parts) -> None:
        data = b"".join([part for parts in batch for part in parts])
        meta = self._append(data)
        self.effects += self._take(self.machine.apply_in_steps(meta, data, 0))

    def run_each(self, made: Iterable[Parts]) -> None:
        made = list(made)
        for start in range(0, len(made), BATCH):
            self.run(*made[start : start + BATCH])

    def end_node(self) -> None:
        meta = self._append(b"")
        self.effects += self._take(self.machine.origin_gone_in_steps(meta))

    def save(self) -> None:
        self._take(self._checkpoint())

    def _checkpoint(self) -> Steps[None]:
        while self.machine.take_early_rows():
            yield
        self.machine.checkpoint(full=False)

    def start(self) -> None:
        self.machine = self.machine.blank()
        self._take(self.machine.restore_in_steps(self.rows))

    def _take[T](self, steps: Steps[T]) -> T:
        with self.meter() as on_pause:
            try:
                while True:
                    next(steps)
                    if on_pause:
                        on_pause()
            except StopIteration as end:
                result: T = end.value
                return result

    def follow(self, turns_max: int) -> None:
        """Take the turns that the entries so far have left for later."""

    def copy(self) -> Any:
        other = type(self)(self.machine)
        other.log, other.ts, other.rows = self.log[:], self.ts, self.rows
        other.start()
        return other

    def _append(self, data: bytes) -> ApplyContext:
        self.ts += 1
        self.log.append(Entry(len(self.log) + 1, 1, EntryKind.BATCH, self.ts, data))
        return ApplyContext(len(self.log), self.ts, 1)


class Shard(Replica):
    machine: QueueMachine

    @property
    def device(self) -> tuple[int, int]:
        """The connection and the uid of an MQTT session."""
        session = self.machine.state_of(MqttState).sessions.find(VHOST, "device")
        assert session is not None
        return DEVICE, session.uid

    def follow(self, turns_max: int) -> None:
        leader = LoneLeader(BACKFILL_JOB_KIND, lambda index: self.log[index - 1])
        for _ in range(turns_max):
            machine = self.machine
            if machine.backfill_pending:
                with self.meter():
                    submitted = leader.step(machine)
                self.run(*submitted)
            elif machine.leader_tasks().unfinished or 0 < machine.due_ts <= self.ts:
                self.run(commands.tick())
            elif machine.is_counting:
                with self.meter():
                    machine.count_more()
            else:
                return

    def copy(self) -> Shard:
        other: Shard = super().copy()
        other.machine.live().count_all()
        other.run(commands.create_queue(0, Q, config()))  # what only the first use after a start does
        other.save()
        other.effects = []
        return other


class Scene(NamedTuple):
    """`fill` adds N items. `usual` is their number in a busy installation, and `small` the N of the test."""

    name: str
    unit: str
    fill: Callable[[Any, int], None]
    arguments: tuple[tuple[str, Any], ...] = ()

    @property
    def usual(self) -> int:
        return SIZES[self.unit][0]

    @property
    def full(self) -> int:
        """The most for which a turn must keep its budget."""
        return DELIVERIES_MAX if self.unit == "deliveries" else 10 * self.usual

    @property
    def small(self) -> int:
        return SIZES[self.unit][1]

    def build(self, count: int) -> Replica:
        replica = new_shard(dict(self.arguments)) if self in SHARD_SCENES else _metadata()
        self.fill(replica, count)
        replica.follow(1 << 30)
        replica.rows = replica.machine.checkpoint(full=True)
        return replica


DELIVERIES_MAX = 1_000_000
"""A consumer without a prefetch holds its whole backlog."""
SIZES = {
    "backlog": (150_016, 2_304),
    "deliveries": (5_120, 256),
    "consumers": (1_000, 80),
    "queues": (1_000, 40),
    "sessions": (1_000, 40),
    "topics": (10_000, 80),
    "records": (1_000, 30),
    "policies": (100, 10),
}

# --- shards ---


def attach(consumer: int, uid: int = Q, *, session: int = 0, prefetch: int = 2, **options: Any) -> Parts:
    options = {"no_ack": False, "exclusive": False, "priority": 0} | options
    return commands.attach(1, session or consumer, consumer, uid, prefetch=prefetch, **options)


def open_session(connection: int, client_id: str) -> Parts:
    will = {"will": packed(1), "will_delay_s": 0}
    return mqtt.open_session(1, connection, VHOST, client_id, "ann", clean_start=False, expiry_s=60, **will)  # type: ignore[arg-type]


@cache
def records(count: int) -> bytes:
    """Neighbours differ in their keys and sizes."""
    return b"".join([pack_record("", str(at), BasicProperties(), bytes(at % 3)) for at in range(count)])


def new_shard(arguments: dict[str, Any]) -> Shard:
    shard = Shard(QueueMachine(1))
    shard.run(commands.create_queue(0, Q, config(**arguments)))
    shard.run(*[commands.create_queue(0, uid, config()) for uid in (OTHER, MOVING, DEVICE_QUEUE)])
    shard.run(attach(FIRST), moves.stop_publishing(0, MOVING, 1), open_session(DEVICE, "device"))
    shard.run(
        mqtt.attach_session(0, *shard.device, DEVICE_QUEUE, DEVICE, window=2), enqueue([DEVICE_QUEUE], 3)
    )
    return shard


def _publish(shard: Shard, count: int, **options: Any) -> None:
    for number in range(count // BATCH):
        own = {name: values[number % len(values)] for name, values in options.items()}
        shard.run(enqueue_with([Q], BATCH, records(BATCH), request_id=0, **own))


def _in_short_runs(shard: Shard, count: int) -> None:
    shard.run_each([enqueue([Q], 8, records(8), request_id=0)] * (count // 8))


def _one_by_one(shard: Shard, count: int) -> None:
    shard.run_each([enqueue([Q], 1, request_id=0)] * count)


def _scattered(shard: Shard, count: int) -> None:
    """The messages have become ready in a random order, so each block has some of all times."""
    draw = random.Random(1)
    for _ in range(count // _SCATTERED_BATCH):
        delays = tuple([HOUR_MS + draw.randrange(HOUR_MS) for _ in range(_SCATTERED_BATCH)])
        made = enqueue_with(
            [Q], len(delays), records(len(delays)), request_id=0, columns=TimeColumns((), delays)
        )
        shard.run(made)
    shard.ts += 2 * HOUR_MS
    shard.follow(1 << 30)


def _held(shard: Shard, count: int) -> None:
    shard.run(commands.resize_window(FIRST, commands.UNLIMITED_WINDOW))
    _publish(shard, count)


def _held_by_several(shard: Shard, count: int) -> None:
    shard.run(*[attach(MANY + at, session=FIRST, prefetch=0) for at in range(3)])
    _held(shard, count)


def _returned(shard: Shard, count: int) -> None:
    _held(shard, count)
    shard.run(commands.resize_window(FIRST, 2), commands.requeue(FIRST, [(1, count)], failed=True))


def _acked(shard: Shard, count: int) -> None:
    shard.run(commands.resize_window(FIRST, BATCH))
    for _ in range(count // BATCH):
        _publish(shard, BATCH)
        shard.run(commands.settle(FIRST, [(1, commands.ALL_IDS)]))
    shard.run(commands.resize_window(FIRST, 2))


def _consumers(shard: Shard, count: int, *, name: bytes = b"") -> None:
    _publish(shard, BATCH)
    made = [attach(MANY + at) for at in range(count)]
    if name:
        made = [
            streams.attach_reader(one, streams.Seek(), name.replace(b"#", b"%d" % at))
            for at, one in enumerate(made)
        ]
        made[-1] = attach(MANY + count)  # a stream has at most 10,000 names
    shard.run_each(made)


def _queues(shard: Shard, count: int) -> None:
    for uid in range(MANY, MANY + count):
        made = commands.create_queue(0, uid, config(x_message_ttl=HOUR_MS)), attach(uid, uid, session=FIRST)
        shard.run(*made, enqueue_with([uid], 3, source_uid=SOURCE, source_low=1, source_seq=1))


def _sessions(shard: Shard, count: int) -> None:
    shard.run_each(open_session(MANY + at, f"c{at}") for at in range(count))


def store_retained(topic: str, expires_ms: int = 0) -> Parts:
    items = [mqtt.Retained(topic, packed(1), expires_ms)]
    return mqtt.store_retained(1, VHOST, items, count_max=1 << 30, bytes_max=1 << 30)


def _topics(shard: Shard, count: int) -> None:
    shard.run_each(store_retained(f"t/{at}", shard.ts + HOUR_MS) for at in range(count))


def _scene(name: str, unit: str, fill: Callable[[Any, int], None], **arguments: Any) -> Scene:
    return Scene(name, unit, fill, tuple(arguments.items()))


_COUNTED: Any = {"x_max_length_bytes": 1 << 40}  # so each message is a run of its own
_ORDERED: Any = {"x_order_by": "routing-key"}
_STREAM: Any = {"x_queue_type": "stream"}

SHARD_SCENES = (
    _scene("plain", "backlog", _in_short_runs),
    _scene("limited", "backlog", _publish, **_COUNTED),
    _scene("priorities", "backlog", partial(_publish, priority=(0, 1, 2)), x_max_priority=2, **_COUNTED),
    _scene("expiring", "backlog", _publish, x_message_ttl=HOUR_MS, x_dead_letter_exchange="x", **_COUNTED),
    _scene("delayed", "backlog", partial(_publish, delay_ms=(HOUR_MS,)), **_COUNTED),
    _scene("scattered", "backlog", _scattered),
    _scene("dead letters", "backlog", _publish, x_max_length=1, x_dead_letter_exchange="x", **_COUNTED),
    _scene("ordered", "backlog", _publish, **_ORDERED),
    _scene("parked", "backlog", _held, x_message_ttl=HOUR_MS, **_ORDERED, **_COUNTED),
    _scene("fair", "backlog", _held, x_fair_by="routing-key", x_key_delivery_rate="1/s", x_key_max_unacked=1),
    _scene("retaining", "backlog", _acked, x_retain_acked="1h", **_COUNTED),
    _scene("stream", "backlog", _one_by_one, x_max_age="1h", **_STREAM),
    _scene("unacked", "deliveries", _held, **_COUNTED),
    _scene("shared", "deliveries", _held_by_several, x_consumer_timeout=HOUR_MS, **_COUNTED),
    _scene("returned", "deliveries", _returned, **_COUNTED),
    _scene("consumers", "consumers", _consumers),
    _scene("with timeouts", "consumers", _consumers, x_consumer_timeout=HOUR_MS),
    _scene("single active", "consumers", _consumers, x_single_active_consumer=True),
    _scene("by key", "consumers", _consumers, **_ORDERED),
    _scene("readers", "consumers", _consumers, **_STREAM),
    _scene("named readers", "consumers", partial(_consumers, name=b"reader #"), **_STREAM),
    _scene("standbys", "consumers", partial(_consumers, name=b"reader 0"), **_STREAM),
    _scene("queues", "queues", _queues),
    _scene("MQTT sessions", "sessions", _sessions),
    _scene("MQTT retained", "topics", _topics),
)

# --- the metadata ---

CREATOR: Any = {"key": LINK, "creator": LinkCreator("ann", next(iter(LinkPermissions)))}


def declare_queue(name: str, **options: Any) -> Parts:
    return metadata.queue(name, **{"vhost": "v", "group": 1, "session": FIRST} | options)


def declare_exchange(name: str) -> Parts:
    return changes.declare_exchange(
        1, "v", name, "topic", durable=True, auto_delete=False, internal=False, arguments={}
    )


def bind(queue: str, key: str) -> Parts:
    return changes.bind_queue(1, "v", queue, "x", key, {}, FIRST)


def permit(user: str, vhost: str) -> Parts:
    return changes.set_permissions(1, user, vhost, "", "", "") + changes.set_topic_permission(
        1, user, vhost, "x", "", ""
    )


def set_policy(name: str) -> Parts:
    return changes.set_policy(1, "v", name, pattern="", definition={"max-length": 1})


def subscribe(client_id: str, topic_filter: str) -> Parts:
    added = {topic_filter: Subscription(1, False, False, 0)}
    return mqtt_changes.subscribe(
        1, "v", client_id, 1, generation=1, group=1, arguments={}, added=added, removed=[]
    )


def _metadata() -> Replica:
    replica = Replica(MetadataMachine(1))
    replica.run(changes.add_vhost(0, "v"), changes.add_user(0, "ann", b"", b""), permit("ann", "v"))
    replica.run(declare_exchange("x"), declare_exchange("y"), declare_queue("q"), bind("q", "k"))
    replica.run(
        changes.bind_exchange(0, "v", "y", "x", "k", {}), set_policy("p"), mqtt_changes.join_mqtt(0, 1)
    )
    replica.run(changes.set_link(0, "v", "shovel", "s", [1], **CREATOR), subscribe("device", "t"))
    replica.run(changes.set_limits(0, Scope.VHOST, "v", {"max-connections": 1 << 30, "max-queues": 1 << 30}))
    return replica


def _each(name: str, make: Callable[[str], Parts], unit: str = "records") -> Scene:
    return Scene(
        name, unit, lambda replica, count: replica.run_each(make(str(MANY + at)) for at in range(count))
    )


METADATA_SCENES = (
    _each("bound queues", lambda name: declare_queue(name) + bind(name, name)),
    _each("bindings", lambda name: bind("q", name)),
    _each(
        "exchanges", lambda name: declare_exchange(name) + changes.bind_exchange(0, "v", name, "x", name, {})
    ),
    _each("exclusive queues", lambda name: declare_queue(name, exclusive=True)),
    _each(
        "connections",
        lambda name: (
            changes.count_connection(0, int(name), "ann", "v", is_open=False)
            + declare_queue(name, exclusive=True, session=int(name))
        ),
    ),
    _each("users", lambda name: changes.add_user(0, name, b"", b"") + permit(name, "v")),
    _each("vhosts", lambda name: changes.add_vhost(0, name) + permit("ann", name)),
    _each("links", lambda name: changes.set_link(0, "v", "shovel", name, [1], **CREATOR)),
    _each("subscribers", lambda name: subscribe(name, f"t/{name}")),
    _each("filters", lambda name: subscribe("device", f"t/{name}")),
    _each("policies", set_policy, "policies"),
)
