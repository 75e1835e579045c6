"""All nodes are down for longer than the `x-expires` of a queue that is in use. `ExitChecks` judges its end."""

import random
from typing import TYPE_CHECKING

from node.broker.version import Behaviour
from node.protocols.amqp091.wire import methods
from tests.amqp_client import ClientEvent, Replied
from tests.sim.clients.actors import CHANNEL, Actor
from tests.sim.part import Part

if TYPE_CHECKING:
    from tests.sim.run import Run

EXPIRES_MS = 2_500
STOPS_MS = (3_000, 6_000)
BEFORE_MS_MAX = 300


class LongStop(Part):
    since = Behaviour.RELEASE_1_3

    def __init__(self, run: Run) -> None:
        super().__init__(run)
        self._chance = random.Random(f"long stop of {run.seed}")

    def prepare(self) -> None:
        self._holder = Holder(self.run)
        self.run.until(lambda: self._holder.has_queue, "the queue with an expiry is declared")

    def cast(self) -> list[Actor]:
        return [self._holder]

    def play(self) -> None:
        run = self.run
        run.wait(self._chance.randint(1, BEFORE_MS_MAX))
        with run.step_of_its_own():
            run.faults.cut_power()
        run.wait(self._chance.choice(STOPS_MS))
        with run.step_of_its_own():
            run.faults.restore_power()
        run.changes["long stops"] += 1


class Holder(Actor):
    """Fills a queue, and keeps it in use by declarations. A consumer would count as a use until its node is back."""

    def __init__(self, run: Run) -> None:
        super().__init__(run, "holder")
        self.has_queue = False

    def begin(self) -> None:
        self.amqp.declare(CHANNEL, "held", {"x-expires": EXPIRES_MS}, durable=True)
        for number in range(3):
            self.amqp.publish(CHANNEL, "", "held", b"held %d %d" % (self.connections, number))

    def act(self) -> None:
        if self.rng.random() < 0.1:
            self.amqp.declare(CHANNEL, "held", passive=True)

    def handle(self, event: ClientEvent) -> None:
        self.has_queue |= isinstance(event, Replied) and isinstance(event.method, methods.QueueDeclareOk)
