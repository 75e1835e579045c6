"""The parts with clients of AMQP 1.0 and STOMP. They use `Queues`, the run's routes, and its queues of dead letters."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any
from unittest.mock import patch

from node.broker.queues.fifo import kind as fifo
from node.broker.queues.state.queue import Queue
from tests.sim.checks.history import require
from tests.sim.clients.actors import Actor
from tests.sim.faults.injector import BadTopology
from tests.sim.part import Part
from tests.sim.protocols import amqp10, stomp

SERVICE_MS_MAX = 30_000


class Amqp10(Part):
    @contextmanager
    def patches(self) -> Iterator[None]:
        with (
            patch.object(fifo, "assign", _within_windows(fifo.assign)),
            patch.object(
                fifo.FifoKind, "try_deliver_directly", _within_windows(fifo.FifoKind.try_deliver_directly)
            ),
        ):
            yield

    def cast(self) -> list[Actor]:
        run = self.run
        run.prefetch_checks.has_steady_windows = False  # `_within_windows` checks them
        self._sender = amqp10.Sender(run)
        self._steady = [amqp10.Puller(run, node=node) for node in run.world.nodes if run.mode == "liveness"]
        queues = ("q0", "q1", "q1", "f0", "n0", *run.sources[:1])
        return [
            self._sender,
            amqp10.Puller(run),
            *[amqp10.Receiver(run, each) for each in queues],
            *self._steady,
        ]

    def calm_down(self) -> None:
        self._sender.stop()

    def demand_service(self, topology: BadTopology) -> None:
        """A link that has lived through the faults on a healthy node must get its outcomes, and finish its drains."""
        for puller in self._steady:
            if puller.node in topology.served:
                goal = puller.fruitful_drains + 2
                self.run.until(
                    lambda puller=puller, goal=goal: (
                        puller.fruitful_drains >= goal or not self.run.stays(puller.node)
                    ),
                    f"({topology.kind} n{topology.node}) n{puller.node} ends drains",
                    SERVICE_MS_MAX,
                )


class Stomp(Part):
    def cast(self) -> list[Actor]:
        self._senders = [stomp.Sender(self.run)]
        if "mistaken clients" in self.run.traits:
            self._senders.append(stomp.MistakenSender(self.run))
        queues = ("q2", "f0", "f1", *self.run.sources[-1:])
        return [*self._senders, *[stomp.Subscriber(self.run, each) for each in queues]]

    def calm_down(self) -> None:
        for sender in self._senders:
            sender.stop()


def _within_windows(assign: Callable[..., Any]) -> Callable[..., Any]:
    """Link credit shrinks a window below what its consumer holds. So only the moment of an assignment tells."""

    def checked(*values: Any, **flags: bool) -> Any:
        queue = next(each for each in values if isinstance(each, Queue))
        bounds = [
            (each, max(each.unacked, each.window + each.read_ahead))
            for each in queue.consumers.by_key.values()
        ]
        result = assign(*values, **flags)
        for each, bound in bounds:
            require(each.unacked <= bound, "prefetch", f"{each.key} holds {each.unacked} of {bound}")
        return result

    return checked
