"""A queue retains what is acked, and replays of random periods are started and cancelled through any node.

Clients cannot know when an ack was applied. So a ledger follows the committed log, message by message.
"""

from dataclasses import dataclass, field
from functools import partial
from typing import Any

from cluster.replication.state_machine import Meta
from cluster.replication.steps import finish
from cluster.types import METADATA_GROUP, Entry
from node.broker.effects import Rejection, Reply
from node.broker.queues.clock import is_restarted_by
from node.broker.queues.commands import CommandKind, framing
from node.broker.queues.engine import Engine
from node.broker.queues.machine import QueueMachine
from node.broker.queues.replay.commands import REPLAY, Period, cancel_replay, start_replay
from node.broker.queues.state.runs import COUNT, FIRST, RETURNS
from node.broker.version import Behaviour
from node.message.field_types import Table
from tests.sim.checks.history import Message, require
from tests.sim.checks.relay import Reference
from tests.sim.clients.actors import Actor, Consumer
from tests.sim.features.base import FeaturePublisher, Plain


class Replays(Plain):
    name = "replayed"
    since = Behaviour.RELEASE_0_5
    is_open = True

    def arguments(self) -> Table:
        self.age_s = self.rng.choice((2, 3600))
        self.ledgers: dict[int, Ledger] = {}
        self.account = Account()
        self.run.model.on_commit.append(self._follow)
        self.run.history.takes_back[self.name] = None
        return {"x-retain-acked": f"{self.age_s}s"} | self.rng.choice(
            ({}, {}, {"x-max-length-bytes": 1 << 40})
        )

    def _follow(self, group: int, entry: Entry) -> None:
        if group != METADATA_GROUP:
            if group not in self.ledgers:
                assert entry.index == 1
                self.ledgers[group] = Ledger(self, group)
            self.ledgers[group].apply(entry)

    def clients(self) -> list[Actor]:
        consumers = [
            Consumer(self.run, f"consumer{number}-replayed", self.name, mode=mode)
            for number, mode in enumerate(("ack", "ack", "get"))
        ]
        return [FeaturePublisher(self), Replayer(self), *consumers]

    def check(self) -> None:
        require(not self.account.owed, "not replayed", f"{sorted(self.account.owed)[:5]}")


class Replayer(Actor):
    """Needs no connection, so that a replay is running when most faults come."""

    def __init__(self, feature: Replays) -> None:
        super().__init__(feature.run, "replayer")
        self._feature, self._is_asking = feature, True
        self._ask()

    def act(self) -> None:
        pass

    def stop(self) -> None:
        super().stop()
        self._is_asking = False

    def _ask(self) -> None:
        if not self._is_asking:
            return
        run, rng = self.run, self.rng
        run.world.after(rng.randint(20, 200), self._ask)
        times = list(self._feature.account.acked.values())
        cores = [core for node, core in run.cluster.cores.items() if not run.world.nodes[node].paused]
        if not (times and cores):
            return
        core = rng.choice(cores)
        record = core.metadata.topology.queue("/", Replays.name)
        if record is None or not core.has_version(record.group, Behaviour.RELEASE_0_5):
            return
        since_ms = rng.choice(times)
        period = rng.choice((Period(), Period(since_ms), Period(since_ms, since_ms + 1)))
        command = cancel_replay if rng.random() < 0.2 else partial(start_replay, period=period)
        core.submit(record.group, command(core.next_id(), record.uid))
        run.world.wake(run.world.nodes[core.node_id])


@dataclass
class Account:
    """It goes on when the queue moves.

    Attributes:
        held: whether each counts as redelivered.
        acked: when each message was acked, unless it has been assigned again.
        allowed: the messages of the running replay.
        owed: those of them that cannot have aged before it began.
    """

    seen: set[Message] = field(default_factory=set)
    held: dict[Message, bool] = field(default_factory=dict)
    acked: dict[Message, int] = field(default_factory=dict)
    allowed: set[Message] = field(default_factory=set)
    owed: set[Message] = field(default_factory=set)


class Ledger(Reference):
    """Applies a shard's commands one by one, and sees only the replies and what consumers hold."""

    def __init__(self, feature: Replays, group: int) -> None:
        super().__init__(feature.run.cluster.first_version_of(group))
        self._machine.apply = self._apply_each
        self._machine._engine.begin = self._begin
        self._feature = feature
        self._account, self._log = feature.account, feature.run.model.groups[group]

    @property
    def _has_queue(self) -> bool:
        return self._machine.has_queue(self._feature.run.uids.get(Replays.name, 0))

    def apply(self, entry: Entry) -> None:
        super().apply(entry)
        self._observe()

    def _begin(self, now: int, version: int, incarnation: int) -> bool:
        """An unfinished assignment goes on before the command, and may end a replay."""
        Engine.begin(self._machine._engine, now, version, incarnation)
        finish(self._machine._engine.catch_up())
        self._observe()
        return False

    def _apply_each(self, meta: Meta, data: bytes, offset: int) -> list[Any]:
        self._observe()
        clock = self._machine._clock
        if is_restarted_by(clock, data, offset):  # that counts for the whole entry
            clock.stopped_ts = 0
        meta = meta._replace(ts=clock.stopped_ts or meta.ts)
        for kind, start, body, end in framing.frames(data, offset):
            effects: Any = QueueMachine.apply(self._machine, meta, data[:end], start)
            if kind == CommandKind.START_REPLAY:
                reply = next(each for each in effects[-1].by_origin[meta.origin] if isinstance(each, Reply))
                self._start(reply.value, Period(*REPLAY.unpack_from(data, body)[2:4]), meta.ts)
            elif kind == CommandKind.CANCEL_REPLAY and self._has_queue:
                self._feature.run.changes["replays cancelled"] += bool(self._account.owed)
                self._account.allowed, self._account.owed = set(), set()
            released = self._observe()
            if kind in (CommandKind.SETTLE, CommandKind.SETTLE_MANY):
                self._account.acked |= dict.fromkeys(released, meta.ts)
        return []

    def _start(self, count: int | Rejection, period: Period, now: int) -> None:
        if isinstance(count, Rejection):
            require(count is Rejection.NO_QUEUE or bool(self._account.allowed), "replay refused", "none runs")
            return
        require(not self._account.owed, "not replayed", "the next replay begins")
        seconds = range(period.since_ms // 1000, (period.until_ms + 999) // 1000)
        self._account.allowed = {
            message for message, ts in self._account.acked.items() if ts // 1000 in seconds
        }
        self._account.owed = {
            message
            for message in self._account.allowed
            if now - self._account.acked[message] < 1000 * self._feature.age_s
        }
        require(
            len(self._account.owed) <= count <= len(self._account.allowed),
            "replay miscounted",
            f"{count} in {period}",
        )
        self._feature.run.changes["replays"] += count > 0

    def _observe(self) -> set[Message]:
        """Check what consumers have got since the last call, and return what they no longer hold."""
        if not self._has_queue:
            return set()
        before = self._account.held
        self._account.held = {
            self._log.at[*run[:FIRST], record]: run[RETURNS] > 0
            for consumer, queue in self._machine._engine.consumers.by_key.values()
            if queue.uid == self._feature.run.uids.get(Replays.name)
            for chunk in consumer.chunks.values()
            for _, run in chunk
            for record in range(run[FIRST], run[FIRST] + run[COUNT])
        }
        for message in self._account.held.keys() & self._account.acked.keys():
            require(message in self._account.allowed, "replayed unasked", f"{message}")
            require(self._account.held[message], "replayed without redelivered", f"{message}")
            self._feature.run.changes["replayed"] += 1
            self._account.allowed.remove(message)
            self._account.owed.discard(message)
            del self._account.acked[message]
        require(
            not self._account.owed or self._account.seen.issuperset(self._account.held),
            "replay overtaken",
            "by a new message",
        )
        self._account.seen.update(self._account.held)
        return before.keys() - self._account.held.keys()
