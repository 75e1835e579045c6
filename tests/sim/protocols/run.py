"""The random runs with clients of AMQP 1.0 and STOMP. Odd seeds have fixed members, and every third moves queues."""

from collections.abc import Callable
from typing import Any
from unittest.mock import patch

from node.broker.queues import engine
from node.broker.queues.state.queue import Queue
from tests.sim.checks.history import require
from tests.sim.clients.actors import Consumer
from tests.sim.faults.injector import BadTopology
from tests.sim.moves import MovingRun
from tests.sim.protocols import amqp10, stomp
from tests.sim.run import Report, Run

QUIET_MS = 200
"""The clients run for so long before the faults begin."""
SERVICE_MS_MAX = 30_000


class ProtocolsRun(Run):
    def execute(self) -> Report:
        with patch.multiple(
            engine, assign=_within_windows(engine.assign), hand_over=_within_windows(engine.hand_over)
        ):
            return super().execute()

    def _queue_names(self) -> tuple[str, ...]:
        return ("q0", "q1", "q2", "f0", "f1", "n0")

    def _create_clients(self) -> None:
        self.queue_checks.has_steady_windows = False  # `_within_windows` checks them
        self.history.may_lose["n0"] = None
        self.actors += [
            amqp10.Sender(self),
            stomp.Sender(self),
            amqp10.Puller(self),
            *[amqp10.Receiver(self, queue) for queue in ("q0", "q1", "q1", "f0", "n0")],
            *[stomp.Subscriber(self, queue) for queue in ("q2", "f0", "f1")],
            Consumer(self, "consumer-f0", "f0"),
        ]
        if self.mode == "liveness":
            self.actors += [amqp10.Puller(self, node=node) for node in self.world.nodes]
        self.world.run(until_ms=self.world.now_ms + QUIET_MS)

    def _demand_service(self, topology: BadTopology) -> None:
        """A link that has lived through the faults on a healthy node must get its outcomes, and finish its drains."""
        with self._step_of_its_own():
            for actor in self.actors:
                if isinstance(actor, amqp10.Sender | stomp.Sender):
                    actor.stop()
        for actor in self.actors:
            if isinstance(actor, amqp10.Puller) and actor.node in topology.served:
                goal = actor.fruitful_drains + 2
                self._until(
                    lambda actor=actor, goal=goal: (
                        actor.fruitful_drains >= goal or not self._stays(actor.node)
                    ),
                    f"({topology.kind} n{topology.node}) n{actor.node} ends drains",
                    SERVICE_MS_MAX,
                )
        super()._demand_service(topology)


class MovingProtocolsRun(MovingRun, ProtocolsRun):
    pass


def run(seed: int, mode: str = "safety", *, keep_trace: bool = False) -> Report:
    if seed % 3:
        staged = ProtocolsRun(seed, mode=mode, keep_trace=keep_trace, has_fixed_members=seed % 2 == 1)
    else:
        staged = MovingProtocolsRun(seed, mode, keep_trace=keep_trace)
    staged.features, staged.is_upgraded = [], False
    return staged.execute()


def _within_windows(assign: Callable[..., Any]) -> Callable[..., Any]:
    """Link credit shrinks a window below what its consumer holds. So only the moment of an assignment tells."""

    def checked(queue: Queue, *rest: Any, **flags: bool) -> Any:
        bounds = [
            (each, max(each.unacked, each.window + each.read_ahead))
            for each in queue.consumers.by_key.values()
        ]
        result = assign(queue, *rest, **flags)
        for each, bound in bounds:
            require(each.unacked <= bound, "prefetch", f"{each.key} holds {each.unacked} of {bound}")
        return result

    return checked
