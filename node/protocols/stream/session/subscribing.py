"""The channel of one subscription: its reader, its chunks, and its turns in a group of single active consumers."""

from collections.abc import Callable, Sequence
from itertools import takewhile
from typing import Final, assert_never

from node.broker.effects import Slice
from node.broker.metadata.records import QueueRecord
from node.errors import InternalError, NotFound, PreconditionFailed
from node.message.channel_events import Request
from node.protocols.stream.connection.events import ConsumerUpdateAnswered, CreditGranted
from node.protocols.stream.connection.subscription import Subscription
from node.protocols.stream.session.channel import StreamChannel
from node.protocols.stream.session.requests import RequestBarrier, RequestChannel
from node.protocols.stream.session.streams import seek_of
from node.protocols.stream.session.super_streams import index_of
from node.protocols.stream.wire.codes import Code, StreamError
from node.protocols.stream.wire.requests import OffsetKind
from node.session.channels.channel import ClientChannel
from node.session.channels.streams import read_chunks
from node.session.clients.client import ClientSession, Row
from node.session.delivery.chunk_reader import ChunkReader, SliceChunks
from node.session.delivery.consumer import ClientConsumer
from node.session.delivery.shared_chunks import Key
from node.session.flow_control import charges
from node.session.interfaces import OversizedDelivery
from node.session.pending_requests import Script

FILTER_PREFIX: Final = "filter."
POST_FILTERING_CLIENTS: Final = (
    ("RabbitMQ Stream", "Java"),
    ("RabbitMQ Stream", "Golang"),
    ("RabbitMQ Stream", ".NET"),
)
"""The product and platform of clients that are known to number the messages of a chunk before they filter them.

Rust's does so afterwards, and gets wrong offsets from a chunk with misses. So for any other client each miss cuts the
chunk, although mixed values then cost a chunk and a credit for each message."""


class SubscriptionChannel(StreamChannel):
    """It is the `ChunkWriter` of its one reader."""

    __slots__ = (
        "_delivered_count",
        "_is_single_active_member",
        "_last_delivered_offset",
        "is_charged",
        "reader",
    )

    wire: Subscription

    def __init__(
        self, session: ClientSession, wire: Subscription, on_end: Callable[[ClientChannel], None]
    ) -> None:
        super().__init__(session, wire, SubscriptionChannel._execute, on_end)
        self.reader: ChunkReader | None = None
        self._is_single_active_member = wire.request.properties.get("single-active-consumer") == "true"
        self._delivered_count = self._last_delivered_offset = 0
        self.is_charged = False

    @property
    def charge(self) -> charges.Charge:
        return charges.CHANNEL.with_arguments(self.wire.request.properties)

    def begin(self) -> Script:
        """A `name` means something only in a group: any other client stores its offsets by itself."""
        wire, properties = self.wire, self.wire.request.properties
        group, partition, client = "", -1, self.core.client_properties
        if self._is_single_active_member:
            if not (group := properties.get("name", "")):
                raise PreconditionFailed(f"a single active consumer of stream '{wire.stream}' needs a name")
            if "super-stream" in properties:
                partition = yield from index_of(self, properties["super-stream"], wire.stream)
        self.reader = yield from read_chunks(
            self,
            wire.stream,
            f"stream.subid-{wire.number}",
            seek_of(wire.request.start),
            values=[value.encode() for key, value in properties.items() if key.startswith(FILTER_PREFIX)],
            match_unfiltered=properties.get("match-unfiltered") == "true",
            takes_misses=(client.get("product"), client.get("platform")) in POST_FILTERING_CLIENTS,
            group=group.encode(),
            partition=partition,
            arguments=dict(properties),
        )
        if not self.is_silenced:
            wire.accept()
            self.session.touch()

    @property
    def readable(self) -> QueueRecord | None:
        """Its stream, as long as it delivers. That ends with the permission to read."""
        if self.reader is None or self.reader.writer is None:
            return None
        return self.session.node.metadata.topology.queue_by_uid(self.reader.uid)

    def follow(self, requests: RequestChannel) -> None:
        """Its later events, and so its end, wait for what `requests` has now."""
        if self._is_single_active_member:
            self.handle(Request(self.wire, requests.add_barrier()))

    def _execute(self, request: CreditGranted | ConsumerUpdateAnswered | RequestBarrier) -> None:
        assert self.reader is not None, "requests wait for `begin`"
        match request:
            case CreditGranted():
                self.reader.flush()
            case ConsumerUpdateAnswered(_, start):
                self.reader.answer_activation(None if start.kind is OffsetKind.NONE else seek_of(start))
            case RequestBarrier():
                self.run(request.await_passed(self))
            case _:
                assert_never(request)

    @property
    def chunk_credit(self) -> int:
        return self.wire.credit

    def write(self, consumer: ClientConsumer, piece: Slice) -> None:
        self.session.context.locator.due_ms = self.write_slices(consumer, (piece,))[0][1]

    def write_slices(self, reader: ClientConsumer, slices: Sequence[Slice]) -> list[SliceChunks]:
        """All are located, then converted, and then framed. So each step finds its code in the processor's cache.

        Another reader's chunks save the records, unless the firehose needs them.
        """
        session, wire, context = self.session, self.wire, self.session.context
        is_tapped, bytes_max = session.vhost in context.firehose.vhosts, 0
        if len(slices) > 1 and not is_tapped:
            bytes_max = min(context.output_budget.room_bytes(session), wire.credit * wire.chunk_bytes_max)
        is_shared = context.locator.chunks.by_key and not is_tapped
        built = self._take_shared_chunks(reader, slices, bytes_max) if is_shared else None
        if not built:
            try:
                built = self._build_chunks(
                    reader, slices[:1] if is_tapped else slices, bytes_max, is_tapped=is_tapped
                )
            except InternalError as error:
                self.fail_to_write(slices[0], error)
                return [(slices[0], 0, ())]
        self._send(built)
        return built

    def _take_shared_chunks(
        self, reader: ClientConsumer, slices: Sequence[Slice], bytes_max: int
    ) -> list[SliceChunks]:
        """Those that other readers have made of the first slices."""
        locator, credit = self.session.context.locator, self.wire.credit
        built: list[SliceChunks] = []
        for piece in slices:
            if (kept := locator.take_chunks(self.key_of(reader, piece))) is None:
                break
            built.append((piece, kept.due_ms, kept.chunks))
            credit, bytes_max = credit - len(kept.chunks), bytes_max - kept.size_bytes
            if credit <= 0 or bytes_max <= 0:
                break
        return built

    def _build_chunks(
        self, reader: ClientConsumer, slices: Sequence[Slice], bytes_max: int, *, is_tapped: bool
    ) -> list[SliceChunks]:
        """Of the first slices, up to one that another reader has built, or that takes the last credit."""
        node, locator, wire = self.session.node, self.session.context.locator, self.wire
        shared, credit = locator.chunks, wire.credit
        if shared.by_key and len(slices) > 1:
            unbuilt = takewhile(lambda each: self.key_of(reader, each) not in shared.by_key, slices[1:])
            slices = [slices[0], *unbuilt]
        built: list[SliceChunks] = []
        try:
            for piece, due_ms, data, offset in locator.borrow(reader.group, slices, bytes_max):
                chunks = wire.build_chunks(data, offset, piece.count)
                built.append((piece, due_ms, chunks))
                if is_tapped:
                    self.copy_to_firehose(self.holders[reader.id].queue, b"".join(data), offset, piece)
                # Once most of a cached entry is sent, the next one gets its memory.
                if type(data[0]) is bytes and 2 * sum([len(each.entries) for each in chunks]) >= len(data[0]):
                    node.release_entry(reader.group, piece.index)
                credit -= len(chunks)
                if credit <= 0:
                    break
        finally:
            locator.end_loan()
        if shared.has_others(reader.uid):
            for piece, due_ms, kept in built:
                shared.keep(reader.uid, self.key_of(reader, piece), kept, due_ms=due_ms, now_ms=node.now_ms())
        return built

    def key_of(self, reader: ClientConsumer, piece: Slice) -> Key:
        return (reader.group, *piece[:4], self.wire.chunk_bytes_max)

    def _send(self, built: list[SliceChunks]) -> None:
        wire, reader, count, size_bytes = self.wire, self.reader, 0, 0
        assert reader is not None, "deliveries follow `begin`"
        for piece, _, chunks in built:
            oversized = wire.oversized_offset
            size_bytes += wire.send_chunks(
                chunks,
                first_offset=piece.first_id - 1,
                time_ms=reader.time_ms(piece),
                committed_offset=reader.last_offset,
            )
            count += piece.count
            if oversized is None and wire.oversized_offset is not None:
                line = OversizedDelivery(
                    self.session.conn, wire.stream, wire.oversized_offset, self.core.frame_max
                )
                self.session.context.outputs.append(line)
        self._delivered_count += count
        self._last_delivered_offset = built[0][0].first_id + count - 2
        for traffic in self.holders[reader.id].traffic:
            traffic.deliver_no_ack += count
        self.count_output(size_bytes)
        self.update_held_bytes()

    def request_activation(self, reader: ChunkReader, *, is_active: bool) -> None:  # noqa: ARG002 - it has only one
        self.wire.send_consumer_update(is_active=is_active)
        self.session.touch()
        self.update_held_bytes()

    def cancelled(self, consumer: ClientConsumer) -> None:
        """Clients look for the stream again, and subscribe anew if it is there."""
        super().cancelled(consumer)
        text = (
            f"subscription {self.wire.number} ends: stream '{self.wire.stream}' is deleted, "
            "or the client has not answered a ConsumerUpdate in time"
        )
        self.fail(StreamError(Code.UNAVAILABLE, text) if self._is_single_active_member else NotFound(text))

    def end(self) -> None:
        super().end()
        self.update_held_bytes()

    def activity(self) -> Row:
        is_active = self.reader is not None and self.reader.is_active
        status = "up" if not self._is_single_active_member else "single_active" if is_active else "waiting"
        return {"active": is_active, "activity_status": status}

    def row(self) -> Row:
        assert self.reader is not None
        wire = self.wire
        return {
            "subscription_id": wire.number,
            "consumer_id": self.reader.id,
            "queue": wire.stream,
            "credits": wire.credit,
            "consumed": self._delivered_count,
            "offset": self._last_delivered_offset,
            "properties": dict(wire.request.properties),
            **self.activity(),
        }
