"""Dead letters wait in their queue's outbox, and then arrive.

In half of the runs their target is mostly full. In the others their binding comes and goes. Each letter must arrive
once, unless the logs show that it was sent, and then lost its route before its arrival was reported. That one can
arrive twice, a fault that scenarios/test_waiting_letters.py keeps as an expected failure. Without
`at-least-once`, a letter that expires while the binding is gone may be dropped.
"""

import random
from typing import TYPE_CHECKING

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.message.field_types import Table
from node.session.forwarding import dead_lettering
from tests.sim.checks.history import Message
from tests.sim.clients.actors import Actor
from tests.sim.features.base import FeaturePublisher, Plain

if TYPE_CHECKING:
    from tests.sim.run import Run

CHANGE_MS_MAX = 400


class StrandedLetters(Plain):
    """By default, or with x-dead-letter-strategy: at-least-once."""

    exchange = "amq.direct"
    name = "stranded"
    reasons = ("expired",)

    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run, rng)
        run.limits.constants.append((dead_lettering, "RETRY_MS", 100))
        self._is_calm = False
        self._has_full_target = rng.random() < 0.5

    def arguments(self) -> Table:
        arguments: Table = {"x-message-ttl": self.rng.choice((0, 20))}
        if self.run.is_upgraded or self.rng.random() < 0.5:  # the default of older releases drops them
            arguments["x-dead-letter-strategy"] = "at-least-once"
        elif not self._has_full_target:
            self.run.history.may_lose[self.name] = None
        return arguments

    def queues(self) -> dict[str, Table]:
        queues = super().queues()
        if self._has_full_target:
            queues[self.dead_letter_queue] = {
                "x-max-length": self.rng.choice((1, 3)),
                "x-overflow": "reject-publish",
            }
        else:
            queues[self.name]["x-dead-letter-exchange"] = self.exchange
            self.run.history.rerouted_copies = self._rerouted_copies
        return queues

    def _rerouted_copies(self, queue: str, message: Message) -> int:
        """How often it was sent under a number that was then set aside without a route, and sent again."""
        if queue != self.dead_letter_queue:
            return 0
        uid, models = self.run.uids[self.name], self.run.model.groups.values()
        sent = sorted({number for each in models for number in each.letter_numbers.get((uid, message), ())})
        unrouted = [numbers for each in models for numbers in each.unrouted.get(uid, ())]
        return sum([any(number in each for each in unrouted) for number in sent[:-1]])

    def clients(self) -> list[Actor]:
        return [FeaturePublisher(self)]

    def begin(self) -> None:
        if not (self._is_calm or self._has_full_target):
            self._set_bound(is_bound=self.rng.random() < 0.25)
            self.run.world.after(self.rng.randint(1, CHANGE_MS_MAX), self.begin)

    def calm_down(self) -> None:
        self._is_calm = True

    def finish(self) -> None:
        self.run.until(self._open_until_empty, "the stranded dead letters leave")

    def _open_until_empty(self) -> bool:
        """A binding may be lost, or be followed by an unbinding that was submitted long before."""
        if self._has_full_target:
            self._submit(changes.change_queue(0, "/", self.dead_letter_queue, {"x-max-length": 1 << 30}))
        else:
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
        change, name = changes.bind_queue if is_bound else changes.unbind_queue, self.dead_letter_queue
        self._submit(change(0, "/", name, self.exchange, name, {}, 0))

    def _submit(self, change: tuple[bytes, ...]) -> None:
        if running := self.run.cluster.running():
            node = self.rng.choice(running)
            self.run.cluster.cores[node].submit(METADATA_GROUP, change)
            self.run.world.wake(self.run.world.nodes[node])
