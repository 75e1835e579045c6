"""What goes wrong in a run: each kind is a method, drawn by the seed's own weights."""

import random
from typing import TYPE_CHECKING

from cluster.repair import start
from cluster.repair.decision import Step
from cluster.replication.envelope import Health
from tests.node.parts import groups_of, peers_of, set_shortage
from tests.sim.disk import Copy
from tests.sim.faults.budget import FaultBudget
from tests.sim.faults.disks import DiskFaults
from tests.sim.faults.members import MemberFaults
from tests.sim.faults.slowness import Slowness
from tests.sim.world import LinkRules, SimNode

if TYPE_CHECKING:
    from tests.sim.run import Run

DAMAGE_MS_MAX = 1_000
RESTART_MS = (0, 5, 50, 300, 1_200)
SLOW_PAUSES_MS = (60, 250, 700)


class Faults:
    """Something goes wrong every few virtual milliseconds until `stop`."""

    def __init__(self, run: Run, *, spares_stores: bool = False) -> None:
        self.run, self.world, self.rng = run, run.world, run.rng
        self.stopped = False
        self._has_power = True
        self.counts: dict[str, int] = {}
        self.copies: dict[int, Copy] = {}  # older contents of disks
        self._chance = random.Random(run.seed)  # of what happens in every seed
        self.world.on_damage = self._replace_disk
        self.budget = FaultBudget(run)
        self.members = None if run.has_fixed_members else MemberFaults(self)
        self._disks = None
        self._slowness: Slowness | None = None
        if run.is_calm:
            return
        self.world.relay_trouble = run.limits.relay_trouble
        if not spares_stores:
            self._plan_damage()
        self._disks = DiskFaults(run, self.counts)
        if "slow nodes" in run.traits:
            self._slow_down()
        weights = {kind: weight for kind, weight in run.limits.faults.items() if weight}
        self._kinds, self._weights = list(weights), list(weights.values())
        if weights:
            self._plan()

    def _slow_down(self) -> None:
        """One node, or all at once."""
        chance, nodes = random.Random(f"slowness {self.run.seed}"), list(self.world.nodes)
        slow = chance.choice((nodes, [chance.choice(nodes)]))
        self.counts["slow nodes"] = len(slow)
        self._slowness = Slowness(self.world, chance, slow, chance.choice(SLOW_PAUSES_MS))

    def _plan(self) -> None:
        self.world.after(self.rng.randint(1, 2 * self.run.limits.fault_ms), self._inject)

    def _inject(self) -> None:
        if self.stopped:
            return
        kind = self.rng.choices(self._kinds, self._weights)[0]
        self.counts[kind] = self.counts.get(kind, 0) + 1
        getattr(self, kind)(self.rng.choice(list(self.world.nodes)))
        self._plan()

    def _plan_damage(self) -> None:
        self.world.after(self._chance.randint(1, DAMAGE_MS_MAX), self._damage_rows)

    def _damage_rows(self) -> None:
        """Bits change in rows of committed entries, on one disk only."""
        if self.stopped:
            return
        sim = self._chance.choice(list(self.world.nodes.values()))
        if self.budget.can_lose(sim.id):
            for group, image in sim.disk.durable.items():
                committed = min(max(image.hard_state.commit, image.snapshot.index), image.last - 1)
                rows = sorted(index for index in {*image.log, *image.live} if index <= committed)
                for index in self._chance.sample(rows, min(len(rows), self._chance.choice((0, 1, 5, 50)))):
                    self.counts["damaged rows"] = self.counts.get("damaged rows", 0) + 1
                    sim.disk.damage(group, index)
                    self.world.damaged.add((group, index))
            self.world.note(f"n{sim.id}", "rows are damaged")
        self._check_only_replicas(sim)
        self._plan_damage()

    def _check_only_replicas(self, sim: SimNode) -> None:
        """No bit changes in these, since only a real store can be salvaged. A start must not decide to empty them."""
        model = self.run.model
        for group, image in sim.disk.durable.items():
            if group not in model.groups or (configuration := model.groups[group].configuration).outgoing:
                continue
            if {*configuration.voters, *configuration.learners} != {sim.id}:
                continue
            self.run.changes["decisions about only replicas"] += 1
            peer_count = start.count_peers(model.roster, configuration, sim.id)
            with_damaged_entry = start.StoredReplica(
                image.snapshot.index, image.hard_state.commit, [image.last]
            )
            for replica in (None, with_damaged_entry):
                if (
                    start.step_for_replica(replica, peer_count, can_rebuild_later=False)
                    is Step.REBUILD_REPLICA
                ):
                    self.run.violate(
                        "only replica emptied", f"a flipped bit would cost g{group} on n{sim.id}"
                    )

    def _later(self, delays_ms: tuple[int, ...], action: object) -> None:
        assert callable(action)
        self.world.after(self.rng.choice(delays_ms), lambda: None if self.stopped else action())

    def _plan_start(self, node: int) -> None:
        self._later(RESTART_MS, lambda: self.start(node))

    def start(self, node: int) -> None:
        """Start a node that is down."""
        is_away = not self._has_power or (self.members is not None and self.members.is_away(node))
        if node in self.world.nodes and self.world.nodes[node].process is None and not is_away:
            self.world.start(node)

    # -- processes and disks ---------------------------------------------------------------------------

    def crash(self, node: int) -> None:
        self.world.crash(node)
        self._plan_start(node)

    def crash_mid_turn(self, node: int) -> None:
        self.world.nodes[node].doom = self.rng.randint(0, 4)

    def crash_all(self, _: int) -> None:
        for node in self.world.nodes:
            self.crash(node)

    def cut_power(self) -> None:
        """All nodes crash, and stay down until `restore_power`."""
        self._has_power = False
        for node in self.world.nodes:
            self.world.crash(node)

    def restore_power(self) -> None:
        self._has_power = True
        for node in self.world.nodes:
            self._plan_start(node)

    def sync_fails(self, node: int) -> None:
        self.world.nodes[node].sync_fails = True

    def stall(self, node: int) -> None:
        sim = self.world.nodes[node]
        sim.sync_ms = self.rng.choice(((0, 2), (0, 20), (30, 300), (500, 3_000)))

    def pause(self, node: int) -> None:
        if self.world.nodes[node].process is not None:
            self.world.pause(node)
            self._later((1, 50, 400, 2_000, 6_000), lambda: self.world.resume(node))

    def low_on_disk(self, node: int) -> None:
        core = self.run.cluster.cores[node]
        self.world.note(f"n{node}", "low on disk")
        set_shortage(core, Health.LOW_ON_DISK, is_low=True)
        self._later((50, 400), lambda: set_shortage(core, Health.LOW_ON_DISK, is_low=False))

    def clock_jump(self, _: int) -> None:
        self.run.clocks.jump(self.rng.choice((-3_600_000, -500, 500, 7_000, 3_600_000)))

    def copy_disk(self, node: int) -> None:
        self.copies[node] = self.world.nodes[node].disk.copy()

    def lose_disk(self, node: int) -> None:
        """Lost, damaged or unreadable: the store says so when it is opened, or is not there."""
        if self.budget.can_lose(node):
            self.world.crash(node)
            self.run.cluster.resync(self.world.nodes[node])
            self._plan_start(node)

    def _replace_disk(self, sim: SimNode) -> None:
        """The node itself has found out that its store is of no use any more."""
        self.world.crash(sim.id)
        self.run.cluster.resync(sim)
        self.world.after(10, lambda: self.start(sim.id))  # the others have noticed by then

    def old_disk(self, node: int) -> None:
        """An older copy of the store, which looks whole; those who have met a newer one know better."""
        copy, sim = self.copies.pop(node, None), self.world.nodes[node]
        if copy is None or not self.budget.can_lose(node):
            return
        others = [core for other, core in self.run.cluster.cores.items() if other != node]
        if self._is_reached_by_all(node) and all(
            node in peers_of(core) and peers_of(core)[node].mark > copy.mark for core in others
        ):
            self.world.crash(node)
            self.world.note(f"n{node}", "comes back with an older disk", copy.mark)
            sim.disk.restore(copy)
            self.run.raft_checks.forgot(sim)
            self.start(node)

    def _is_reached_by_all(self, node: int) -> bool:
        others = [sim for sim in self.world.nodes.values() if sim.id != node]
        rules = self.world.rules
        return all(
            sim.process is not None
            and not sim.paused
            and not rules[node, sim.id].cut
            and not rules[sim.id, node].cut
            for sim in others
        )

    # -- links -----------------------------------------------------------------------------------------

    def _other(self, node: int) -> int:
        others = [other for other in self.world.nodes if other != node]
        return self.rng.choice(others) if others else 0

    def _set_rules(self, node: int, rules: LinkRules) -> None:
        other = self._other(node)
        if other:
            self.world.note(f"n{node}", "link", f"n{other}", rules)
            self.world.rules[(node, other)] = rules
            self._later((100, 500, 3_000), lambda: self._restore_link(node, other))

    def _restore_link(self, node: int, other: int) -> None:
        self.world.rules[(node, other)] = LinkRules()
        self.world.break_link(node, other)

    def lossy_link(self, node: int) -> None:
        rules = LinkRules(
            (0, self.rng.choice((1, 5, 60))),
            is_ordered=False,
            loss=self.rng.choice((0, 10, 60)),
            double=self.rng.choice((0, 20, 60)),
        )
        self._set_rules(node, rules)

    def slow_link(self, node: int) -> None:
        # Stragglers outlive the connection and the process that they were for.
        self._set_rules(
            node,
            LinkRules(self.rng.choice(((20, 20), (0, 200), (0, 3_000))), is_ordered=self.rng.random() < 0.5),
        )

    def slow_link_to(self, node: int) -> None:
        if other := self._other(node):
            self.world.note(f"n{other}", "link is slow", f"n{node}")
            self.world.rules[other, node] = LinkRules((300, 300))
            self._later((1_000, 3_000), lambda: self._restore_link(other, node))

    def small_frames_only(self, node: int) -> None:
        self._set_rules(node, LinkRules(bytes_max=400))

    def cut_one_way(self, node: int) -> None:
        self._set_rules(node, LinkRules(cut=True))

    def cut_link(self, node: int, *, is_refused: bool = False) -> None:
        """One link passes nothing in either direction, and all others work."""
        other = self._other(node)
        for a, b in ((node, other), (other, node)) if other else ():
            self.world.cut(a, b)
            if is_refused:
                self.world.refuse(a, b)
            self._later((400, 3_000, 8_000), lambda a=a, b=b: self._restore_link(a, b))

    def refuse_link(self, node: int) -> None:
        self.cut_link(node, is_refused=True)

    def cut_off(self, node: int, delays_ms: tuple[int, ...] = (50, 400, 3_000)) -> None:
        self.world.isolate(node)
        self._later(delays_ms, lambda: self.world.reconnect(node))

    def break_link(self, node: int) -> None:
        other = self._other(node)
        if other:
            self.world.break_link(node, other)

    # -- what operators and clients do -----------------------------------------------------------------

    def transfer(self, node: int) -> None:
        sim, other = self.world.nodes[node], self._other(node)
        if sim.process is None or sim.paused or not other:
            return
        for group in groups_of(self.run.cluster.cores[node]).values():
            if group.raft.is_leader:
                self.world.note(f"n{node}", "transfer", f"g{group.id}", f"to n{other}")
                group.raft.transfer_leader(other)
                group.touch()
        self.world.touched[node] = sim
        self.world.wake(sim)

    def campaign(self, node: int) -> None:
        sim = self.world.nodes[node]
        if sim.process is not None and not sim.paused:
            group = self.rng.choice(list(groups_of(self.run.cluster.cores[node]).values()))
            self.world.note(f"n{node}", "campaign", f"g{group.id}")
            group.raft.campaign()
            group.touch()
            self.world.touched[node] = sim
            self.world.wake(sim)

    def snapshot(self, node: int) -> None:
        sim = self.world.nodes[node]
        if sim.process is not None:
            self.world.note(f"n{node}", "save all")
            for group in groups_of(self.run.cluster.cores[node]).values():
                if group.applied:  # a node never requests the checkpoint of an empty replica
                    group.compactor.request()
            self.world.wake(sim)

    def client_drops(self, _: int) -> None:
        clients = list(self.run.cluster.clients.values())
        if clients:
            self.rng.choice(clients).drop()

    def client_is_slow(self, _: int) -> None:
        clients = list(self.run.cluster.clients.values())
        if clients:
            client = self.rng.choice(clients)
            client.set_writable(is_writable=False)
            self._later((5, 100, 1_000), lambda: client.set_writable(is_writable=True))

    # -- the end of it ---------------------------------------------------------------------------------

    def stop(self) -> None:
        """Nothing goes wrong any more: all links, disks and processes work."""
        self.stopped = True
        for part in (self._disks, self._slowness, self.members):
            if part is not None:
                part.stop()
        if self.run.is_calm:
            return
        world = self.world
        world.heal()
        for sim in world.machines.values():
            sim.sync_ms = (0, 5)  # a retired machine may come back
        for sim in world.nodes.values():
            self.repair(sim.id)
        for client in list(self.run.cluster.clients.values()):
            client.set_writable(is_writable=True)
        for node in world.nodes:
            for other in world.nodes:
                if node < other:
                    world.break_link(node, other)

    def repair(self, node: int) -> None:
        """A node works again."""
        sim = self.world.nodes[node]
        sim.sync_ms, sim.sync_fails, sim.doom = (0, 5), False, None
        set_shortage(self.run.cluster.cores[node], Health.LOW_ON_DISK, is_low=False)
        self.world.resume(node)
        self.start(node)


class BadTopology:
    """One fault that stays, which leaves a quorum in good health: that quorum must get on.

    Attributes:
        served: nodes at which clients must be served.
        closed: nodes that must send their clients away.
        blocked: nodes whose publishers must wait.
    """

    KINDS = (
        "down",
        "paused",
        "cut off",
        "deaf",
        "mute",
        "broken link",
        "one-way link",
        "stalled",
        "low on disk",
    )

    def __init__(self, run: Run) -> None:
        world, rng = run.world, run.rng
        run.faults.stop()
        self.kind = rng.choice(self.KINDS)
        # Where a disk was lost or damaged just before, the others are the quorum in good health.
        ill = run.faults.budget.lost() or run.faults.budget.ill()
        self.node = node = rng.choice(ill or list(world.nodes))
        if node not in world.nodes:
            self.kind = "down"
        others = [other for other in world.nodes if other != node]
        self.served, self.closed, self.blocked = others, [], []
        world.note(f"n{node}", "stays bad", self.kind)
        if self.kind == "down":
            world.crash(node)
        elif self.kind == "paused":
            world.pause(node)
        elif self.kind == "stalled":
            # Slow, not dead: it may lead, and then its own share of the work sets the pace.
            world.nodes[node].sync_ms = (300, 1_500)
        elif self.kind == "low on disk":
            set_shortage(run.cluster.cores[node], Health.LOW_ON_DISK, is_low=True)
            self.served, self.blocked = [], list(world.nodes)
        elif self.kind in ("broken link", "one-way link"):
            other = rng.choice(others)
            world.cut(node, other)
            if self.kind == "broken link":
                world.cut(other, node)
            self.served = others if ill else list(world.nodes)
        else:
            self.closed = [node]
            world.isolate(node, is_deaf=self.kind != "mute", is_mute=self.kind != "deaf")
