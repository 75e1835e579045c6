"""A shard with one unique queue, and the commands that bring jobs to it."""

from collections.abc import Iterable
from typing import Any

from node.broker.queues import commands
from node.broker.queues.commands import MessageAction, MessageRange, Parts, QueueConfig
from node.broker.queues.ordering.keys import read_keys
from node.broker.queues.state import packed, unique_ids
from node.broker.queues.state.books import Exit
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import EXPIRES_AT, REPLAY_RANK_RANGE, TRAITS, expiry_of
from node.broker.version import NEWEST
from node.message.properties import BasicProperties
from node.message.records import pack_record
from tests.broker.queues.driver import Driver, config, enqueue, enqueue_with

UID = 7
HEADER = "x-deduplication-header"
FIRST = [(1, 1)]
UNTIL_ACKED = {"x_unique_until": "acked"}
ONE_FITS = {"x_max_length": 1, "x_overflow": "reject-publish"}


def jobs(ids: Iterable[Any], uids: Iterable[int] = (UID,), **options: Any) -> Parts:
    """ "-" is a message without an id."""
    records = [
        pack_record("", f"k{at % 3}", BasicProperties(headers={} if each == "-" else {HEADER: each}), b"x")
        for at, each in enumerate(ids)
    ]
    return (enqueue_with if options else enqueue)([*uids], len(records), b"".join(records), **options)


class Shard(Driver):
    """Its queue holds an id until the ack, unless the arguments say otherwise."""

    def __init__(self, version: int = NEWEST, **arguments: Any) -> None:
        super().__init__()
        for machine in self.machines.values():
            machine.version = version
        self.queue(UID, config(**{"x_message_deduplication": True} | UNTIL_ACKED | arguments))

    @property
    def state(self) -> Queue:
        return self.machine.stored_queues()[UID]

    @property
    def dropped(self) -> int:
        return self.state.books.left.get(Exit.DUPLICATE, 0)

    def change(self, **arguments: Any) -> None:
        table = QueueConfig.decode(config(**UNTIL_ACKED | arguments)).arguments
        self.run(commands.change_queue(1, UID, self.state.revision + 1, table))

    def backfill(self, entries_max: int) -> None:
        asked = self.machine.to_backfill(UID, entries_max)
        read = [
            asked.read(self.log[at - 1][1], at, offset, self.log[at - 1][0].ts)
            for at, offset in asked.commands
        ]
        self.run(commands.backfill(UID, asked.revision, asked.last, read))

    def messages(self) -> list[tuple[int, int, int, bytes, int]]:
        """Place, id and expiry of all that have an id, read from the queue's runs and the log."""
        queue = self.state
        runs = queue._queued_runs() + queue._delivered_runs()
        runs += [run for block in queue._queued_blocks() for run in packed.unpack(block)]
        return sorted(
            (*run[:2], at, key, expiry_of(run))
            for run in runs
            for at, key in enumerate(
                read_keys(f"header:{HEADER}", self.log[run[0] - 1][1], *run[1:4]), run[2]
            )
            if key and run[TRAITS][EXPIRES_AT] not in REPLAY_RANK_RANGE
        )

    def ids(self) -> str:
        return b"".join(each[3] for each in self.messages()).decode()

    def records(self) -> list[tuple[Any, ...]]:
        ids = self.state.unique_ids
        return list(unique_ids._RECORD.iter_unpack(ids.all_records())) if ids is not None else []

    def suspended(self) -> set[tuple[int, ...]]:
        return {each[:3] for each in self.records() if each[-1] == unique_ids._SUSPENDED}

    def operate(self, action: MessageAction, value: int = 8, at: int = 0) -> Parts:
        return commands.message_op(1, UID, action, value, [MessageRange(*self.messages()[at][:3], 1)])

    def held(self, command: Parts, **options: Any) -> Parts:
        self.attach(1, prefetch=1, **options)
        return command

    def later(self, ms: int) -> Parts:
        self.ts += ms
        return commands.tick()
