"""Stories in which clients outlive one to three forced switches, restores, recoveries and planned switches.

Invariants: a confirmed message arrives, unless it was confirmed in the time that a rollback has lost. At QoS 2 and in a
stream it arrives once, unless it was published before a rollback. A planned switch is no rollback.
"""

import random
import traceback
from collections import Counter, deque
from collections.abc import Callable
from functools import partial

from cluster.replication.envelope import Envelope
from tests.cluster.standby.following import follow, standby
from tests.node.parts import groups_of
from tests.sim import recovery
from tests.sim.backups import RestoredCluster, begin, finish
from tests.sim.checks.history import Violation, require
from tests.sim.cluster import SimCluster
from tests.sim.rollbacks import clients
from tests.sim.run import Report
from tests.sim.standby.site import promoted, taken_of
from tests.sim.steps import client_of, declare, wait
from tests.sim.world import SimNode

STEP_MS = 20
CALM_MS_MAX = 30_000
CASTS = (
    (clients.MqttPublisher, clients.MqttSubscriber, clients.MqttSubscriber),
    (clients.StreamPublisher, clients.StreamReader, clients.OffsetReader),
    (clients.QueuePublisher, clients.QueueConsumer),
    (clients.DeadLetterPublisher, clients.DeadLetterConsumer),
)

Owed = list[set[int]]
"""Of each flow."""


class Story:
    """The seed chooses the first rollback in turn. Some clusters that are copied still run the last release."""

    def __init__(self, seed: int, *, keep_trace: bool) -> None:
        self._rng = rng = random.Random(f"rollbacks of {seed}")
        later = rng.choices((self._force, self._restore, self._switch), k=rng.choice((0, 1, 1, 2)))
        self._events = [(self._recover, self._force, self._restore)[seed % 3], *later]
        nodes = rng.choice((1, 1, 3)) if seed % 3 else rng.choice((3, 3, 4))
        is_old = seed % 3 > 0 and rng.random() < 0.2
        self.report, self._keep_trace = Report(seed, changes=Counter()), keep_trace
        self._use(SimCluster(seed, nodes, 2, is_upgraded=is_old))
        self._flows = [clients.Flow() for _ in CASTS]
        self._clients = [
            kind(flow, rng) for flow, cast in zip(self._flows, CASTS, strict=True) for kind in cast
        ]
        self._avoided: list[int] = []
        self._backup: tuple[Callable[..., SimCluster], Owed] | None = None

    def _use(self, cluster: SimCluster) -> None:
        self.cluster = cluster
        if self._keep_trace:
            cluster.world.trace = deque(cluster.world.trace)

    def note_cluster(self) -> None:
        self.report.steps += self.cluster.world.steps
        self.report.trace += self.cluster.world.trace

    def tell(self) -> None:
        cluster = self.cluster
        wait(cluster, 2_500)
        for name, arguments in (
            (clients.STREAM, {"x-queue-type": "stream"}),
            ("work", {}),
            ("graveyard", {}),
            ("dying", recovery.TO_GRAVEYARD),
        ):
            declare(
                cluster,
                client_of(cluster, self._rng.choice(cluster.running())),
                name,
                arguments,
                durable=True,
            )
        self._settle()
        for event in self._events:
            self._play()
            event()
            self._play()
            if self._rng.random() < 0.3:
                self._restart()
            if self._rng.random() < 0.5:
                self._settle()
        self._settle()
        self._play()
        self._settle()
        self.report.published = sum([flow.count for flow in self._flows])
        self.report.confirmed = sum(map(len, self._owed()))
        self.report.delivered = sum([each.got.total() for each in self._clients])

    # -- the clients

    def _step(self, *, is_calm: bool) -> None:
        nodes = [node for node in self.cluster.running() if node not in self._avoided]
        for each in self._clients:
            each.act(self.cluster, self._rng.choice(nodes), is_calm=is_calm)
            if each.socket.node not in nodes or (not is_calm and self._rng.random() < 0.03):
                each.socket.drop()  # with what it has just sent
        wait(self.cluster, STEP_MS)

    def _play(self) -> None:
        for _ in range(self._rng.randint(5, 25)):
            self._step(is_calm=False)

    def _settle(self) -> None:
        for _ in range(CALM_MS_MAX // STEP_MS):
            self._step(is_calm=True)
            if all(
                each.is_ready and not (each.unconfirmed or each.unread or each.missing)
                for each in self._clients
            ):
                break
        for each in self._clients:
            name = type(each).__name__
            require(each.is_ready and not each.unconfirmed, "no progress", name)
            require(not each.missing, "lost", f"{name} lacks {sorted(each.missing)}")
        self._check_repeats()

    def _check_repeats(self) -> None:
        for each in self._clients:
            twice = [
                number for number, count in each.got.items() if count > 1 and number > each.flow.repeatable
            ]
            require(
                not (twice and each.is_exactly_once), "duplicate", f"{type(each).__name__} has {twice} twice"
            )

    def _owed(self) -> Owed:
        return [set(flow.owed) for flow in self._flows]

    def _disconnect(self) -> None:
        for each in self._clients:
            each.socket.drop()

    # -- the events

    def _restart(self) -> None:
        """What the rollback has changed must be in the log or in the checkpoint."""
        node = self._rng.choice(self.cluster.running())
        for group in groups_of(self.cluster.cores[node]).values() if self._rng.random() < 0.7 else ():
            group.compact_soon()
        self._step(is_calm=False)
        self.cluster.crash(node)
        self.cluster.world.start(node)
        wait(self.cluster, 1_500)

    def _force(self) -> None:
        owed, (follower, copy) = self._owed(), standby()
        follow(self.cluster, follower, self.cluster.running()[0])
        self._play()
        self._move(partial(promoted, taken_of(copy)))
        self._go_back(owed, "forced switches")

    def _switch(self) -> None:
        self._disconnect()
        follower, copy = standby()
        follow(self.cluster, follower, self.cluster.running()[0])
        self._move(partial(promoted, taken_of(copy), 1))
        self.report.changes["planned switches"] += 1

    def _restore(self) -> None:
        """A second restore takes the same backup."""
        self.report.changes["restores of the same backup"] += self._backup is not None
        if self._backup is None:
            owed, node = self._owed(), self.cluster.running()[0]
            self._backup = (
                partial(RestoredCluster, finish(self.cluster, node, begin(self.cluster, node))),
                owed,
            )
        self._play()
        self._move(self._backup[0])
        self._go_back(self._backup[1], "restores")

    def _move(self, found: Callable[..., SimCluster]) -> None:
        self._disconnect()
        self.note_cluster()
        self._use(found(now_ms=self.cluster.world.now_ms + self._rng.choice((1_000, 60_000))))
        wait(self.cluster, self._rng.choice((0, 500)))

    def _recover(self) -> None:
        """Two replicas of some shards go on without the third, and are then lost."""
        cluster, rng, owed = self.cluster, self._rng, self._owed()
        starved = self._starved_shards()
        lost = rng.sample(cluster.roster.placements[starved[0]].voters, 2)

        def starve(sim: SimNode, envelope: Envelope) -> None:
            envelope.messages = [
                (group, message)
                for group, message in envelope.messages
                if group not in starved or (sim.id in lost) == (message.target in lost)
            ]

        wait(cluster, 300)
        self._avoided = [node for node in cluster.running() if node not in lost]
        cluster.world.on_send.append(starve)
        wait(cluster, 3_000)
        self._play()
        self._play()
        for node in lost:
            cluster.retire(node)
        cluster.world.on_send.remove(starve)
        self._avoided = []
        wait(cluster, 3_000)
        recovery.recover(cluster, cluster.running()[0], *[f"n{node}" for node in lost])
        self._go_back(owed, "recoveries")

    def _starved_shards(self) -> tuple[int, ...]:
        return self._rng.choice(((1,), (2,), (1, 2)))

    def _go_back(self, owed: Owed, kind: str) -> None:
        self._check_repeats()
        self.report.changes[kind] += 1
        for flow, kept in zip(self._flows, owed, strict=True):
            self.report.changes["confirms in a lost time"] += len(flow.owed - kept)
            flow.owed, flow.repeatable = set(kept), flow.count


class SourceGoesBack(Story):
    """One recovery, in which only the shard that sends the dead letters goes back."""

    def __init__(self, seed: int, *, keep_trace: bool) -> None:
        super().__init__(3 * seed, keep_trace=keep_trace)  # these seeds have the nodes for a recovery
        self._events = [self._recover]

    def _starved_shards(self) -> tuple[int, ...]:
        return (self.cluster.cores[1].metadata.topology.queue("/", "dying").group,)


def tell(seed: int, kind: type[Story] = Story, *, keep_trace: bool = False) -> Report:
    story = kind(seed, keep_trace=keep_trace)
    try:
        story.tell()
    except Violation as violation:
        story.report.failure = str(violation)
    except Exception as error:  # whatever it is, the seed shows it
        story.report.failure, story.report.where = f"{type(error).__name__}: {error}", traceback.format_exc()
    story.note_cluster()
    return story.report
