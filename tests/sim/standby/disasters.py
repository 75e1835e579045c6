"""Stories in which the primary of a standby loses committed entries, and gives their indexes to others.

The checks of run.py do not apply. The copy must be a cut of the old past until it is one of the new, and in the end a
promotion has what the primary has.
"""

import random
from collections.abc import Callable

from tests.sim import recovery
from tests.sim.backups import holds_nothing
from tests.sim.checks.history import require
from tests.sim.run import STALL_TIMEOUT_MS, Report
from tests.sim.standby.cuts import Cuts
from tests.sim.standby.site import Site, promoted
from tests.sim.steps import client_of, wait

PAUSE_MS_MAX = 1_000
QUEUES = ("old0", "old1", "dying0", "dying1")


class Recovery(recovery.Story):
    """A majority is lost, and an operator recovers."""

    def __init__(self, seed: int, cuts: Cuts) -> None:
        super().__init__(seed)
        cuts.watch(self.cluster.world)
        rng = random.Random(f"standby of {seed}")
        self.site = Site(self.cluster, cuts, rng, self.changes, PAUSE_MS_MAX)
        self.site.is_away = True

    def tell(self) -> None:
        cluster, site = self.cluster, self.site
        self._until(cluster.is_placed, "the replicas are placed")
        self._begin()
        site.is_away = False
        self._catch_up()
        site.is_failing = lambda: True
        self._strike()
        self._publish_some(QUEUES)
        site.is_failing, site.is_away = lambda: False, False
        self._until(self._has_forwarded, "the dead letters arrive")
        self._catch_up()
        site.is_stopped = True
        self._check_promotion()
        self._until(lambda: holds_nothing(cluster), "all rounds are released")

    def _strike(self) -> None:
        self._diverge()
        self.changes["recoveries"] += self._recover()

    def _publish_some(self, queues: tuple[str, ...]) -> None:
        client = client_of(self.cluster, self.random.choice(self.cluster.running()))
        for name in queues:
            self._publish(client, name)

    def _until(self, holds: Callable[[], object], what: str) -> None:
        deadline_ms = self.cluster.world.now_ms + STALL_TIMEOUT_MS
        while not holds():
            require(self.cluster.world.now_ms < deadline_ms, "no progress", what)
            wait(self.cluster, 50)

    def _catch_up(self) -> None:
        """A standby that may crash at each step need never end a long round."""
        site, step = self.site, self.cluster.world.steps
        is_failing, site.is_failing = site.is_failing, lambda: False
        self._until(lambda: site.has_round_since(step), "the standby catches up")
        site.is_failing = is_failing

    def _has_forwarded(self) -> bool:
        shards = [shard for core in self.cluster.cores.values() for shard in core.shards.values()]
        return not any(sum(shard.waiting(uid)) for shard in shards for uid in shard.queue_uids())

    def _check_promotion(self) -> None:
        taken = self.site.promote()
        assert taken is not None
        successor = promoted(taken)
        wait(successor, 1_000)
        found, expected = [
            {uid: depth for uid, depth in recovery.depths(each).items() if uid in self.queues and depth}
            for each in (successor, self.cluster)
        ]
        require(found == expected, "promotion is not the primary", f"{found}, not {expected}")
        self.changes["forced promotions"] += 1


class Rollback(Recovery):
    """All disks go back to an earlier moment. The standby may come back only when the logs are longer than before."""

    def _strike(self) -> None:
        cluster, nodes = self.cluster, self.cluster.world.nodes
        copies, rosters = {node: sim.disk.copy() for node, sim in nodes.items()}, dict(cluster.rosters)
        # A restart takes some indexes itself. Only after more entries do messages get the indexes of lost ones.
        rounds = self.random.choice((1, 6))
        self._publish_some(tuple(self.random.sample(QUEUES, 2)) * rounds)
        self._catch_up()
        self.site.is_away = self.random.random() < 0.7
        for node, sim in nodes.items():
            cluster.crash(node)
            sim.disk.durable = copies[node].images
            sim.disk.crash(0)
        cluster.rosters = rosters
        cluster.metadata_checks.forget()
        for node in nodes:
            cluster.world.start(node)
        self._until(cluster.is_placed, "leaders are elected")
        self._publish_some(QUEUES * rounds)
        self.changes["rollbacks"] += 1


def tell(kind: type[Recovery], seed: int, *, keep_trace: bool = False) -> Report:
    cuts = Cuts()
    with cuts.noting():
        return recovery.report_of(kind(seed, cuts), seed, keep_trace=keep_trace)
