"""The part with MQTT's clients."""

import random
from collections.abc import Callable, Iterator
from typing import Any

from cluster.cluster_time import SKEW_TOLERANCE_MS
from cluster.replication import outbox
from cluster.replication.outbox import ENTRIES_MAX as OUTBOX_ENTRIES_MAX
from cluster.types import METADATA_GROUP
from node.broker.queues.mqtt import lifecycle, queries
from node.broker.queues.mqtt.state import MqttState
from node.core import NodeCore
from node.message.field_types import Table
from node.protocols.mqtt.session.delivery import fan_out, outbound, session_consumer, share_consumer
from node.protocols.mqtt.session.publishing import publisher, wills
from node.protocols.mqtt.session.service import MqttService
from node.protocols.mqtt.session.subscribing import interest
from tests.node.parts import consumers_of, context_of, handles_of
from tests.sim.checks.history import Violation, require
from tests.sim.clients.actors import Actor
from tests.sim.faults.injector import BadTopology
from tests.sim.mqtt.actors import (
    STATUS_TOPIC,
    AmqpConsumer,
    AmqpPublisher,
    Device,
    FormerSelf,
    LaterSelf,
    Probe,
    Publisher,
    Retainer,
    Sensor,
    Subscriber,
)
from tests.sim.mqtt.client import KEPT_S, MqttClient
from tests.sim.mqtt.history import Message, MqttHistory, Receiver
from tests.sim.part import Part
from tests.sim.run import CONVERGE_MS, Run
from tests.sim.sockets import SimSocket
from tests.sim.world import SimNode

CASTS = ("sessions", "retained", "shares", "wills")
AMQP_QUEUE = "a0"
ABSENCE_MS = 2 * SKEW_TOLERANCE_MS + 100
"""Of a device that comes back under another id. Two clocks date its will and its return, and each may be off."""
CONSTANTS: tuple[tuple[Any, str, tuple[int, ...]], ...] = (
    (share_consumer, "SHARE_WINDOW_MAX", (1, 100)),
    (fan_out, "TURN_RUNS_MAX", (1, 16_000, 16_000)),
    (fan_out, "STEP_SUBSCRIBERS", (1, 500, 500)),
    (interest, "PAGE_FILTERS_MAX", (1, 2_000)),
    (lifecycle, "FIRED_TIMERS_MAX", (1, 1_024)),
    (publisher, "SUBMITTED_BYTES_MAX", (100, 8 << 20)),
    (queries, "PAGE_ITEMS_MAX", (1, 1_000)),
    (wills, "BATCH_WILLS_MAX", (1, 128)),
)


class Mqtt(Part):
    """`casts` are its groups of clients: two of `CASTS`, unless it is given others.

    `witnessed` is the filter of two queues. Only other topics can go to clean sessions alone.
    """

    def __init__(self, run: Run) -> None:
        super().__init__(run)
        self._chance = chance = random.Random(f"MQTT of {run.seed}")
        window, ids = chance.choice(((2, 5), (8, 20), (outbound.WINDOW_MAX, outbound.QUEUE_PACKET_ID_MAX)))
        self.run.limits.constants += [
            *[(module, name, chance.choice(values)) for module, name, values in CONSTANTS],
            *[(module, "WINDOW_MAX", window) for module in (outbound, session_consumer)],
            (outbound, "QUEUE_PACKET_ID_MAX", ids),
        ]
        self.run.limits.actor_ms = chance.choice((20, 40, 80))
        self.run.limits.fault_ms = max(self.run.limits.fault_ms, chance.choice((30, 100, 200)))
        self.casts = chance.sample(CASTS, 2)
        self.witnessed = "#"
        self.crash_ratio = 0 if self.run.is_calm else chance.choice((0, 0.005, 0.02))
        self.clients: list[MqttClient] = []
        self._devices: list[Device] = []
        self._sensors: list[Sensor] = []
        self._homes: dict[str, int] = {}  # the shard of each device
        self._late_will: Message | None = None

    def queues(self) -> dict[str, Table]:
        return {AMQP_QUEUE: {}}

    def prepare(self) -> None:
        """The clients that see everything come first."""
        self.history = MqttHistory(self.run.cluster, self.run.changes)
        del self.run.groups[AMQP_QUEUE]  # its messages are not those of `Run.history`
        self._amqp = AmqpConsumer(self, AMQP_QUEUE)
        self._witness = Subscriber(self, "witness", (self.witnessed,), expiry_s=KEPT_S)
        self.run.until(lambda: self._amqp.is_bound and self._witness.is_idle, "the witnesses are there")
        if "late wills" in self.run.traits:
            self._prepare_late_will()

    def _prepare_late_will(self) -> None:
        """A device is back before its will is due, which then happens among the faults."""
        run, former = self.run, FormerSelf(self)
        run.until(lambda: former.is_connected, "a device is connected")
        with run.step_of_its_own():
            former.vanish()
        run.until(lambda: not self._is_connected(former.name), "its shard knows that it has gone")
        run.wait(ABSENCE_MS)
        later = LaterSelf(self)
        run.until(lambda: later.is_back, "the device is back")
        self._late_will = former.last_will

    def cast(self) -> list[Actor]:
        for cast in self.casts:
            getattr(self, f"_cast_{cast}")()
        return []

    def _cast_sessions(self) -> None:
        rng = self.run.rng
        Publisher(self, "kept-publisher", expiry_s=KEPT_S)
        if rng.random() < 0.5:
            Publisher(self, "clean-publisher", expiry_s=0)
        else:
            self.run.actors.append(AmqpPublisher(self))
        Subscriber(self, "kept", ("t/+",), expiry_s=KEPT_S, qos=rng.choice((0, 1, 1, 2)))
        Subscriber(self, "kept-fickle", ("t/a", "t/b"), expiry_s=KEPT_S, is_fickle=True)
        Subscriber(self, "clean", ("t/#", "+/a"), expiry_s=0, qos=rng.choice((0, 1, 2, 2))).restlessness = 0
        Subscriber(self, "clean-fickle", ("t/a", "t/b"), expiry_s=0, is_fickle=True)

    def _cast_retained(self) -> None:
        Retainer(self)
        Subscriber(self, "kept-reader", ("r/#",), expiry_s=KEPT_S, is_fickle=True)
        Subscriber(self, "clean-reader", ("r/+",), expiry_s=0, is_fickle=self.run.rng.random() < 0.5)

    def _cast_shares(self) -> None:
        Publisher(self, "share-publisher", expiry_s=self.run.rng.choice((0, KEPT_S)))
        qos, second_s, third_s = self.run.rng.choice(((1, 0, 1), (2, 0, KEPT_S), (2, KEPT_S, KEPT_S)))
        group = Receiver("share", qos, is_ordered=False, qos_owed=1 if qos == 2 and not second_s else 2)
        for number, expiry_s in enumerate((KEPT_S, second_s, third_s)):
            # The first stays, and so does the queue of the share.
            Subscriber(
                self,
                f"member{number}",
                ("$share/g/t/#",),
                expiry_s=expiry_s,
                is_fickle=number > 0,
                group=group,
            )

    def _cast_wills(self) -> None:
        self._devices = [Device(self, f"device{number}") for number in range(3)]
        assert self._witness.socket is not None
        service = self.run.cluster.cores[self._witness.socket.node].service(MqttService)
        self._homes = {device.name: service.shard_of("/", device.name) for device in self._devices}
        self._sensors.append(Sensor(self))
        Subscriber(self, "watcher", ("w/#",), expiry_s=0).restlessness = 0
        Subscriber(self, "brief", ("w/+",), expiry_s=1, qos=2)

    def check_node(self, sim: SimNode) -> None:
        if self.clients:
            self.history.note_reach(sim.id)

    def on_packet(self, node: int) -> None:
        """A node has told a client something. It may crash right then, with all that it has not committed."""
        if self.run.is_failing and self._chance.random() < self.crash_ratio:
            self.run.world.after(self._chance.choice((0, 0, 2)), lambda: self._crash(node))

    def _crash(self, node: int) -> None:
        if not self.run.faults.stopped and node in self.run.world.nodes:
            self.run.changes["MQTT crashes at a packet"] += 1
            self.run.faults.crash(node)
            if self._chance.random() < 0.5:
                self.run.faults.slow_link_to(node)  # so it may serve again before it has a peer's filters

    # -- what clients cannot see -----------------------------------------------------------------------

    def home_ts(self, client_id: str) -> int:
        """The time of the newest committed entry in the home shard of a session."""
        return self.run.model.groups[self._homes[client_id]].ts

    def _is_connected(self, client_id: str) -> bool:
        """Whether some replica still has a node as the owner of the session."""
        return any(
            session.client_id == client_id
            for core in self.run.cluster.cores.values()
            for machine in core.shards.values()
            for owned in machine.state_of(MqttState).sessions.by_node.values()
            for session in owned.values()
        )

    def has_joined(self, node: int) -> bool:
        """Whether the metadata has not declared a node gone."""
        epoch = handles_of(self.run.cluster.cores[node])[METADATA_GROUP].pipeline.epoch
        return self.run.model.is_current(METADATA_GROUP, node, epoch)

    def has_failed(self, socket: SimSocket, epochs: dict[int, int]) -> bool:
        """Whether the process of a socket has ended since it had these epochs, or one of them has."""
        sim = self.run.world.machines[socket.node]
        if sim.process is None or sim.boot != socket.boot:
            return True
        present = self.history.epochs(socket.node)
        return any(
            present.get(gid) != epoch
            or (
                gid in self.run.model.groups
                and self.run.model.groups[gid].origins.get(socket.node) == (epoch, 0)
            )
            for gid, epoch in epochs.items()
        )

    def is_read(self, socket: SimSocket) -> bool:
        """Whether the node handles what comes from a socket now."""
        sim = self.run.world.machines[socket.node]
        if sim.process is None or sim.boot != socket.boot or sim.paused:
            return False
        frontend = self.run.cluster.cores[socket.node].frontend
        session = frontend._sessions.get(socket.conn)
        if session is None or not frontend._lease.is_valid:  # without a lease, it holds the input
            return False
        return not (session.core.closing or session.core.reading_paused)

    # -- liveness --------------------------------------------------------------------------------------

    def calm_down(self) -> None:
        # A tiny outbox is a fault too: each time that a client repeats more publishes than it holds, its epoch ends.
        outbox.ENTRIES_MAX = OUTBOX_ENTRIES_MAX
        for client in (*self.clients, *self._sensors):
            client.is_calm = True
        for actor in self.run.actors:
            if isinstance(actor, AmqpPublisher):
                actor.stop()

    def demand_service(self, topology: BadTopology) -> None:
        probes = [Probe(self, node) for node in topology.served]
        self._await(
            "no progress",
            lambda: [
                f"{probe.name} ({topology.kind} n{topology.node})"
                for probe in probes
                if not probe.is_served and self.run.stays(probe.nodes[0])
            ],
            self.run.service_ms_max,
        )
        for probe in probes:
            probe.nodes = ()

    # -- the end ---------------------------------------------------------------------------------------

    def _await(self, name: str, lacking: Callable[[], list[Any]], limit_ms: int = CONVERGE_MS) -> None:
        deadline_ms = self.run.world.now_ms + limit_ms
        while found := lacking():
            if self.run.world.now_ms >= deadline_ms:
                raise Violation(name, str(found[:5]))
            self.run.world.run(until_ms=self.run.world.now_ms + 50)

    def finish(self) -> None:
        """Its clients are still there, since `cast` returns none."""
        self._await("no progress", self._busy)
        self._await(
            "two owners", lambda: [each.name for each in self.clients if set(each.sockets) - {each.socket}]
        )
        self._await("no progress", self._busy)
        for node, reading in [each for sensor in self._sensors for each in sensor.sent]:
            is_owed = self.run.is_calm and node <= self.run.node_count and self.run.stays(node)
            reading.is_acked = is_owed
        self._await("lost", self.history.missing)
        self._check_retained()
        self._check_wills()
        with self.run.step_of_its_own():
            for client in self.clients:
                if not client.is_stopped or (client.version == 4 and client.expiry_s):
                    client.leave()
        self._await(
            "left over", lambda: [each for core in self.run.cluster.cores.values() for each in _left(core)]
        )
        self._check_cancelled_wills()
        with self.run.step_of_its_own():
            self._amqp.stop()

    def _check_retained(self) -> None:
        if will := self._late_will:
            self._await("will lost", lambda: [] if will in self._amqp.receiver.arrivals else [will])
        readers = [
            Subscriber(self, f"reader{node}", ("r/#",), expiry_s=0, qos=0, nodes=(node,))
            for node in self.run.cluster.running()
        ]
        for reader in readers:
            reader.is_calm = True
        self._await("no progress", lambda: self._busy() + self._undelivered())
        stored = readers[0].receiver.last
        for reader in readers:
            require(
                reader.receiver.last == stored, "retained values differ", f"{reader.receiver.last}, {stored}"
            )
        self.history.check_retained(stored)
        if will:
            status = stored.get(STATUS_TOPIC)
            require(status is not None and not status.is_will, "late will", f"{status} is retained")
            self.run.changes["MQTT late wills"] += 1

    def _busy(self) -> list[str]:
        return [client.name for client in self.clients if not client.is_idle]

    def _undelivered(self) -> list[str]:
        """What has messages for a connected client."""
        cores = self.run.cluster.cores.values()
        queues = [
            f"queue {uid}"
            for core in cores
            for machine in core.shards.values()
            for uid in machine.queue_uids()
            if core.metadata.subscribers.queue(uid) is not None and sum(machine.counts(uid)[:2])
        ]
        return queues + [
            f"n{core.node_id}" for core in cores if core.service(MqttService).counters.backlog_bytes
        ]

    def _check_wills(self) -> None:
        self._await("no progress", self._busy)
        with self.run.step_of_its_own():
            for device in self._devices:
                device.die()
        witnesses = (self._witness.receiver, self._amqp.receiver)
        self._await(
            "will lost",
            lambda: [
                will for device in self._devices for each in witnesses for will in device.missing_wills(each)
            ],
        )

    def _check_cancelled_wills(self) -> None:
        """All sessions have ended, so no will is still to come."""
        for life in [life for device in self._devices for life in device.lives]:
            is_sent = life.will in self._amqp.receiver.arrivals
            require(not (life.is_cancelled and is_sent), "cancelled will is sent", str(life.will))
            self.run.changes["MQTT wills sent"] += is_sent
            self.run.changes["MQTT wills cancelled"] += life.is_cancelled


def _left(core: NodeCore) -> Iterator[str]:
    """What a node still has of MQTT's clients. `Run` looks for requests, charged bytes and consumers in the shards."""
    service, topics, metadata = core.service(MqttService), context_of(core).topics, core.metadata
    remains = {
        "connections": service.sessions or service.lines,
        "subscriptions": service.subscription_count or topics.local,
        "filters of peers": any(topics.remote.values()),
        "rounds": service.interest._in_flight,
        "backlog": service.counters.backlog_bytes
        or service.fan_out.pending
        or service.fan_out._budget.size_bytes,
        "consumers": [each for each in consumers_of(core).by_id.values() if hasattr(each, "is_held")],
        "filters": metadata.subscribers.subscription_count,
        "queues": [record.name for record in metadata.topology.queues() if record.name.startswith("mqtt-")],
        "sessions": [
            list(table)
            for each in core.shards.values()
            for table in each.state_of(MqttState).sessions.by_vhost.values()
        ],
        "wills": any(
            each.state_of(MqttState).wills.due or each.state_of(MqttState).wills.waiters
            for each in core.shards.values()
        ),
    }
    return (f"n{core.node_id} {name}: {value}" for name, value in remains.items() if value)
