"""The random runs with clients of AMQP 1.0 and STOMP. Odd seeds have fixed members, and every third moves queues."""

from tests.sim.clients.actors import Consumer
from tests.sim.moves import MovingRun
from tests.sim.protocols import amqp10, stomp
from tests.sim.run import Report, Run

QUIET_MS = 200
"""The clients run for so long before the faults begin."""


class ProtocolsRun(Run):
    def _queue_names(self) -> tuple[str, ...]:
        return ("q0", "q1", "q2", "f0", "f1", "n0")

    def _create_clients(self) -> None:
        self.queue_checks.has_steady_windows = False  # the clients check their credit themselves
        self.history.may_lose["n0"] = None
        self.actors += [
            amqp10.Sender(self),
            stomp.Sender(self),
            amqp10.Puller(self),
            *[amqp10.Receiver(self, queue) for queue in ("q0", "q1", "q1", "f0", "n0")],
            *[stomp.Subscriber(self, queue) for queue in ("q2", "f0", "f1")],
            Consumer(self, "consumer-f0", "f0"),
        ]
        self.world.run(until_ms=self.world.now_ms + QUIET_MS)


class MovingProtocolsRun(MovingRun, ProtocolsRun):
    pass


def run(seed: int, *, keep_trace: bool = False) -> Report:
    if seed % 3:
        staged = ProtocolsRun(seed, keep_trace=keep_trace, has_fixed_members=seed % 2 == 1)
    else:
        staged = MovingProtocolsRun(seed, keep_trace=keep_trace)
    staged.features, staged.is_upgraded = [], False
    return staged.execute()
