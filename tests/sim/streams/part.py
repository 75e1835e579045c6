"""The part with a stream, its readers and an operator.

Invariants: each offset has the message that the log gives it, for every reader and in every restore. A reader skips
only what retention, truncation or its filter explains, and never stalls. A stored offset passes no unacked message.
Merges come to an end, and an emptied stream keeps no entry.
"""

import random
from collections.abc import Iterator
from typing import Any

from cluster.types import Entry, EntryKind
from node.broker.queues.commands import Parts, pause_queue, purge
from node.broker.queues.state import history
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import LOG_INDEX, OFFSET
from node.broker.queues.streams import merging, readers
from node.broker.queues.streams.commands import Seek, Whence, truncate
from node.broker.queues.streams.stream import Stream
from node.control import jobs, merger
from node.core import NodeCore
from node.message.field_types import Table
from tests.amqp_client import Received
from tests.node.parts import groups_of
from tests.sim.backups import Taken
from tests.sim.checks.history import require
from tests.sim.checks.requests import Request
from tests.sim.clients.actors import Actor, Consumer
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.disk import is_deletion
from tests.sim.part import Part
from tests.sim.run import Run
from tests.sim.steps import publish, wait
from tests.sim.streams.actors import Reader, Writer, offset_of
from tests.sim.streams.model import KINDS, StreamModel
from tests.sim.world import SimNode

OPERATOR_MS_MAX = 300
LEAD_MS = 200
CATCH_UP_MS = 30_000
STREAM, QUEUE = "feed", "s0"
EXCHANGE = "tee"
"""It leads to both."""
CONSTANTS: tuple[tuple[Any, str, tuple[int, ...]], ...] = (
    (merging, "WINDOW_WEIGHT", (4_000, 8_000, 20_000)),
    (merging, "COMMANDS_MIN", (2, 2, 3)),
    (merger, "COPY_BYTES_MAX", (300, 1 << 20)),
    (jobs, "READ_BYTES_MAX", (1, 4 << 20)),
    (history, "BLOCK_RUNS", (4, 16, history.BLOCK_RUNS)),
    (readers, "WINDOW_MAX", (25, 65_535)),
    (readers, "SLICES_PER_READER_TURN", (1, 256)),
)


class Streams(Part):
    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run)
        self._chance = rng
        run.limits.constants += [(module, name, rng.choice(values)) for module, name, values in CONSTANTS]
        self.stream = StreamModel(run, rng, STREAM, rng.choice(KINDS))
        self._is_operated = True
        self._checked: dict[int, tuple[int, int]] = {}  # by node: boot, applied
        self._merged_end = 0
        self._copies: set[tuple[int, ...]] = set()

    def queues(self) -> dict[str, Table]:
        self.run.bindings |= dict.fromkeys((STREAM, QUEUE), EXCHANGE)
        self.run.undrained.add(STREAM)
        return {STREAM: self.stream.arguments(), QUEUE: {}}

    def prepare(self) -> None:
        stream = self.stream
        stream.uid = self.run.uids[STREAM]
        # A run is short, so it begins just before a whole second: merges must keep the seconds apart.
        self.run.wait((-self.run.model.groups[stream.group].ts - LEAD_MS) % 1000)
        self.run.history.may_lose[STREAM] = None  # its model checks that
        self.run.model.on_commit.append(self._learn)
        self.run.world.on_turn.append(self._count)

    def cast(self) -> list[Actor]:
        stream = self.stream
        fanned = () if stream.kind == "delayed" else (STREAM, QUEUE)
        self._readers = [
            Reader(stream, name) for name in ("", "", "ann", self._chance.choice(("ann", "bob")))
        ]
        return [
            *self._readers,
            Writer(stream),
            Writer(stream, EXCHANGE, fanned),
            Consumer(self.run, "consumer", QUEUE, mode="drain"),
        ]

    def begin(self) -> None:
        self._operate()

    # -- an operator -----------------------------------------------------------------------------------

    def _operate(self) -> None:
        if not self._is_operated:
            return
        stream, rng = self.stream, self._chance
        self.run.world.after(rng.randint(1, OPERATOR_MS_MAX), self._operate)
        if not (running := self.run.cluster.running()):
            return
        core, roll = self.run.cluster.cores[rng.choice(running)], rng.random()
        if not (core.has_group(stream.group) and core.has_version(stream.group, self.since)):
            return
        if roll < 0.4:  # a pause rewinds the readers
            pause, resume = (pause_queue(0, stream.uid, is_paused=each, by="") for each in (True, False))
            self._submit(core, pause + resume)
        elif stream.kind == "truncated":
            offset = rng.randint(0, stream.end)
            stream.truncated = max(stream.truncated, offset)
            self.run.cluster.requests.make(Request.TRUNCATE, STREAM)
            self._submit(core, truncate(0, stream.uid, Seek(Whence.OFFSET, offset)))

    def _submit(self, core: NodeCore, command: Parts) -> None:
        core.submit(self.stream.group, command)
        self.run.world.wake(self.run.world.nodes[core.node_id])

    # -- checks, and counts of what the stream has gone through ----------------------------------------

    def _learn(self, group: int, entry: Entry) -> None:
        if group == self.stream.group:
            self.stream.learn()
            self.run.changes["member changes of a merged stream"] += (
                entry.kind == EntryKind.MEMBERSHIP and bool(self._copies)
            )

    def _count(self, _: SimNode, turn: Any) -> None:
        for write in turn.writes:
            if write.group == self.stream.group and write.install is not None and not is_deletion(write):
                self.run.changes["snapshots of a merged stream"] += bool(self._copies)

    def check_node(self, sim: SimNode) -> None:
        if not self.stream.uid:
            return
        core = self.run.cluster.cores[sim.id]
        group, machine = groups_of(core).get(self.stream.group), core.shards.get(self.stream.group)
        if group is None or group.is_mid_apply or self._checked.get(sim.id) == (sim.boot, group.applied):
            return
        self._checked[sim.id] = (sim.boot, group.applied)
        if machine is not None and (stream := machine.stream(self.stream.uid)) is not None:
            self.stream.check_replica(stream)
            consumers = machine.stored_queues()[self.stream.uid].consumers.by_key.values()
            named = [each for each in consumers if each.name and each.attached]
            active = sorted([each.name for each in named if not each.is_standby])
            require(
                active == sorted({each.name for each in named}), "standby", "a name needs one active reader"
            )
            if stream.merged_end > self._merged_end:
                self.stream.check_times(stream, self._merged_end)
                self._count_merges(stream)

    def _count_merges(self, stream: Stream) -> None:
        log = self.run.model.groups[self.stream.group]
        published = {places[0][:2] for places in log.messages.values()}
        published |= {place[:2] for places in log.copies.values() for place in places}
        extents = stream.history.extents(self._merged_end)
        self._copies |= {(each.run[LOG_INDEX], each.run[OFFSET]) for each in extents} - published
        self._merged_end, self.run.changes["merges"] = stream.merged_end, len(self._copies)

    # -- the end ---------------------------------------------------------------------------------------

    def calm_down(self) -> None:
        self._is_operated = False
        for reader in self._readers:
            reader.is_steady = True

    def settle(self) -> None:
        """Each reader, or one of each name, must go on."""
        for reader in self._readers:
            reader.received = 0

        def go_on() -> bool:
            served = {each.stored_as or each for each in self._readers if each.received or each.is_at_end()}
            return served == {each.stored_as or each for each in self._readers}

        self.run.until(go_on, "the readers go on", CATCH_UP_MS)

    def finish(self) -> None:
        self._read_all()
        self.stream.check_confirmed()
        self.run.until(
            lambda: not any(each.kind.is_merge_due for each in self._replicas()),
            "the merges end",
            CATCH_UP_MS,
        )
        self.stream.is_purged = True
        self._purge()

    def _replicas(self) -> Iterator[Queue]:
        for core in self.run.cluster.cores.values():
            machine = core.shards.get(self.stream.group)
            if machine is not None and machine.has_queue(self.stream.uid):
                yield machine._queues[self.stream.uid]

    def _read_all(self) -> None:
        last = [Reader(self.stream), Reader(self.stream, "ann")]
        for reader in last:
            reader.is_steady = True

        def is_stored() -> bool:
            stream = self.stream
            stored = [each.kind.stream.offsets.get(b"ann") for each in self._replicas()]
            return all(each and not stream.wanted(each.offset, stream.end, ()) for each in stored)

        self.run.until(
            lambda: last[0].is_at_end() and is_stored(), "all is read, and stored as read", CATCH_UP_MS
        )
        with self.run.step_of_its_own():
            for reader in last:
                reader.stop()

    def _purge(self) -> None:
        """The audit at the end then finds any entry that the stream still keeps. Its age must empty a stream alone."""
        self.run.world.after(200, self._purge)
        if self.stream.kind != "aged" and any(each.waiting_count for each in self._replicas()):
            self.run.cluster.requests.make(Request.PURGE, STREAM)
            for node, group in self.run.cluster.replicas(self.stream.group).items():
                if group.leads:
                    self._submit(self.run.cluster.cores[node], purge(0, self.stream.uid))

    def check_restore(self, cluster: SimCluster, client: SimClient, taken: Taken) -> None:
        """It has the stream as of the cut, and gives a new message an offset that no other has had."""
        stream = self.stream
        stream.is_purged = False
        cuts = taken.header.groups
        end = sum(group < len(cuts) and index <= cuts[group].index for group, index in stream.entries)
        client.amqp.consume(1, STREAM, "c", no_ack=True, arguments={"x-stream-offset": "first"})
        publish(cluster, client, STREAM)
        for _ in range(CATCH_UP_MS // 100):
            read = [(offset_of(each), each.body) for each in client.events if isinstance(each, Received)]
            if read and read[-1][1] == b"x":
                break
            wait(cluster, 100)
        require(bool(read) and read[-1][1] == b"x", "restore is not the cut", f"{read[-1:]} is last")
        queue = taken.queue(stream.uid)  # None: the cut is older than the stream
        kept = queue.kind.history if queue else None
        kept_end, gap = kept.end if kept else 0, read[-1][0] - end
        is_new = kept_end + gap >= stream.end if cluster.is_rollback else not gap
        require(is_new, "offset used again", f"the stream goes on at {kept_end + gap}")
        read = [(offset - gap if offset >= kept_end else offset, body) for offset, body in read]
        start = read[0][0]
        is_whole = [offset for offset, _ in read] == list(range(start, end + 1))
        is_early = start > stream.start_max()
        require(is_whole and not is_early, "restore is not the cut", f"it has {len(read)} from {start}")
        placed = len(read) - 1 - (queue.delayed.count if queue else 0)  # those had no offsets yet
        for offset, body in read[:placed]:
            stream.check_message(offset, body)
        require(len({body for _, body in read}) == len(read), "restore is not the cut", "it has duplicates")
        live = taken.live.get(stream.group, ())
        self.run.changes["restores of a merged stream"] += any(index in live for index, _ in self._copies)
