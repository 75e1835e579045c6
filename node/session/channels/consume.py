"""Scripts that start and cancel the consumers of a channel, and get single messages."""

from collections.abc import Callable, Generator
from functools import partial
from typing import Any

from cluster.interfaces import LostEntry, RepairPending
from cluster.types import transient_group_of
from node.broker.argument_tables import decode_table
from node.broker.effects import GetResult, Rejection
from node.broker.exchanges.federation_upstream import PURPOSE_ARGUMENT
from node.broker.metadata.accounts.permissions import resource_name
from node.broker.metadata.records import DIRECT_REPLY_UID_BIT, BindingRecord, QueueRecord
from node.broker.quantities import normalize_consumer_arguments
from node.broker.queues import commands
from node.broker.queues.commands.links import attach_link, unpack_sequences
from node.broker.queues.streams.commands import Whence, attach_reader
from node.errors import (
    AmqpError,
    AmqpNotImplemented,
    InternalError,
    NotAllowed,
    NotFound,
    PreconditionFailed,
    ResourceError,
    ResourceLocked,
)
from node.message import codec
from node.message.content_header import DEDUP_ID_HEADER
from node.session.access import revocation
from node.session.access.access_control import consume_error, require_access
from node.session.access.remote_checks import decided
from node.session.access.remote_grant import RemoteGrant
from node.session.channels.channel import ClientChannel
from node.session.channels.consumer_arguments import ConsumerArguments, StreamReadOptions
from node.session.channels.events import consumer_created
from node.session.channels.holder import ConsumerOptions, Holder, ReplyConsumer
from node.session.clients.client import ClientSession
from node.session.delivery.chunk_reader import ChunkReader
from node.session.delivery.client_credit import ClientCredit
from node.session.delivery.consumer import ClientConsumer
from node.session.delivery.filtered_reader import FilteredReader
from node.session.delivery.getter import Getter
from node.session.delivery.link_consumer import ForeignLinkConsumer, LinkConsumer
from node.session.delivery.local_reader import LocalReader, can_read_locally
from node.session.delivery.send_limits import ENDED, NO_CREDIT, window_of
from node.session.delivery.shared_prefetch import SharedPrefetch
from node.session.delivery.start_check import StartCheck
from node.session.delivery.stream_reader import StreamReader
from node.session.flow_control import charges
from node.session.interfaces import HTTP_API
from node.session.monitoring.counters import Traffic
from node.session.pending_requests import Script
from node.session.topology import direct_reply
from node.session.topology.lookup import (
    auto_delete_record,
    await_move,
    find_queue,
    finish_auto_delete,
    rejection_error,
)

FetchedMessage = tuple[int, GetResult, bytes, int]
"""The id of the getter that holds a message, the message, bytes with its record, and the offset of that."""


class _RetryAfterCutover(Exception):
    """A get has taken nothing, and begins anew after a cutover."""


def set_shared_prefetch(channel: ClientChannel, prefetch: int) -> None:
    """Set one limit for all consumers of the channel together. It applies at once. 0: there is none."""
    if channel.limit is None and prefetch:
        channel.limit = SharedPrefetch(channel.consumers, channel.session)
    if isinstance(channel.limit, SharedPrefetch) and channel.limit.prefetch != prefetch:
        channel.limit.set(prefetch)


def consume(
    channel: ClientChannel, name: str, tag: str, options: ConsumerOptions, head: bytes = b""
) -> Script:
    """Start a consumer of a queue. Its first delivery comes after the script's turn. See `ClientConsumer.head`."""
    session = channel.session
    if tag in channel.consumers:
        raise NotAllowed(f"attempt to reuse consumer tag '{tag}'")
    if options.arguments:
        options = options._replace(arguments=normalize_consumer_arguments(options.arguments))
    charge = charges.of_consumer(options.arguments, has_own_queue=name == direct_reply.QUEUE)
    if refusal := (yield from session.context.memory.admit(channel, charge)):
        raise ResourceError(refusal)
    try:
        yield from _start_consumer(channel, name, tag, options, head)
    except AmqpError:
        session.context.memory.release(session, charge)
        raise


def _start_consumer(
    channel: ClientChannel, name: str, tag: str, options: ConsumerOptions, head: bytes
) -> Script:
    session, reading = channel.session, None
    if name == direct_reply.QUEUE:
        group, uid = _open_reply_queue(channel, tag, no_ack=options.no_ack)
        priority, timeout_ms, is_single_active, is_scheduled = 0, 0, False, False
    else:
        yield from require_access(channel, "read", "queue", name)
        record = yield from find_queue(channel, name, is_deferred=True)
        if record.exclusive:
            yield from _check_exclusive(channel, name)
        is_single_active, is_scheduled = record.settings.single_active, record.settings.has_keys_or_throttles
        if options.exclusive and is_single_active:
            raise rejection_error(session, Rejection.EXCLUSIVE_USE, name)
        group, uid = record.group, record.uid
        table = options.arguments if options.reading is None else {}
        arguments = ConsumerArguments(table, resource_name("queue", name, session.vhost))
        priority, timeout_ms = arguments.integer("x-priority"), arguments.integer("x-consumer-timeout")
        if not timeout_ms and (timeout_ms := _node_timeout_ms(session, record, options)):
            options = options._replace(node_timeout_ms=timeout_ms)
        if options.link and record.settings.is_stream:  # by this text, the link learns that it is one
            raise PreconditionFailed(f"invalid arg 'x-warren-link' for {arguments.queue}: it is a stream")
        reading = _stream_read_options(record, options, arguments)
        if reading is not None and reading.name and reading.partition is None:  # a group stores no offset
            yield from session.context.stream_names.admit(channel, record, reading.name)
            group = (yield from await_move(channel, record)).group
    limit = channel.limit.prefetch if channel.limit is not None else 0
    no_ack = options.no_ack and not isinstance(channel.limit, ClientCredit)
    consumer = _consumer_class(channel, name, options, reading)(
        session.context.consumers,
        session.node.next_consumer_id(),
        group,
        channel,
        tag,
        head,
        no_ack=no_ack,
        # Read from the module `commands`, so that tests can patch it there.
        window=commands.NO_ACK_WINDOW if no_ack else window_of(channel.prefetch, limit),
        prefetch=channel.prefetch,
        uid=uid,
    )
    consumer.may_be_scheduled = is_scheduled
    consumer.timeout_ms = 0 if no_ack else timeout_ms or consumer.settings.consumer_timeout_ms
    session.context.windows.begin(consumer)
    if isinstance(consumer, LinkConsumer):
        value = yield from _attach_link(channel, consumer, options.link, priority)
    else:
        command = partial(
            _attach_command, reading, exclusive=options.exclusive, priority=priority, timeout_ms=timeout_ms,
            settles_on_send=options.no_ack,
        )  # fmt: skip
        value = yield from _attach_after_predecessor(
            channel, consumer, name, partial(command, is_pinned=options.is_pinned)
        )
        if isinstance(consumer, StreamReader) and isinstance(value, bytes):
            consumer.incarnations = value
    if isinstance(value, Rejection):
        raise rejection_error(session, value, name)
    if name != direct_reply.QUEUE:
        _guard_read_access(channel, consumer, name, options)
    _register(channel, consumer, name, options, is_single_active=is_single_active)
    _watch_start_offset(channel, consumer, reading)


def _node_timeout_ms(session: ClientSession, record: QueueRecord, options: ConsumerOptions) -> int:
    """It travels in the command, as a consumer's own timeout does. So replicas agree, whatever their settings are.

    A timeout of the queue goes first, also one of 0. A link holds its messages for as long as its destination is away.
    """
    timeout_ms = session.context.options.consumer_timeout_ms
    if not timeout_ms or options.no_ack or options.link or session.is_internal:
        return 0
    return 0 if "x-consumer-timeout" in decode_table(record.effective_arguments) else timeout_ms


def _check_exclusive(channel: ClientChannel, name: str) -> Script:
    if error := (yield from decided(channel, channel.session, partial(consume_error, channel.session, name))):
        raise error


def _watch_start_offset(
    channel: ClientChannel, consumer: ClientConsumer, reading: StreamReadOptions | None
) -> None:
    """Only a given or stored offset can lie beyond the end. A member of a group begins at the end at the latest."""
    if isinstance(consumer, StreamReader) and reading is not None and reading.partition is None:
        offset = reading.start.value if reading.start.whence is Whence.OFFSET else 0
        if offset or reading.name:
            consumer.start_check = StartCheck(channel.requests, consumer, offset, reading.name)


def _stream_read_options(
    record: QueueRecord, options: ConsumerOptions, arguments: ConsumerArguments
) -> StreamReadOptions | None:
    if record.settings.is_stream:
        return options.reading or arguments.reading(options.filter)
    if options.reading is not None:
        raise NotFound(f"{arguments.queue} is no stream")
    arguments.refuse_reading(record.type)
    return None


def _register(
    channel: ClientChannel,
    consumer: ClientConsumer,
    name: str,
    options: ConsumerOptions,
    *,
    is_single_active: bool,
) -> None:
    """The first delivery comes after the reply of the group. So none of them was missed."""
    session, tag, group, uid = channel.session, consumer.tag, consumer.group, consumer.uid
    channel.consumers[tag] = consumer
    of_queue = (
        Traffic(session.node.now_ms()) if name == direct_reply.QUEUE else session.context.counters.queue(uid)
    )
    traffic = (channel.traffic, of_queue, session.traffic)
    holder = channel.holders[consumer.id] = Holder(
        group, consumer.uid, name, traffic, options, consumer.progress, is_single_active=is_single_active
    )
    session.context.consumers.by_id[consumer.id] = consumer
    session.context.windows.add(consumer)
    consumer_created(session, channel.id, consumer, holder)
    if channel.is_silenced:  # without acks, messages that are written to nobody would be lost
        consumer.suspend()


def _guard_read_access(
    channel: ClientChannel, consumer: ClientConsumer, name: str, options: ConsumerOptions
) -> None:
    """Check the permission of a consumer that has just been attached, and watch it from now on."""
    channel.attaching_consumer = consumer  # the end of the channel detaches it
    _recheck_read_access(channel.session, name, options.bound)
    channel.attaching_consumer = None
    revocation.watch(channel.session)


def _recheck_read_access(session: ClientSession, name: str, bound: BindingRecord | None = None) -> None:
    """Raise 403 if the permission to read has ended while the group was asked. A server's answers hold for a while."""
    if not isinstance(session.grant, RemoteGrant) and (error := consume_error(session, name, bound)):
        raise error


def _consumer_class(
    channel: ClientChannel, name: str, options: ConsumerOptions, reading: StreamReadOptions | None
) -> Callable[..., ClientConsumer]:
    node = channel.session.node
    metadata = node.metadata
    record = metadata.topology.queue(channel.session.vhost, name)
    if reading is None:
        if options.link:
            return LinkConsumer
        is_buffer = record is not None and PURPOSE_ARGUMENT in record.arguments
        return ForeignLinkConsumer if is_buffer and not metadata.parameters.cluster_name() else ClientConsumer
    if reading.in_chunks:
        is_member = reading.partition is not None
        is_local = not is_member and record is not None and can_read_locally(node, record)
        return partial(
            LocalReader if is_local else ChunkReader,
            channel.session,
            reading.filter,
            reading.start,
            is_member=is_member,
        )
    return partial(FilteredReader, channel.session, reading.filter) if reading.filter else StreamReader


def _open_reply_queue(channel: ClientChannel, tag: str, *, no_ack: bool) -> tuple[int, int]:
    """Create the queue for direct replies to a channel. Returns its group and uid. Attach the consumer next."""
    if not no_ack:
        raise PreconditionFailed("reply consumer cannot acknowledge")
    if channel.reply_consumer is not None:
        raise PreconditionFailed("reply consumer already set")
    node = channel.session.node
    group = transient_group_of(node.node_id)
    uid = DIRECT_REPLY_UID_BIT | int.from_bytes(node.random_bytes(direct_reply.UID_BYTES), "big")
    # With auto-delete, the queue ends with its consumer, however the consumer ends.
    config = commands.QueueConfig(durable=False, exclusive=True, auto_delete=True).encode()
    node.submit(group, commands.create_queue(0, uid, config))
    channel.reply_consumer = ReplyConsumer(tag, direct_reply.address(node.node_id, uid))
    return group, uid


def _attach_command(reading: StreamReadOptions | None, request_id: int, **fields: Any) -> commands.Parts:
    command = commands.attach(request_id, **fields)
    if reading is None:
        return command
    return attach_reader(
        command, reading.start, reading.name, is_dated=reading.in_chunks, partition=reading.partition
    )


def _attach_after_predecessor(
    channel: ClientChannel, consumer: ClientConsumer, name: str, command: Callable[..., commands.Parts]
) -> Generator[None, Any, object]:
    """Attach a consumer once it can overtake no predecessor; see succession.py. Returns the group's reply."""
    command = partial(
        command,
        session=channel.id,
        consumer=consumer.id,
        prefetch=consumer.limits.capped_window,
        no_ack=consumer.no_ack,
        is_closed=consumer.limits.state is NO_CREDIT
        or (consumer.may_be_scheduled and isinstance(channel.limit, ClientCredit)),
    )
    successions = channel.session.context.successions
    with successions.register_newcomer(consumer.id) as newcomer:
        while True:
            group = consumer.group
            in_turn = not channel.is_silenced and successions.must_wait(newcomer)
            channel.join(group)
            request_id = channel.request(group)
            parts = command(request_id, uid=consumer.uid, in_turn=in_turn)
            channel.attaching_consumer = consumer
            value = yield from channel.session.context.batcher.submit(
                group, request_id, parts, will_return=True
            )
            channel.attaching_consumer = None
            if value is not Rejection.PRECEDED:
                return value
            yield from successions.pause(channel, newcomer)
            record = yield from find_queue(channel, name)  # it may have moved meanwhile
            consumer.group, consumer.uid = record.group, record.uid


def _attach_link(
    channel: ClientChannel, consumer: LinkConsumer, link: int, priority: int
) -> Generator[None, Any, object]:
    """It need not wait for a predecessor: it ends that, and inherits its messages. Returns the group's reply."""
    node, group = channel.session.node, consumer.group
    guard, key = channel.session.context.memory, (consumer.uid, link)
    guard.replace(charges.LINK_CONSUMER, key)
    if refusal := (yield from guard.admit(channel, charges.LINK_CONSUMER)):
        raise ResourceError(refusal)
    guard.keep_reserved(channel.session, charges.LINK_CONSUMER, key)
    if (record := node.metadata.topology.queue_by_uid(consumer.uid)) is not None:
        group = consumer.group = (yield from await_move(channel, record)).group
    channel.join(group)
    channel.session.context.consumers.submit_settlements(group)
    ids = (channel.request(group), channel.id, consumer.id, consumer.uid)
    last_link, last = channel.last_link_consumer or (0, consumer)
    continued = (
        last.continuation()
        if (last_link, last.uid) == (link, consumer.uid) and last.limits.state is ENDED
        else None
    )
    sequence, first_id = continued or (int.from_bytes(node.random_bytes(8), "big"), 1)
    node.submit(
        group,
        attach_link(
            *ids,
            prefetch=consumer.limits.capped_window,
            priority=priority,
            link=link,
            sequence=sequence,
            first_id=first_id,
        ),
    )
    channel.attaching_consumer = consumer
    value = yield
    channel.attaching_consumer = None
    if isinstance(value, bytes):
        consumer.sequences = unpack_sequences(value)
        channel.last_link_consumer = (link, consumer)
    return value


def cancel(channel: ClientChannel, tag: str) -> Script:
    """End a consumer, if there is one. What the client holds, it may still settle."""
    consumer = channel.consumers.get(tag)
    if consumer is not None:
        # As in RabbitMQ, the client still gets the messages that came to the queue before its cancel.
        # Close the window, so that new messages go to other consumers.
        # The window of a single active consumer stays open, because the next consumer is not active yet.
        closing = () if channel.holders[consumer.id].is_single_active else consumer.closing()
        yield from channel.ask(consumer.group, lambda request_id: closing + commands.sync_point(request_id))
        consumer.catch_up()
        channel.remove_consumer(consumer)
        record = auto_delete_record(channel.session, consumer.uid)
        yield from channel.ask(consumer.group, consumer.detach_commands)  # the queue may have moved
        if record is not None:
            yield from finish_auto_delete(channel, channel.session, record)
        channel.evict_holders()


def get(channel: ClientChannel, name: str, *, no_ack: bool) -> Generator[None, Any, FetchedMessage | None]:
    """Take the next message of a queue, which the caller must write at once. None: there is nothing to write."""
    session = channel.session
    yield from require_access(channel, "read", "queue", name)
    record = yield from find_queue(channel, name)
    _check_get_access(channel, record)
    getter = _getter_of(channel, record)
    # A read shows an empty queue without an entry. It would only delay a get that finds something.
    if (
        getter.last_get_was_empty
        and not session.pending_bytes
        and session.node.is_empty(record.group, record.uid)
    ):
        session.node.query_queue(record.group, record.uid, channel.request(record.group))
        yield
        if session.node.is_empty(record.group, record.uid):
            _count_empty_get(channel, getter)
            return None
        record = yield from find_queue(channel, name)  # it may have moved meanwhile
        getter = _getter_of(channel, record)
    while True:
        session.context.moves.users[getter] = (record.uid,)
        try:
            return (yield from _get_message(channel, record, getter, no_ack=no_ack))
        except _RetryAfterCutover:
            pass
        finally:
            del session.context.moves.users[getter]
        yield from channel.wait(session.context.moves.ended, has_deadline=True)
        record = yield from find_queue(channel, name)
        getter = _getter_of(channel, record)


def _get_message(  # noqa: C901 - the hot path
    channel: ClientChannel, record: QueueRecord, getter: Getter, *, no_ack: bool
) -> Generator[None, Any, FetchedMessage | None]:
    session = channel.session
    if not no_ack:
        session.context.windows.admit_get(getter)
    if record.group not in channel.groups:
        channel.join(record.group)
    result = None
    while True:
        if result is None and (result := getter.take()) is None:
            getter.request(channel.request(record.group), no_ack=no_ack)
            value = yield
            if isinstance(value, Rejection):
                raise rejection_error(session, value, record.name)
            if not isinstance(value, GetResult):
                _count_empty_get(channel, getter)
                return None
            result = getter.keep(value)
        if channel.is_silenced:
            return None
        _check_get_access(channel, record)
        try:
            data, offset = session.context.locator.locate(getter.group, result.slice)
        except LostEntry:
            session.node.submit(record.group, commands.settle(getter.id, [result.slice.ids]))
            result = None
        except RepairPending:
            getter.fetch(result)
            yield from channel.wait(session.requests.readable)
        except InternalError as error:
            if session.node.knows_queue(record.group, record.uid):
                channel.fail_to_write(result.slice, error)
                return None
            result = None  # the queue was deleted during a wait, and its group will say so
        else:
            if session.context.output_budget.may_send(session) or _may_exceed_output_budget(
                channel, data, offset
            ):
                _count_get(channel, getter, result, no_ack=no_ack)
                if session.vhost in session.context.firehose.vhosts:
                    channel.copy_to_firehose(record.name, data, offset, result.slice)
                if codec.has_header(data, offset, 1, DEDUP_ID_HEADER):
                    data, offset = channel.stamp(channel.holders[getter.id], (result.slice,), data, offset)
                return getter.id, result, data, offset
            del data
            yield from _await_output_budget(channel, getter, result)


def _count_empty_get(channel: ClientChannel, getter: Getter) -> None:
    getter.last_get_was_empty = True
    for counted in channel.holders[getter.id].traffic:
        counted.get_empty += 1


def _getter_of(channel: ClientChannel, record: QueueRecord) -> Getter:
    session, name, settings = channel.session, record.name, record.settings
    if settings.is_stream:
        raise AmqpNotImplemented(
            f"basic.get not supported by stream queues {resource_name('queue', name, session.vhost)}"
        )
    if settings.single_active:
        raise ResourceLocked(
            f"cannot obtain access to locked {resource_name('queue', name, session.vhost)}. basic.get operations "
            f"are not supported by {settings.type} queues with single active consumer"
        )
    getter = channel.getters.get(record.uid)
    if getter is not None and getter.group == record.group and not getter.has_moved:
        getter.is_urgent = settings.is_unique
        return getter
    if getter is None and (refusal := session.context.memory.take(session, charges.GETTER)):
        raise ResourceError(refusal)
    getter = channel.getters[record.uid] = Getter(
        session.context.consumers, record.group, record.uid, channel.id
    )
    getter.is_urgent = settings.is_unique
    traffic = (channel.traffic, session.context.counters.queue(record.uid), session.traffic)
    channel.holders[getter.id] = Holder(
        record.group, record.uid, name, traffic, ConsumerOptions({}), getter.progress, getter
    )
    channel.evict_holders()
    return getter


def _may_exceed_output_budget(channel: ClientChannel, data: bytes, offset: int) -> bool:
    """Whether a message goes out although the output budget is used up."""
    session, size_bytes = channel.session, codec.skip(data, offset, 1) - offset
    return (
        session.kind is HTTP_API
        or session.context.output_budget.portion(session, [size_bytes], holds_nothing=True) > 0
    )


def _await_output_budget(channel: ClientChannel, getter: Getter, result: GetResult) -> Script:
    while not (channel.is_silenced or channel.session.context.output_budget.may_send(channel.session)):
        if channel.session.context.moves.is_moving(getter.uid):
            getter.put_back(result)
            raise _RetryAfterCutover
        yield from channel.wait(channel.requests.readable)


def _check_get_access(channel: ClientChannel, record: QueueRecord) -> None:
    """A queue may have many bindings, so they are checked only when something has changed."""
    session = channel.session
    checked = (record.uid, session.node.metadata.accounts.change_count, session.grant)
    if checked != channel.last_get_access_check:
        _recheck_read_access(session, record.name)
        channel.last_get_access_check = checked


def _count_get(channel: ClientChannel, getter: Getter, result: GetResult, *, no_ack: bool) -> None:
    if getter.id in (notes := channel.session.context.consumers.notes).by_holder:
        notes.sent(channel.session, getter.id, "", result.slice)
    getter.sent(result, no_ack=no_ack)
    for traffic in channel.holders[getter.id].traffic:
        if no_ack:
            traffic.get_no_ack += 1
        else:
            traffic.get += 1
        if result.slice.redelivery:
            traffic.redeliver += 1
