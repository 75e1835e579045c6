"""One run: a cluster, clients, faults and every check; then the faults stop and the cluster must become quiescent."""

import random
import traceback
from collections import Counter, deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace

from cluster.membership import planner
from cluster.membership.lifecycle import REVIEW_MS
from cluster.membership.usage import Usage
from cluster.replication.envelope import PeerProtocolError
from cluster.roster import Roster, State
from node.broker.errors import UnknownCommand
from node.broker.version import NEWEST
from node.message.field_types import Table
from tests.amqp_client import Received
from tests.sim.checks import calm, relay
from tests.sim.checks.history import History, Message, Violation
from tests.sim.checks.log_model import LogModel
from tests.sim.checks.members import MemberChecks
from tests.sim.checks.queues import QueueChecks, audit
from tests.sim.checks.raft import RaftChecks
from tests.sim.checks.relay import RelayChecks
from tests.sim.checks.takeovers import Takeovers
from tests.sim.clients.actors import (
    BURST_MAX,
    Actor,
    Consumer,
    Owner,
    Probe,
    Publisher,
    Purger,
    QueueCreator,
    Replier,
)
from tests.sim.clients.declarer import Declarer
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.disk import is_deletion
from tests.sim.faults import disks as disk_faults
from tests.sim.faults.clocks import Clocks
from tests.sim.faults.injector import BadTopology, Faults
from tests.sim.features import chosen
from tests.sim.limits import Limits
from tests.sim.page_cache import ColdDisks
from tests.sim.trace import Line
from tests.sim.world import SimNode

EVENTS = 2_000
STALL_TIMEOUT_MS = 90_000
"""Virtual time in which a healthy cluster must come to rest, or serve a client; far more than it ever needs."""
UPGRADE_EVERY = 10
"""Every so many seeds begin with an old program on each node, and with the new one where a node starts again."""
NEWER_EVERY = 4
"""Every so many seeds end with a command from a newer version, at which nodes must halt."""
UNPLACED_EVERY = 3
"""Every so many seeds begin their faults while the founders still have replicas of all shards."""
IDLE_EVERY = 8
"""Every so many seeds stay idle in the end until the relay has dropped all that it keeps."""
COLD_EVERY = 4
"""Every so many seeds read their entries from cold disks."""
CALM_EVERY = 7
"""Every so many seeds change their members, and have no faults."""
CHANGE_MS_PER_EVENT = 1.5
"""A run that changes its members goes by time, because a larger cluster has more events in which nothing happens."""
CONVERGE_MS = 20_000
REST_MS = 600
"""Longer than the pause between two passes of the planner."""
LONG_REST_MS = 2 * REVIEW_MS
"""Long enough for the metadata leader to review the usage again."""
ELECTIONS_MAX = 30
"""Election timeouts within which a quorum in good health must serve."""


Watcher = Callable[[Consumer, Message, Received], None]


@dataclass(slots=True)
class Report:
    """What a run came to."""

    seed: int
    events: int
    steps: int = 0
    failure: str = ""  # the name of what was violated, with its text; empty: nothing was
    where: str = ""  # the stack, where it was no Violation
    published: int = 0
    confirmed: int = 0
    delivered: int = 0
    faults: dict[str, int] = field(default_factory=dict)
    changes: Counter[str] = field(default_factory=Counter)
    elections: int = 0
    installs: int = 0
    trace: list[Line] = field(default_factory=list)


class Run:
    """One simulation of a seed. `execute` runs it to the end or to the first violation."""

    def __init__(
        self,
        seed: int,
        events: int = EVENTS,
        mode: str = "safety",
        *,
        keep_trace: bool = False,
        has_fixed_members: bool = False,
        nodes: int = 0,
    ) -> None:
        """Args:
        mode: safety, or liveness: from half of the events on a quorum is well and must serve.
        nodes: the founders; 0: as the seed says.
        """
        self.has_fixed_members = has_fixed_members
        self.is_calm = not has_fixed_members and mode == "safety" and seed % CALM_EVERY == 0
        self.is_upgraded = seed % UPGRADE_EVERY == UPGRADE_EVERY - 1 and not self.is_calm
        self.changes: Counter[str] = Counter()  # what has happened to the members
        self.relay_checks: RelayChecks | None = None  # only where a node can lack a replica
        self.calm_checks: calm.CalmChecks | None = None
        self.seed, self.events, self.mode = seed, events, mode
        self.rng = rng = random.Random(seed)
        self.limits = Limits.drawn(rng)
        self.limits.constants += disk_faults.CONSTANTS
        if mode == "liveness":
            # A refused batch is offered again a second later: with a small bound nothing would tell slow from stuck.
            self.limits.raft["uncommitted_bytes_max"] = 64 << 20
        self.node_count = (
            (3, 4, 3, 3, 5)[seed % 5] if mode == "liveness" else rng.choice((3, 3, 3, 3, 4, 4, 5, 1))
        )
        self.shards = rng.choice((1, 2, 3))
        if not has_fixed_members:
            self._draw_membership()
        self.node_count = nodes or self.node_count
        self.history = History()
        self.groups: dict[str, int] = {}  # group of each durable queue
        self.takeovers = Takeovers()
        self._shared_uids: dict[str, int] = {}  # of durable queues whose consumers may work side by side
        self.replies: dict[str, str] = {}  # exclusive queues in use, by owner
        self.actors: list[Actor] = []
        self.watchers: dict[str, Watcher] = {}  # by queue: called with each delivery
        self.features = chosen(self)
        self.clocks = Clocks(self)
        self.installs = 0
        self._numbers = 0
        self._keep_trace = keep_trace

    def _draw_membership(self) -> None:
        rng = random.Random(f"cluster of {self.seed}")
        self.limits.draw_membership(rng, is_calm=self.is_calm)
        self.node_count = rng.choice((3, 3, 4, 5) if self.mode == "liveness" else (1, 1, 2, 3, 3, 3, 4, 5))

    def execute(self) -> Report:
        """Run; a violation, or an exception of the broker, ends up in the report."""
        report = Report(self.seed, self.events)
        with self.limits.applied(), self.takeovers.watching(), relay.watching(self):
            self.cluster = SimCluster(
                self.seed,
                self.node_count,
                self.shards,
                self.limits,
                self.clocks.walls_ms,
                is_upgraded=self.is_upgraded,
            )
            self.world = self.cluster.world
            if self.seed % COLD_EVERY == 0:
                ColdDisks(self.world, random.Random(f"page cache of {self.seed}"))
            if self._keep_trace:
                self.world.trace = deque(self.world.trace)
            try:
                self._execute()
            except Exception as error:  # whatever it is, the seed is worth keeping
                report.failure = str(error)
                if not isinstance(error, Violation):
                    report.failure = f"{type(error).__name__}: {error}"
                    report.where = traceback.format_exc()
        report.steps = self.world.steps
        report.published, report.confirmed = len(self.history.targets), len(self.history.confirmed)
        report.delivered = sum(self.history.delivered.values())
        report.faults = self.faults.counts if hasattr(self, "faults") else {}
        report.changes = +self.changes
        report.elections, report.installs = len(self.raft_checks.leaders), self.installs
        report.trace = list(self.world.trace)
        return report

    def _execute(self) -> None:
        self._watch()
        self._declare()
        self._create_clients()
        self.faults = Faults(self)
        if self.mode == "liveness":
            self._play(self.events // 2)
            with self._step_of_its_own():
                topology = BadTopology(self)
            self._play(self.events - self.events // 2)
            self._demand_service(topology)
        else:
            self._play(self.events)
        self._quiesce()

    def _play(self, events: int) -> None:
        if self.has_fixed_members:
            self.world.run(steps=events)
        else:
            self.world.run(until_ms=self.world.now_ms + int(events * CHANGE_MS_PER_EVENT))

    @contextmanager
    def _step_of_its_own(self) -> Iterator[None]:
        """What is done to the world between two actions of its heap is checked like one of them."""
        yield
        for check in self.world.on_step:
            check()
        self.world.touched.clear()

    # -- checks ----------------------------------------------------------------------------------------

    def _watch(self) -> None:
        self.model = LogModel(self.world, self.cluster.first_roster)
        self.raft_checks = RaftChecks(self.world, self.model)
        self.queue_checks = QueueChecks(self.model)
        self.history.is_known = lambda queue, message: self.model.has_message(self.groups[queue], message)
        self.history.is_taken_over = self._is_taken_over
        self.member_checks = MemberChecks(self)
        self.cluster.on_resync.append(self.raft_checks.forgot)
        world = self.world
        world.on_step.append(self._check_touched)
        world.on_send.append(self.raft_checks.sent)
        world.on_crash.append(self.raft_checks.crashed)
        # Runs before clients and gateways see a turn: whatever they receive must be known to be committed.
        world.on_flush.append(lambda sim, turn: self._check_node(sim))
        if self.node_count > 3 or not self.has_fixed_members:
            self.relay_checks = RelayChecks(self)
        world.on_turn.insert(0, self._count_installs)
        world.on_turn.insert(0, self.queue_checks.check_trims)
        world.on_turn.insert(0, self._observe_replicas)

    def _is_taken_over(self, queue: str, message: Message) -> bool:
        uid = self._shared_uids.get(queue)
        return uid is not None and self.takeovers.has(
            uid, self.model.groups[self.groups[queue]].messages[message]
        )

    def _count_installs(self, _: SimNode, turn: object) -> None:
        for write in turn.writes:  # type: ignore[attr-defined]
            self.installs += write.install is not None and not is_deletion(write)
            self.changes["deleted replicas"] += is_deletion(write)

    def _observe_replicas(self, sim: SimNode, turn: object) -> None:
        """The replicas compare themselves; on disks that work they never differ."""
        for found in turn.divergences:  # type: ignore[attr-defined]
            raise Violation("replicas differ", f"n{sim.id} finds {found}")

    def _check_touched(self) -> None:
        for sim in self.world.touched.values():
            self._check_node(sim)

    def _check_node(self, sim: SimNode) -> None:
        if sim.process is None:
            return
        core = self.cluster.cores[sim.id]
        for group in core.host.groups.values():
            if group.is_quiescent and not (group.is_settled() or sim.disk.is_full or group.raft.log.damaged):
                raise Violation("work without ticks", f"group {group.id} is quiescent on n{sim.id}")
            if self.raft_checks.check(sim, group):
                self.queue_checks.check(sim, core, group)
                if self.relay_checks is not None:
                    self.relay_checks.check(sim, group)
                self.member_checks.check_term(sim, group)
                self.clocks.check(group.id, self.model.groups[group.id].ts)

    def violate(self, name: str, text: str) -> None:
        """A client saw what must not be."""
        raise Violation(name, text)

    def is_current(self, client: SimClient, group: int) -> bool:
        """Whether the group has not declared the client's node gone."""
        if group == 0:
            return True
        epoch = self.cluster.cores[client.node].host.handles[group].pipeline.epoch
        return self.model.is_current(group, client.node, epoch)

    def new_number(self) -> int:
        """A number never used before in this run."""
        self._numbers += 1
        return self._numbers

    # -- the play --------------------------------------------------------------------------------------

    def _until(self, holds: Callable[[], bool], what: str, limit_ms: int = STALL_TIMEOUT_MS) -> None:
        deadline = self.world.now_ms + limit_ms
        while not holds():
            if self.world.now_ms >= deadline:
                raise Violation("no progress", f"{what} within {limit_ms} ms")
            self.world.run(until_ms=self.world.now_ms + 50)

    def _declare(self) -> None:
        """Before anything goes wrong: the queues whose routes never change, declared on various nodes."""
        queues = self._queues()
        for feature in self.features:
            queues |= feature.queues()
        if self.is_calm:
            queues[calm.QUEUE] = {}

        def has_leaders() -> bool:
            return all(
                any(core.host.handles[group].leads for core in self.cluster.cores.values())
                for group in range(self.shards + 1)
            )

        self._until(has_leaders, "leaders are elected")
        if self.node_count > 3 and self.seed % UNPLACED_EVERY and not self.is_upgraded:
            self._until(self.cluster.is_placed, "the founders shed their surplus copies")
        creators = [QueueCreator(self, name, arguments) for name, arguments in queues.items()]
        self._until(lambda: all(creator.is_done for creator in creators), "the queues are declared")
        cores = self.cluster.cores
        known = self.model.groups[0]
        self._until(lambda: all(c.host.groups[0].applied == known.commit for c in cores.values()), "all know")
        for name, arguments in queues.items():
            record = cores[1].metadata.topology.queue("/", name)
            assert record is not None
            self.groups[name] = record.group
            if not arguments.get("x-single-active-consumer"):
                self._shared_uids[name] = record.uid

    def _queues(self) -> dict[str, Table]:
        return {name: {} for name in self._queue_names()}

    def _queue_names(self) -> tuple[str, ...]:
        return ("q0", "q1", "q2", "f0", "f1", "n0", "p0")

    def routes(self) -> list[tuple[str, str, tuple[str, ...]]]:
        """(exchange, routing key, queues) of what publishers may use."""
        direct = [("", name, (name,)) for name in ("q0", "q1", "q2", "n0")]
        # f0 is reached in two ways: a burst that takes both may not be sorted as a whole.
        return [*direct, ("", "f0", ("f0",)), ("fan", "", ("f0", "f1"))]

    def _create_clients(self) -> None:
        routes, rng = self.routes(), self.rng
        self.history.may_lose["n0"] = None
        for number in range(rng.choice((1, 2, 3))):
            self.actors.append(Publisher(self, f"publisher{number}", routes))
        for queue in ("q0", "q1", "f0", "f1"):
            for _ in range(rng.choice((0, 1, 2))):
                self.actors.append(Consumer(self, f"consumer-{queue}", queue))
        self.actors.append(Consumer(self, "taker-n0", "n0", mode="no_ack"))
        self.actors.append(Consumer(self, "getter-q2", "q2", mode="get"))
        self.actors.append(Purger(self, "purger", "p0"))
        if rng.random() < 0.6:
            self.actors += [Owner(self, "owner"), Replier(self, "replier")]
        if rng.random() < 0.6:
            self.actors.append(Declarer(self, "declarer"))
        if self.mode == "liveness":
            # The others leave a node that keeps them waiting. These are still there when it comes back.
            self.actors += [
                Consumer(self, f"steady{n}", "f1", mode="drain", nodes=(n,)) for n in self.world.nodes
            ]
        for feature in self.features:
            self.actors += feature.cast()
        if self.is_calm:
            self.calm_checks = calm.CalmChecks(self)
            self.actors += self.calm_checks.clients()

    # -- liveness --------------------------------------------------------------------------------------

    def _demand_service(self, topology: BadTopology) -> None:
        """In a bad topology that stays, every node of the healthy quorum serves its clients in time."""
        with self._step_of_its_own():
            # Others wait before the probes in the same streams: with small bounds, longer than any limit.
            for actor in self.actors:
                if isinstance(actor, Publisher):
                    actor.stop()
        limit_ms = ELECTIONS_MAX * 2 * self.limits.election_ticks * 50 + self.limits.silent_ms_max + 5_000
        wanted = [(node, route) for node in topology.served for route in self.routes()]
        # While the members change, a cluster is larger and its clients are slower: all probes go at once.
        for batch in [[each] for each in wanted] if self.has_fixed_members else [wanted]:
            probes = [Probe(self, node, route) for node, route in batch]
            self.actors += probes
            deadline_ms = self.world.now_ms + limit_ms
            for probe in probes:
                self._until(
                    lambda probe=probe: probe.confirms > 0 or not self._stays(probe.node),  # type: ignore[misc]
                    f"({topology.kind} n{topology.node}) n{probe.node} confirms for {probe.routes[0][2]}",
                    deadline_ms - self.world.now_ms,
                )
                probe.stop()
        for node in topology.closed:
            self._demand_closing(topology, node)
        for node in topology.blocked:
            self._demand_blocking(topology, node)

    def _stays(self, node: int) -> bool:
        return node in self.model.roster.ids(State.ACTIVE)

    def _has_shards(self, node: int) -> bool:
        return self._stays(node) and any(node in shard.voters for shard in self.model.roster.placements[1:])

    def _demand_closing(self, topology: BadTopology, node: int) -> None:
        """A node that is cut off lets no client wait."""
        if node not in self.world.nodes:
            return
        client = SimClient(self.cluster, node)
        self._until(
            lambda: not client.is_open,
            f"({topology.kind} n{node}) its client is sent away",
            2 * self.limits.silent_ms_max + 1_000,
        )

    def _demand_blocking(self, topology: BadTopology, node: int) -> None:
        """While a shard is placed on a node that is low on disk, a publisher gets in only what is read at once."""
        was_needed = self._has_shards(topology.node) and self._stays(node)
        self.world.run(until_ms=self.world.now_ms + 300)
        probe = Publisher(self, f"probe{node}", self.routes()[:1], (node,))
        self.actors.append(probe)
        self.world.run(until_ms=self.world.now_ms + 1_000)
        probe.stop()
        # It may have resynced meanwhile. The cluster does not wait for a node that joins, leaves or is evacuated.
        is_needed = was_needed and self._has_shards(topology.node)
        is_low = is_needed and self.cluster.cores[topology.node].host.health.shortage
        if is_low and probe.confirms > BURST_MAX * probe.connections:
            raise Violation(
                "not blocked", f"n{node} confirmed {probe.confirms} while n{topology.node} was low"
            )

    # -- the end ---------------------------------------------------------------------------------------

    def _quiesce(self) -> None:
        with self._step_of_its_own():
            self.clocks.set_right()
            self.faults.stop()
        self.world.run(until_ms=self.world.now_ms + 300)
        for node in list(self.world.nodes):
            # Its crash was scheduled before the faults stopped, and came after.
            with self._step_of_its_own():
                self.faults.repair(node)
        self._check_exclusive_queues()
        with self._step_of_its_own():
            if self.calm_checks is not None:
                self.calm_checks.stop()
            for actor in self.actors:
                actor.stop()
        self._converge()
        at_rest = self.model.roster
        left = self._drain()
        self.history.check_lost()
        self.history.check_purges(left)
        self.history.check_dead_letters()
        for feature in self.features:
            feature.check()
        self._until(self._is_quiescent, "nothing is left of the clients")
        for node, core in self.cluster.cores.items():
            for machine in core.queues.values():
                audit(f"n{node}", machine)
        self._check_relay()
        if not self.has_fixed_members and self.model.roster != at_rest:
            self._check_late_plan(at_rest)
        if self.seed % NEWER_EVERY == 0:
            self._submit_newer()

    def _check_late_plan(self, before: Roster) -> None:
        """Only the reports of usage may explain a plan that follows the rest. After it, the roster rests for good.

        Shards are gathered on fewer copysets only once they are known to be small, and the metadata leader reviews
        the reports only every `REVIEW_MS`. To wait for that in every run would double its cost.
        """
        self.changes["late plans"] += 1
        voting = {gid: placement.voters for gid, placement in enumerate(before.placements)}
        planned = replace(before, placements=planner.plan(before, before.members, voting))
        if planner.refine(planned, voting, Usage()) != before or self.model.roster.members != before.members:
            raise Violation("no rest", f"no report explains what follows revision {before.revision}")
        self._converge()
        at_rest = self.model.roster
        self.world.run(until_ms=self.world.now_ms + LONG_REST_MS)
        if self.model.roster != at_rest:
            raise Violation("no rest", f"revision {self.model.roster.revision} follows {at_rest.revision}")

    def _check_relay(self) -> None:
        if (checks := self.relay_checks) is not None:
            self._until(lambda: not checks.missing(), f"all effects arrive ({checks.missing()})", CONVERGE_MS)
            if self.seed % IDLE_EVERY == 1:
                checks.check_idle()

    def _converge(self) -> None:
        """All changes come to their end, with every vote and lead where it belongs, and then the roster rests."""
        members, world = self.faults.members, self.world
        if members is None:
            return
        for sim in list(world.nodes.values()):
            if sim.version < NEWEST:
                with self._step_of_its_own():
                    world.crash(sim.id)
                    world.start(sim.id)
        deadline_ms = world.now_ms + CONVERGE_MS
        roster, since_ms = self.model.roster, world.now_ms
        while (unsettled := self.member_checks.unsettled()) or world.now_ms - since_ms < REST_MS:
            if world.now_ms >= deadline_ms:
                raise Violation("no convergence", unsettled or "the roster keeps changing")
            members.help()
            world.run(until_ms=world.now_ms + 100)
            if unsettled or roster != self.model.roster:
                roster, since_ms = self.model.roster, world.now_ms
        self.changes["runs without a founder at the end"] += (
            not roster.members.keys() & self.cluster.first_roster.members
        )

    def _submit_newer(self) -> None:
        """A command of a kind that this version does not know stops whoever would have to apply it."""
        core = next(iter(self.cluster.cores.values()))
        core.host.submit(1, (b"\xfa\0\0\0\0",))
        self.world.wake(self.world.nodes[core.node_id])
        try:
            self.world.run(until_ms=self.world.now_ms + 5_000)
        except (UnknownCommand, PeerProtocolError):  # who applies it stops; who is sent it does not take it
            return
        raise Violation("newer command passed over", "nobody stopped at it")

    def _check_exclusive_queues(self) -> None:
        """What was confirmed for a queue whose owner is still connected has reached the owner."""

        def missing() -> list[tuple[str, Message]]:
            open_queues = {
                queue
                for actor in self.actors
                if isinstance(actor, Owner)
                for queue, client in actor.lives
                if client.is_open
            }
            return [
                (queue, message)
                for message in self.history.confirmed
                for queue in self.history.targets[message]
                if queue in open_queues and (queue, message) not in self.history.delivered
            ]

        for _ in range(40):
            if not missing():
                return
            self.world.run(until_ms=self.world.now_ms + 50)
        raise Violation("lost", f"exclusive queues: {missing()[:5]}")

    def _to_drain(self) -> list[str]:
        return list(self.groups)

    def _drain(self) -> dict[str, int]:
        """Consume from every node until every queue is empty everywhere; returns what was found of each."""
        before = set(self.history.acked)
        drains = [
            Consumer(self, f"drain{node}-{queue}", queue, mode="drain", nodes=(node,))
            for node in self.world.nodes
            for queue in self._to_drain()
        ]

        def is_empty() -> bool:
            for group, model in self.model.groups.items():
                cores = self.cluster.replicas(group).values()
                # After a restart of all a replica shows what is committed only when somebody leads again.
                if any(core.applied < model.commit for core in cores) or not any(
                    core.leads for core in cores
                ):
                    return False
            for queue, group in self.groups.items():
                for core in self.cluster.cores.values():
                    record = core.metadata.topology.queue("/", queue)
                    if record is None:
                        return False
                    machine = core.shards.get(group)
                    if machine and (sum(machine.counts(record.uid)[:2]) or sum(machine.waiting(record.uid))):
                        return False
            return not any(core.frontend.pending_bytes for core in self.cluster.cores.values())

        self.world.run(until_ms=self.world.now_ms + 200)
        self._until(is_empty, "the queues are drained")
        with self._step_of_its_own():
            for drain in drains:
                drain.stop()
        found: dict[str, int] = {}
        for queue, message in self.history.acked:
            if (queue, message) not in before:
                found[queue] = found.get(queue, 0) + 1
        return found

    def _is_quiescent(self) -> bool:
        """All replicas have applied the same, and hold nothing for clients that are gone."""
        cores = list(self.cluster.cores.values())
        for group in self.model.groups:
            handles = [core.host.handles.get(group) for core in cores]
            if not all(handles) or len({each.applied for each in self.cluster.replicas(group).values()}) != 1:
                return False
            known = min(sim.version for sim in self.world.nodes.values())
            if any(core.host.handles[group].version != known for core in cores):
                return False
        for core in cores:
            if core.frontend.open_requests or core.frontend.connection_count or core.frontend.pending_bytes:
                return False
            if any(each._engine.consumers.by_key or each.ended_uids() for each in core.queues.values()):
                return False
            wanted = sorted(
                record.uid for record in core.metadata.topology.queues() if record.group not in core.relayed
            )
            if wanted != sorted(uid for machine in core.shards.values() for uid in machine.queue_uids()):
                return False
        return True
