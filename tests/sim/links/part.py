"""The part with links: messages pass chains between the run's cluster and a second one, while both fail.

Then the faults stop. Each confirmed message must come to the end of its chain, once, and in its publisher's order.
Deleted links must leave no socket, and nothing in the run's cluster.
"""

import random
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from node.broker.metadata.records import LinkAction
from node.broker.queues.state import sequence_window
from node.links import connection, instance, link, manager
from node.links.federation import queue as federated_queue
from node.links.mqtt import session as mqtt_session
from tests.sim import moves
from tests.sim.backups import Taken
from tests.sim.checks.history import Violation, require
from tests.sim.checks.queues import audit
from tests.sim.clients.actors import Actor, Publisher
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.faults.injector import Faults
from tests.sim.links.chain import Chain, ChainHistory, Reader, StageCreator
from tests.sim.links.faults import LinkFaults
from tests.sim.links.hops import FederatedQueue, Hop, Link, Shovel, Stage, StreamShovel
from tests.sim.links.network import Network
from tests.sim.links.site import Site
from tests.sim.part import Part
from tests.sim.run import STALL_TIMEOUT_MS, Run
from tests.sim.steps import publish, wait

SKEW_MS = 3
"""The run's world lets that of the second cluster catch up so often."""
REPAIR_MS = 300
RESTORED_MS_MAX = 10_000
LEFT_OUT = ("copy_disk", "lose_disk", "old_disk", "clock_jump")
"""These faults need the model of the log, which the second cluster lacks."""
CONSTANTS: tuple[tuple[Any, str, tuple[Any, ...]], ...] = (
    (manager, "TAKEOVER_DELAY_MS", (0, 100)),
    (instance, "SAVE_INTERVAL_MS", (1_000,)),
    (instance, "FINAL_SAVE_TIMEOUT_MS", (200,)),
    (link, "RECONNECT_MS_MAX", (100,)),
    (mqtt_session, "RECONNECT_MS_MAX", (100,)),
    (link, "REFUSAL_BACKOFF_MS", ((0, 0), (10, 100), (10, 100))),
    (link, "STOP_TIMEOUT_MS", (100, 1_000)),
    (link, "HELD_BYTES_MAX", (2_000, 8 << 20, 8 << 20)),
    (connection, "LOGIN_TIMEOUT_MS", (1_000,)),
    # As in the product. Each row draws from the chance of its seed, to which planted bugs are pinned.
    (connection, "REQUEST_TIMEOUT_MS", (connection.REQUEST_TIMEOUT_MS,)),
    (sequence_window, "RANGES_MAX", (2, 2_048)),
    *moves.CONSTANTS,
    # After this time a federated queue may repeat messages, as its manual says. A clock's jump would use it up.
    (federated_queue, "IDLE_RELEASE_MS", (1 << 40,)),
)
"""With the product's delays, a link would wait for most of a run."""


class Links(Part):
    """`plans`: the kinds of hops of each chain. `nodes`: of the second cluster, if any.

    `stream_ratio`: see `Chain`.
    `has_backlog`: each chain begins in the run's own cluster, with a shovel whose destination is often unbound.
    """

    def __init__(
        self,
        run: Run,
        rng: random.Random,
        plans: Sequence[Sequence[type[Hop]]],
        nodes: int,
        stream_ratio: float = 0,
        *,
        has_backlog: bool = False,
    ) -> None:
        super().__init__(run)
        self._rng, self._plans, self._nodes, self._stream_ratio = rng, plans, nodes, stream_ratio
        run.limits.constants += [(module, name, rng.choice(values)) for module, name, values in CONSTANTS]
        self._has_backlog = has_backlog
        self._history = ChainHistory()
        self._is_over = False
        self._stages: list[Stage] = []
        self._hops: list[Hop] = []
        self._links: list[Link] = []
        self._injectors: list[Faults | LinkFaults] = []

    def watch(self) -> None:
        run, rng = self.run, self._rng
        clusters = {"a": run.cluster} | ({"b": self._make_second_cluster()} if self._nodes else {})
        self._network = Network(rng)
        self.sites = [
            Site(name, cluster, self._network, self._history, run.changes)
            for name, cluster in clusters.items()
        ]
        if self._nodes:
            self._run_second_world()
        self._chains = [
            Chain(
                f"c{number}",
                rng,
                self.sites if self._has_backlog or StreamShovel in kinds else rng.sample(self.sites, 2),
                kinds,
                self._stream_ratio,
            )
            for number, kinds in enumerate(self._plans)
        ]
        for chain in self._chains:
            self.add(chain.stages, chain.hops)
        for chain in self._chains if self._has_backlog else ():
            if chain.hops[0].way in ("queue", "verbatim"):
                chain.hops[0].way = "exchange"

    def _make_second_cluster(self) -> SimCluster:
        run, rng = self.run, self._rng
        faults = {kind: weight for kind, weight in run.limits.faults.items() if kind not in LEFT_OUT}
        limits = replace(run.limits, faults=faults | {"crash": 6}, fault_ms=rng.choice((200, 400, 800)))
        second = SimCluster(
            rng.getrandbits(32),
            self._nodes,
            rng.choice((1, 1, 2)),
            limits,
            is_upgraded=run.is_upgraded,
        )
        second.world.trace, second.world.label = run.world.trace, "b"
        return second

    def add(self, stages: Sequence[Stage], hops: Sequence[Hop]) -> None:
        """They are created with all others, share their faults, and are deleted with them."""
        self._stages += stages
        self._hops += hops
        self._links += [hop for hop in hops if isinstance(hop, Link)]

    def _run_second_world(self) -> None:
        if not self._is_over:
            self.sites[1].world.run(until_ms=self.run.world.now_ms)
            self.run.world.after(SKEW_MS, self._run_second_world)

    def _until(self, holds: Callable[[], bool], what: str, again: Callable[[], None] = lambda: None) -> None:
        """`again` repeats the commands that may have been lost."""
        for waited_ms in range(0, STALL_TIMEOUT_MS, 50):
            if waited_ms % REPAIR_MS == 0:
                again()
            if holds():
                return
            self.run.wait(50)
        rows = [row for site in self.sites for row in site.rows()]
        links = [(row["name"], row["state"], row["reason"], row["pending"]) for row in rows]
        lengths = {stage.queue: stage.site.length(stage.queue) for stage in self._stages}
        raise Violation("no progress", f"{what} within {STALL_TIMEOUT_MS} ms: {links}, lengths {lengths}")

    # -- the play --------------------------------------------------------------------------------------

    def prepare(self) -> None:
        """A link that reads an exchange is owed only what is published once it runs."""
        creators = [StageCreator(stage) for stage in self._stages]
        self._until(lambda: all(each.stopped for each in creators), "the queues are declared")
        self._until(
            lambda: all(each.rows() if each.source.queue else each.is_running for each in self._links),
            "the links exist",
            lambda: [each.put() for each in self._links if not each.rows()],
        )

    def cast(self) -> list[Actor]:
        chains = self._chains
        self._demand = [
            Reader(each.ends[0], is_exclusive=False)
            for each in chains
            if isinstance(each.hops[-1], FederatedQueue)
        ]
        return [Publisher(each.stages[0].site, "publisher-chain", each.routes) for each in chains]

    def begin(self) -> None:
        if self._has_backlog:
            self._bind_first_hops(is_bound=self._rng.random() < 0.2)
            self.run.world.after(self._rng.randint(1, REPAIR_MS), self.begin)

    def _bind_first_hops(self, *, is_bound: bool) -> None:
        for chain in self._chains:
            if chain.hops[0].way != "copy":  # the other queue would take the messages alone
                chain.hops[0].destination.set_bound(is_bound=is_bound)

    def play(self) -> None:
        if not self.run.is_calm:
            self._injectors = [
                *[Faults(site, spares_stores=True) for site in self.sites[1:]],
                LinkFaults(self.run.world, self._network, self._links),
            ]

    def calm_down(self) -> None:
        injectors, self._injectors = self._injectors, []
        for each in injectors:
            each.stop()
            self.run.changes.update({f"links: {kind}": count for kind, count in each.counts.items()})
            if isinstance(each, Faults):
                self.run.world.after(REPAIR_MS, lambda faults=each: [*map(faults.repair, faults.world.nodes)])

    # -- the end ---------------------------------------------------------------------------------------

    def finish(self) -> None:
        if self._has_backlog:
            self._has_backlog = False
            self._bind_first_hops(is_bound=True)
        self.until_through(lambda: True, "all messages arrive")
        with self.run.step_of_its_own():
            for reader in self._demand:
                reader.stop()
        self._read_ends()
        for each in self._links:
            doubtful = sum(row["doubtful"] for row in each.rows())
            require(
                each.may_repeat or not doubtful, "doubtful", f"{doubtful} of {each.names}, between Warrens"
            )
        self._until(
            lambda: (
                not (
                    self._network.sockets
                    or any(each.rows() or each.site.is_cleaning_up() for each in self._links)
                )
            ),
            "the deleted links end",
            lambda: [each.delete() for each in self._links],
        )
        self._is_over = True
        for core in [core for site in self.sites[1:] for core in site.cores()]:
            for machine in core.queues.values():
                audit(f"n{core.node_id} of b", machine)

    def until_through(self, holds: Callable[[], bool], what: str) -> None:
        """Until it holds at an instant at which all links run, and no message is under way."""
        self._until(
            lambda: (
                holds()
                and all(each.is_running for each in self._links)
                and all(hop.is_through() for hop in self._hops)
            ),
            what,
            self._repair,
        )

    def _repair(self) -> None:
        """A fault's command may be applied late."""
        for each in self._links:
            for row in each.rows():
                if row["state"] == "paused":
                    each.control(LinkAction.RESUME)
                elif row["state"] == "blocked":
                    each.destination.set_bound(is_bound=True)

    def _read_ends(self) -> None:
        readers = [(chain, Reader(stage)) for chain in self._chains for stage in chain.ends]
        self._until(lambda: all(reader.has_all for _, reader in readers), "the last queues are read")
        for chain, reader in readers:
            with self.run.step_of_its_own():
                reader.stop()
            count = chain.check_end(reader.stage.queue, reader.bodies, self._history)
            for hop in chain.hops if reader.stage is chain.ends[0] else ():
                self._count(hop, count)

    def check_restore(self, cluster: SimCluster, client: SimClient, taken: Taken) -> None:
        """A restored stream lacks messages that the link has forwarded. The new messages arrive all the same."""
        second = self.sites[-1]
        for hop in [each for each in self._links if isinstance(each, StreamShovel)]:
            hop.site = Site("a", cluster, self._network, self._history, Counter())
            hop.control(LinkAction.RESUME)  # a restore pauses all links
            require(
                publish(cluster, client, hop.source.queue) == [True], "restore does not serve", "a stream"
            )
            reader = Reader(hop.destination)
            for _ in range(RESTORED_MS_MAX // SKEW_MS):
                if b"x" in reader.bodies:
                    break
                wait(cluster, SKEW_MS)
                wait(second.cluster, SKEW_MS)
            require(
                b"x" in reader.bodies, "lost", "a new message of a restored stream does not pass its link"
            )
            reader.stop()
            self.run.changes["restored links"] += 1

    def _count(self, hop: Hop, messages: int) -> None:
        counts = self.run.changes
        counts[f"through {hop.title}"] += messages
        counts[f"through {hop.title} from a stream"] += messages * hop.source.is_stream
        counts[f"through {hop.title} to a stream"] += messages * hop.destination.is_stream
        if isinstance(hop, Shovel):
            counts[f"shovels that {hop.direction}"] += 1
