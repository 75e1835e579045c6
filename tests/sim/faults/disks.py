"""Faults that hit the disks of several nodes at once: disks that are full, and stores that all count as damaged.

They come in some seeds only, and draw from a chance of their own, so they change no other seed.
"""

import random
from typing import TYPE_CHECKING, Any

from cluster.membership import bootstrap
from cluster.membership.bootstrap import BootstrapRecord, DiscoveryReply
from cluster.packed_rows import STAGED_INDEX_MIN
from cluster.raft import catch_up_throttle
from tests.node.parts import groups_of, replica_set_of
from tests.sim.checks.history import Violation
from tests.sim.disk import Disk
from tests.sim.world import SimNode

if TYPE_CHECKING:
    from tests.sim.run import Run

CONSTANTS: list[tuple[Any, str, int]] = [
    (catch_up_throttle, "FULL_DISK_APPEND_BYTES_MAX", 100),
    (catch_up_throttle, "FULL_DISK_SNAPSHOT_BYTES_MAX", 500),
    (catch_up_throttle, "BACKOFF_TICKS", 4),
]
"""Of the size of the simulator's messages."""
STEP_MS = 40
CLUSTER = "founded"


class DiskFaults:
    """Strikes now and then until `stop`."""

    def __init__(self, run: Run, counts: dict[str, int]) -> None:
        self._run, self._world, self._counts = run, run.world, counts
        self._chance = random.Random(f"disks {run.seed}")
        self._is_stopped = False
        self._bootstrap_record = BootstrapRecord(
            CLUSTER, tuple(f"first {node}" for node in self._world.nodes)
        )
        self._quarantined: dict[int, Disk] = {}
        self._was_full: dict[int, bool] = {}  # at each node's last turn
        if "full disks" in run.traits:
            self._world.on_turn.append(self._check_intake)
            self._plan(self._fill_disks)
        elif "damage on all nodes" in run.traits and run.has_fixed_members:
            self._plan(self._damage_all)

    def stop(self) -> None:
        """All disks have space, and the operator has put back what was in quarantine."""
        self._is_stopped = True
        for sim in self._world.nodes.values():
            sim.disk.is_full = False
        self._put_back()

    def _plan(self, action: Any) -> None:
        self._world.after(
            self._chance.randint(1, 4 * STEP_MS), lambda: None if self._is_stopped else action()
        )

    def _count(self, kind: str) -> None:
        self._counts[kind] = self._counts.get(kind, 0) + 1

    # -- full disks ------------------------------------------------------------------------------------

    def _fill_disks(self) -> None:
        """Any disk fills up or gets space. While one is full, all nodes compact their logs
        (node/runtime/resource_alarms.py).
        """
        sims = list(self._world.nodes.values())
        for sim in sims:
            if self._chance.random() < (0.2 if sim.disk.is_full else 0.6):
                sim.disk.is_full = not sim.disk.is_full
                self._world.note(f"n{sim.id}", "disk is full" if sim.disk.is_full else "disk has space")
                if sim.disk.is_full:
                    self._count("full disk")
        if any(sim.disk.is_full for sim in sims):
            for sim in sims:
                if sim.process is not None:
                    for group in groups_of(self._run.cluster.cores[sim.id]).values():
                        group.compact_soon()
                    self._world.wake(sim)
        self._plan(self._fill_disks)

    def _check_intake(self, sim: SimNode, turn: Any) -> None:
        """A disk that has been full since its last turn gets no large snapshot."""
        was_full, self._was_full[sim.id] = self._was_full.get(sim.id), sim.disk.is_full
        for write in turn.writes if was_full and sim.disk.is_full else ():
            rows = [
                entry
                for entry in write.live_rows
                if entry.index < STAGED_INDEX_MIN and (write.group, entry.index) not in self._world.damaged
            ]
            if (
                size := sum(len(entry.data) for entry in rows)
            ) > catch_up_throttle.FULL_DISK_SNAPSHOT_BYTES_MAX:
                raise Violation(
                    "full disk overflows", f"n{sim.id} g{write.group} stores {size} bytes of a snapshot"
                )

    # -- damage on all nodes ---------------------------------------------------------------------------

    def _damage_all(self) -> None:
        """All nodes, or all but one, take their stores for damaged at once. They are wrong."""
        sims = list(self._world.nodes.values())
        if any(self._run.faults.budget.is_missed(sim.id) for sim in sims):
            self._plan(self._damage_all)
            return
        self._count("damage on all nodes")
        self._world.note("-", "stores count as damaged")
        self._crash_all()
        if len(sims) > 1 and self._chance.random() < 0.5:
            self._quarantine_all_but(self._chance.choice(sims))
        else:
            self._discover_without_stores()
            self._start_all()

    def _discover_without_stores(self) -> None:
        """Each node remembers its cluster, or only that it had one, or nothing. One at least has its old store."""
        pasts = {node: self._chance.choice((CLUSTER, "", None)) for node in self._world.nodes}
        pasts[self._chance.choice(list(pasts))] = self._chance.choice((CLUSTER, ""))
        replies = {
            node: DiscoveryReply(bootstrap.advertised_store_id(f"empty {node}", past), None)
            for node, past in pasts.items()
        }
        for node, past in pasts.items():
            others = {other: reply for other, reply in replies.items() if other != node}
            if bootstrap.choose_cluster(node, f"empty {node}", others, lambda: "second", past) is not None:
                raise Violation(
                    "second cluster", f"n{node} bootstraps one; the nodes were members of {pasts}"
                )

    def _quarantine_all_but(self, whole: SimNode) -> None:
        """The others join the node that is left, which is no majority and cannot give them everything back."""
        replies = {whole.id: DiscoveryReply("", self._bootstrap_record)}
        for sim in self._world.nodes.values():
            if sim is not whole:
                assert (
                    bootstrap.choose_cluster(sim.id, "empty", replies, lambda: "second", CLUSTER)
                    == self._bootstrap_record
                )
                self._quarantined[sim.id] = sim.disk
                self._run.cluster.resync(sim)
        self._start_all()
        self._plan(self._help)

    def _help(self) -> None:
        self._put_back()
        self._start_all()

    def _put_back(self) -> None:
        """The operator stops all nodes, and has each use its old store, above the marks that the others remember."""
        if not self._quarantined:
            return
        for node in self._quarantined:
            recovering = replica_set_of(self._run.cluster.cores[node]).count_unrecovered()
            if bootstrap.may_delete_quarantined(CLUSTER, self._bootstrap_record, recovering):
                raise Violation("quarantined store deleted", f"n{node} has not got its data back")
        self._crash_all()
        for node, disk in self._quarantined.items():
            sim = self._world.nodes[node]
            self._world.note(f"n{node}", "gets its quarantined store back")
            disk.mark, sim.disk = sim.disk.mark + 1_000, disk
            self._run.raft_checks.forgot(sim)
        self._quarantined.clear()

    def _crash_all(self) -> None:
        for node in self._world.nodes:
            self._world.crash(node)

    def _start_all(self) -> None:
        for node in self._world.nodes:
            self._world.start(node)
        if not self._quarantined:
            self._world.after(5 * STEP_MS, lambda: self._plan(self._damage_all))
