"""Translates each method of a channel into a script of `node.session`, and its result into the answer."""

import struct
from collections.abc import Callable

from node.broker.argument_tables import check_size_and_depth
from node.broker.metadata.changes import strip_name
from node.broker.metadata.records import BindingRecord
from node.errors import AmqpNotImplemented, CommandInvalid, NotFound
from node.message.channel_events import Disposition
from node.protocols.amqp091.session import links
from node.protocols.amqp091.session.channel import AmqpChannel
from node.protocols.amqp091.wire import methods
from node.protocols.amqp091.wire.link_methods import (
    DELAYED_ARGUMENT,
    DUE_S_MAX,
    DUE_TIMES_QUEUE,
    INCARNATIONS_ARGUMENT,
    LinkDeadLetters,
    LinkPublishes,
    LinkRelease,
)
from node.session.channels import consume, settle
from node.session.channels.commit import commit
from node.session.channels.holder import ConsumerOptions
from node.session.channels.transaction import Transaction
from node.session.pending_requests import Script
from node.session.topology import declare
from node.session.topology.lookup import generate_name

CONSUMER_TAG_PREFIX = "amq.ctag-"
_DELIVER_PREFIX = struct.pack(">HH", 60, 60)
_GET_OK_PREFIX = struct.pack(">HH", 60, 71)
_MESSAGE_COUNT = struct.Struct(">I")


def start(channel: AmqpChannel, method: methods.Method) -> None:
    """Run the handler of a request. One that waits for a group runs as a script.

    Raises 503 if there is no such request, and 406 if its arguments have too many values.
    """
    if channel.getters and type(method) is not methods.BasicGet:
        channel.return_read_ahead()
    handler = _HANDLERS.get(type(method))
    if handler is None:
        raise CommandInvalid("unimplemented method")
    if isinstance(method, _METHODS_STORING_ARGUMENTS) and method.arguments:
        check_size_and_depth(method.arguments)
    if (script := handler(channel, method)) is not None:
        channel.run(script)


def _exchange_declare(channel: AmqpChannel, method: methods.ExchangeDeclare) -> Script:
    name = strip_name(method.exchange)
    if method.passive:
        yield from declare.check_exchange(channel, name)
    else:
        flags = {"durable": method.durable, "auto_delete": method.auto_delete, "internal": method.internal}
        yield from declare.declare_exchange(
            channel, name, method.type, method.arguments, condition=None, **flags
        )
    channel.answer(methods.ExchangeDeclareOk())


def _exchange_delete(channel: AmqpChannel, method: methods.ExchangeDelete) -> Script:
    yield from declare.delete_exchange(channel, strip_name(method.exchange), if_unused=method.if_unused)
    channel.answer(methods.ExchangeDeleteOk())


def _exchange_binding(channel: AmqpChannel, method: methods.ExchangeBind | methods.ExchangeUnbind) -> Script:
    ends = (strip_name(method.source), strip_name(method.destination))
    binding = BindingRecord(channel.session.vhost, *ends, True, method.routing_key, method.arguments)
    is_bind = isinstance(method, methods.ExchangeBind)
    yield from (declare.bind if is_bind else declare.unbind)(channel, binding)
    channel.answer(methods.ExchangeBindOk() if is_bind else methods.ExchangeUnbindOk())


def _queue_declare(channel: AmqpChannel, method: methods.QueueDeclare) -> Script:
    name = strip_name(method.queue)  # as in RabbitMQ, an empty name does not stand for the last queue here
    if method.passive:
        state = yield from declare.inspect_queue(channel, name)
    else:
        flags = {"durable": method.durable, "exclusive": method.exclusive, "auto_delete": method.auto_delete}
        name, state = yield from declare.declare_queue(
            channel, name, method.arguments, condition=None, **flags
        )
    channel.last_queue = name
    if method.passive and method.arguments.get(DELAYED_ARGUMENT) is True:
        first_s, last_s = min(state.first_due_s, DUE_S_MAX), min(state.last_due_s, DUE_S_MAX)
        channel.answer(methods.QueueDeclareOk(DUE_TIMES_QUEUE, first_s, last_s))
    else:
        channel.answer(methods.QueueDeclareOk(name, state.ready, state.consumers))


def _queue_delete(channel: AmqpChannel, method: methods.QueueDelete) -> Script:
    name = _queue_name(channel, method.queue)
    removal = yield from declare.delete_queue(
        channel, name, if_unused=method.if_unused, if_empty=method.if_empty
    )
    channel.answer(methods.QueueDeleteOk(removal.ready))


def _queue_purge(channel: AmqpChannel, method: methods.QueuePurge) -> Script:
    removal = yield from declare.purge_queue(channel, _queue_name(channel, method.queue))
    channel.answer(methods.QueuePurgeOk(removal.ready))


def _queue_binding(channel: AmqpChannel, method: methods.QueueBind | methods.QueueUnbind) -> Script:
    """If the request names no queue and no routing key, the name of the queue is the routing key."""
    queue = _queue_name(channel, method.queue)
    key = method.routing_key or ("" if method.queue else queue)
    binding = BindingRecord(
        channel.session.vhost, strip_name(method.exchange), queue, False, key, method.arguments
    )
    is_bind = isinstance(method, methods.QueueBind)
    yield from (declare.bind if is_bind else declare.unbind)(channel, binding)
    channel.answer(methods.QueueBindOk() if is_bind else methods.QueueUnbindOk())


def _qos(channel: AmqpChannel, method: methods.BasicQos) -> None:
    """As in RabbitMQ, `global=false` sets a limit for each later consumer, and removes the limit of the channel."""
    if method.prefetch_size:
        raise AmqpNotImplemented(f"prefetch_size!=0 ({method.prefetch_size})")
    # The answer goes first, then the deliveries that the new limit allows. A client may wait for the answer only.
    channel.answer(methods.BasicQosOk())
    if not method.global_:
        channel.prefetch = method.prefetch_count
    consume.set_shared_prefetch(channel, method.prefetch_count if method.global_ else 0)


def _consume(channel: AmqpChannel, method: methods.BasicConsume) -> Script:
    name = _queue_name(channel, method.queue)
    tag = method.consumer_tag or generate_name(channel.session, CONSUMER_TAG_PREFIX)
    arguments = {
        name: value for name, value in method.arguments.items() if name not in links.CONSUME_ARGUMENTS
    }
    is_pinned = method.arguments.get(INCARNATIONS_ARGUMENT) is True
    options = ConsumerOptions(
        arguments, method.no_ack, method.exclusive, links.link_key_of(method), is_pinned=is_pinned
    )
    encoded = tag.encode()
    yield from consume.consume(
        channel, name, tag, options, _DELIVER_PREFIX + bytes((len(encoded),)) + encoded
    )
    links.send_incarnations(channel, tag)
    channel.answer(methods.BasicConsumeOk(tag))


def _cancel(channel: AmqpChannel, method: methods.BasicCancel) -> Script:
    yield from consume.cancel(channel, method.consumer_tag)
    channel.answer(methods.BasicCancelOk(method.consumer_tag))


def _get(channel: AmqpChannel, method: methods.BasicGet) -> Script:
    got = yield from consume.get(channel, _queue_name(channel, method.queue), no_ack=method.no_ack)
    if got is None:
        channel.send(methods.BasicGetEmpty())
        return
    holder, result, data, offset = got
    tail = _MESSAGE_COUNT.pack(result.remaining)
    channel.write_records(
        data, offset, result.slice, _GET_OK_PREFIX, 0 if method.no_ack else holder, tail=tail
    )


def _recover(channel: AmqpChannel, method: methods.BasicRecover | methods.BasicRecoverAsync) -> None:
    if not method.requeue:
        raise AmqpNotImplemented("requeue=false")
    # The answer goes first: the client takes all deliveries that come before it for returned messages.
    if isinstance(method, methods.BasicRecover):
        channel.answer(methods.BasicRecoverOk())
    returned = channel.wire.unacked.take_all()
    settle.submit(channel, returned, Disposition.NACK)
    settle.resume_deliveries(channel, returned)


def _tx_select(channel: AmqpChannel, _method: methods.TxSelect) -> None:
    channel.transaction = channel.transaction or Transaction(channel.session, channel.fail)
    channel.answer(methods.TxSelectOk())


def _tx_commit(channel: AmqpChannel, _method: methods.TxCommit) -> Script:
    assert channel.transaction is not None, "the protocol core knows that the channel is transactional"
    yield from commit(channel, channel.transaction)
    channel.answer(methods.TxCommitOk())


def _tx_rollback(channel: AmqpChannel, _method: methods.TxRollback) -> None:
    """The protocol core has made the deliveries unacked again."""
    assert channel.transaction is not None, "the protocol core knows that the channel is transactional"
    channel.transaction.clear()
    channel.answer(methods.TxRollbackOk())


def _queue_name(channel: AmqpChannel, name: str) -> str:
    """The queue that a request means. An empty name is the one last declared on the channel; 404 if there is none."""
    name = strip_name(name) or channel.last_queue
    if not name:
        raise NotFound("no previously declared queue")
    return name


_HANDLERS: dict[type[methods.Method], Callable[..., Script | None]] = {
    methods.ExchangeDeclare: _exchange_declare,
    methods.ExchangeDelete: _exchange_delete,
    methods.ExchangeBind: _exchange_binding,
    methods.ExchangeUnbind: _exchange_binding,
    methods.QueueDeclare: _queue_declare,
    methods.QueueBind: _queue_binding,
    methods.QueueUnbind: _queue_binding,
    methods.QueuePurge: _queue_purge,
    methods.QueueDelete: _queue_delete,
    methods.BasicQos: _qos,
    methods.BasicConsume: _consume,
    methods.BasicCancel: _cancel,
    methods.BasicGet: _get,
    methods.BasicRecover: _recover,
    methods.BasicRecoverAsync: _recover,
    methods.TxSelect: _tx_select,
    methods.TxCommit: _tx_commit,
    methods.TxRollback: _tx_rollback,
    methods.ConfirmSelect: lambda channel, _: channel.answer(methods.ConfirmSelectOk()),
    methods.ChannelFlow: lambda channel, method: channel.answer(methods.ChannelFlowOk(method.active)),
    LinkPublishes: links.number_publishes,
    LinkDeadLetters: links.mark_dead_letters,
    LinkRelease: links.release,
    # A method of AMQP 0-8. The ticket in the answer means nothing.
    methods.AccessRequest: lambda channel, _: channel.answer(methods.AccessRequestOk(1)),
}

_METHODS_STORING_ARGUMENTS = (
    methods.ExchangeDeclare,
    methods.ExchangeBind,
    methods.QueueDeclare,
    methods.QueueBind,
    methods.BasicConsume,
)
"""An unbind is not among them: it must be able to name any binding that an earlier release has stored."""
