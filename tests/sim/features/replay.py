"""A queue retains what is acked, and replays of random periods are started and cancelled through any node.

Clients cannot know when an ack was applied. So a ledger follows the committed log, message by message.
"""

from dataclasses import dataclass, field
from functools import partial

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from cluster.types import METADATA_GROUP, Entry
from node.broker.effects import Rejection, Reply
from node.broker.queues.commands import CommandKind
from node.broker.queues.part import Handler
from node.broker.queues.replay.commands import START_REPLAY_LAYOUT, Period, cancel_replay, start_replay
from node.broker.queues.state.runs import COUNT, FIRST, RETURNS
from node.message.field_types import Table
from tests.sim.checks.history import Message, require
from tests.sim.checks.relay import Reference
from tests.sim.clients.actors import Actor, Consumer
from tests.sim.features.base import FeaturePublisher, Plain


class Replays(Plain):
    name = "replayed"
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
        if record is None:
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
    """Sees only the replies, and what consumers hold between a shard's commands.

    It must assign exactly as the replicas do, because a move imports the state of one of them.
    """

    def __init__(self, feature: Replays, group: int) -> None:
        super().__init__(feature.run.cluster.first_version_of(group))
        handlers = self._machine._handlers
        for kind, (since, handler) in handlers.items():
            handlers[kind] = (since, partial(self._apply_command, kind=kind, handler=handler))
        self._feature = feature
        self._account, self._log = feature.account, feature.run.model.groups[group]

    @property
    def _has_queue(self) -> bool:
        return self._machine.has_queue(self._feature.run.uids.get(Replays.name, 0))

    def apply(self, entry: Entry) -> None:
        super().apply(entry)
        self._observe()

    def _apply_command(
        self, meta: ApplyContext, data: bytes, body: int, end: int, *, kind: int, handler: Handler
    ) -> Steps[None]:
        self._observe()  # an unfinished assignment has gone on before the command, and may have ended a replay
        yield from handler(meta, data, body, end) or ()
        if kind == CommandKind.START_REPLAY:
            effects = self._machine._engine.effects.others[meta.origin]
            request_id, _, *period = START_REPLAY_LAYOUT.unpack_from(data, body)[:4]
            (reply,) = [each for each in effects if isinstance(each, Reply) and each[0] == request_id]
            self._start(reply.value, Period(*period), meta.ts)
        elif kind == CommandKind.CANCEL_REPLAY and self._has_queue:
            self._feature.run.changes["replays cancelled"] += bool(self._account.owed)
            self._account.allowed, self._account.owed = set(), set()
        released = self._observe()
        if kind in (CommandKind.SETTLE, CommandKind.SETTLE_MANY):
            # The times of a history never fall, although a move can take it to a shard with a slower clock.
            acked_ts = max([meta.ts, *self._account.acked.values()])
            self._account.acked |= dict.fromkeys(released, acked_ts)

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
