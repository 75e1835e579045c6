"""Workers that spend one prefetch on several queues, as Celery's do, while nodes fail and the queues move."""

import random
from enum import Enum, auto
from typing import TYPE_CHECKING

from node.message.field_types import Table
from node.protocols.amqp091.wire import methods
from tests.amqp_client import ClientEvent, Received, Replied
from tests.sim.checks.history import Message, require
from tests.sim.clients.actors import CHANNEL, Actor, Publisher
from tests.sim.part import Part

if TYPE_CHECKING:
    from tests.sim.run import Run

ARGUMENTS: tuple[Table, ...] = (
    {},
    {},
    {"x-max-priority": 3},
    {"x-fair-by": "routing-key"},
    {"x-single-active-consumer": True},
    {"x-delivery-rate": "2000/s"},
)
SILENCE_MS = 400
"""Far more than a recall takes, and less than a busy worker keeps a message that nobody asks for."""
DRAIN_MS_MAX = 60_000


class Pace(Enum):
    RANDOM = auto()
    EAGER = auto()
    STOPPED = auto()


class Workers(Part):
    """In the end the workers stop, each with what it holds. One that is idle must then get all other jobs."""

    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run)
        self._arguments = {f"jobs{number}": rng.choice(ARGUMENTS) for number in range(rng.choice((2, 3, 6)))}
        self._worker_count = rng.choice((2, 4, 8))

    def watch(self) -> None:
        self.run.prefetch_checks.has_steady_windows = False

    def queues(self) -> dict[str, Table]:
        return self._arguments

    def cast(self) -> list[Actor]:
        run, names = self.run, list(self._arguments)
        self._workers = [Worker(run, f"worker{number}", names) for number in range(self._worker_count)]
        self._publisher = Publisher(run, "publisher-jobs", [("", name, (name,)) for name in names])
        return [self._publisher, *self._workers]

    def settle(self) -> None:
        run, (idle, *others) = self.run, self._workers
        for worker in self._workers:
            worker.pace = Pace.EAGER if worker is idle else Pace.STOPPED
        deadline_ms, count = run.world.now_ms + DRAIN_MS_MAX, -1
        while count < idle.job_count or len(idle.consuming) < len(self._arguments):
            require(run.world.now_ms < deadline_ms, "worker gets no rest", idle.name)
            count = idle.job_count if len(idle.consuming) == len(self._arguments) else -1
            run.wait(SILENCE_MS)
        history = run.history
        shared = [name for name, each in self._arguments.items() if "x-single-active-consumer" not in each]
        waiting = [
            (queue, message)
            for message in history.confirmed
            for queue in history.targets[message]
            if queue in shared and (queue, message) not in history.delivered
        ]
        require(not waiting, "job waits beside an idle worker", f"{waiting[:5]}")
        run.changes["jobs of workers"] += sum([each.job_count for each in (idle, *others)])


class Worker(Actor):
    """It changes its prefetch, and leaves and joins queues.

    Attributes:
        consuming: by queue, the number of its consumer.
    """

    def __init__(self, run: Run, name: str, queues: list[str]) -> None:
        super().__init__(run, name)
        self.pace = Pace.RANDOM
        self.job_count = 0
        self._queues = queues
        self.gone()

    def gone(self) -> None:
        self.consuming: dict[str, int] = {}
        self._asked: dict[str, int] = {}
        self._held: dict[int, tuple[str, Message]] = {}
        self._prefetches: list[int] = []  # the one in force, and those that are not answered yet

    def begin(self) -> None:
        self.gone()
        self._prefetches.append(0)
        self._set_prefetch()
        for queue in self._queues:
            self._consume(queue)

    def act(self) -> None:
        roll, queue = self.rng.random(), self.rng.choice(self._queues)
        if self.pace is Pace.STOPPED:
            return
        if queue not in self._asked:
            self._consume(queue)
        elif self.pace is Pace.RANDOM and roll < 0.03:
            self.consuming.pop(queue, None)
            self.amqp.cancel(CHANNEL, f"{self._asked.pop(queue)} {queue}")
        elif self.pace is Pace.RANDOM and roll < 0.08:
            self._set_prefetch()
        for tag in list(self._held):
            if self.pace is Pace.EAGER or self.rng.random() < 0.7:
                self._ack(tag)

    def handle(self, event: ClientEvent) -> None:
        match event:
            case Received(method=methods.BasicDeliver() as method):
                self._take(method, event.body)
            case Replied(method=methods.BasicQosOk()):
                del self._prefetches[0]
            case Replied(method=methods.BasicConsumeOk() as method):
                number, queue = method.consumer_tag.split()
                if self._asked.get(queue) == int(number):
                    self.consuming[queue] = int(number)

    def _take(self, method: methods.BasicDeliver, body: bytes) -> None:
        assert self.client is not None
        run, (number, queue) = self.run, method.consumer_tag.split()
        is_current = run.is_current(self.client, run.groups[queue])
        message = run.history.deliver(
            int(number), queue, body, redelivered=method.redelivered, is_current=is_current
        )
        self._held[method.delivery_tag] = queue, message
        self.job_count += 1
        require(
            len(self._held) <= max(self._prefetches), "shared prefetch", f"{self.name} holds {self._held}"
        )
        if self.pace is Pace.EAGER or (self.pace is Pace.RANDOM and self.rng.random() < 0.5):
            self._ack(method.delivery_tag)

    def _ack(self, tag: int) -> None:
        self.amqp.ack(CHANNEL, tag)
        self.run.history.acked[self._held.pop(tag)] = None

    def _consume(self, queue: str) -> None:
        number = self._asked[queue] = self.run.new_number()
        self.amqp.consume(CHANNEL, queue, f"{number} {queue}")

    def _set_prefetch(self) -> None:
        self._prefetches.append(self.rng.choice((1, 1, 2, 5)))
        self.amqp.qos(CHANNEL, self._prefetches[-1], is_global=True)
