"""The broker's side of one channel. All that a client does on a channel takes effect in its order (AMQP 0-9-1, 4.7).

While a channel waits for an answer, other channels go on. A channel is the `Publisher` of its messages, and the
`DeliveryWriter` of its consumers.
"""

import struct
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NamedTuple

from cluster.interfaces import LostEntry
from cluster.types import METADATA_GROUP
from node.broker.metadata.accounts.permissions import resource_name
from node.broker.queues import commands
from node.errors import AmqpError, HardError, InternalError, NotFound
from node.message.nesting import decoded_bytes
from node.protocols.amqp091.connection.events import ChannelClosed, ChannelClosing, Publish, Request, Settle
from node.protocols.amqp091.session.events import consumer_deleted
from node.protocols.amqp091.wire import codec
from node.protocols.amqp091.wire.methods import (
    BasicCancel,
    BasicGet,
    BasicPublish,
    ChannelOpenOk,
    QueueDelete,
)
from node.session.counters import Traffic
from node.session.delivery.delivery_times import DeliveryTimes
from node.session.flow_control import charges
from node.session.flow_control.accounting import EVENT_BYTES, charged_bytes
from node.session.pending_requests import Callback
from node.session.publishing.publish import publish
from node.session.sequencer import Script, Sequencer

if TYPE_CHECKING:
    from node.broker.effects import GetResult, Slice
    from node.message.published_run import PublishedRun
    from node.protocols.amqp091.connection.connection import Connection
    from node.protocols.amqp091.connection.events import ChannelHandle
    from node.protocols.amqp091.session.holder import Holder, ReplyConsumer
    from node.protocols.amqp091.session.transaction_buffer import Transaction
    from node.protocols.amqp091.wire.methods import Method
    from node.rate_limit import TokenBucket
    from node.session.client import ClientSession
    from node.session.delivery.consumer import ClientConsumer
    from node.session.delivery.getter import Getter
    from node.session.delivery.shared_prefetch import SharedPrefetch

ChannelEvent = Publish | Settle | Request | ChannelClosing | ChannelClosed

_RETURN = struct.pack(">HHHB", 60, 50, 312, 8) + b"NO_ROUTE"
_GET_OK = struct.pack(">HH", 60, 71)
_NEW = b"\x00"
_REDELIVERED = (_NEW, b"\x01")  # the flag on the wire, by `Slice.redelivered`
_MESSAGE_COUNT = struct.Struct(">I")


class ChannelHooks(NamedTuple):
    """What a channel calls in the modules above it, which import this one."""

    start: Callable[["ChannelSession", "Method"], None]  # runs the handler of a request
    settle: Callable[["ChannelSession", Settle], None]
    closed: Callable[["ChannelSession"], None]
    begin: Callable[["ChannelSession"], None]  # resumes a channel that has waited for its number


class ChannelSession(Sequencer[ChannelEvent]):
    """Executes the events of one channel in order. `amqp` is the same channel in the protocol core."""

    __slots__ = (
        "_awaits_move",
        "_connection",
        "_held_bytes",
        "_hooks",
        "_is_leaving",
        "_notices",
        "_successor",
        "amqp",
        "attaching",
        "consumers",
        "free_rate",
        "getters",
        "groups",
        "holders",
        "id",
        "in_flight",
        "is_silenced",
        "last_queue",
        "limit",
        "method",
        "prefetch",
        "reply_consumer",
        "sent_at",
        "session",
        "traffic",
        "transaction",
    )  # fmt: skip

    def __init__(
        self, session: "ClientSession", connection: "Connection", amqp: "ChannelHandle", hooks: ChannelHooks
    ) -> None:
        super().__init__(session)
        self._connection = connection
        self._hooks = hooks
        self.amqp = amqp
        self.id = session.node.next_id()
        self.traffic = Traffic(session.node.now_ms())
        self.is_silenced = False  # True: the client gets no more answers on this channel
        self.sent_at = DeliveryTimes()
        self.last_queue = ""
        self.prefetch = 0
        self.limit: SharedPrefetch | None = None
        self.transaction: Transaction | None = None
        self.reply_consumer: ReplyConsumer | None = None
        self.consumers: dict[str, ClientConsumer] = {}
        self.attaching: ClientConsumer | None = None  # a new consumer whose group has not answered yet
        self.holders: dict[int, Holder] = {}  # by the id of the consumer or getter that holds messages
        self.getters: dict[int, Getter] = {}  # by the uid of the queue
        self.groups: dict[int, None] = {}  # the groups that hold state for this channel
        self.in_flight = 0  # outstanding replies of groups, to publishes or to the close
        self.free_rate: TokenBucket | None = None
        self._held_bytes = 0  # bytes of the burst that waits for the topology
        self._awaits_move = False  # True: only publishes wait, for a queue that moves
        self._is_leaving = False  # True: the channel ends when nothing is in flight
        self._successor: ChannelSession | None = None  # a new channel that waits for the number of this one
        self.method: Method | None = None  # the running request; None: a publish
        self._notices: list[Method] = []  # notifications that wait for the reply to the running request

    # Events

    def open(self, before: "ChannelSession | None") -> None:
        """Send channel.open-ok, after `before`, an older channel with the same number, has ended."""
        if before is None or not before.precede(self):
            self.send(ChannelOpenOk())
        else:
            self.run(self._open_later())

    def precede(self, successor: "ChannelSession") -> bool:
        """Let `successor` begin when this channel ends. False: this channel has ended, so `successor` may begin now."""
        if self.is_silenced:
            return False
        self._successor = successor
        return True

    def lose(self) -> None:
        """The client is gone: execute its earlier requests without replies, and then free everything."""
        if self.is_silenced:
            return
        self.silence()
        if self._is_leaving:
            self.end()
            return
        self._start_successor()
        self.handle(ChannelClosed(self.amqp))

    def fail(self, error: AmqpError) -> None:
        """Close the channel with an error, and free all that it holds. A hard error closes the connection."""
        error.drop_traceback()
        if not error.class_id:
            method = self.method or BasicPublish
            error.class_id, error.method_id = method.class_id, method.method_id
        if isinstance(error, HardError):
            self.session.fail(error)
            return
        if not self.is_silenced:
            self.session.touch()
            self.amqp.fail(error)
        self.end()

    def silence(self) -> None:
        """Send the client nothing more on this channel, and take no more events from it."""
        self.is_silenced = True
        self.amqp.session = None  # otherwise both objects keep each other in memory for a while
        for consumer in self.consumers.values():
            consumer.suspend()

    def end(self) -> None:
        """Free everything: waiting events, pending requests, consumers, and what the groups hold for this session."""
        self.silence()
        self._drop_script()
        for event in self._waiting:
            burst_bytes = charged_bytes(event.runs) if type(event) is Publish else 0
            self.session.release(self._waiting_bytes(event) + burst_bytes)
        self._waiting.clear()
        self.session.release(self._held_bytes)
        self._held_bytes = 0
        if self.transaction is not None:
            self.transaction.clear()
        self._hooks.closed(self)
        self._start_successor()

    def free(self, *, is_awaited: bool) -> None:
        """Release what the channel holds, here and in the groups. If `is_awaited`, their replies count as in flight."""
        session = self.session
        if self.limit is not None:
            session.context.timers.drop(self.limit)
            self.limit = None
        leaving: dict[int, list[bytes]] = {}  # by group
        for consumer in self.consumers.values():
            consumer.end()
            self._release_consumer(consumer)
            consumer_deleted(session, self.id, consumer, self.holders)
            leaving.setdefault(consumer.group, []).extend(consumer.leaving())
        self.consumers.clear()
        # These come last, because a request that has no answer yet may get messages that the consumers give back.
        for receiver in (*self.getters.values(), self.attaching):
            if receiver is not None:
                leaving.setdefault(receiver.group, []).extend(receiver.leaving())
        for group in self.groups:
            session.context.consumers.submit_settlements(group)
            request_id = 0
            if is_awaited:
                self.in_flight += 1
                release = Callback(lambda _: self.answer_received(), session)
                request_id = session.requests.issue(release, group, has_deadline=False)
            session.node.submit(
                group, (*leaving.get(group, ()), *commands.close_session(request_id, self.id))
            )
        self.groups.clear()

    def evict_holders(self) -> None:
        """Drop the holders of ended consumers, unless an ack for one of them may still be waiting or to come."""
        if self._waiting or self.amqp.unacked.count or (self.transaction and self.transaction.size_bytes):
            return
        kept = [consumer.id for consumer in self.consumers.values()]
        kept += [getter.id for getter in self.getters.values()]
        self.holders = {holder: self.holders[holder] for holder in kept}

    def return_read_ahead(self) -> None:
        """Requeue what basic.get has read ahead, because the next request may query the message count."""
        for getter in self.getters.values():
            getter.return_read_ahead()

    # As a publisher

    @property
    def reply_to(self) -> str:
        """The address for direct replies to this channel. "": the channel has no consumer for them."""
        return self.reply_consumer.address if self.reply_consumer is not None else ""

    def confirm(self, ranges: list[tuple[int, int]], *, ok: bool = True) -> None:
        """Send basic.ack for published messages, or basic.nack if not `ok`."""
        count = sum([last - first + 1 for first, last in ranges])
        self.traffic.confirm += count
        self.session.traffic.confirm += count
        if not self.is_silenced:
            self.amqp.confirm(ranges, ok=ok)
            self.session.touch()

    def return_unroutable(self, count: int, packed: bytes) -> None:
        """Send basic.return for messages. In a transaction, wait for its commit."""
        if self.transaction is not None:
            self.transaction.add_returned(count, packed)
        else:
            self.send_returned(count, packed)

    def send_returned(self, count: int, packed: bytes) -> None:
        if not self.is_silenced:
            number, frame_max = self.amqp.number, self._connection.frame_max
            frames, _ = codec.content_frames(packed, 0, count, number, _RETURN, -1, b"", b"", frame_max)
            self._send_frames(frames)

    def answer_received(self) -> None:
        """Count down `in_flight`, and resume a close that waits for it."""
        self.in_flight -= 1
        if self._is_leaving and not self.in_flight and self.is_busy:
            self.answered(None)

    # As a writer

    def write(self, consumer: "ClientConsumer", piece: "Slice") -> None:
        count = piece.count
        self.write_slice(consumer.group, piece, consumer.head, b"", 0 if consumer.no_ack else consumer.id)
        counters = self.holders[consumer.id].traffic
        if consumer.no_ack:
            for traffic in counters:
                traffic.deliver_no_ack += count
        else:
            for traffic in counters:
                traffic.deliver += count
        if piece.redelivered:
            for traffic in counters:
                traffic.redeliver += count

    def write_packed(self, consumer: "ClientConsumer", count: int, packed: bytes) -> None:
        """Send messages that are in no entry and need no ack, by basic.deliver."""
        number, tag, frame_max = self.amqp.number, self.amqp.unacked.skip(count), self._connection.frame_max
        frames, _ = codec.content_frames(packed, 0, count, number, consumer.head, tag, _NEW, b"", frame_max)
        self._send_frames(frames)
        for traffic in self.holders[consumer.id].traffic:
            traffic.deliver_no_ack += count

    def write_get_ok(self, group: int, holder: int, result: "GetResult", *, no_ack: bool) -> None:
        """Send a message by basic.get-ok. Raises the same errors as `DeliveryWriter.write`."""
        self.write_slice(
            group, result.slice, _GET_OK, _MESSAGE_COUNT.pack(result.remaining), 0 if no_ack else holder
        )
        for traffic in self.holders[holder].traffic:
            if no_ack:
                traffic.get_no_ack += 1
            else:
                traffic.get += 1
            if result.slice.redelivered:
                traffic.redeliver += 1

    def cancelled(self, consumer: "ClientConsumer") -> None:
        """End a consumer whose queue is gone, with basic.cancel if the client has the capability."""
        self.remove_consumer(consumer)
        consumer.read_ahead.keep(0)
        if self._connection.capabilities.get("consumer_cancel_notify"):
            self.notify(BasicCancel(consumer_tag=consumer.tag, no_wait=True))

    def join(self, group: int) -> None:
        self.groups[group] = None

    def moved(self, consumer: "ClientConsumer") -> None:
        self.join(consumer.group)
        self.holders[consumer.id] = self.holders[consumer.id]._replace(group=consumer.group)

    def remove_consumer(self, consumer: "ClientConsumer") -> None:
        consumer.end()
        if self.consumers.get(consumer.tag) is consumer:
            del self.consumers[consumer.tag]
            self._release_consumer(consumer)
            consumer_deleted(self.session, self.id, consumer, self.holders)
            if self.reply_consumer is not None and self.reply_consumer.tag == consumer.tag:
                self.reply_consumer = None

    def _release_consumer(self, consumer: "ClientConsumer") -> None:
        method = self.holders[consumer.id].consume_method
        charge = charges.CONSUMER.with_table(method and method.arguments)
        self.session.context.memory.release(self.session, charge)

    def write_slice(self, group: int, piece: "Slice", head: bytes, tail: bytes, holder: int) -> None:
        """Frame and send a slice. `holder` is the id that holds its messages until they are settled; 0: no-ack."""
        session, amqp = self.session, self.amqp
        unacked = amqp.unacked
        try:
            data, offset = session.context.locator.locate(group, piece)
        except LostEntry:
            raise
        except KeyError as missing:
            # An entry must stay as long as a consumer holds a message of it. This node is damaged: end the connection.
            error = InternalError(f"entry {piece.index} of group {group} is missing")
            error.__cause__ = missing
            error.add_note(f"channel {amqp.number} was to get {piece}")
            session.fail(error)
            return
        count, tag, flags = piece.count, unacked.next_tag, _REDELIVERED[piece.redelivered]
        frames, _ = codec.content_frames(
            data, offset, count, amqp.number, head, tag, flags, tail, self._connection.frame_max
        )
        self._send_frames(frames)
        if not holder:
            unacked.skip(count)
            return
        unacked.record(holder, piece.first_id, count)
        now_ms = session.node.now_ms()
        if now_ms >= self.sent_at.next_ms:
            self.sent_at.note(tag, now_ms, unacked.oldest_tag)

    def _send_frames(self, frames: bytes) -> None:
        self.amqp.send_content(frames)
        session = self.session
        session.budget_bytes -= len(frames)
        session.context.output_budget.built_bytes += len(frames)
        session.context.dirty[session.conn] = session

    # Answers

    def expired(self) -> None:
        """Close the channel with 404, because the running request got no answer in time."""
        self.fail(NotFound(f"failed to perform operation on {self._subject()} due to timeout"))

    def send(self, method: "Method") -> None:
        """Send a method to the client, unless the client has left the channel."""
        if not self.is_silenced:
            self.amqp.send(method)
            self.session.touch()

    def notify(self, method: "Method") -> None:
        """Send an unsolicited method.

        queue.delete-ok must precede the basic.cancel for the client's own consumers, or some clients disconnect.
        """
        if self.is_busy and type(self.method) is QueueDelete:
            self._notices.append(method)
        else:
            self.send(method)

    def _subject(self) -> str:
        """The queue, exchange or consumer of the running request, as error texts name it."""
        fields: Any = self.method
        vhost = self.session.vhost
        if hasattr(fields, "queue"):
            return resource_name("queue", fields.queue or self.last_queue, vhost)
        if hasattr(fields, "consumer_tag"):
            return f"consumer '{fields.consumer_tag}' in vhost '{vhost}'"
        name = fields.destination if hasattr(fields, "destination") else getattr(fields, "exchange", "")
        return resource_name("exchange", name, vhost)

    def _dispatch(self, event: ChannelEvent) -> None:
        kind = type(event)
        try:
            self.method = None
            if kind is Publish:
                # mypy cannot see that `kind` decides the type. isinstance would be slower here.
                runs, first_seq = event.runs, event.first_seq  # type: ignore[union-attr]
                done = publish(self, runs, first_seq)
                if done < len(runs):
                    self.run(self._publish_when_current(runs, done, first_seq))
            elif kind is Settle:
                self._hooks.settle(self, event)  # type: ignore[arg-type]
            elif kind is Request:
                if self.getters and type(event.method) is not BasicGet:  # type: ignore[union-attr]
                    self.return_read_ahead()
                self._hooks.start(self, event.method)  # type: ignore[union-attr]
            elif kind is ChannelClosing:
                self._leave(event.error)  # type: ignore[union-attr]
            else:
                self.end()
            if self.transaction is not None:
                self.transaction.check()
        except AmqpError as error:
            self.fail(error)

    def _publish_when_current(self, runs: "list[PublishedRun]", done: int, first_seq: int) -> Script:
        """Publish all but the first `done` runs of a burst, after a read barrier on the metadata and any move."""
        wait = self.session.node.barrier
        while done < len(runs):
            if first_seq:
                first_seq += sum([count for _, count, _ in runs[:done]])
            runs = runs[done:]
            self._held_bytes = charged_bytes(runs)
            # There is no deadline: a slow cluster is no reason to drop or to return a message.
            wait(self.request(METADATA_GROUP, has_deadline=False))
            yield
            self._held_bytes, self._awaits_move = 0, False
            done = publish(self, runs, first_seq, is_current=True)
            wait = self._await_move

    def _await_move(self, request_id: int) -> None:
        """The queue must drain to move. So acks overtake the publishes that wait for it, but never a request."""
        self.session.context.moves.wait(request_id)
        self._awaits_move = self.transaction is None
        waiting = list(self._waiting)
        self._waiting.clear()
        for event in waiting:
            if not self._overtakes(event):
                self._waiting.append(event)
            else:
                self.session.release(EVENT_BYTES)

    def _waiting_bytes(self, event: ChannelEvent) -> int:
        arguments = getattr(event.method, "arguments", None) if type(event) is Request else None
        return EVENT_BYTES + decoded_bytes(arguments) if arguments else EVENT_BYTES

    def _overtakes(self, event: ChannelEvent) -> bool:
        if self._awaits_move and type(event) is Settle:
            self._hooks.settle(self, event)
            return True
        self._awaits_move = self._awaits_move and type(event) is Publish
        return False

    def _leave(self, error: AmqpError | None) -> None:
        """End the channel, now that all requests of the client are answered."""
        if self.is_silenced:
            self.end()
        elif error is None:
            self.run(self._finish_when_done())
        else:
            self._finish()

    def _finish_when_done(self) -> Script:
        """End the channel once its publishes and requeues are applied: after close-ok, they are in their queues."""
        self._is_leaving = True
        self.free(is_awaited=True)
        if self.in_flight:
            yield
        self._finish()

    def _finish(self) -> None:
        self.amqp.finish()
        self.session.touch()
        self.end()

    def _open_later(self) -> Script:
        yield
        self.send(ChannelOpenOk())

    def _start_successor(self) -> None:
        successor, self._successor = self._successor, None
        if successor is not None and not successor.is_silenced:
            self._hooks.begin(successor)

    def _drop_script(self) -> None:
        super()._drop_script()
        self._awaits_move = False
        if self._notices:
            notices, self._notices = self._notices, []
            for notice in notices:
                self.send(notice)
