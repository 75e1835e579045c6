"""Random stories in which a majority is lost and an operator recovers.

The checks of run.py do not apply, because committed entries get lost. What must hold instead: all that a survivor had
is kept, and all that was confirmed to a queue that the plan does not name; no uid is given out twice; new dead letters
arrive; the lost nodes change nothing when they return; every queue works through every
survivor; and the cluster grows back to equal replicas.
"""

import json
import random
import traceback
from collections import Counter, deque
from collections.abc import Callable, Collection
from functools import partial
from typing import Any
from unittest.mock import Mock

from cluster.membership.roster_changes import ChangeRefused, set_replicas
from cluster.recovery import coordinator
from cluster.recovery.coordinator import Procedure
from cluster.recovery.plan import Plan
from cluster.recovery.survey import Loss
from cluster.replication.envelope import Envelope
from cluster.types import Query
from node.control import recovery as broker
from node.management import recovery
from node.management.actions import NodeActions
from node.management.view.node import NodeView
from tests.amqp_client import Confirmed, Received
from tests.broker.queues.whole_state import state_bytes
from tests.node.parts import handles_of, host_of, peers_of
from tests.sim.checks.history import Violation
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.faults.scripted import cut
from tests.sim.run import Report
from tests.sim.scenarios.members import settle
from tests.sim.steps import client_of, declare, publish, step, wait
from tests.sim.world import SimNode

ROUNDS_MAX = 400
TO_GRAVEYARD = {"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "graveyard"}


class Interrupted(Exception):
    """The coordinator has died."""


def ask_all(cluster: SimCluster, node: int, request: Query, skipped: Collection[int] = ()) -> list[Any]:
    """As a query of the node, through JSON."""
    world, replies = cluster.world, []
    for other in (node, *peers_of(cluster.cores[node])):
        if other not in cluster.running() or other in skipped:
            continue
        if other == node or not (world.rules[node, other].cut or world.rules[other, node].cut):
            handlers: dict[type, Any] = {}
            core = cluster.cores[other]
            recovery.register_queries(
                Mock(serve=handlers.__setitem__), NodeView(core), NodeActions(core, lambda: None)
            )
            (reply,) = handlers[type(request)](type(request)(**json.loads(json.dumps(vars(request)))))
            replies.append(json.loads(json.dumps(reply)))
            world.wake(world.nodes[other])
            wait(cluster, 1)
    return replies


def run(
    cluster: SimCluster, node: int, procedure: Procedure, before: Callable[[Any], None] = lambda _: None
) -> Plan:
    """`before` is called with each request."""
    request = next(procedure)
    for _ in range(ROUNDS_MAX):
        before(request)
        try:
            request = procedure.send(ask_all(cluster, node, request))
        except StopIteration as end:
            return end.value
        wait(cluster, 50)
    raise Violation("a recovery does not end", str(request))


def plan_at(cluster: SimCluster, node: int, *lost: str) -> Plan:
    return run(cluster, node, coordinator.survey(host_of(cluster.cores[node]), lost))


def shown_at(cluster: SimCluster, node: int, *lost: str) -> dict[str, Any]:
    """The plan as the operator gets it."""
    core, plan = cluster.cores[node], plan_at(cluster, node, *lost)
    replies = ask_all(cluster, node, recovery.QueuesInGroups(list(plan.losses)))
    return recovery.describe_plan(NodeView(core), plan, replies)


def carry_out(
    cluster: SimCluster, node: int, plan: Plan, before: Callable[[Any], None] = lambda _: None
) -> None:
    run(
        cluster,
        node,
        coordinator.recover(host_of(cluster.cores[node]), plan.lost, plan.id, broker.repairs),
        before,
    )


def await_service(cluster: SimCluster, node: int) -> dict[str, Any]:
    for _ in range(ROUNDS_MAX):
        wait(cluster, 100)
        progress = recovery.describe_progress(
            NodeView(cluster.cores[node]), ask_all(cluster, node, recovery.RecoveryProgress())
        )
        if not any(progress["waiting"].values()):
            return progress
    raise Violation("no service after a recovery", str(progress["waiting"]))


def recover(cluster: SimCluster, node: int, *lost: str) -> dict[str, Any]:
    """What `warren recover --yes` does."""
    carry_out(cluster, node, plan_at(cluster, node, *lost))
    return await_service(cluster, node)


def depths(cluster: SimCluster, *nodes: int) -> dict[int, int]:
    """The most messages that a replica on these nodes, or on any running one, has of each queue, by its uid."""
    found: dict[int, int] = {}
    for node in nodes or cluster.running():
        for shard in cluster.cores[node].shards.values():
            found |= {uid: max(shard.counts(uid)[0], found.get(uid, 0)) for uid in shard.queue_uids()}
    return found


class Story:
    def __init__(self, seed: int) -> None:
        self.random = chance = random.Random(seed)
        nodes = chance.choice((3, 3, 4, 5, 5, 6, 7))
        self.cluster = SimCluster(
            seed, nodes, shards=chance.choice((2, 4)), replicas=chance.choice((1, 2, 3, 3, 3))
        )
        self.lost = sorted(chance.sample(range(1, nodes + 1), chance.randint(2, nodes - 1)))
        self.survivors = [node for node in range(1, nodes + 1) if node not in self.lost]
        self.names = [f"n{node}" for node in self.lost]
        self.queues: dict[int, tuple[str, int]] = {}  # every uid that was given out: name and shard
        self.confirmed: dict[int, int] = {}  # by uid
        self.at_risk: set[int] = set()
        self.emptied: set[int] = set()
        self.changes: Counter[str] = Counter()

    def tell(self) -> None:
        cluster = self.cluster
        wait(cluster, 2_500)
        self._begin()
        self._diverge()
        held = [depths(cluster, node) for node in self.survivors]
        self._restart_some()
        if not self._recover():
            return
        self._check_messages(held)
        self._check_service()
        self._check_every_node()
        self._return_of_the_lost()
        self._grow_back()

    def _declare(self, client: SimClient, name: str, arguments: Any = None) -> None:
        declare(self.cluster, client, name, arguments, durable=True)
        record = self.cluster.cores[client.node].metadata.topology.queue("/", name)
        if record is not None and self.queues.setdefault(record.uid, (name, record.group))[0] != name:
            raise Violation("uid given out twice", f"{name} has that of {self.queues[record.uid][0]}")

    def _publish(self, client: SimClient, name: str) -> None:
        record = self.cluster.cores[client.node].metadata.topology.queue("/", name)
        sent = [client.amqp.publish(1, "", name, b"x") for _ in range(self.random.randint(1, 4))]
        step(self.cluster, client, 150)
        confirms = [event for event in client.events if isinstance(event, Confirmed) and event.ok]
        if record is not None and not name.startswith("dying"):
            count = sum([seq in sent for event in confirms for seq in event.seqs])
            self.confirmed[record.uid] = self.confirmed.get(record.uid, 0) + count

    def _begin(self) -> None:
        clients = [client_of(self.cluster, node) for node in self.random.sample(self.cluster.running(), 2)]
        self._declare(clients[0], "graveyard")
        for number, client in enumerate(clients):
            self._declare(client, f"dying{number}", TO_GRAVEYARD)
            self._declare(client, f"old{number}")
            self._publish(client, f"old{number}")
            self._publish(client, f"dying{number}")

    def _diverge(self) -> None:
        """The lost nodes go on without the survivors, in each group from another moment."""
        cluster, chance = self.cluster, self.random
        client = client_of(cluster, chance.choice(self.lost))
        if chance.random() < 0.3:
            cluster.request(client.node, partial(set_replicas, replicas=chance.randint(1, 5)))
            wait(cluster, chance.randint(50, 900))
        starved: set[tuple[int, int]] = set()  # (survivor, group)

        def starve(sim: SimNode, envelope: Envelope) -> None:
            envelope.messages = [
                (group, message)
                for group, message in envelope.messages
                if not starved & {(sim.id, group), (message.target, group)}
            ]

        cluster.world.on_send.append(starve)
        for number in range(2):
            replicas = [(node, group) for node in self.survivors for group in handles_of(cluster.cores[node])]
            starved.update([each for each in replicas if chance.random() < 0.5])
            wait(cluster, chance.choice((0, 3_000, 3_000)))
            self._declare(client, f"late{number}")
            for name in chance.sample((f"late{number}", "old0", "old1", "dying0", "dying1"), 4):
                self._publish(client, name)
        if chance.random() < 0.3:  # replicas are on their way
            cluster.request(client.node, partial(set_replicas, replicas=chance.randint(1, 5)))
            wait(cluster, chance.randint(10, 400))
        for node in self.lost:
            cluster.retire(node)
        cluster.world.on_send.remove(starve)

    def _restart_some(self) -> None:
        for node in self.survivors:
            if self.random.random() < 0.3:
                self.cluster.crash(node)
                wait(self.cluster, 10)
                self.cluster.world.start(node)
        wait(self.cluster, self.random.choice((100, 3_000, 6_000)))

    def _recover(self) -> bool:
        """Run the command until it succeeds. False: it is not needed."""
        cluster, chance = self.cluster, self.random

        def interrupt(request: Any) -> None:
            if chance.random() < 0.15:
                ask_all(
                    cluster, node, request, skipped=chance.sample(self.survivors, len(self.survivors) // 2)
                )
                self._restart_some()
                raise Interrupted

        for _ in range(30):
            node = chance.choice(self.survivors)
            try:
                plan = plan_at(cluster, node, *self.names)
                self.at_risk |= set(plan.losses)
                self.emptied |= {gid for gid, loss in plan.losses.items() if loss is Loss.ALL}
                carry_out(cluster, node, plan, interrupt)
            except Interrupted:
                continue
            except ChangeRefused as refusal:
                if "warren drain" in str(refusal):
                    return False
                wait(cluster, 500)
            else:
                await_service(cluster, node)
                return True
        raise Violation("a recovery is refused again and again", str(self.names))

    def _check_messages(self, held: list[dict[int, int]]) -> None:
        wait(self.cluster, 1_500)
        node = self.survivors[0]
        found, topology = depths(self.cluster), self.cluster.cores[node].metadata.topology
        if missing := [each.name for each in topology.queues() if each.uid not in found]:
            raise Violation("queues are not created again", str(missing))
        for uid, (name, group) in self.queues.items():
            least = max([each.get(uid, 0) for each in held])
            if group not in self.at_risk:
                least = max(least, self.confirmed.get(uid, 0))
            if group in self.emptied and least:
                raise Violation("a copy is overlooked", f"{name} had {least} messages on a survivor")
            if found.get(uid, 0) < least or (least and topology.queue_by_uid(uid) is None):
                raise Violation("lost without notice", f"{name} has {found.get(uid)} of {least} messages")

    def _check_service(self) -> None:
        cluster, node = self.cluster, self.random.choice(self.survivors)
        client = client_of(cluster, node)
        for number in range(4):
            self._declare(client, f"new{number}")
        graveyard = cluster.cores[node].metadata.topology.queue("/", "graveyard").uid
        before = depths(cluster)[graveyard]
        confirms = publish(cluster, client, "dying0", 2, ms=1_500) + publish(
            cluster, client, "dying1", 2, ms=1_500
        )
        if confirms != [True] * 4 or depths(cluster)[graveyard] != before + 4:
            raise Violation("dead letters dropped", f"{depths(cluster)[graveyard] - before} of {confirms}")

    def _check_every_node(self) -> None:
        """A gateway has seen indexes and terms that the shard may use again."""
        cluster = self.cluster
        for node in self.survivors:
            client = client_of(cluster, node)
            for name in ("old0", "old1"):
                client.amqp.consume(1, name, name, no_ack=True)
                client.amqp.publish(1, "", name, b"via %d" % node)
            step(cluster, client, 600)
            bodies = [event.body for event in client.events if isinstance(event, Received)]
            if bodies.count(b"via %d" % node) != 2:
                raise Violation("no service after a recovery", f"n{node} delivers {bodies}")
            client.drop()
        wait(cluster, 200)

    def _return_of_the_lost(self) -> None:
        """They elect leaders among themselves before they meet a survivor."""
        cluster = self.cluster
        before = depths(cluster)
        for node in self.lost:
            cluster.bring_back(node)
        cut(cluster, *[(node, other) for node in self.lost for other in self.survivors])
        wait(cluster, 3_000)
        cluster.world.heal()
        wait(cluster, 2_000)
        if sorted(cluster.world.nodes) != self.survivors or depths(cluster) != before:
            raise Violation("lost nodes are not fenced", str(cluster.roster))

    def _grow_back(self) -> None:
        cluster = self.cluster
        for name in self.names[:2]:
            cluster.join(name)
        settle(cluster, *[f"n{node}" for node in self.survivors], *self.names[:2])
        self._restart_some()
        wait(cluster, 4_000)
        if not cluster.is_placed():
            wait(cluster, 50)  # a planned transfer leaves a group without a leader for one round of votes
        if not cluster.is_placed():
            raise Violation("replicas are not placed", str(cluster.roster.placements))
        for gid in range(cluster.roster.shard_count + 1):
            cores = [cluster.cores[node] for node in cluster.replicas(gid)]
            states = [
                state_bytes(core.shards[gid]) if gid else core.metadata.checksums(0, 1000) for core in cores
            ]
            if any(state != states[0] for state in states):
                raise Violation("replicas differ", f"group {gid}")


def tell(seed: int, *, keep_trace: bool = False) -> Report:
    return report_of(Story(seed), seed, keep_trace=keep_trace)


def report_of(story: Story, seed: int, *, keep_trace: bool) -> Report:
    report = Report(seed, changes=story.changes)
    world = story.cluster.world
    if keep_trace:
        world.trace = deque(world.trace)
    try:
        story.tell()
    except Exception as error:  # whatever it is, the seed shows it
        report.failure = str(error) if isinstance(error, Violation) else f"{type(error).__name__}: {error}"
        report.where = "" if isinstance(error, Violation) else traceback.format_exc()
    report.steps, report.confirmed, report.trace = (
        world.steps,
        sum(story.confirmed.values()),
        list(world.trace),
    )
    return report
