"""Clients without confirms. All that they have is the order of their channel."""

import random
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING
from unittest.mock import patch

from node.broker.queues.state.books import Exit
from node.message.field_types import Table
from node.session.flow_control.charges import FANOUT, Charge
from node.session.flow_control.memory_guard import MemoryGuard
from node.session.pending_requests import Signal
from node.session.publishing import fanout_window, route_cache
from tests.sim.checks.exits import Leaving
from tests.sim.checks.history import Message, require
from tests.sim.clients.actors import BODY_BYTES, CHANNEL, Actor, Consumer, Publisher
from tests.sim.features.base import Feature

if TYPE_CHECKING:
    from tests.sim.run import Run

EXCHANGE = "results"
RESULT_QUEUES = tuple(f"result{number}" for number in range(4))
SHORTAGE_MS = 150


class Unconfirmed(Feature):
    """Workers publish the result of each job to a fanout, and ack the job right behind it.

    In most runs the fanout counts as costly, so that a result has to wait for its admission. The memory for that is
    lacking at times.
    """

    name = "unconfirmed"

    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run, rng)
        self.results: dict[bytes, list[Message]] = {}  # by the name of their job
        self._is_drained_by_others = False
        if rng.random() < 0.75:
            run.limits.constants += [
                (route_cache, "COSTLY_RUN_BYTES_MIN", 32),
                (fanout_window, "PIECE_BYTES_MAX", 1),
                (fanout_window, "RECHECK_MS", SHORTAGE_MS // 3),
            ]

    def patches(self) -> AbstractContextManager[object]:
        """A real alarm would also refuse the clients of other parts."""
        run, has_room, room_signal = self.run, MemoryGuard.has_room, MemoryGuard.room_signal

        def is_short(charge: Charge) -> bool:
            return charge is FANOUT and run.is_failing and run.world.now_ms // SHORTAGE_MS % 2 == 0

        return patch.multiple(
            MemoryGuard,
            has_room=lambda guard, charge: has_room(guard, charge) and not is_short(charge),
            room_signal=lambda guard, charge: Signal() if is_short(charge) else room_signal(guard, charge),
        )

    def queues(self) -> dict[str, Table]:
        self.run.bindings |= dict.fromkeys(RESULT_QUEUES, EXCHANGE)
        return {name: {} for name in (self.name, *RESULT_QUEUES)}

    def clients(self) -> list[Actor]:
        self.run.exit_checks.on_exit.append(self._check_result)
        return [UnconfirmedPublisher(self.run, self.name), Worker(self), Worker(self)]

    def _check_result(self, leaving: Leaving) -> None:
        """Two shards commit in any order, so it holds for the queues that have always been in that of the jobs."""
        run = self.run
        if leaving.queue != self.name or leaving.departure.reason is not Exit.ACKED:
            return
        if self._is_drained_by_others or len(run.homes[self.name]) > 1:
            return
        for queue in RESULT_QUEUES:
            if run.homes[queue] == [leaving.group]:
                stored = self.model.enqueued.get(run.uids[queue], ())
                has_result = any(result in stored for result in self.results[leaving.name])
                require(has_result, "ack overtakes publish", f"{leaving.name!r} has no result in {queue}")
                self.count("acks behind their results")

    def finish(self) -> None:
        self._is_drained_by_others = True

    def check(self) -> None:
        """A failure may cut off the end of what a channel has sent, but leaves no gap."""
        arrived = {message for queue, message in self.run.history.delivered if queue == self.name}
        for channel, number in arrived:
            is_whole = number == 1 or (channel, number - 1) in arrived
            require(is_whole, "gap", f"{channel, number} of {self.name} lacks the message before it")


class UnconfirmedPublisher(Publisher):
    def __init__(self, run: Run, queue: str) -> None:
        super().__init__(run, f"publisher-{queue}", [("", queue, (queue,))])

    def begin(self) -> None:
        self.channel, self.number = self.run.history.new_channel(), 0

    def act(self) -> None:
        if self.client is not None and not self.client.is_held_up and self.rng.random() < 0.5:
            super().act()


class Worker(Consumer):
    def __init__(self, feature: Unconfirmed) -> None:
        super().__init__(feature.run, f"worker-{feature.name}", feature.name)
        self._feature = feature

    def begin(self) -> None:
        self._channel, self._published = self.run.history.new_channel(), 0
        super().begin()

    def _settle_some(self) -> None:
        history = self.run.history
        for tag in sorted(self.held)[: self.rng.choice((1, 3, 10))]:
            self._published += 1
            result = (self._channel, self._published)
            self._feature.results.setdefault(history.form % self.held[tag], []).append(result)
            body = history.publish(result, RESULT_QUEUES, self.rng.choice(BODY_BYTES))
            self.amqp.publish(CHANNEL, EXCHANGE, "", body)
            self._ack([tag], singly=True)
