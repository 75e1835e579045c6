"""Damage on several nodes at once, beside lost disks. Each group keeps enough for a repair, and must get it.

This part also stands in for the shells that find damage: the scrubber and the start. Like them, it leaves each
decision to cluster/repair/.

In a run with full disks, a replaced store stays in quarantine, and its successor has no room until that is deleted.
"""

import random
import sys
from functools import partial

from cluster.membership.placement import first_configuration_of
from cluster.raft import catch_up_throttle
from cluster.repair import start, terms
from cluster.repair.decision import Copy, Step
from cluster.replication.turn import Turn
from cluster.types import METADATA_GROUP
from tests.node.parts import groups_of, health_of, host_of
from tests.sim.checks.history import Violation
from tests.sim.disk import Damaged, GroupImage
from tests.sim.part import Part
from tests.sim.world import SimNode

SCRUB_MS = (300, 2_000)
"""Between two passes. With the longer time, a reader mostly finds the damage first."""
REPAIR_MS_MAX = 40_000


class Damage(Part):
    """Strikes whenever all stores are whole. No other fault may end a process: a start can cost a damaged replica."""

    def begin(self) -> None:
        run = self.run
        self._chance = random.Random(f"damage of {run.seed}")
        self._sims = list(run.world.nodes.values())
        self._strikes = run.seed
        self._scrub_ms = self._chance.choice(SCRUB_MS)
        self._broken_stores: set[int] = set()  # the nodes whose damage no write removes
        self._crowded: dict[int, dict[int, Copy]] = {}  # by node without room: its peers' scrubs since then
        self._waiting_groups: dict[int, set[int]] = {}  # of such a node's process, as of its last turn
        self._is_settled = False
        run.world.on_turn.append(self._on_turn)

    def play(self) -> None:
        world = self.run.world
        world.on_damage = self._rebuild_replica
        world.after(0, self._strike)
        world.after(self._scrub_ms, self._scrub)

    def settle(self) -> None:
        self.run.until(self._is_whole, "all damage is repaired", REPAIR_MS_MAX)
        self._is_settled = True

    def _is_whole(self) -> bool:
        is_down = any(sim.process is None for sim in self._sims)
        return not (is_down or self._broken_stores or self._crowded or self.run.faults.budget.ill())

    # -- faults ----------------------------------------------------------------------------------------

    def _strike(self) -> None:
        if not self.run.is_failing:
            return
        if self._is_whole():
            kinds = (
                self._beside_lost_disk,
                self._on_stopped_nodes,
                self._in_same_entries,
                self._in_two_stores,
            )
            kinds[self._strikes % len(kinds)](*self._chance.sample(self._sims, 3))
            self._strikes += 1
        self.run.world.after(self._chance.randint(1, 300), self._strike)

    def _beside_lost_disk(self, lost: SimNode, worse: SimNode, other: SimNode) -> None:
        self.run.changes["damage beside a lost disk"] += 1
        for sim in (worse, other):
            for group in sim.disk.durable:
                if self._chance.random() < 0.7:
                    sim.disk.damage_checkpoint(group)
        for group, image in worse.disk.durable.items():
            self._damage_entries(worse, group, min(_committed(image), _committed(other.disk.durable[group])))
        self._replace_store(lost)

    def _on_stopped_nodes(self, *sims: SimNode) -> None:
        """Each group is hit on one node, anywhere."""
        self.run.changes["damage on stopped nodes"] += 1
        for sim in sims:
            self.run.world.crash(sim.id)
        for group in self.run.model.groups:
            sim = self._chance.choice(sims)
            if self._chance.random() < 0.2:
                sim.disk.damage_checkpoint(group)
            image = sim.disk.durable[group]
            self._damage_entries(sim, group, image.last)
            for index, _ in _term_starts(image):
                if self._chance.random() < 0.3:
                    self._damage_entry(sim, group, index)
        for sim in sims:
            self._restart(sim, can_rebuild_later=self._chance.random() < 0.8)

    def _in_same_entries(self, whole: SimNode, *sims: SimNode) -> None:
        """Two nodes must apply some entries again, of which the third has only the effect."""
        for sim in sims:
            self.run.world.crash(sim.id)
        for group, replica in groups_of(self.run.cluster.cores[whole.id]).items():
            images, live = [sim.disk.durable[group] for sim in sims], replica.machine.live()
            first = max(image.snapshot.index for image in images) + 1
            fitting = [
                index
                for index in range(first, min(replica.applied, *map(_committed, images)))
                if index not in live and images[0].term(index - 1) == images[0].term(index + 1)
            ]
            for index in self._chance.sample(fitting, min(len(fitting), self._chance.choice((1, 1, 3)))):
                self.run.changes["entries damaged on all nodes"] += 1
                for sim in (whole, *sims):
                    if index in sim.disk.images[group].log:
                        self._damage_entry(sim, group, index)
        for sim in sims:
            self._restart(sim)

    def _in_two_stores(self, other: SimNode, *sims: SimNode) -> None:
        self.run.changes["damage in two stores"] += 1
        self._broken_stores |= {sim.id for sim in sims}
        other.disk.damage_checkpoint(self._chance.choice(list(other.disk.durable)))

    def _damage_entries(self, sim: SimNode, group: int, last: int) -> None:
        image = sim.disk.images[group]
        rows = sorted(index for index in {*image.log, *image.live} if index <= last)
        for index in self._chance.sample(rows, min(len(rows), self._chance.choice((0, 1, 3, 10)))):
            self._damage_entry(sim, group, index)

    def _damage_entry(self, sim: SimNode, group: int, index: int) -> None:
        sim.disk.damage(group, index)
        self.run.world.damaged.add((group, index))  # a full disk may take its repair

    # -- the shells ------------------------------------------------------------------------------------

    def _scrub(self) -> None:
        world, running = self.run.world, self.run.cluster.running()
        scrubbed = {
            node: Copy.DAMAGED
            if node in self._broken_stores or world.nodes[node].disk.has_damage
            else Copy.INTACT
            for node in running
        }
        self._crowded = dict.fromkeys(self._crowded, scrubbed)
        for node in [node for node in running if scrubbed[node] is Copy.DAMAGED]:
            sim, core = world.nodes[node], self.run.cluster.cores[node]
            world.rouse(sim)
            host = host_of(core)
            host.idle_mode.note_activity()
            for group, replica in groups_of(core).items():
                image = sim.disk.images[group]
                if image.is_checkpoint_damaged:
                    replica.compactor.note_damage()
                for index in list(image.damaged):
                    host.repair.rewrite(group, index)
            if node in self._broken_stores:
                health_of(core).set_damaged(is_damaged=True)
                host.store_repair.request_rebuild("damage", scrubbed)
            world.wake(sim)
        if not self._is_settled:
            world.after(self._scrub_ms, self._scrub)

    def _on_turn(self, sim: SimNode, turn: Turn) -> None:
        if turn.resync:
            self.run.changes["rebuilt stores"] += 1
            self._replace_store(sim)
        elif sim.id in self._crowded:
            self._review_quarantine(sim, turn)

    def _review_quarantine(self, sim: SimNode, turn: Turn) -> None:
        host = host_of(self.run.cluster.cores[sim.id])
        for write in turn.writes:
            size_bytes = sum([len(entry.data) for entry in write.live_rows])
            is_copy = write.group in self._waiting_groups.get(sim.id, ()) and sim.disk.lacks(write.group)
            if is_copy and size_bytes > catch_up_throttle.FULL_DISK_SNAPSHOT_BYTES_MAX:
                raise Violation("copy without room", f"n{sim.id} g{write.group} stores {size_bytes} bytes")
        review = partial(host.store_repair.review_quarantine, host.roster, may_be_last_copy=False)
        scrubbed = self._crowded[sim.id]
        step = review(scrubbed, has_room=False)
        self._waiting_groups[sim.id] = {
            gid for gid, group in host.groups.items() if gid != METADATA_GROUP and group.raft.recovering
        }
        if step is Step.DISCARD:
            self.run.changes["quarantines deleted for room"] += 1
            self._check_superfluous(sim, scrubbed)
        if step is not Step.AWAIT_ROOM:
            del self._crowded[sim.id], self._waiting_groups[sim.id]
            review(scrubbed, has_room=True)

    def _check_superfluous(self, sim: SimNode, scrubbed: dict[int, Copy]) -> None:
        peers = [each for each in self._sims if each is not sim]
        is_whole = not any(each.disk.lacks(group) for each in peers for group in self.run.model.groups)
        if not (is_whole and any(scrubbed.get(each.id) is Copy.INTACT for each in peers)):
            raise Violation("quarantined store deleted", f"n{sim.id} may have had the last copy")

    def _replace_store(self, sim: SimNode) -> None:
        if "full disks" in self.run.traits:
            self.run.changes["stores replaced without room"] += 1
            self._crowded[sim.id] = {}
        self._broken_stores.discard(sim.id)
        self.run.world.crash(sim.id)
        self.run.cluster.resync(sim)
        self._restart(sim)

    def _rebuild_replica(self, sim: SimNode) -> None:
        damage = sys.exception()  # the world calls this while it handles that
        assert isinstance(damage, Damaged)
        self.run.changes["replicas rebuilt for an entry"] += 1
        self.run.world.crash(sim.id)
        self._empty(sim, damage.group)
        self._restart(sim)

    def _restart(self, sim: SimNode, *, can_rebuild_later: bool = True) -> None:
        self._waiting_groups.pop(sim.id, None)
        for group, image in list(sim.disk.durable.items()):
            peer_count = start.count_peers(self.run.cluster.roster, image.snapshot.configuration, sim.id)
            step = start.step_for_replica(self._load(image), peer_count, can_rebuild_later=can_rebuild_later)
            if step is Step.REBUILD_REPLICA:
                self.run.changes["replicas rebuilt at a start"] += 1
                self._empty(sim, group)
        for group in self.run.model.groups:
            if len(lacking := [each.id for each in self._sims if each.disk.lacks(group)]) > 1:
                raise Violation("repair destroys a majority", f"g{group} is gone on {lacking}")
        self.run.world.after(self._chance.choice((10, 200, 1_200)), partial(self.run.faults.start, sim.id))

    def _load(self, image: GroupImage) -> start.StoredReplica | None:
        """The store infers the terms if it meets damage at a change of the term or at the end. A flip can fake one."""
        ends = {image.last, *[index - before for index, _ in _term_starts(image) for before in (0, 1)]}
        if (
            image.damaged
            and (ends & {*image.damaged} or self._chance.random() < 0.5)
            and not self._has_terms(image)
        ):
            return None
        replica = start.StoredReplica(image.snapshot.index, _committed(image), list(image.damaged))
        return None if image.is_checkpoint_damaged else replica

    def _has_terms(self, image: GroupImage) -> bool:
        indexes = range(image.compacted + 1, image.last + 1)
        try:
            starts = terms.infer_terms(
                [None if index in image.damaged else image.term(index) for index in indexes],
                compacted=(image.compacted, image.compacted_term),
                committed=_committed(image),
                current_term=image.hard_state.term,
            )
        except terms.EntryInDoubt:
            return False
        self.run.changes["inferred terms"] += sum(index in image.damaged for index in indexes)
        if starts[1:] != _term_starts(image):
            raise Violation("wrong term", f"{starts} is inferred")
        return True

    def _empty(self, sim: SimNode, group: int) -> None:
        self.run.world.note(f"n{sim.id}", "loses its replica of", group)
        sim.disk.empty(group, first_configuration_of(self.run.cluster.roster, group))
        self.run.raft_checks.forgot(sim, [group])


def _term_starts(image: GroupImage) -> list[tuple[int, int]]:
    indexes = range(image.compacted + 1, image.last + 1)
    return [(index, image.term(index)) for index in indexes if image.term(index) != image.term(index - 1)]


def _committed(image: GroupImage) -> int:
    return max(image.hard_state.commit, image.snapshot.index)
