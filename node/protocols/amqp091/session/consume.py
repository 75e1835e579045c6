"""The requests about deliveries: basic.qos, consume, cancel, get and recover."""

import struct
from collections.abc import Callable, Generator
from functools import partial
from typing import TYPE_CHECKING, Any

from cluster.interfaces import LostEntry, RepairPending
from node.broker.effects import GetResult, Rejection
from node.broker.metadata.accounts.permissions import resource_name
from node.broker.queues import commands
from node.errors import (
    AmqpError,
    AmqpNotImplemented,
    NotAllowed,
    PreconditionFailed,
    ResourceError,
    ResourceLocked,
)
from node.message.field_types import type_name
from node.protocols.amqp091.connection.events import Disposition
from node.protocols.amqp091.session import reply_queue
from node.protocols.amqp091.session.events import consumer_created
from node.protocols.amqp091.session.holder import Holder
from node.protocols.amqp091.session.lookup import find_queue, generate_name, queue_name, rejection_error
from node.protocols.amqp091.session.settle import by_consumer, release, resume_deliveries
from node.protocols.amqp091.wire import methods
from node.session.access_control import check_access
from node.session.counters import Traffic
from node.session.delivery.consumer import ClientConsumer, window_of
from node.session.delivery.getter import Getter
from node.session.delivery.shared_prefetch import SharedPrefetch
from node.session.direct_reply import QUEUE as REPLY_QUEUE
from node.session.flow_control import charges
from node.session.sequencer import Script

if TYPE_CHECKING:
    from node.protocols.amqp091.session.channel import ChannelSession

CONSUMER_TAG_PREFIX = "amq.ctag-"
_DELIVER = struct.pack(">HH", 60, 60)


def qos(channel: "ChannelSession", method: methods.BasicQos) -> None:
    """basic.qos: set how many messages the client may hold.

    As in RabbitMQ, `global=false` sets a limit for each consumer that starts later, and removes the limit of the
    channel. `global=true` sets one limit for all consumers of the channel together. It applies at once.
    """
    if method.prefetch_size:
        raise AmqpNotImplemented(f"prefetch_size!=0 ({method.prefetch_size})")
    # The answer goes first, then the deliveries that the new limit allows. A client may wait for the answer only.
    channel.send(methods.BasicQosOk())
    prefetch = method.prefetch_count
    if not method.global_:
        channel.prefetch = prefetch
        prefetch = 0
    if channel.limit is None and prefetch:
        channel.limit = SharedPrefetch(channel.consumers, channel.session.context.timers)
    if channel.limit is not None and channel.limit.prefetch != prefetch:
        channel.limit.set(prefetch)


def recover(channel: "ChannelSession", method: methods.BasicRecover | methods.BasicRecoverAsync) -> None:
    """basic.recover and recover-async: the messages that the client holds go back to their queues."""
    if not method.requeue:
        raise AmqpNotImplemented("requeue=false")
    submit = channel.session.node.submit
    returned = channel.amqp.unacked.take_all()
    for consumer, ranges in by_consumer(returned).items():
        submit(channel.holders[consumer].group, commands.requeue(consumer, ranges, failed=True))
    if isinstance(method, methods.BasicRecover):
        channel.send(methods.BasicRecoverOk())
    # Not before the answer: the client takes all deliveries that come before it for returned messages.
    release(channel, returned, Disposition.REQUEUE)
    resume_deliveries(channel, returned)


def consume(channel: "ChannelSession", method: methods.BasicConsume) -> Script:
    session = channel.session
    name = queue_name(channel, method.queue)
    tag = method.consumer_tag or generate_name(session, CONSUMER_TAG_PREFIX)
    if tag in channel.consumers:
        raise NotAllowed(f"attempt to reuse consumer tag '{tag}'")
    charge = charges.CONSUMER.with_table(method.arguments)
    if refusal := (yield from session.context.memory.admit(channel, charge)):
        raise ResourceError(refusal)
    try:
        yield from _start_consumer(channel, method, name, tag)
    except AmqpError:
        session.context.memory.release(session, charge)
        raise


def _start_consumer(channel: "ChannelSession", method: methods.BasicConsume, name: str, tag: str) -> Script:
    session = channel.session
    if name == REPLY_QUEUE:
        group, uid = reply_queue.open_queue(channel, method, tag)
        priority = 0
        timeout_ms = 0
        is_single_active = False
    else:
        check_access(session, "read", "queue", name)
        record = yield from find_queue(channel, name)
        is_single_active = record.settings.single_active
        if method.exclusive and is_single_active:
            raise rejection_error(session, Rejection.EXCLUSIVE_USE, name)
        group, uid = record.group, record.uid
        priority = _int_argument(channel, method, name, "x-priority")
        timeout_ms = _int_argument(channel, method, name, "x-consumer-timeout")
    consumer = _consumer(channel, method, tag, group, uid)
    command = partial(
        commands.attach,
        session=channel.id,
        consumer=consumer.id,
        prefetch=consumer.window,
        no_ack=method.no_ack,
        exclusive=method.exclusive,
        priority=priority,
        timeout_ms=timeout_ms,
    )
    value = yield from _attach_in_turn(channel, consumer, name, command)
    group, uid = consumer.group, consumer.uid
    if isinstance(value, Rejection):
        raise rejection_error(session, value, name)
    # The first delivery comes after the reply of the group. So none of them was missed.
    channel.consumers[tag] = consumer
    of_queue = Traffic(session.node.now_ms()) if name == REPLY_QUEUE else session.context.counters.queue(uid)
    traffic = (channel.traffic, of_queue, session.traffic)
    channel.holders[consumer.id] = Holder(group, name, traffic, method, is_single_active=is_single_active)
    session.context.consumers.by_id[consumer.id] = consumer
    consumer_created(session, channel.id, consumer, channel.holders)
    if channel.is_silenced:  # without acks, messages that are written to nobody would be lost
        consumer.suspend()
    if not method.no_wait:
        channel.send(methods.BasicConsumeOk(consumer_tag=tag))


def _attach_in_turn(
    channel: "ChannelSession", consumer: ClientConsumer, name: str, command: Callable[..., commands.Parts]
) -> Generator[None, Any, object]:
    """Attach a consumer once it can overtake no predecessor; see succession.py. Returns the group's reply."""
    successions = channel.session.context.successions
    with successions.arriving(consumer.id) as newcomer:
        while True:
            group = consumer.group
            in_turn = not channel.is_silenced and successions.must_wait(newcomer, group)
            channel.groups[group] = None
            channel.session.node.submit(
                group, command(channel.request(group), uid=consumer.uid, in_turn=in_turn)
            )
            channel.attaching = consumer
            value = yield
            channel.attaching = None
            if value is not Rejection.PRECEDED:
                return value
            if not newcomer.is_vouched_for:
                successions.pause(newcomer, channel.request(group, has_deadline=False))
                yield
            record = yield from find_queue(channel, name)  # it may have moved meanwhile
            consumer.group, consumer.uid = record.group, record.uid


def cancel(channel: "ChannelSession", method: methods.BasicCancel) -> Script:
    """basic.cancel. If there is no such consumer, the answer is the same."""
    consumer = channel.consumers.get(method.consumer_tag)
    if consumer is not None:
        submit, group = channel.session.node.submit, consumer.group
        # As in RabbitMQ, the client still gets the messages that came to the queue before its cancel.
        # Close the window, so that new messages go to other consumers.
        # The window of a single active consumer stays open, because the next consumer is not active yet.
        closing = () if channel.holders[consumer.id].is_single_active else consumer.closing()
        submit(group, closing + commands.sync_point(channel.request(group)))
        yield
        channel.remove_consumer(consumer)
        group = consumer.group  # the queue may have moved
        submit(group, consumer.detaching(channel.request(group)))
        yield
        channel.evict_holders()
    if not method.no_wait:
        channel.send(methods.BasicCancelOk(consumer_tag=method.consumer_tag))


def get(channel: "ChannelSession", method: methods.BasicGet) -> Script:
    session = channel.session
    name = queue_name(channel, method.queue)
    check_access(session, "read", "queue", name)
    record = yield from find_queue(channel, name)
    if record.settings.single_active:
        raise ResourceLocked(
            f"cannot obtain access to locked {resource_name('queue', name, session.vhost)}. basic.get operations "
            f"are not supported by {record.settings.type} queues with single active consumer"
        )
    session.context.queue_creator.ensure(record)
    getter = channel.getters.get(record.uid)
    if getter is None or getter.group != record.group:  # after a move, the old one holds nothing
        getter = Getter(session.context.consumers, record.group, record.uid, channel.id)
        channel.getters[record.uid] = getter
        traffic = (channel.traffic, session.context.counters.queue(record.uid), session.traffic)
        channel.holders[getter.id] = Holder(record.group, name, traffic, getter=getter)
    channel.groups[record.group] = None
    while True:
        result = getter.take()
        if result is None:
            getter.request(channel.request(record.group))
            value = yield
            if isinstance(value, Rejection):
                raise rejection_error(session, value, name)
            if not isinstance(value, GetResult):
                for counted in channel.holders[getter.id].traffic:
                    counted.get_empty += 1
                channel.send(methods.BasicGetEmpty())
                return
            result = getter.keep(value)
        try:
            yield from _write_get_ok(channel, getter, result, no_ack=method.no_ack)
        except LostEntry:
            session.node.submit(record.group, commands.settle(getter.id, [result.slice.ids]))
            continue
        return


def _write_get_ok(channel: "ChannelSession", getter: Getter, result: GetResult, *, no_ack: bool) -> Script:
    """Write the message as soon as its entry can be read. Raises LostEntry if it never can."""
    while not channel.is_silenced:
        try:
            channel.write_get_ok(getter.group, getter.id, result, no_ack=no_ack)
        except RepairPending:
            getter.fetch(result)
            channel.session.context.repair_waits.append(channel.request(getter.group, has_deadline=False))
            yield
        else:
            if not channel.is_silenced:  # a write that fails ends the connection
                getter.sent(result, no_ack=no_ack)
            return


def _consumer(
    channel: "ChannelSession", method: methods.BasicConsume, tag: str, group: int, uid: int
) -> ClientConsumer:
    name = tag.encode()
    limit = channel.limit.prefetch if channel.limit is not None else 0
    return ClientConsumer(
        channel.session.context.consumers,
        channel.session.node.next_id(),
        group,
        channel,
        tag,
        _DELIVER + bytes((len(name),)) + name,
        no_ack=method.no_ack,
        # Read from the module `commands`, so that tests can patch it there.
        window=commands.NO_ACK_WINDOW if method.no_ack else window_of(channel.prefetch, limit),
        prefetch=channel.prefetch,
        uid=uid,
    )


def _int_argument(channel: "ChannelSession", method: methods.BasicConsume, name: str, argument: str) -> int:
    """Return a numeric argument of basic.consume, 0 if it is missing. Raises 406 if it has the wrong type."""
    value = method.arguments.get(argument, 0)
    if not isinstance(value, int) or isinstance(value, bool):
        reason = f'"expected integer, got {type_name(value)}"'
    elif value < 0 and argument != "x-priority":
        reason = f"{{value_negative,{value}}}"
    else:
        return value
    queue = resource_name("queue", name, channel.session.vhost)
    raise PreconditionFailed(f"invalid arg '{argument}' for {queue}: {reason}")
