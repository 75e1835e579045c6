"""Subscribers that stall, never acknowledge or always reject, beside a careful one with the same publisher.

They live through the faults. When the cluster is well again, they are still careless, and then:

- The publisher gets its confirms, and the careful subscriber gets every confirmed message.
- No delivery begins after the TTL of its message.
- Without a TTL, a stalled subscriber that reads again gets its whole backlog, in order.

They have a vhost of their own, in which a policy gives the careless queues their TTL and a dead letter exchange that
leads nowhere.
"""

import random
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, override
from unittest.mock import patch

from cluster.cluster_time import TICK_MS
from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.queues.state import waiting_letters
from node.broker.queues.state.waiting_letters import WaitingLetters
from node.control import exclusive_backlogs
from node.message.field_types import Table
from node.session.delivery import read_ahead
from node.session.pending_requests import Script, Task
from tests.node.parts import requests_of
from tests.sim.careless.clients import BODY_BYTES, BURST, PACE_MS, TOPIC, VHOST, Publisher, Subscriber
from tests.sim.careless.roles import WITHOUT_QUEUE, Habit, draw_roles
from tests.sim.checks.history import Violation, require
from tests.sim.checks.requests import Request
from tests.sim.clients.actors import Actor
from tests.sim.part import Part

if TYPE_CHECKING:
    from tests.sim.run import Run

EARLY_MESSAGES, LATE_MESSAGES = 8, 8
"""At most so many are confirmed among the faults, and so many more must be afterwards."""
HOLDING_LETTERS = 3
"""In place of `WAITING_MAX`, where that holds up publishers. Other parts rely on its real value for what is dropped."""
HOLD_NEWS_MS = 300
"""Within this time, all nodes would know that a queue holds up its publishers."""
TTL_MS = 100
LAG_MS_MAX = 100
"""In a cluster that is well, a node applies an assignment within this time."""
ANSWER_MS_MAX = 2_000


class CarelessClients(Part):
    """All that a seed plays is drawn at once, so that no change of the schedule changes it."""

    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run)
        self._rng = rng
        self._roles = draw_roles(rng)
        self._has_ttl = rng.random() < 0.4
        self._arguments: Table = {"x-dead-letter-exchange": rng.choice(("missing", "amq.direct"))}
        if self._has_ttl:
            self._arguments["x-message-ttl"] = TTL_MS
        age_ms = {each[:2]: each[2] for each in run.limits.constants}[read_ahead, "AGE_MS_MAX"]
        unsent_ms = max(age_ms, rng.choice((100, 100, read_ahead.UNSENT_MS_MAX)))
        run.limits.constants += [
            (exclusive_backlogs, "SHARE_BYTES_MAX", rng.choice((2, 6)) * BODY_BYTES),
            (read_ahead, "UNSENT_MS_MAX", unsent_ms),
        ]
        # From the end of a message's TTL to the last moment at which its delivery may begin.
        self._late_ms_max = LAG_MS_MAX + unsent_ms + 2 * TICK_MS

    @override
    @contextmanager
    def patches(self) -> Iterator[None]:
        is_at_bound = WaitingLetters.is_at_bound

        def at_small_bound(*values: Any, **options: Any) -> bool:
            with patch.object(waiting_letters, "WAITING_MAX", HOLDING_LETTERS):
                return is_at_bound(*values, **options)

        with patch.object(WaitingLetters, "is_at_bound", at_small_bound):
            yield

    @override
    def watch(self) -> None:
        requests = self.run.cluster.requests
        for request in (Request.ACK, Request.NO_ACK, Request.REJECT, Request.DELETE):
            requests.make_for_all(request, f"{VHOST}/")
        requests.configure(f"{VHOST}/", self._arguments)

    @override
    def prepare(self) -> None:
        run, rng = self.run, self._rng
        self._change(changes.add_vhost, VHOST)
        self._change(changes.set_permissions, "guest", VHOST, ".*", ".*", ".*")
        self._careful = Subscriber(run, rng, "careful", self._roles.careful)
        run.until(lambda: self._careful.is_subscribed, "the careful client subscribes")
        topology = run.cluster.cores[self._careful.connection.node].metadata.topology
        (queue,) = [each.name for each in topology.queues() if each.vhost == VHOST]
        pattern = f"^(?!(?:{re.escape(queue)}|{TOPIC})$)"
        definition = {name.removeprefix("x-"): value for name, value in self._arguments.items()}
        self._change(changes.set_policy, VHOST, "careless", pattern=pattern, definition=definition)

    @override
    def cast(self) -> list[Actor]:
        """Its clients stay until `finish`."""
        run, rng, roles = self.run, self._rng, self._roles
        self._publisher = Publisher(run, rng, roles.publisher, EARLY_MESSAGES)
        self._careless = [
            Subscriber(run, rng, f"careless{at}", each) for at, each in enumerate(roles.careless)
        ]
        self._rivals = [Subscriber(run, rng, "careful", each) for each in roles.rivals]
        return []

    @override
    def finish(self) -> None:
        run, publisher, careless = self.run, self._publisher, [*self._careless, *self._rivals]
        self._await("no progress", lambda: [str(each) for each in careless if not each.is_subscribed])
        if not all(each.dialect.has_topics for each in careless):
            self._change(changes.bind_queue, VHOST, TOPIC, "amq.topic", TOPIC, {}, 0)  # the stream
        began_ms, first = run.world.now_ms, publisher.last_number + 1
        self._publish(LATE_MESSAGES - BURST)
        run.wait(max(HOLD_NEWS_MS, (TTL_MS + self._late_ms_max) * self._has_ttl))
        self._publish(BURST)
        late = {number: at_ms for number, at_ms in publisher.confirmed_ms.items() if number >= first}
        self._await("healthy flow stops", self._missing_of_careful)
        run.changes["careless: flows that went on"] += 1

        with run.step_of_its_own():
            for each in careless:
                each.reform()
        run.wait(PACE_MS)
        for each in self._careless:
            if self._has_ttl and str(each.dialect) not in WITHOUT_QUEUE:
                self._check_ttl(each, late)
            elif each.habit is Habit.STALLS:
                self._check_backlog(each, list(late), began_ms)
        with run.step_of_its_own():
            for each in (publisher, self._careful, *careless):
                each.stop()
        self._change(changes.delete_vhost, VHOST)

    def _publish(self, count: int) -> None:
        publisher = self._publisher
        publisher.confirms_max, publisher.burst = len(publisher.confirmed_ms) + count, count
        self._await(
            "healthy flow stops", lambda: [] if publisher.is_done else [f"{publisher} gets no confirm"]
        )

    def _missing_of_careful(self) -> list[str]:
        delivered = self._careful.numbers.union(*[each.numbers for each in self._rivals])
        return [
            f"{self._careful} lacks {each}" for each in self._publisher.confirmed_ms if each not in delivered
        ]

    def _check_ttl(self, subscriber: Subscriber, confirmed_ms: dict[int, int]) -> None:
        """A message was in its queue by the time of its confirm."""
        for at_ms, number in subscriber.deliveries:
            late_ms = at_ms - confirmed_ms.get(number, at_ms) - TTL_MS
            require(
                late_ms <= self._late_ms_max,
                "delivered after its TTL",
                f"{number} to {subscriber}: {late_ms} ms",
            )
        self.run.changes["careless: checks of a TTL"] += 1

    def _check_backlog(self, subscriber: Subscriber, numbers: list[int], began_ms: int) -> None:
        """Nothing is owed to one whose connection has ended meanwhile, as it may just after the faults."""

        def is_owed() -> bool:
            return subscriber.is_subscribed and subscriber.subscribed_ms <= began_ms

        self._await(
            "backlog is lost",
            lambda: [
                f"{subscriber} lacks {each}"
                for each in numbers
                if is_owed() and each not in subscriber.numbers
            ],
        )
        if is_owed():
            order = [number for _, number in subscriber.deliveries if number in numbers]
            require(order == numbers, "backlog out of order", f"{subscriber} has got {order}")
            self.run.changes["careless: whole backlogs"] += 1

    def _await(self, violation: str, lacking: Callable[[], list[str]]) -> None:
        deadline_ms = self.run.world.now_ms + self.run.service_ms_max
        while found := lacking():
            if self.run.world.now_ms >= deadline_ms:
                beside = ", ".join(map(str, (*self._careless, *self._rivals)))
                raise Violation(violation, f"{found[0]}, beside {beside}")
            self.run.wait(10)

    def _change(self, change: Callable[..., tuple[bytes, ...]], *fields: object, **options: object) -> None:
        """Change the metadata as an operator does, who asks another node if one does not answer."""
        run, answers = self.run, list[object]()

        def ask(task: Task) -> Script:
            answers.append((yield from task.ask(METADATA_GROUP, change, *fields, **options)))

        def has_answer() -> bool:
            node, deadline_ms = self._rng.choice(run.cluster.running()), run.world.now_ms + ANSWER_MS_MAX
            requests_of(run.cluster.cores[node]).run(ask)
            run.world.wake(run.world.nodes[node])
            while not answers and run.world.now_ms < deadline_ms:
                run.wait(10)
            return bool(answers)

        run.until(has_answer, f"{change.__name__} is answered")
