"""The part with clients of the stream protocol: named publishers, and a group of single active consumers.

Invariants: what is confirmed is stored once, whole and in order, however often it is sent. A query sees all that was
confirmed before it, and the store of its own connection. A member is activated only when the one before it has stopped
or has lost its place. The group skips no offset, and in the end it has read all. A restore has the ids that belong
to its messages, and no member.
"""

import random
from abc import abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any
from unittest.mock import patch

from node.broker.queues.commands import purge
from node.broker.queues.engine import Engine
from node.broker.queues.state.books import Exit
from node.broker.queues.state.queue import Queue
from node.broker.queues.streams import groups, merging, readers
from node.message.field_types import Table
from node.protocols.stream.options import StreamOptions
from node.protocols.stream.session.session import StreamSession
from node.protocols.stream.wire.codes import Code
from tests.protocols.stream import frames
from tests.protocols.stream.frames import Frame
from tests.sim.backups import Taken
from tests.sim.checks.history import require
from tests.sim.checks.requests import Request
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.part import Part
from tests.sim.protocols.actor import ProtocolActor
from tests.sim.run import Run
from tests.sim.world import SimNode

SUPER_STREAM, PARTITIONS = "orders", ("orders-0", "orders-1")
STREAM, GROUP = PARTITIONS[1], "billing"
UNCONFIRMED_MAX = 20
CATCH_UP_MS = 30_000
CONSTANTS: tuple[tuple[Any, str, tuple[int, ...]], ...] = (
    (groups, "ANSWER_TIMEOUT_MS", (600, 2_000)),
    (merging, "WINDOW_WEIGHT", (4_000, 20_000)),
    (merging, "COMMANDS_MIN", (2, 3)),
    (readers, "WINDOW_MAX", (5, 65_535)),
)


class StreamActor(ProtocolActor):
    sessions = staticmethod(partial(StreamSession, options=StreamOptions()))

    def __init__(self, part: StreamProtocol) -> None:
        super().__init__(part.run, STREAM)
        self.part = part

    def begin(self) -> None:
        self._decoder, self._output = frames.Decoder(), frames.login_frames()
        self._requests: dict[int, Callable[[Frame], None]] = {4: lambda _: self.opened()}
        self._last_request = 4
        self.is_ready = False

    @abstractmethod
    def opened(self) -> None: ...

    def on_frame(self, frame: Frame) -> None:
        require(False, "unexpected frame", str(frame))

    def write(self, data: bytes) -> None:
        self._output += data

    def request(self, on_answer: Callable[[Frame], None], encode: Callable[..., bytes], *fields: Any) -> None:
        self._last_request += 1
        self._requests[self._last_request] = on_answer
        self.write(encode(self._last_request, *fields))

    def receive(self, data: bytes) -> None:
        for frame in self._decoder.feed(data):
            if not self.socket.is_open or frame.key in (frames.TUNE, frames.HEARTBEAT):
                continue
            if frame.key in (frames.CLOSE, frames.METADATA_UPDATE) or frame.code == Code.UNAVAILABLE:
                require(frame.code == Code.UNAVAILABLE, "refused", str(frame))
                self.socket.drop()
            elif frame.code is None or frame.correlation_id is None:
                self.on_frame(frame)
            else:
                require(frame.code in (Code.OK, Code.NO_OFFSET), "refused", str(frame))
                self._requests.pop(frame.correlation_id, lambda _: None)(frame)

    def data_to_send(self) -> bytes:
        data, self._output = self._output, b""
        return data


class Founder(StreamActor):
    def opened(self) -> None:
        self.request(self._created, frames.create_super_stream, SUPER_STREAM, PARTITIONS, ("0", "1"))

    def _created(self, _frame: Frame) -> None:
        self.is_ready = True

    def act(self) -> None:
        """It only waits."""

    def _act(self) -> None:
        if self.socket is None:
            super()._act()


class Writer(StreamActor):
    """Its ids have gaps. On each connection it sends again what is not confirmed, and some of what is.

    Attributes:
        entries: all that it has made: an id, and the number of messages.
    """

    def __init__(self, part: StreamProtocol, name: str) -> None:
        super().__init__(part)
        self.name = name
        self.entries: list[tuple[int, int]] = []
        self.confirmed_count = 0
        self._sent_count = 0

    def bodies(self, entries: list[tuple[int, int]]) -> list[bytes]:
        return [f"{self.name} {number} {at}".encode() for number, count in entries for at in range(count)]

    def opened(self) -> None:
        self.request(self._declared, frames.declare_publisher, 0, STREAM, self.name)

    def _declared(self, _frame: Frame) -> None:
        self.is_ready, self._sent_count = True, max(self.confirmed_count - self.rng.choice((0, 0, 2)), 0)

    def act(self) -> None:
        if not self.is_ready:
            return
        if not self.part.is_calm and len(self.entries) - self.confirmed_count < UNCONFIRMED_MAX:
            for _ in range(self.rng.choice((1, 1, 4))):
                number = self.entries[-1][0] + self.rng.choice((1, 1, 9)) if self.entries else 0
                self.entries.append((number, self.rng.choice((1, 1, 1, 3))))
        if unsent := self.entries[self._sent_count :]:
            self.write(frames.publish(0, [(each[0], self._encoded(each)) for each in unsent]))
            self._sent_count = len(self.entries)
        if self.confirmed_count and self.rng.random() < 0.2:
            check = partial(self._check_publishing_id, self.entries[self.confirmed_count - 1][0])
            self.request(check, frames.query_publisher_sequence, self.name, STREAM)

    def _encoded(self, entry: tuple[int, int]) -> bytes:
        messages = [frames.data_message(body) for body in self.bodies([entry])]
        return frames.sub_entry(messages) if messages[1:] else messages[0]

    def _check_publishing_id(self, low: int, frame: Frame) -> None:
        require(
            low <= frame.value <= self.entries[-1][0],
            "stale publishing id",
            f"{self.name}: {frame.value}, not {low}",
        )
        self.count("publishing ids")

    def on_frame(self, frame: Frame) -> None:
        require(frame.key == frames.PUBLISH_CONFIRM, "refused", str(frame))
        for number in frame.value[1]:
            if self.confirmed_count < len(self.entries) and number >= self.entries[self.confirmed_count][0]:
                require(number == self.entries[self.confirmed_count][0], "confirm out of order", str(frame))
                self.confirmed_count += 1
                self.count("confirms")


class Member(StreamActor):
    """It goes on behind the group's stored offset. It may leave, be slow with credit, or never answer.

    Attributes:
        has_deliverable_key: from its activation until it has answered the deactivation, or has left.
        next_offset: None: it has not named its start.
    """

    has_deliverable_key = _is_silent = False

    def begin(self) -> None:
        super().begin()
        self._is_silent = False
        self.has_deliverable_key, self._owed = False, 0
        self.next_offset: int | None = None
        self._update: Frame | None = None  # the last one of its present subscription
        self._cancels = len(self.part.cancelled)

    def opened(self) -> None:
        properties = {"single-active-consumer": "true", "name": GROUP} | self.part.properties
        self.request(self._subscribed, frames.subscribe, 0, STREAM, frames.FIRST, 2, properties)

    def _subscribed(self, _frame: Frame) -> None:
        self.is_ready = True

    @property
    def has_its_place(self) -> bool:
        """False: the group may have ended it, and its client cannot know that yet."""
        socket = self.socket
        if not socket.is_open or socket.is_ending or not self.run.is_current(socket, self.part.group):
            return False
        return socket.node not in list(self.part.cancelled.values())[self._cancels :]

    def _act(self) -> None:
        """To drop its connection would hide that the group is stuck."""
        stays = (self._is_silent or self.part.is_calm) and self.socket is not None and self.socket.is_open
        self.node = self.socket.node if stays else 0
        super()._act()

    def act(self) -> None:
        if self._is_silent or not self.is_ready:
            return
        if self._owed:
            self.write(frames.credit(0, self._owed))
            self._owed = 0
        roll = self.rng.random()
        if roll < 0.04 and not self.part.is_calm:
            self._store()
            self.is_ready, self.has_deliverable_key, self.next_offset, self._update = False, False, None, None
            self.request(lambda _: self.opened(), frames.unsubscribe, 0)
        elif roll < 0.3:
            self._store()
        elif roll < 0.4:
            name, offset = f"own-{self.socket.conn}", self.run.new_number()
            self.write(frames.store_offset(name, STREAM, offset))
            self.request(partial(self._check_own, offset), frames.query_offset, name, STREAM)

    def _check_own(self, low: int, frame: Frame) -> None:
        require(frame.code == Code.OK and frame.value >= low, "stale offset", f"{frame}, not {low}")

    def _store(self) -> None:
        if self.next_offset:
            self.write(frames.store_offset(GROUP, STREAM, self.next_offset - 1))

    def on_frame(self, frame: Frame) -> None:
        if not self.is_ready:
            return  # it has unsubscribed
        if frame.key == frames.DELIVER:
            self._read(frame.value)
            return
        require(frame.key == frames.CONSUMER_UPDATE, "unexpected frame", str(frame))
        self._update, is_active = frame, frame.value[1]
        require(is_active != self.has_deliverable_key, "turn repeated", str(frame))
        if is_active:
            self.part.activated(self)
        if not self.part.is_calm and self.rng.random() < 0.08:
            self._is_silent = True
            self.count("silent members")
        elif is_active:
            self.request(partial(self._start, frame), frames.query_offset, GROUP, STREAM)
        else:
            self.run.world.after(self.rng.choice((0, 30)), partial(self._stop, frame))

    def _start(self, update: Frame, frame: Frame) -> None:
        if update is self._update:
            self.next_offset = frame.value + 1 if frame.code == Code.OK else 0
            require(self.next_offset <= len(self.part.read), "offset passes a message", str(frame))
            self.write(
                frames.consumer_update_response(update.correlation_id, (frames.OFFSET, self.next_offset))
            )

    def _stop(self, update: Frame) -> None:
        if update is self._update and self.socket.is_open:
            self._store()
            self.has_deliverable_key, self.next_offset = False, None
            self.write(frames.consumer_update_response(update.correlation_id))
            self.socket.send(self.data_to_send())
            self.count("handovers")

    def _read(self, chunk: frames.Chunk) -> None:
        require(self.has_deliverable_key, "delivery without the turn", str(chunk))
        require(chunk.first_offset == self.next_offset, "gap", f"{chunk}, not {self.next_offset}")
        for offset, message in enumerate(chunk.messages, chunk.first_offset):
            known = self.part.read.setdefault(offset, (message, chunk.time_ms // 1000))
            require(known == (message, chunk.time_ms // 1000), "wrong message", f"{chunk}, not {known}")
        self.next_offset += len(chunk.messages)
        self._owed += 1
        self.count("chunks")
        if self.part.group in self.run.cluster.cores[self.socket.node].relayed:
            self.count("chunks at a gateway")


class StreamProtocol(Part):
    """Attributes:
    read: by offset, the message and its second.
    cancelled: by the number of a member that the group has cancelled, its node.
    """

    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run)
        run.limits.constants += [(module, name, rng.choice(values)) for module, name, values in CONSTANTS]
        self.properties = rng.choice(({}, {"super-stream": SUPER_STREAM}, {"super-stream": SUPER_STREAM}))
        self.is_calm = False
        self.read: dict[int, tuple[bytes, int]] = {}
        self.cancelled: dict[int, int] = {}

    @property
    def group(self) -> int:
        return self.run.groups[STREAM]

    @contextmanager
    def patches(self) -> Iterator[None]:
        time_out = Engine.time_out

        def noted(engine: Engine, consumer: Any, queue: Queue) -> None:
            if consumer.member is not None:
                self.cancelled.setdefault(consumer.number, consumer.key[0])
                self.run.changes["stream cancelled members"] = len(self.cancelled)
            time_out(engine, consumer, queue)

        with patch.object(Engine, "time_out", noted):
            yield

    def queues(self) -> dict[str, Table]:
        self.run.undrained.update(PARTITIONS)
        return {name: {"x-queue-type": "stream", "x-queue-leader-locator": "balanced"} for name in PARTITIONS}

    def prepare(self) -> None:
        founder = Founder(self)
        self.run.until(lambda: founder.socket is not None and founder.is_ready, "the super stream is made")
        with self.run.step_of_its_own():
            founder.stop()

    def cast(self) -> list[Any]:
        self._writers = [Writer(self, name) for name in ("ann", "bob")]
        self._members = [Member(self) for _ in range(3)]
        return [*self._writers, *self._members]

    def activated(self, member: Member) -> None:
        others = [each for each in self._members if each.has_deliverable_key and each.has_its_place]
        require(not (others and member.has_its_place), "two active members", f"on n{member.socket.node}")
        member.has_deliverable_key = True

    def check_node(self, sim: SimNode) -> None:
        for queue in self._replicas(sim.id):
            for members in queue.consumers.by_name.values():
                turns = [each.member.turn for each in members]
                require(sum(map(bool, turns)) == 1, "a group needs one turn", f"n{sim.id} has {turns}")

    def _replicas(self, *nodes: int) -> Iterator[Queue]:
        for node in nodes if STREAM in self.run.uids else ():
            machine = self.run.cluster.cores[node].shards.get(self.group)
            if machine is not None and machine.has_queue(self.run.uids[STREAM]):
                yield machine._queues[self.run.uids[STREAM]]

    def calm_down(self) -> None:
        self.is_calm = True

    def settle(self) -> None:
        run, writers = self.run, self._writers
        run.until(
            lambda: all(each.confirmed_count == len(each.entries) for each in writers), "all is confirmed"
        )

        def is_read() -> bool:
            end = max([queue.kind.history.end for queue in self._replicas(*run.cluster.cores)])
            return [
                each.next_offset for each in self._members if each.has_deliverable_key and each.socket.is_open
            ] == [end]

        run.until(is_read, "one member has read all", CATCH_UP_MS)
        read = [self.read[offset][0] for offset in range(len(self.read))]
        for writer in writers:
            own = [each for each in read if writer.name.encode() in each]
            expected = list(map(frames.data_message, writer.bodies(writer.entries)))
            require(
                own == expected, "lost, or stored twice", f"{len(own)} of {writer.name}, not {len(expected)}"
            )

    def finish(self) -> None:
        """The run ends with empty queues."""
        run = self.run
        queues = list(self._replicas(*run.cluster.cores))
        run.changes["stream duplicates"] = max([each.books.left.get(Exit.DUPLICATE, 0) for each in queues])
        self._purge()

    def check_restore(self, cluster: SimCluster, client: SimClient, taken: Taken) -> None:
        core, uid = cluster.cores[client.node], self.run.uids[STREAM]
        queue = core.shards[core.metadata.topology.queue_by_uid(uid).group]._queues[uid]
        stream = queue.kind.stream
        stored = {self.read[offset][0] for offset in range(stream.history.end)}
        for writer in self._writers:
            ids = [
                each[0] for each in writer.entries if frames.data_message(writer.bodies([each])[0]) in stored
            ]
            last = stream.publishing_ids.get(writer.name.encode())
            is_right = (last.last_id if last else -1) == max(ids, default=-1)
            require(is_right, "restore is not the cut", f"{last} of {writer.name}, whose ids are {ids}")
        offset = stream.offsets.get(GROUP.encode())
        require(not offset or offset.offset <= stream.history.end, "restore is not the cut", str(offset))
        require(not queue.consumers.by_name, "restore keeps old sessions", "members of a group")
        self.run.changes["stream restores"] += 1

    def _purge(self) -> None:
        run = self.run
        run.world.after(200, self._purge)
        run.cluster.requests.make(Request.PURGE, STREAM)
        for node, group in run.cluster.replicas(self.group).items():
            if group.leads and any(each.waiting_count for each in self._replicas(node)):
                run.cluster.cores[node].submit(self.group, purge(0, run.uids[STREAM]))
                run.world.wake(run.world.nodes[node])
