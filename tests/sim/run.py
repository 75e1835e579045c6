"""One run: a cluster, a mix of parts, faults and every check. Then the faults stop, and all must come to rest."""

import random
import traceback
from collections import Counter, deque
from collections.abc import Callable, Iterator, Set
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace

from cluster.membership import planner
from cluster.membership.lifecycle import BALANCE_CHECK_MS
from cluster.membership.usage import Usage
from cluster.replication.envelope import PeerProtocolError
from cluster.replication.version import FLOOR
from cluster.roster import Roster, State
from node.broker.errors import UnknownCommand
from node.broker.queues.moves.states import MoveStates
from node.broker.version import NEWEST, Behaviour
from node.message.field_types import Table
from tests.amqp_client import Received
from tests.node.parts import groups_of, handles_of, host_of, replica_at, transients_of
from tests.sim.checks import calm, relay
from tests.sim.checks.books import check_books
from tests.sim.checks.exits import ExitChecks
from tests.sim.checks.history import History, Message, Violation
from tests.sim.checks.log_model import LogModel
from tests.sim.checks.members import MemberChecks
from tests.sim.checks.memory import Weighings
from tests.sim.checks.prefetch import PrefetchChecks
from tests.sim.checks.queues import QueueChecks, audit
from tests.sim.checks.raft import RaftChecks
from tests.sim.checks.relay import RelayChecks
from tests.sim.checks.takeovers import Takeovers
from tests.sim.checks.work import WorkChecks
from tests.sim.clients.actors import Actor, Consumer, Publisher, QueueCreator
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.disk import is_deletion
from tests.sim.faults import disks as disk_faults
from tests.sim.faults.clocks import Clocks
from tests.sim.faults.injector import Faults
from tests.sim.limits import Limits
from tests.sim.page_cache import ColdDisks
from tests.sim.part import Part
from tests.sim.trace import Line
from tests.sim.world import SimNode

STALL_TIMEOUT_MS = 90_000
"""Virtual time in which a healthy cluster must come to rest, or serve a client; far more than it ever needs."""
TRAITS = {
    "calm": (7, 0),  # nothing fails while the members change
    "upgrade": (10, 9),  # each node begins with an old program, and has the new one when it starts again
    "newer command": (4, 0),  # in the end a command of a newer version comes, at which nodes must halt
    "unplaced": (3, 0),  # the faults begin while the founders still have replicas of all shards
    "idle": (8, 1),  # in the end it stays idle until the relay has dropped all that it keeps
    "cold disks": (4, 0),
    "full disks": (6, 2),
    "damage on all nodes": (6, 5),
    "processes": (4, 2),  # nodes get several
}
"""Unless a run is given its traits, it has each of which its seed, divided by the first number, leaves the second."""
MEASURED_CHANCE = 0.3
"""That a seed counts the lines of its steps and weighs its nodes. Neither changes its story, and both are costly."""
CONVERGE_MS = 20_000
REST_MS = 600
"""Longer than the pause between two passes of the planner."""
LONG_REST_MS = 2 * BALANCE_CHECK_MS
"""Long enough for the metadata leader to review the usage again."""
ELECTIONS_MAX = 30
"""Election timeouts within which a quorum in good health must serve."""


Watcher = Callable[[Consumer, Message, Received], None]


@dataclass(slots=True)
class Report:
    """What a run came to."""

    seed: int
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
    features: Set[str] = frozenset()  # those that have acted; see swarm.py
    trace: list[Line] = field(default_factory=list)


class Run:
    """One simulation of a seed. Give it its `parts`; `execute` then runs it to the end or to the first violation.

    Attributes:
        groups: of each durable queue, the one that has it. `homes` has all that have had it.
        bindings: the fanout exchange of each queue that has one.
        routes: (exchange, routing key, queues) of what any publisher may use.
        sources: the queues of dead letters that any consumer may use.
        undrained: the queues that their part empties itself.
        drains_everywhere: in the end each queue has a consumer on each node, and not just one.
        may_lack_memory: the nodes have a small limit, so the memory guard may refuse clients.
        is_measured: checks/work.py and checks/memory.py look at this run.
    """

    OLD_VERSIONS = tuple(each for each in Behaviour if FLOOR <= each < NEWEST)

    def __init__(
        self,
        seed: int,
        mode: str = "safety",
        *,
        has_fixed_members: bool = False,
        nodes: int = 0,
        replicas: int = 3,
        traits: Set[str] | None = None,
    ) -> None:
        """Args:
        mode: safety, or liveness: from half of the play on a quorum is well and must serve.
        nodes: the founders; 0: as the seed says.
        replicas: of each shard, at first.
        """
        if traits is None:
            traits = {name for name, (every, rest) in TRAITS.items() if seed % every == rest}
        self.has_fixed_members, self.traits = has_fixed_members, traits
        self.is_calm = not has_fixed_members and mode == "safety" and "calm" in traits
        self.is_upgraded, self.old_version = "upgrade" in traits and not self.is_calm, FLOOR
        self.changes: Counter[str] = Counter()  # what has happened
        self.relay_checks: RelayChecks | None = None  # only where a node can lack a replica
        self.calm_checks: calm.CalmChecks | None = None
        self.seed, self.mode = seed, mode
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
        self.node_count, self.replicas = nodes or self.node_count, replicas
        self.history = History()
        self.parts: list[Part] = []
        self.arguments: dict[str, Table] = {}
        self.uids: dict[str, int] = {}
        self.groups: dict[str, int] = {}
        self.homes: dict[str, list[int]] = {}
        self.bindings: dict[str, str] = {}
        self.routes: list[tuple[str, str, tuple[str, ...]]] = []
        self.sources: list[str] = []
        self.undrained: set[str] = set()
        self.drains_everywhere = True
        self.may_lack_memory = False
        self.is_measured = random.Random(f"measures of {seed}").random() < MEASURED_CHANCE
        self.takeovers = Takeovers()
        self.exit_checks = ExitChecks(self)  # they act only if they are among the parts
        self.replies: dict[str, str] = {}  # exclusive queues in use, by owner
        self.actors: list[Actor] = []
        self.watchers: dict[str, Watcher] = {}  # by queue: called with each delivery
        self.clocks = Clocks(self)
        self.installs = 0
        self._weighings = Weighings()
        self._in_turn: SimNode | None = None  # this step is its turn, which has checked its groups
        self._numbers = 0

    def _draw_membership(self) -> None:
        rng = random.Random(f"cluster of {self.seed}")
        self.limits.draw_membership(rng, is_calm=self.is_calm)
        self.node_count = rng.choice((3, 3, 4, 5) if self.mode == "liveness" else (1, 1, 2, 3, 3, 3, 4, 5))

    def execute(self, *, keep_trace: bool = False) -> Report:
        """Run; a violation, or an exception of the broker, ends up in the report."""
        report, work = Report(self.seed), WorkChecks()
        if self.is_calm:
            self.calm_checks = calm.CalmChecks(self)
            self.parts.insert(-1, self.calm_checks)
        with self.limits.applied(), ExitStack() as patches:
            patches.enter_context(self.takeovers.watching())
            patches.enter_context(relay.watching(self))
            if self.is_measured:
                patches.enter_context(work.watching())
            for part in self.parts:
                patches.enter_context(part.patches())
            self.cluster = SimCluster(
                self.seed,
                self.node_count,
                self.shards,
                self.limits,
                self.clocks.walls_ms,
                is_upgraded=self.is_upgraded,
                old_version=self.old_version,
                replicas=self.replicas,
            )
            self.world = self.cluster.world
            if "cold disks" in self.traits:
                self._cold = ColdDisks(
                    self.world,
                    random.Random(f"page cache of {self.seed}"),
                    has_cold_notes="tracing" in self.traits,
                )
            if keep_trace:
                self.world.trace = deque(self.world.trace)
            try:
                self._execute()
                patches.close()
                work.check()
            except Exception as error:  # whatever it is, the seed is worth keeping
                report.failure = str(error)
                if not isinstance(error, Violation):
                    report.failure = f"{type(error).__name__}: {error}"
                    report.where = traceback.format_exc()
        report.steps = self.world.steps
        report.published, report.confirmed = len(self.history.targets), len(self.history.confirmed)
        report.delivered = sum(self.history.delivered.values())
        report.faults = self.faults.counts if hasattr(self, "faults") else {}
        self.changes["cold reads"] = self._cold.misses if "cold disks" in self.traits else 0
        report.changes = +self.changes
        report.elections, report.installs = len(self.raft_checks.leaders), self.installs
        report.trace = list(self.world.trace)
        return report

    def _execute(self) -> None:
        self._watch()
        self._declare()
        for part in self.parts:
            part.prepare()
        for part in self.parts:
            self.actors += part.cast()
        for part in self.parts:
            part.begin()
        self.faults = Faults(self, spares_stores="spared stores" in self.traits)
        for part in self.parts:
            part.play()
        self._quiesce()
        for part in reversed(self.parts):
            part.conclude()

    # -- for the parts ---------------------------------------------------------------------------------

    @property
    def is_failing(self) -> bool:
        """Whether the faults have begun, and not stopped."""
        return hasattr(self, "faults") and not self.faults.stopped

    @property
    def service_ms_max(self) -> int:
        """Within this time, a quorum in good health must serve."""
        return ELECTIONS_MAX * 2 * self.limits.election_ticks * 50 + self.limits.silent_ms_max + 5_000

    def expects_refusal(self, text: str) -> bool:
        return self.may_lack_memory and "low on memory" in text

    def stays(self, node: int) -> bool:
        return node in self.model.roster.ids(State.ACTIVE)

    def wait(self, ms: int) -> None:
        self.world.run(until_ms=self.world.now_ms + ms)

    def until(self, holds: Callable[[], bool], what: str, limit_ms: int = STALL_TIMEOUT_MS) -> None:
        deadline = self.world.now_ms + limit_ms
        while not holds():
            if self.world.now_ms >= deadline:
                raise Violation("no progress", f"{what} within {limit_ms} ms")
            self.wait(50)

    @contextmanager
    def step_of_its_own(self) -> Iterator[None]:
        """What is done to the world between two actions of its heap is checked like one of them."""
        yield
        for check in self.world.on_step:
            check()
        self.world.touched.clear()

    # -- checks ----------------------------------------------------------------------------------------

    def _watch(self) -> None:
        self.model = LogModel(self.world, self.cluster.first_roster)
        self.raft_checks = RaftChecks(self.world, self.model)
        self.prefetch_checks = PrefetchChecks(self.cluster)
        self.queue_checks = QueueChecks(self.model, self.prefetch_checks)
        self.history.is_known = self._is_known
        self.history.is_taken_over = self._is_taken_over
        self.member_checks = MemberChecks(self)
        self.cluster.on_resync.append(self.raft_checks.forgot)
        world = self.world
        world.on_step.append(self._check_touched)
        if self.is_measured:
            world.on_step.append(self._weigh)
        world.on_send.append(self.raft_checks.sent)
        world.on_crash.append(self.raft_checks.crashed)
        # Runs before clients and gateways see a turn: whatever they receive must be known to be committed.
        world.on_flush.append(self._check_turn)
        if self.node_count > self.replicas or not self.has_fixed_members:
            self.relay_checks = RelayChecks(self)
        world.on_flush.append(self.queue_checks.note_entries)
        world.on_turn.insert(0, self._count_installs)
        world.on_turn.insert(0, self.queue_checks.check_trims)
        world.on_turn.insert(0, self._observe_replicas)
        world.on_crash.append(lambda _: self.changes.update(crashes=self.is_failing))
        self.cluster.on_resync.append(lambda _: self.changes.update(resyncs=1))
        self._node_checks = [
            part.check_node for part in self.parts if type(part).check_node is not Part.check_node
        ]
        for part in self.parts:
            part.watch()

    def _is_known(self, queue: str, message: Message) -> bool:
        return any(self.model.has_message(gid, message) for gid in self.homes[queue])

    def _is_taken_over(self, queue: str, message: Message) -> bool:
        if queue not in self.groups or self.arguments[queue].get("x-single-active-consumer"):
            return False
        places = [place for gid in self.homes[queue] for place in self.model.groups[gid].places_of(message)]
        return self.takeovers.has(self.uids[queue], places)

    def _count_installs(self, _: SimNode, turn: object) -> None:
        for write in turn.writes:  # type: ignore[attr-defined]
            self.installs += write.install is not None and not is_deletion(write)
            self.changes["deleted replicas"] += is_deletion(write)

    def _observe_replicas(self, sim: SimNode, turn: object) -> None:
        """The replicas compare themselves; on disks that work they never differ."""
        for found in turn.divergences:  # type: ignore[attr-defined]
            raise Violation("replicas differ", f"n{sim.id} finds {found}")

    def _check_turn(self, sim: SimNode, _turn: object) -> None:
        self._check_node(sim)
        self._in_turn = sim

    def _check_touched(self) -> None:
        for sim in self.world.touched.values():
            self._check_node(sim)
        self._in_turn = None

    def _weigh(self) -> None:
        if self.world.steps >= self._weighings.due_step:
            running = [
                self.cluster.cores[sim.id] for sim in self.world.nodes.values() if sim.process is not None
            ]
            self._weighings.weigh_next(self.world.steps, running)

    def _check_node(self, sim: SimNode) -> None:
        if sim.process is None:
            return
        if sim is not self._in_turn:
            self._check_groups(sim)
        for check in self._node_checks:
            check(sim)

    def _check_groups(self, sim: SimNode) -> None:
        core = self.cluster.cores[sim.id]
        transient = transients_of(core).own
        self.clocks.check(transient.id, transient.time.last_ts)
        for group in groups_of(core).values():
            if group.is_quiescent and not (group.is_settled() or sim.disk.is_full or group.raft.log.damaged):
                raise Violation("work without ticks", f"group {group.id} is quiescent on n{sim.id}")
            if self.raft_checks.check(sim, group):
                self.queue_checks.check(sim, group)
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
        epoch = handles_of(self.cluster.cores[client.node])[group].pipeline.epoch
        return self.model.is_current(group, client.node, epoch)

    def new_number(self) -> int:
        """A number never used before in this run."""
        self._numbers += 1
        return self._numbers

    # -- the start -------------------------------------------------------------------------------------

    def _declare(self) -> None:
        """Before anything goes wrong: the queues whose routes never change, declared on various nodes."""
        queues = self.arguments
        for part in self.parts:
            queues |= part.queues()

        def has_leaders() -> bool:
            return all(
                any(handles_of(core)[group].leads for core in self.cluster.cores.values())
                for group in range(self.shards + 1)
            )

        self.until(has_leaders, "leaders are elected")
        if self.node_count > self.replicas and "unplaced" not in self.traits and not self.is_upgraded:
            self.until(self.cluster.is_placed, "the founders shed their surplus copies")
        creators = [QueueCreator(self, name, arguments) for name, arguments in queues.items()]
        self.until(lambda: all(creator.is_done for creator in creators), "the queues are declared")
        cores = self.cluster.cores
        known = self.model.groups[0]
        self.until(lambda: all(replica_at(c, 0).applied == known.commit for c in cores.values()), "all know")
        for name in queues:
            record = cores[1].metadata.topology.queue("/", name)
            assert record is not None
            self.uids[name], self.groups[name], self.homes[name] = record.uid, record.group, [record.group]

    # -- the end ---------------------------------------------------------------------------------------

    def calm_down(self) -> None:
        with self.step_of_its_own():
            for actor in self.actors:
                if isinstance(actor, Publisher):
                    actor.stop()
            for part in self.parts:
                part.calm_down()

    def _quiesce(self) -> None:
        with self.step_of_its_own():
            self.clocks.set_right()
            self.faults.stop()
            self.limits.allow_lags()
        self.wait(300)
        for node in list(self.world.nodes):
            # Its crash was scheduled before the faults stopped, and came after.
            with self.step_of_its_own():
                self.faults.repair(node)
        self.calm_down()
        for part in reversed(self.parts):
            part.settle()
        with self.step_of_its_own():
            if self.calm_checks is not None:
                self.calm_checks.stop()
            for actor in self.actors:
                actor.stop()
        self._converge()
        at_rest = self.model.roster
        for part in reversed(self.parts):
            part.finish()
        self._drain()
        self.history.check_lost()
        self.history.check_dead_letters()
        for part in reversed(self.parts):
            part.check()
        self.until(self._is_quiescent, "nothing is left of the clients")
        for node, core in self.cluster.cores.items():
            for machine in core.queues.values():
                audit(f"n{node}", machine)
            for group in groups_of(core).values():
                self.queue_checks.compare(node, group)
        check_books(self)
        self._check_relay()
        if not self.has_fixed_members and self.model.roster != at_rest:
            self._check_late_plan(at_rest)
        if "newer command" in self.traits:
            self._submit_newer()

    def _check_late_plan(self, before: Roster) -> None:
        """Only the reports of usage may explain a plan that follows the rest. After it, the roster rests for good.

        Shards are gathered on fewer copysets only once they are known to be small, and the metadata leader reviews
        the reports only every `BALANCE_CHECK_MS`. To wait for that in every run would double its cost.
        """
        self.changes["late plans"] += 1
        voting = {gid: placement.voters for gid, placement in enumerate(before.placements)}
        planned = replace(before, placements=planner.plan(before, before.members, voting))
        if (
            planner.add_and_regroup_shards(planned, voting, Usage()) != before
            or self.model.roster.members != before.members
        ):
            raise Violation("no rest", f"no report explains what follows revision {before.revision}")
        self._converge()
        at_rest = self.model.roster
        self.wait(LONG_REST_MS)
        if self.model.roster != at_rest:
            raise Violation("no rest", f"revision {self.model.roster.revision} follows {at_rest.revision}")

    def _check_relay(self) -> None:
        if (checks := self.relay_checks) is not None:
            self.until(lambda: not checks.missing(), f"all effects arrive ({checks.missing()})", CONVERGE_MS)
            if "idle" in self.traits:
                checks.check_idle()

    def finish_upgrade(self) -> None:
        for sim in list(self.world.nodes.values()):
            if sim.version < NEWEST:
                with self.step_of_its_own():
                    self.world.crash(sim.id)
                    self.world.start(sim.id)

    def _converge(self) -> None:
        """All changes come to their end, with every vote and lead where it belongs, and then the roster rests."""
        members, world = self.faults.members, self.world
        if members is None:
            return
        self.finish_upgrade()
        deadline_ms = world.now_ms + CONVERGE_MS
        roster, since_ms = self.model.roster, world.now_ms
        while (unsettled := self.member_checks.unsettled()) or world.now_ms - since_ms < REST_MS:
            if world.now_ms >= deadline_ms:
                raise Violation("no convergence", unsettled or "the roster keeps changing")
            members.help()
            world.run(until_ms=world.now_ms + 100)
            if unsettled or roster != self.model.roster:
                roster, since_ms = self.model.roster, world.now_ms
        self.changes["runs without a founder at the end"] = int(
            not roster.members.keys() & self.cluster.first_roster.members
        )

    def _submit_newer(self) -> None:
        """A command of a kind that this version does not know stops whoever would have to apply it."""
        core = next(iter(self.cluster.cores.values()))
        host_of(core).submit(1, (b"\xfa\0\0\0\0",))
        self.world.wake(self.world.nodes[core.node_id])
        try:
            self.world.run(until_ms=self.world.now_ms + 5_000)
        except UnknownCommand, PeerProtocolError:  # who applies it stops; who is sent it does not take it
            return
        raise Violation("newer command passed over", "nobody stopped at it")

    def _drain(self) -> None:
        """Consume until every queue is empty everywhere."""
        drains = [
            Consumer(self, f"drain-{queue}", queue, mode="drain", nodes=nodes)
            for nodes in ([(node,) for node in self.world.nodes] if self.drains_everywhere else [None])
            for queue in self.groups
            if queue not in self.undrained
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

        self.wait(200)
        self.until(is_empty, "the queues are drained")
        with self.step_of_its_own():
            for drain in drains:
                drain.stop()

    def _is_quiescent(self) -> bool:
        """All replicas have applied the same, and hold nothing for clients that are gone."""
        cores = list(self.cluster.cores.values())
        for group in self.model.groups:
            handles = [handles_of(core).get(group) for core in cores]
            if not all(handles) or len({each.applied for each in self.cluster.replicas(group).values()}) != 1:
                return False
            known = min(sim.version for sim in self.world.nodes.values())
            if any(handles_of(core)[group].version != known for core in cores):
                return False
        for core in cores:
            if core.frontend.open_requests or core.frontend.connection_count or core.frontend.pending_bytes:
                return False
            if any(each._engine.consumers.by_key or each.ended_uids() for each in core.queues.values()):
                return False
            if any(
                each._engine.sealed or each.state_of(MoveStates).incoming.by_uid
                for each in core.shards.values()
            ):
                return False
            wanted = sorted(
                record.uid for record in core.metadata.topology.queues() if record.group not in core.relayed
            )
            if wanted != sorted(uid for machine in core.shards.values() for uid in machine.queue_uids()):
                return False
        return True
