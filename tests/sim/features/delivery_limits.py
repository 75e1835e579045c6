"""A queue whose rates, limits and fairness come, change and go, while one tenant floods it.

`LimitChecks` judges its assignments. After the faults, and in each restored cluster, a client also measures its rate.
"""

import random
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import product
from typing import TYPE_CHECKING

import pytest

from cluster.backup.restore import FOUNDER_NODE_ID
from cluster.types import METADATA_GROUP, UncachedEntry
from node.broker.metadata import changes
from node.broker.queues.handlers import reconfigure
from node.broker.queues.ordering import fair_order, key_order, limits
from node.broker.queues.ordering.key_order import LOOK_AHEAD_RUNS
from node.message.field_types import Table
from node.message.properties import BasicProperties
from node.session.delivery import block_indexes
from node.session.topology.queue_creation import arguments_command
from tests.amqp_client import Received
from tests.node.parts import handles_of
from tests.sim.backups import Taken
from tests.sim.checks.assignments import Assignments, rules_of
from tests.sim.checks.delivery_limits import BURST_MS, LimitChecks, Rules
from tests.sim.checks.history import Message, require
from tests.sim.clients.actors import CHANNEL, Actor, Consumer
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.disk import Disk
from tests.sim.faults.clocks import ERRORS_MS
from tests.sim.features.base import FeaturePublisher, Plain
from tests.sim.features.key_order import HEADERS
from tests.sim.steps import step
from tests.sim.world import SimNode

if TYPE_CHECKING:
    from tests.sim.run import Run

RATE, KEY_RATE = "x-delivery-rate", "x-key-delivery-rate"
NO_LIMITS: Table = dict.fromkeys(
    (RATE, KEY_RATE, "x-max-unacked", "x-key-max-unacked", "x-fair-by", "x-order-by")
)
SMALL_BLOCK_INDEXES = {
    "BLOCK_BYTES": 64,
    "ENTRY_BYTES_MIN": 0,
    "READS_BEFORE_INDEXING": 1,
    "DATA_BYTES_MAX": 500,
}
TENANTS = 4
FLOODER = 0
BACKLOG = 24
CHANGE_MS_MAX = 1_500
MEASURED_MS = 2_000
MEASUREMENTS_MAX = 3
SHARE_MIN = 0.95


class DeliveryLimits(Plain):
    name = "limited"

    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run, rng)
        self.keys: dict[Message, int] = {}
        self.checks = LimitChecks(self.keys, run.changes)
        self._assignments = Assignments(run, self.name, self.checks)
        self._wanted = self._draw()
        self._awaits_flood = run.seed % 3 == 0  # then the first arguments meet a backlog
        self._is_calm = False
        self._received_ms: list[int] = []
        run.history.unordered[self.name] = None
        run.limits.constants.append((fair_order, "STALE_ITEMS_ALLOWED", rng.choice((0, 256))))
        run.limits.constants.append((limits, "BLOCK_RECORDS", rng.choice((2, 256))))
        run.limits.constants.append((reconfigure, "UNPACED_PARKING_MAX", 2))
        if rng.random() < 0.5:  # a backfill then takes several steps
            run.limits.constants.append((reconfigure, "BACKFILL_RUNS_MAX", 8))

    def _draw(self) -> Table:
        choose = self.rng.choice
        drawn = {RATE: choose((None, "7/s", "600/m", "20/s")), "x-max-unacked": choose((None, None, 1, 3, 6))}
        keyed = choose(((), *[("x-fair-by",)] * 4, ("x-order-by",), ("x-order-by", "x-fair-by")))
        if keyed:
            drawn |= dict.fromkeys(keyed, f"header:{choose(HEADERS)}")
            drawn[KEY_RATE] = choose((None, None, "180/m", "8/s"))
        if keyed == ("x-fair-by",):
            drawn["x-key-max-unacked"] = choose((None, 1, 2))
        return {name: value for name, value in drawn.items() if value}

    @contextmanager
    def patches(self) -> Iterator[None]:
        with self._assignments.watching(), pytest.MonkeyPatch.context() as patch:
            if self.run.seed % 2:  # messages are read as those of a deep backlog are
                read = Disk.entry_nowait
                patch.setattr(Disk, "entry_nowait", lambda *place: UncachedEntry(*read(*place)))
                for name, value in SMALL_BLOCK_INDEXES.items():
                    patch.setattr(block_indexes, name, value)
            yield

    def arguments(self) -> Table:
        """The limits are not declared, so that they can be taken away."""
        has_retries = self.rng.random() < 0.3
        return {"x-delayed-retry-type": "all", "x-delayed-retry-min": 40} if has_retries else {}

    def prepare(self) -> None:
        if not self._awaits_flood:
            self._administer()

    def confirmed(self, message: Message) -> None:
        self._start_administering()

    def _start_administering(self) -> None:
        if self._awaits_flood:
            self._awaits_flood = False
            self.run.world.after(0, self._administer)

    def clients(self) -> list[Actor]:
        return [
            Flooder(self, BACKLOG),
            Consumer(self.run, "consumer1-limited", self.name),
            Consumer(self.run, "consumer2-limited", self.name, mode=self.rng.choice(("ack", "get", "drain"))),
        ]

    def properties(self, message: Message) -> BasicProperties:
        is_flood = self._is_calm or self.rng.random() < 0.5
        self.keys[message] = FLOODER if is_flood else self.rng.randrange(TENANTS)
        return _of_tenant(self.keys[message])

    def delivered(self, consumer: Consumer, message: Message, event: Received) -> None:
        if self.checks.rules.interval_ms or self.keys[message] == FLOODER:
            self._received_ms.append(self.run.world.now_ms)

    # -- among the faults ------------------------------------------------------------------------------

    def play(self) -> None:
        run, rng = self.run, self.rng
        run.world.on_crash.append(lambda _: self._count_if_limited("kills"))
        run.world.after(rng.randint(1, CHANGE_MS_MAX), self._change)
        if not run.is_calm and rng.random() < 0.7:
            run.world.after(rng.randint(1, 400), self._set_clocks)

    def _set_clocks(self) -> None:
        jump_ms = self.rng.choice(ERRORS_MS)
        self.run.clocks.set_wrong(jump_ms)
        self._count_if_limited("jumps forward" if jump_ms > 0 else "jumps back")

    def _change(self) -> None:
        if not self._is_calm:
            self._wanted = self._draw() if self.rng.random() < 0.85 else {}
            self.run.world.after(self.rng.randint(1, CHANGE_MS_MAX), self._change)

    def _administer(self) -> None:
        """Ask any node for the wanted arguments, whenever the queue has others."""
        run = self.run
        run.world.after(40, self._administer)
        if self.checks.rules == Rules.of(self._wanted) or not (running := run.cluster.running()):
            return
        core = run.cluster.cores[self.rng.choice(running)]
        record = core.metadata.topology.queue("/", self.name)
        if record is None:
            return
        if rules_of(record.effective_arguments) != Rules.of(self._wanted):
            group, command = METADATA_GROUP, changes.change_queue(0, "/", self.name, NO_LIMITS | self._wanted)
        else:
            group, command = record.group, arguments_command(core.metadata, record.uid, 0)
        if core.has_group(group) and not handles_of(core)[group].pipeline.is_busy:
            run.world.note(f"n{core.node_id}", "limits", f"g{group}", self._wanted)
            core.submit(group, command)
            run.world.wake(run.world.nodes[core.node_id])

    def check_node(self, sim: SimNode) -> None:
        before = self.checks.stamp
        self._assignments.judge()
        if before is not None and before.group != self.checks.stamp.group:
            self._count_if_limited("moves")

    def _count_if_limited(self, what: str) -> None:
        rules = self.checks.rules
        if rules.interval_ms or rules.key_interval_ms or rules.unacked_max or rules.key_unacked_max:
            self.count(what)

    def calm_down(self) -> None:
        self._is_calm = True
        self._start_administering()

    # -- without faults --------------------------------------------------------------------------------

    def finish(self) -> None:
        """A measurement is costly, so a quarter of the runs have one, and those that have judged nothing yet."""
        if self.run.seed % 4 == 3 or not self.run.changes["limited: assignments"]:
            self._check_lower_bound()
        self._enforce({})

    def _check_lower_bound(self) -> None:
        """A rate that has lived through the faults is kept, with its buckets."""
        rules = Rules.of(self._wanted)
        if rules.key_interval_ms:
            self._enforce({"x-fair-by": rules.key_by, KEY_RATE: self._wanted[KEY_RATE]})
        else:
            self._enforce({RATE: self._wanted.get(RATE, "600/m")})
        interval_ms = self.checks.rules.interval_ms or self.checks.rules.key_interval_ms
        for _ in range(MEASUREMENTS_MAX):
            if self._measure(interval_ms):
                self.count("lower bounds")
                break

    def _enforce(self, arguments: Table) -> None:
        self._wanted = arguments
        self.run.until(lambda: self.checks.rules == Rules.of(arguments), "the queue follows its arguments")

    def _measure(self, interval_ms: float) -> bool:
        """The consumer sends nothing, so timers alone keep the rate up. False: a fault had a late effect."""
        run, received_ms = self.run, self._received_ms
        burst, count = 1 + int(BURST_MS / interval_ms), round(MEASURED_MS / interval_ms)
        publisher = Stocker(self, burst + count + 1)
        run.until(lambda: publisher.confirms >= publisher.backlog, "the backlog is confirmed")
        received_ms.clear()
        consumer, circumstances = SilentConsumer(run, "meter", self.name, mode="drain"), self._circumstances()
        run.until(lambda: len(received_ms) > burst + count, "the limited queue delivers")
        is_steady = circumstances == self._circumstances() and consumer.connections == 1
        # Any one delivery may be late by a tick and a commit, so each end of the span has two to choose from.
        spans = product((burst, burst + 1), (burst + count - 1, burst + count))
        if is_steady and all(
            (b - a) * interval_ms < SHARE_MIN * (received_ms[b] - received_ms[a]) for a, b in spans
        ):
            run.violate(
                "rate not reached", f"{[ms - received_ms[0] for ms in received_ms]} under {self._wanted}"
            )
        with run.step_of_its_own():
            publisher.stop()
            consumer.stop()
        return is_steady

    def _circumstances(self) -> object:
        """A new leader, or one that finds its clock wrong, lets the log wait for up to a second."""
        return self.checks.rules, [
            (
                node,
                self.run.world.nodes[node].boot,
                each.raft.term,
                each.raft.leader,
                each.leads and bool(each.raft.clock.ahead_ms),
            )
            for node, each in self.run.cluster.replicas(self.run.groups[self.name]).items()
        ]

    def check_restore(self, cluster: SimCluster, client: SimClient, taken: Taken) -> None:
        """The limits of the backup hold, and hold back no more than they must. The client acks nothing."""
        rules = rules_of(
            cluster.cores[FOUNDER_NODE_ID].metadata.topology.queue("/", self.name).effective_arguments
        )
        intervals_ms = rules.intervals_ms(FLOODER).values()
        if not (intervals_ms or rules.unacked_max or rules.key_unacked_max):
            return
        for tenant in list(range(TENANTS)) * 12:
            client.amqp.publish(CHANNEL, "", self.name, b"", _of_tenant(tenant))
        step(cluster, client, 500)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(
                key_order, "LOOK_AHEAD_RUNS", LOOK_AHEAD_RUNS
            )  # a seed's shorter one hides free keys
            client.amqp.consume(CHANNEL, self.name, self.name)
            step(cluster, client, 1_000)
        count = sum(isinstance(each, Received) for each in client.events)
        least, most = _allowed(rules, 1_000 - BURST_MS), _allowed(rules, 1_000)
        require(
            least <= count <= most, "limits after a restore", f"{count}, not {least} to {most}, under {rules}"
        )
        self.count("restores")


def _allowed(rules: Rules, ms: int) -> int:
    """The deliveries in this time, from full buckets and without acks, if all tenants have a backlog."""
    bounds = [rules.unacked_max, TENANTS * rules.key_unacked_max]
    for buckets, interval_ms in ((1, rules.interval_ms), (TENANTS, rules.key_interval_ms)):
        bounds.append(interval_ms and buckets * (1 + int((ms + BURST_MS) / interval_ms)))
    return min(filter(None, bounds))


def _of_tenant(tenant: int) -> BasicProperties:
    return BasicProperties(delivery_mode=2, headers={name: f"{name}{tenant}" for name in HEADERS})


class Flooder(FeaturePublisher):
    """Refills the backlog when half of it is gone. Few large bursts cost a run little."""

    def __init__(self, feature: DeliveryLimits, backlog: int) -> None:
        super().__init__(feature)
        self.backlog = backlog

    def act(self) -> None:
        waiting = self.confirms - sum(queue == self.feature.name for queue, _ in self.run.history.acked)
        if not self.sent and waiting <= self.backlog // 2:
            for _ in range(self.backlog - max(waiting, 0)):
                self.publish()


class Stocker(Flooder):
    """Adds its backlog once."""

    def act(self) -> None:
        for _ in range(self.backlog - self.confirms - len(self.sent)):
            self.publish()


class SilentConsumer(Consumer):
    def act(self) -> None:
        """It acks nothing."""
