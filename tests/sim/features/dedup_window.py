"""Publishers use a few ids again and again. The times of the log tell which of their messages the queue must store."""

import random
from collections import Counter
from typing import TYPE_CHECKING, NamedTuple

from cluster.types import Entry, EntryKind
from node.broker.queues.commands.framing import HEAD, CommandKind
from node.message.field_types import Table
from node.message.properties import BasicProperties
from tests.broker.queues.driver import HEADER_BYTES
from tests.sim.checks.history import Message
from tests.sim.clients.actors import Actor, Consumer
from tests.sim.features.base import FeaturePublisher, Plain

if TYPE_CHECKING:
    from tests.sim.run import Run

WINDOW_MS = 1000


class Offered(NamedTuple):
    """`stay`: a shard, and how many queues it had imported. No move lies between two times of one stay."""

    stay: tuple[int, int]
    ts: int
    command: tuple[int, int] = (0, 0)


class DedupLimits(Plain):
    """x-dedup-window and x-dedup-max."""

    name = "window"

    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run, rng)
        self.ids_max = rng.choice((0, 0, 0, 3, 10))
        self.ids: dict[Message, int] = {}
        self.offered: dict[Message, Offered] = {}  # in the order of their commits
        self.imports = Counter[int]()

    def arguments(self) -> Table:
        return {"x-dedup-window": "1s", "x-dedup-by": "id"} | (
            {"x-dedup-max": self.ids_max} if self.ids_max else {}
        )

    def clients(self) -> list[Actor]:
        self.run.history.may_lose[self.name] = None  # `check` accounts for each message
        self.run.model.on_commit.append(self._on_commit)
        publishers = [FeaturePublisher(self, f"publisher{number}-window") for number in "12"]
        return [*publishers, Consumer(self.run, "consumer-window", self.name)]

    def properties(self, message: Message) -> BasicProperties:
        self.ids[message] = self.run.rng.randrange(12)
        return BasicProperties(headers={"x-dedup-id": self.ids[message]})

    def _on_commit(self, group: int, entry: Entry) -> None:
        if not group or entry.kind != EntryKind.BATCH:
            return
        model, end = self.run.model.groups[group], HEADER_BYTES
        while end < len(entry.data):
            offset, (kind, size) = end, HEAD.unpack_from(entry.data, end)
            end, record = offset + HEAD.size + size, 0
            self.imports[group] += kind == CommandKind.IMPORT_COPY
            while message := model.at.get((entry.index, offset, record)):
                record += 1
                if message in self.ids:
                    self.offered.pop(message, None)
                    self.offered[message] = Offered(
                        (group, self.imports[group]), model.ts, (entry.index, offset)
                    )

    def check(self) -> None:
        """`passed_ms` leaves out the time around each move, so across one it is only a lower bound."""
        history, last = self.run.history, Offered((0, 0), 0)
        passed_ms = count = evicted = 0
        known: dict[int, tuple[tuple[int, int], int, int]] = {}
        for message, offered in self.offered.items():
            is_stored = (self.name, message) in history.delivered
            if not is_stored and message not in history.confirmed:
                continue
            passed_ms += offered.ts - last.ts if offered.stay == last.stay else 0
            if offered != last:
                evicted = count - self.ids_max if self.ids_max else 0  # the cap acts between two commands
            last = offered
            stay, at_ms, position = known.get(self.ids[message], ((0, 0), -WINDOW_MS, 0))
            is_free = passed_ms - at_ms >= WINDOW_MS or position < evicted
            text = f"{message} came {passed_ms - at_ms} ms and {count - position} ids after its like"
            if is_free and not is_stored:
                self.run.violate("dropped after its window", text)
            if is_stored and not is_free and stay == offered.stay:
                self.run.violate("stored twice in its window", text)
            self.count("dropped" if not is_stored else "stored again" if stay[0] else "stored")
            if is_stored:
                known[self.ids[message]] = (offered.stay, passed_ms, count)
                count += 1
