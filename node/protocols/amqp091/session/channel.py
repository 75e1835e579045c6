"""A channel of AMQP 0-9-1: the frames that it writes, the errors that it words, and the reuse of its number."""

import struct
from collections.abc import Callable
from typing import Any

from node.broker.effects import Slice
from node.broker.metadata.accounts.permissions import resource_name
from node.errors import AmqpError
from node.message.channel_events import ChannelEvent, Request
from node.message.nesting import estimate_memory_bytes
from node.protocols.amqp091.connection.connection import Connection
from node.protocols.amqp091.connection.events import AmqpHandle
from node.protocols.amqp091.wire import codec
from node.protocols.amqp091.wire.body_frames import SHARED_BODY_BYTES_MIN, detach_body
from node.protocols.amqp091.wire.link_methods import LinkDeadLetters, LinkDeliveries
from node.protocols.amqp091.wire.methods import (
    BasicCancel,
    BasicConsume,
    BasicPublish,
    ChannelOpenOk,
    Method,
    QueueDelete,
)
from node.protocols.amqp091.wire.scan_items import FRAME_OVERHEAD_BYTES
from node.session.channels.channel import ClientChannel
from node.session.clients.client import ClientSession
from node.session.delivery.consumer import ClientConsumer
from node.session.delivery.link_consumer import LinkConsumer
from node.session.flow_control.accounting import EVENT_BYTES
from node.session.interfaces import LINK
from node.session.pending_requests import Script

_BASIC_RETURN_PREFIX = struct.pack(">HHHB", 60, 50, 312, 8) + b"NO_ROUTE"
_NOT_REDELIVERED = b"\x00"
_REDELIVERED = (_NOT_REDELIVERED, b"\x01")  # the flag on the wire


class AmqpChannel(ClientChannel):
    """`begin` resumes a channel that has waited for its number."""

    __slots__ = ("_begin", "_connection", "_deferred_cancels", "_successor", "last_queue")

    wire: AmqpHandle

    def __init__(
        self,
        session: ClientSession,
        connection: Connection,
        wire: AmqpHandle,
        *,
        start: Callable[[AmqpChannel, Method], None],
        begin: Callable[[AmqpChannel], None],
        on_end: Callable[[ClientChannel], None],
    ) -> None:
        super().__init__(session, wire, start, on_end)
        self._connection = connection
        self._begin = begin
        self.last_queue = ""
        self._successor: AmqpChannel | None = None  # a new channel that waits for the number of this one
        # Notifications that wait for the reply to the running request.
        self._deferred_cancels: list[Method] = []

    # Its number

    def open(self, before: AmqpChannel | None) -> None:
        """Send channel.open-ok, after `before`, an older channel with the same number, has ended."""
        if before is None or not before.try_set_successor(self):
            self.send(ChannelOpenOk())
        else:
            self.run(self._open_later())

    def try_set_successor(self, successor: AmqpChannel) -> bool:
        """Let `successor` begin when this channel ends. False: this channel has ended, so `successor` may begin now."""
        if self.is_silenced:
            return False
        self._successor = successor
        return True

    def _open_later(self) -> Script:
        yield
        self.send(ChannelOpenOk())

    def lose(self) -> None:
        super().lose()
        self._start_successor()  # the requests of this one may take long

    def end(self) -> None:
        super().end()
        self._start_successor()

    def _start_successor(self) -> None:
        successor, self._successor = self._successor, None
        if successor is not None and not successor.is_silenced:
            self._begin(successor)

    # Requests

    def _waiting_bytes(self, event: ChannelEvent) -> int:
        arguments = getattr(event.method, "arguments", None) if type(event) is Request else None
        return EVENT_BYTES + estimate_memory_bytes(arguments) if arguments else EVENT_BYTES

    def answer(self, method: Method) -> None:
        """Send the answer to the running request, unless that has no-wait."""
        if not getattr(self.method, "no_wait", False):
            self.send(method)

    def send(self, method: Method) -> None:
        """Send a method to the client, unless the client has left the channel."""
        if not self.is_silenced:
            self.wire.send(method)
            self.session.touch()

    def fail(self, error: AmqpError) -> None:
        if not error.class_id:
            method = self.method or BasicPublish
            error.class_id, error.method_id = method.class_id, method.method_id
        super().fail(error)

    def _subject(self) -> str:
        fields: Any = self.method
        vhost = self.session.vhost
        if hasattr(fields, "queue"):
            return resource_name("queue", fields.queue or self.last_queue, vhost)
        if hasattr(fields, "consumer_tag"):
            return f"consumer '{fields.consumer_tag}' in vhost '{vhost}'"
        name = fields.destination if hasattr(fields, "destination") else getattr(fields, "exchange", "")
        return resource_name("exchange", name, vhost)

    def _drop_script(self) -> None:
        super()._drop_script()
        if self._deferred_cancels:
            notices, self._deferred_cancels = self._deferred_cancels, []
            for notice in notices:
                self.send(notice)

    # Deliveries

    @property
    def header_bytes_max(self) -> int:
        return max(
            self._connection.frame_max - self._connection.amqp10_headroom_bytes - FRAME_OVERHEAD_BYTES, 0
        )

    def write_records(
        self, data: bytes, offset: int, piece: Slice, head: bytes, holder: int, *, tail: bytes = b""
    ) -> None:
        """`head` and `tail` are the parts of the method before its delivery tag, and after its routing key."""
        wire, unacked = self.wire, self.wire.unacked
        count, tag, flags = piece.count, unacked.next_tag, _REDELIVERED[piece.redelivery is not None]
        frame_max, body = self._connection.frame_max, None
        if count == 1 and len(data) > SHARED_BODY_BYTES_MIN:
            data, offset, body = detach_body(data, offset, wire.number, frame_max)
        frames, _ = codec.content_frames(data, offset, count, wire.number, head, tag, flags, tail, frame_max)
        wire.send_content(frames)
        self.count_output(len(frames))
        if body:
            wire.send_content(*body)
            self.count_output(sum(map(len, body)))
        if holder:
            unacked.record(holder, piece.first_id, count)
        else:
            unacked.skip(count)

    def write_numbers(self, consumer: LinkConsumer, piece: Slice) -> None:
        session = self.session
        # Before anything is written, because it may have to wait for the messages.
        are_dead_letters = session.kind is LINK and session.context.locator.are_dead_letters(
            consumer.group, piece
        )
        self.wire.send(
            LinkDeliveries(consumer.sequence_of(piece), piece.first_id, consumer.is_inherited(piece))
        )
        if are_dead_letters:
            self.wire.send(LinkDeadLetters())

    def write_packed(self, consumer: ClientConsumer, count: int, packed: bytes) -> None:
        number, tag, frame_max = self.wire.number, self.wire.unacked.skip(count), self._connection.frame_max
        frames, _ = codec.content_frames(
            packed, 0, count, number, consumer.head, tag, _NOT_REDELIVERED, b"", frame_max
        )
        self.wire.send_content(frames)
        self.count_output(len(frames))
        for traffic in self.holders[consumer.id].traffic:
            traffic.deliver_no_ack += count

    def send_returned(self, count: int, packed: bytes) -> None:
        if not self.is_silenced:
            number, frame_max = self.wire.number, self._connection.frame_max
            frames, _ = codec.content_frames(
                packed, 0, count, number, _BASIC_RETURN_PREFIX, -1, b"", b"", frame_max
            )
            self.wire.send_content(frames)
            self.count_output(len(frames))

    def _end_forbidden(self, consumer: ClientConsumer, error: AmqpError) -> None:
        """As in RabbitMQ, the channel stays, and the client may settle what it holds. But no client is left untold."""
        if not self._connection.capabilities.get("consumer_cancel_notify"):
            error.class_id, error.method_id = BasicConsume.class_id, BasicConsume.method_id
            self.fail(error)
            return
        self.session.context.consumers.submit_settlements(consumer.group)
        self.session.node.submit(consumer.group, consumer.detach_commands(0))
        self.cancelled(consumer)

    def cancelled(self, consumer: ClientConsumer) -> None:
        """queue.delete-ok must precede the basic.cancel for the client's own consumers, or some clients disconnect."""
        super().cancelled(consumer)
        if self._connection.capabilities.get("consumer_cancel_notify"):
            notice = BasicCancel(consumer_tag=consumer.tag, no_wait=True)
            if self.is_busy and type(self.method) is QueueDelete:
                self._deferred_cancels.append(notice)
            else:
                self.send(notice)
