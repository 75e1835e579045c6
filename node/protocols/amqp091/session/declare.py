"""The requests exchange.* and queue.*, which change or read the topology.

The metadata is the desired state, and the shards are reconciled with it. The metadata group checks a
declaration (node/broker/metadata/declare_checks.py), and it is answered when that group has it. The first node that
uses the queue creates it in its group, just before the command that uses it. A deletion goes to the group of
the queue first, because only that group knows whether the queue is empty or in use.

Every node keeps the whole topology in memory. So what is new is charged to the memory guard first.
"""

from collections.abc import Callable, Generator
from typing import TYPE_CHECKING, Any

from cluster.types import METADATA_GROUP
from node.broker.argument_tables import encode_table
from node.broker.effects import QueueState, Rejection
from node.broker.exchanges.exchange_type import ExchangeType
from node.broker.metadata import changes
from node.broker.metadata.changes import strip_name
from node.broker.metadata.effects import QueueDeclared
from node.broker.metadata.records import QueueRecord
from node.broker.queue_arguments import read_settings
from node.broker.queues import commands
from node.errors import AccessRefused, AmqpError, NotFound, ResourceError
from node.protocols.amqp091.session import reply_queue
from node.protocols.amqp091.session.lookup import (
    await_metadata,
    await_move,
    find_queue,
    generate_name,
    query_state,
    queue_name,
    rejection_error,
)
from node.protocols.amqp091.wire import methods
from node.session.access_control import check_access, check_events, check_topic
from node.session.direct_reply import QUEUE as REPLY_QUEUE
from node.session.flow_control import charges
from node.session.sequencer import Script

if TYPE_CHECKING:
    from node.message.field_types import Table
    from node.protocols.amqp091.session.channel import ChannelSession
    from node.session.client import ClientSession

SERVER_NAME_PREFIX = "amq.gen-"


# exchange.*


def exchange_declare(channel: "ChannelSession", method: methods.ExchangeDeclare) -> Script:
    session = channel.session
    name = strip_name(method.exchange)
    if not method.passive:
        ExchangeType.find(method.type)
    if not name:
        raise AccessRefused("operation not permitted on the default exchange")
    if method.passive:
        yield from _exchange_exists(channel, name)
    else:
        check_access(session, "configure", "exchange", name)
        alternate = method.arguments.get("alternate-exchange")
        if isinstance(alternate, str):
            check_access(session, "read", "exchange", name)
            check_access(session, "write", "exchange", alternate)
        yield from _check_memory(
            channel,
            charges.EXCHANGE.with_table(method.arguments),
            lambda: session.node.metadata.topology.exchange(session.vhost, name),
        )
        command = changes.declare_exchange(
            channel.request(METADATA_GROUP),
            session.vhost,
            name,
            method.type,
            durable=method.durable,
            auto_delete=method.auto_delete,
            internal=method.internal,
            arguments=method.arguments,
        )
        yield from _change(channel, command)
    if not method.no_wait:
        channel.send(methods.ExchangeDeclareOk())


def exchange_delete(channel: "ChannelSession", method: methods.ExchangeDelete) -> Script:
    """exchange.delete. It succeeds also if there is no such exchange."""
    session = channel.session
    check_access(session, "configure", "exchange", strip_name(method.exchange))
    request_id = channel.request(METADATA_GROUP)
    command = changes.delete_exchange(request_id, session.vhost, method.exchange, if_unused=method.if_unused)
    yield from _change(channel, command)
    if not method.no_wait:
        channel.send(methods.ExchangeDeleteOk())


def exchange_bind(channel: "ChannelSession", method: methods.ExchangeBind) -> Script:
    yield from _bind_exchange(channel, method, changes.bind_exchange)
    if not method.no_wait:
        channel.send(methods.ExchangeBindOk())


def exchange_unbind(channel: "ChannelSession", method: methods.ExchangeUnbind) -> Script:
    """exchange.unbind. It succeeds also if there is no such binding."""
    yield from _bind_exchange(channel, method, changes.unbind_exchange)
    if not method.no_wait:
        channel.send(methods.ExchangeUnbindOk())


# queue.*


def queue_declare(channel: "ChannelSession", method: methods.QueueDeclare) -> Script:
    session = channel.session
    if strip_name(method.queue).startswith(REPLY_QUEUE):
        yield from reply_queue.declare(channel, method, strip_name(method.queue))
        return
    if method.passive:
        # Here an empty name does not stand for the queue that was declared last. RabbitMQ does the same.
        name = strip_name(method.queue)
        # Another node may have deleted the queue, and this node has not applied that yet. It would create the queue
        # again.
        yield from await_metadata(channel)
        record = yield from find_queue(channel, name)
        state = yield from query_state(channel, record.group, record.uid)
        if state is None:
            raise rejection_error(session, Rejection.NO_QUEUE, name)
    else:
        is_server_named = not strip_name(method.queue)
        prefix = method.arguments.get("x-name-prefix", SERVER_NAME_PREFIX)
        name = generate_name(session, str(prefix)) if is_server_named else strip_name(method.queue)
        check_access(session, "configure", "queue", name)
        _check_dead_letters(session, name, method.arguments)
        yield from _check_memory(
            channel,
            charges.QUEUE.with_table(method.arguments),
            lambda: session.node.metadata.topology.queue(session.vhost, name),
        )
        record, state = yield from _declare(channel, method, name, is_server_named=is_server_named)
        session.context.counters.churn.queue_declared += 1
    channel.last_queue = record.name
    if not method.no_wait:
        channel.send(methods.QueueDeclareOk(record.name, state.ready, state.consumers))


def queue_delete(channel: "ChannelSession", method: methods.QueueDelete) -> Script:
    """queue.delete. If there is no such queue, the answer is that it had no messages."""
    session = channel.session
    name = queue_name(channel, method.queue)
    check_access(session, "configure", "queue", name)
    count = 0
    try:
        record = yield from find_queue(channel, name)
    except NotFound as error:
        error.drop_traceback()
        record = None
    if record is not None:
        session.context.queue_creator.ensure(record)
        session.node.submit(
            record.group,
            commands.delete_queue(
                channel.request(record.group),
                record.uid,
                if_unused=method.if_unused,
                if_empty=method.if_empty,
            ),
        )
        value = yield
        if isinstance(value, int):
            count = value
        elif value is not Rejection.NO_QUEUE:
            raise rejection_error(session, value, name)
        yield from _change(channel, changes.delete_queue(channel.request(METADATA_GROUP), record.uid))
    if not method.no_wait:
        channel.send(methods.QueueDeleteOk(message_count=count))


def queue_purge(channel: "ChannelSession", method: methods.QueuePurge) -> Script:
    session = channel.session
    name = queue_name(channel, method.queue)
    check_access(session, "read", "queue", name)
    record = yield from find_queue(channel, name)
    session.context.queue_creator.ensure(record)
    session.node.submit(record.group, commands.purge(channel.request(record.group), record.uid))
    value = yield
    if isinstance(value, Rejection):
        raise rejection_error(session, value, name)
    if not method.no_wait:
        channel.send(methods.QueuePurgeOk(message_count=value))


def queue_bind(channel: "ChannelSession", method: methods.QueueBind) -> Script:
    yield from _bind_queue(channel, method, changes.bind_queue)
    if not method.no_wait:
        channel.send(methods.QueueBindOk())


def queue_unbind(channel: "ChannelSession", method: methods.QueueUnbind) -> Script:
    """queue.unbind. It succeeds also if there is no such binding."""
    yield from _bind_queue(channel, method, changes.unbind_queue)
    channel.send(methods.QueueUnbindOk())


def _check_dead_letters(session: "ClientSession", name: str, arguments: "Table") -> None:
    """Raise 403 unless the user may read the queue and write to its dead letter exchange."""
    exchange = read_settings(arguments).dead_letter_exchange
    if exchange is not None:
        check_access(session, "read", "queue", name)
        check_access(session, "write", "exchange", exchange)


def _check_memory(
    channel: "ChannelSession", charge: charges.Charge, find: Callable[[], object]
) -> Generator[None, Any, None]:
    """Raise 506 if `find` finds nothing, and there is no memory for it. Consumers declare again what exists."""
    if find() or not (refusal := (yield from channel.session.context.memory.admit(channel, charge))):
        return
    yield from await_metadata(channel)  # another node may have declared it a moment ago
    if not find():
        raise ResourceError(refusal)


def _declare(
    channel: "ChannelSession", method: methods.QueueDeclare, name: str, *, is_server_named: bool
) -> Generator[None, Any, tuple[QueueRecord, QueueState]]:
    session = channel.session
    # Set before the command leaves: even if no answer comes, the end of the session must delete the queue.
    session.may_own = session.may_own or method.exclusive
    while True:
        request_id = channel.request(METADATA_GROUP)
        command = changes.declare_queue(
            request_id,
            session.vhost,
            name,
            durable=method.durable,
            exclusive=method.exclusive,
            auto_delete=method.auto_delete,
            arguments=method.arguments,
            group=session.node.place(session.vhost, name),
            session=session.id,
            server_named=is_server_named,
        )
        declared: QueueDeclared = yield from _change(channel, command)
        record = declared.record
        if declared.created:
            session.context.counters.churn.queue_created += 1
            if record.exclusive or record.settings.expires_ms:
                # The queue must be there at once: other nodes cannot see whether this node's memory has it, and
                # x-expires counts from the moment at which the group creates it.
                session.context.queue_creator.create(record)
            # The shard learns of the queue from the first node that uses it, or from its leader. Until then the queue
            # is empty, which is true for a new queue.
            return record, QueueState(0, 0)
        record = yield from await_move(channel, record)
        if record.settings.expires_ms:
            session.context.queue_creator.create(record)  # for x-expires, a declaration counts as use
        else:
            session.context.queue_creator.ensure(record)
        state = yield from query_state(channel, record.group, record.uid)
        if state is not None:
            return record, state
        # The queue has ended in its group, and the metadata will soon follow. Delete it here, and try again. The
        # timeout of the requests limits how long this can go on.
        yield from _change(channel, changes.delete_queue(channel.request(METADATA_GROUP), record.uid))


def _exchange_exists(channel: "ChannelSession", name: str) -> Generator[None, Any, None]:
    session = channel.session
    result = session.node.metadata.topology.find_exchange(session.vhost, name)
    if isinstance(result, AmqpError):
        yield from await_metadata(channel)
        result = session.node.metadata.topology.find_exchange(session.vhost, name)
        if isinstance(result, AmqpError):
            raise result


def _bind_exchange(
    channel: "ChannelSession", method: methods.ExchangeBind | methods.ExchangeUnbind, command: Any
) -> Generator[None, Any, None]:
    session = channel.session
    destination, source = strip_name(method.destination), strip_name(method.source)
    check_access(session, "write", "exchange", destination)
    check_access(session, "read", "exchange", source)
    check_topic(session, "read", source, method.routing_key)
    if isinstance(method, methods.ExchangeBind):
        check_events(session, source)
        yield from _check_memory(
            channel,
            charges.BINDING.with_table(method.arguments),
            lambda: session.node.metadata.topology.has_binding(
                session.vhost, source, (True, destination, method.routing_key, encode_table(method.arguments))
            ),
        )
    request_id = channel.request(METADATA_GROUP)
    parts = command(request_id, session.vhost, destination, source, method.routing_key, method.arguments)
    yield from _change(channel, parts)


def _bind_queue(
    channel: "ChannelSession", method: methods.QueueBind | methods.QueueUnbind, command: Any
) -> Generator[None, Any, None]:
    session = channel.session
    queue, exchange = queue_name(channel, method.queue), strip_name(method.exchange)
    # AMQP 0-9-1: if the request names no queue and no routing key, the name of the queue is the routing key.
    routing_key = method.routing_key or ("" if method.queue else queue)
    check_access(session, "write", "queue", queue)
    check_access(session, "read", "exchange", exchange)
    check_topic(session, "read", exchange, routing_key)
    reply_queue.check_bindable(queue)
    if isinstance(method, methods.QueueBind):
        check_events(session, exchange)
        yield from _check_memory(
            channel,
            charges.BINDING.with_table(method.arguments),
            lambda: session.node.metadata.topology.has_binding(
                session.vhost, exchange, (False, queue, routing_key, encode_table(method.arguments))
            ),
        )
    request_id = channel.request(METADATA_GROUP)
    parts = command(request_id, session.vhost, queue, exchange, routing_key, method.arguments, session.id)
    yield from _change(channel, parts)


def _change(channel: "ChannelSession", command: tuple[bytes, ...]) -> Generator[None, Any, Any]:
    """Submit a command to the metadata group and wait for the answer. Raises the error if the group refuses it."""
    channel.session.node.submit(METADATA_GROUP, command)
    value = yield
    if isinstance(value, AmqpError):
        raise value
    return value
