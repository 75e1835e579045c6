"""Dead letters of queues without a strategy, whose target is missing or full at times. All of them arrive."""

import random
from typing import TYPE_CHECKING

from node.broker.version import Behaviour
from node.message.field_types import Table
from node.session.forwarding import dead_lettering
from tests.sim.clients.actors import Actor, Consumer
from tests.sim.features.base import FeaturePublisher, Plain
from tests.sim.features.stranded import StrandedLetters

if TYPE_CHECKING:
    from tests.sim.run import Run


class MissingTarget(StrandedLetters):
    name = "unbound"
    since = Behaviour.RELEASE_1_3

    def arguments(self) -> Table:
        return {"x-message-ttl": self.rng.choice((0, 20))}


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
