"""Dead letters of queues without a strategy, whose target is missing or full at times. All of them arrive."""

import random
from typing import TYPE_CHECKING, override

from node.broker.metadata import changes
from node.broker.version import Behaviour
from node.message.field_types import Table
from node.session.forwarding import dead_lettering
from tests.sim.clients.actors import Actor, Consumer
from tests.sim.features.base import FeaturePublisher, Plain
from tests.sim.features.stranded import StrandedLetters

if TYPE_CHECKING:
    from tests.sim.run import Run


class MissingTarget(StrandedLetters):
    """Its exchange comes and goes with its binding, so the letters always have something to wait for."""

    name = "unbound"
    exchange = "unbound-letters"
    since = Behaviour.RELEASE_1_3

    def arguments(self) -> Table:
        return {"x-message-ttl": self.rng.choice((0, 20))}

    @override
    def _set_bound(self, *, is_bound: bool) -> None:
        name, flags = self.dead_letter_queue, {"durable": True, "auto_delete": False, "internal": False}
        declare = changes.declare_exchange(0, "/", self.exchange, "direct", arguments={}, **flags)
        bind = changes.bind_queue(0, "/", name, self.exchange, name, {}, 0)
        self._submit(
            declare + bind if is_bound else changes.delete_exchange(0, "/", self.exchange, if_unused=False)
        )


class FullTarget(Plain):
    name = "crowded"
    since = Behaviour.RELEASE_1_3
    reasons = ("maxlen",)

    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run, rng)
        run.limits.constants.append((dead_lettering, "RETRY_MS", 100))

    def arguments(self) -> Table:
        return {"x-max-length": self.rng.choice((2, 10))}

    def queues(self) -> dict[str, Table]:
        target: Table = {"x-max-length": self.rng.choice((1, 5)), "x-overflow": "reject-publish"}
        return super().queues() | {self.dead_letter_queue: target}

    def clients(self) -> list[Actor]:
        return [FeaturePublisher(self), Consumer(self.run, f"getter-{self.name}", self.name, mode="get")]
