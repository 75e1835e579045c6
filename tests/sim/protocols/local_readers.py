"""The part with readers of the stream protocol that are in no group, and so read the replicas of their own nodes.

Invariants: a subscription gets each offset from its start on once and in order, with the message and the second that
the group's members get. That holds also when it must open its window. In the end each has read all without connecting
again, and each replica knows that.
"""

import random
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from unittest.mock import patch

from node.broker.queues.streams import local_reading
from node.session.delivery import local_reader, shared_chunks
from node.session.delivery.local_reader import LocalReader
from node.session.delivery.send_limits import NO_CREDIT
from node.session.delivery.shared_chunks import SharedChunks
from tests.protocols.stream import frames
from tests.sim.checks.history import require
from tests.sim.part import Part
from tests.sim.protocols.stream import CATCH_UP_MS, STREAM, StreamActor, StreamProtocol
from tests.sim.run import Run

CONSTANTS: tuple[tuple[Any, str, tuple[int, ...]], ...] = (
    (local_reader, "SLICES_PER_READ_MAX", (2, 64)),
    (local_reader, "REPORT_MS", (100, 1_000)),
    (shared_chunks, "BYTES_MAX", (5_000, 8 << 20)),
)


class Reader(StreamActor):
    """It has two subscriptions, which begin again now and then, and it is slow with credit.

    Attributes:
        next_offsets: by the id of each subscription that it has not ended.
    """

    def __init__(self, readers: LocalReaders) -> None:
        super().__init__(readers.protocol)
        self._seen = readers.seen

    def begin(self) -> None:
        super().begin()
        self.next_offsets: dict[int, int] = {}
        self._owed = [0, 0]

    def opened(self) -> None:
        self.is_ready = True
        for number in range(2):
            self._subscribe(number)

    def _subscribe(self, number: int) -> None:
        offset = self.next_offsets[number] = self.rng.choice(
            (0, len(self._seen), self.rng.randint(0, len(self._seen)))
        )
        self._owed[number] = 0
        self.request(
            lambda _: None,
            frames.subscribe,
            number,
            STREAM,
            (frames.OFFSET, offset),
            self.rng.choice((1, 20)),
        )

    def _act(self) -> None:
        """To drop its connection would hide that it is stuck."""
        stays = self.part.is_calm and self.socket is not None and self.socket.is_open
        self.node = self.socket.node if stays else 0
        super()._act()

    def act(self) -> None:
        for number in list(self.next_offsets):
            if self._owed[number]:
                self.write(frames.credit(number, self._owed[number] + 20 * self.part.is_calm))
                self._owed[number] = 0
            elif self.rng.random() < 0.05 and not self.part.is_calm:
                del self.next_offsets[number]
                self.request(lambda _, number=number: self._subscribe(number), frames.unsubscribe, number)

    def on_frame(self, frame: frames.Frame) -> None:
        require(frame.key == frames.DELIVER, "unexpected frame", str(frame))
        chunk, number = frame.value, frame.value.subscription_id
        if number not in self.next_offsets:
            return
        require(chunk.first_offset == self.next_offsets[number], "gap", f"{chunk}, not {self.next_offsets}")
        for offset, message in enumerate(chunk.messages, chunk.first_offset):
            known = self._seen.setdefault(offset, (message, chunk.time_ms // 1000))
            require(known == (message, chunk.time_ms // 1000), "wrong message", f"{chunk}, not {known}")
        self.next_offsets[number] += len(chunk.messages)
        self._owed[number] += 1


class LocalReaders(Part):
    """It must precede `protocol`, so that it settles later. `seen` is like `StreamProtocol.read`."""

    def __init__(self, run: Run, rng: random.Random, protocol: StreamProtocol) -> None:
        super().__init__(run)
        run.limits.constants += [(module, name, rng.choice(values)) for module, name, values in CONSTANTS]
        self._rng, self.protocol = rng, protocol
        self.seen: dict[int, tuple[bytes, int]] = {}

    @contextmanager
    def patches(self) -> Iterator[None]:
        """A replica seldom leaves in the middle of a read. So now and then one refuses a read without a reason."""
        changes, ack, resize, take = self.run.changes, LocalReader.ack, LocalReader.resize, SharedChunks.take

        def noted_ack(reader: LocalReader, first_id: int, last_id: int) -> None:
            if reader.limits.state is NO_CREDIT:
                changes["local chunks"] += 1
            ack(reader, first_id, last_id)

        def noted_resize(reader: LocalReader, window: int) -> None:
            if reader.limits.state is NO_CREDIT:
                changes["local readers that opened their windows"] += 1
            resize(reader, window)

        def noted_take(shared: SharedChunks, key: Any) -> Any:
            if (kept := take(shared, key)) is not None:
                changes["shared chunks"] += 1
            return kept

        with (
            patch.object(local_reading, "has_ample_retention", lambda _: self._rng.random() > 0.01),
            patch.object(LocalReader, "ack", noted_ack),
            patch.object(LocalReader, "resize", noted_resize),
            patch.object(SharedChunks, "take", noted_take),
        ):
            yield

    def cast(self) -> list[Any]:
        self._readers = [Reader(self) for _ in range(3)]
        return list(self._readers)

    def settle(self) -> None:
        run, read, uid = self.run, self.protocol.read, self.run.uids[STREAM]
        end = len(read)

        def has_read_all() -> bool:
            return all(
                each.socket.is_open and each.next_offsets == {0: end, 1: end} for each in self._readers
            )

        def is_known() -> bool:
            shards = [core.shards.get(self.protocol.group) for core in run.cluster.cores.values()]
            readers = [each for shard in filter(None, shards) for each in shard.attached_readers(uid)]
            return {each.offset for each in readers if not each.name} == {end}

        run.until(has_read_all, "each local reader has read all", CATCH_UP_MS)
        require(
            self.seen == read, "wrong message", "the local readers have got other messages than the group"
        )
        run.until(is_known, "no local reader has a lag")
