"""Dead letters whose binding comes and goes: they wait in their queue's outbox, and then arrive once."""

import random
from typing import TYPE_CHECKING

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.message.field_types import Table
from node.session.forwarding import dead_lettering
from tests.sim.clients.actors import Actor
from tests.sim.features.base import FeaturePublisher, Plain

if TYPE_CHECKING:
    from tests.sim.run import Run

EXCHANGE = "amq.direct"
CHANGE_MS_MAX = 400


class StrandedLetters(Plain):
    """x-dead-letter-strategy: at-least-once."""

    name = "stranded"
    reasons = ("expired",)

    def __init__(self, run: "Run", rng: random.Random) -> None:
        super().__init__(run, rng)
        run.limits.constants.append((dead_lettering, "RETRY_MS", 100))
        self._is_calm = False

    def arguments(self) -> Table:
        return {"x-message-ttl": self.rng.choice((0, 20)), "x-dead-letter-strategy": "at-least-once"}

    def queues(self) -> dict[str, Table]:
        queues = super().queues()
        queues[self.name]["x-dead-letter-exchange"] = EXCHANGE
        return queues

    def clients(self) -> list[Actor]:
        return [FeaturePublisher(self)]

    def begin(self) -> None:
        if not self._is_calm:
            self._set_bound(is_bound=self.rng.random() < 0.25)
            self.run.world.after(self.rng.randint(1, CHANGE_MS_MAX), self.begin)

    def calm_down(self) -> None:
        self._is_calm = True

    def finish(self) -> None:
        self.run.until(self._bind_until_empty, "the stranded dead letters leave")

    def _bind_until_empty(self) -> bool:
        """A binding may be lost, or be followed by an unbinding that was submitted long before."""
        self._set_bound(is_bound=True)
        uid, replicas = self.run.uids[self.name], self.run.cluster.replicas(self.run.groups[self.name])
        return any(
            each.leads
            and each.applied == each.raft.last_index
            and each.machine.has_queue(uid)
            and not each.machine.counts(uid)[0] + sum(each.machine.waiting(uid))
            for each in replicas.values()
        )

    def _set_bound(self, *, is_bound: bool) -> None:
        if running := self.run.cluster.running():
            node, name = self.rng.choice(running), self.dead_letter_queue
            change = changes.bind_queue if is_bound else changes.unbind_queue
            self.run.cluster.cores[node].submit(METADATA_GROUP, change(0, "/", name, EXCHANGE, name, {}, 0))
            self.run.world.wake(self.run.world.nodes[node])
