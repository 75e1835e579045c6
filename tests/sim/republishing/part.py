"""Workers publish what they have received again: to their own queue, through wait queues, and through links.

`Ledger` judges each delivery. In the end, the books of the queues must show no exit that nobody has asked for.
"""

import random
from collections.abc import Iterator

from node.broker.queues.state.books import LOSS_EXITS
from tests.sim.checks.history import require
from tests.sim.clients.actors import Actor
from tests.sim.links.hops import Hop, Stage
from tests.sim.links.part import Links
from tests.sim.part import Part
from tests.sim.republishing.clients import Sender, Submitter, Worker
from tests.sim.republishing.ledger import Ledger
from tests.sim.republishing.ways import Circuit
from tests.sim.run import Run


class Republishing(Part):
    """It stands behind `links`, which runs its links among the others. `crossing`: see `Circuit`."""

    def __init__(self, run: Run, rng: random.Random, links: Links, crossing: type[Hop] | None) -> None:
        super().__init__(run)
        self._rng, self._links, self._crossing = rng, links, crossing
        self.ledger = Ledger(run.changes)
        self.is_calm = False

    def watch(self) -> None:
        self.circuit = Circuit(self._rng, self._links.sites, self._crossing)
        self._ways = [*self.circuit.ways, self.circuit.redrive]
        for way in self._ways:
            self._links.add(way.stages, way.hops)

    def cast(self) -> list[Actor]:
        """The clients stay until the last copy has come to its end."""
        homes = self.circuit.homes
        self._clients: list[Sender] = [
            *[Submitter(self, home) for home in homes],
            *[Worker(self, stage) for stage in (homes[0], *homes, *self.circuit.notes)],
        ]
        return []

    def calm_down(self) -> None:
        self.is_calm = True

    def finish(self) -> None:
        self._links.until_through(self._is_done, "the copies come to their ends")
        with self.run.step_of_its_own():
            for client in self._clients:
                client.stop()
        self.ledger.check_arrivals()
        for stage in self._stages():
            books = stage.site.books(stage.queue)
            losses = books.by_reason(LOSS_EXITS) if books else {}
            require(not losses, "dropped", f"{stage.queue} has lost {losses}")

    def _is_done(self) -> bool:
        ends = (*self.circuit.homes, *self.circuit.notes)
        return not any(client.open_count for client in self._clients) and all(
            stage.site.length(stage.queue) == 0 for stage in ends
        )

    def _stages(self) -> Iterator[Stage]:
        return (stage for way in self._ways for stage in way.stages if stage.queue)
