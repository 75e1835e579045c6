"""The parts of a run that need no feature: plain queues, and what clients of AMQP 0-9-1 do with them."""

from typing import TYPE_CHECKING

from node.message.field_types import Table
from tests.sim.checks.history import Message, Violation
from tests.sim.clients.actors import Actor, Consumer, MistakenReader, Owner, Publisher, Purger, Replier
from tests.sim.clients.declarer import Declarer
from tests.sim.part import Part

if TYPE_CHECKING:
    from tests.sim.run import Run

FANNED = ("f0", "f1")


class OneQueue(Part):
    """Enough for the probes of liveness."""

    def queues(self) -> dict[str, Table]:
        self.run.routes.append(("", "q1", ("q1",)))
        return {"q1": {}}


class Queues(Part):
    """Those that the clients of all protocols share. The consumers of `n0` do not ack."""

    def queues(self) -> dict[str, Table]:
        run = self.run
        run.history.may_lose["n0"] = None
        run.bindings |= dict.fromkeys(FANNED, "fan")
        # f0 is reached in two ways: a burst that takes both may not be sorted as a whole.
        direct = [("", name, (name,)) for name in ("q0", "q1", "q2", "n0", "f0")]
        run.routes[:0] = [*direct, ("fan", "", FANNED)]
        return {name: {} for name in ("q0", "q1", "q2", *FANNED, "n0")}


class Amqp091(Part):
    """Publishers on all routes of the run, and consumers of `Queues`."""

    def cast(self) -> list[Actor]:
        run, rng = self.run, self.run.rng
        self._publishers = [
            Publisher(run, f"publisher{number}", run.routes) for number in range(rng.choice((1, 2, 3)))
        ]
        actors: list[Actor] = [*self._publishers]
        for queue in ("q0", "q1", *FANNED):
            actors += [Consumer(run, f"consumer-{queue}", queue) for _ in range(rng.choice((0, 1, 2)))]
        if "mistaken clients" in run.traits:
            actors.append(MistakenReader(run, rng.choice(("q0", "q1", "q2"))))
        return [
            *actors,
            Consumer(run, "taker-n0", "n0", mode="no_ack"),
            Consumer(run, "getter-q2", "q2", mode="get"),
        ]

    def check(self) -> None:
        self.run.changes["amqp091 confirms"] += sum(each.confirms for each in self._publishers)


class SteadyConsumers(Part):
    """Other clients leave a node that keeps them waiting. These are still there when it comes back."""

    def cast(self) -> list[Actor]:
        return [
            Consumer(self.run, f"steady{n}", "f1", mode="drain", nodes=(n,)) for n in self.run.world.nodes
        ]


class Purges(Part):
    def queues(self) -> dict[str, Table]:
        return {"p0": {}}

    def cast(self) -> list[Actor]:
        return [Purger(self.run, "purger", "p0")]

    def finish(self) -> None:
        self._acked = set(self.run.history.acked)

    def check(self) -> None:
        history = self.run.history
        left = sum(queue == "p0" for queue, _ in history.acked.keys() - self._acked)
        history.check_purges({"p0": left})
        self.run.changes["purged"] += history.purges.get("p0", 0)


class ExclusiveQueues(Part):
    """`chance`: that it has clients."""

    def __init__(self, run: Run, chance: float = 1) -> None:
        super().__init__(run)
        self._chance = chance
        self._lives: list[tuple[str, object]] = []

    def cast(self) -> list[Actor]:
        if self.run.rng.random() >= self._chance:
            return []
        owner = Owner(self.run, "owner")
        self._lives = owner.lives
        return [owner, Replier(self.run, "replier")]

    def settle(self) -> None:
        """What was confirmed for a queue whose owner is still connected has reached the owner."""
        run = self.run
        for _ in range(40):
            if not self._missing():
                break
            run.wait(50)
        else:
            raise Violation("lost", f"exclusive queues: {self._missing()[:5]}")
        delivered = [queue for queue, _ in run.history.delivered if queue in run.history.memory_queues]
        run.changes["deliveries of exclusive queues"] += len(delivered)

    def _missing(self) -> list[tuple[str, Message]]:
        history = self.run.history
        open_queues = {queue for queue, client in self._lives if client.is_open}
        return [
            (queue, message)
            for message in history.confirmed
            for queue in history.targets[message]
            if queue in open_queues and (queue, message) not in history.delivered
        ]


class Declarations(Part):
    """`chance`: that it has clients."""

    def __init__(self, run: Run, chance: float = 1) -> None:
        super().__init__(run)
        self._chance = chance

    def cast(self) -> list[Actor]:
        return [Declarer(self.run, "declarer")] if self.run.rng.random() < self._chance else []
