"""Checks of declarations: which arguments a queue or an exchange may have, and what a redeclaration must repeat.

`node.broker.queue_arguments` lists the arguments of queues. Some of them belong to features that Warren does not have
yet. These are checked, kept and compared like the others. Unknown arguments are kept, but not compared.
"""

from functools import lru_cache

from node.broker.argument_conflicts import find_conflicts
from node.broker.argument_tables import (
    CACHED_BYTES_MAX,
    CACHED_TABLES_MAX,
    Arguments,
    decode_table,
    is_same,
    show,
)
from node.broker.exchanges.exchange_type import ExchangeType
from node.broker.metadata.records import ExchangeRecord, Owner, QueueRecord
from node.broker.queue_arguments import (
    COLOCATE,
    DORMANT_IN_OLD_QUEUES,
    INITIAL_OFFSET,
    QUEUE_ARGUMENTS,
    REFUSED_BY_STREAMS,
    Change,
    InStreams,
    Values,
    age_ms,
    declares_stream,
    known_arguments,
    read_settings,
    unsupported_version,
)
from node.broker.version import NEWEST, Behaviour
from node.errors import AccessRefused, AmqpError, PreconditionFailed, ResourceLocked
from node.message.field_types import type_name

NAME_PREFIX_BYTES_MAX = 64
UNDEFINED_QUEUE_TYPE = "undefined"
"""What RabbitMQ exports as the x-queue-type of some queues that were declared without one, and reads as none."""
_NOT_AN_EXCHANGE = "expected the name of an exchange, as a text"
_COMPARED_IN_STREAMS = sorted(
    [row for row in QUEUE_ARGUMENTS.values() if row.in_streams in (InStreams.COMPARED, InStreams.ONLY)],
    key=lambda row: row.name == INITIAL_OFFSET,  # the error names any other difference first
)


def describe_queue(vhost: str, name: str) -> str:
    return f"queue '{name}' in vhost '{vhost}'"


def describe_exchange(vhost: str, name: str) -> str:
    return f"exchange '{name}' in vhost '{vhost}'"


def check_not_default(exchange: str) -> None:
    if not exchange:
        raise AccessRefused("operation not permitted on the default exchange").explained(
            "exchange",
            "the default exchange cannot be declared, deleted or bound: it routes by the names of queues",
        )


def are_valid_as_given(table: bytes, version: int, *, durable: bool, exclusive: bool) -> bool:
    """Whether encoded arguments pass all checks of a new queue, and are kept as they are. False: check them."""
    return len(table) <= CACHED_BYTES_MAX and _are_valid_cached(table, version, durable, exclusive)


@lru_cache(CACHED_TABLES_MAX)
def _are_valid_cached(table: bytes, version: int, durable: bool, exclusive: bool) -> bool:
    try:
        arguments = decode_table(table)
        check_queue_arguments("", "", arguments, durable=durable, exclusive=exclusive, version=version)
    except AmqpError:
        return False
    return "x-name-prefix" not in arguments and not declares_stream(arguments)


def check_queue_arguments(
    vhost: str,
    name: str,
    arguments: Arguments,
    *,
    durable: bool,
    exclusive: bool,
    version: int = NEWEST,
    is_change: bool = False,
) -> None:
    """Raise 406 if an argument of a new queue is not valid. The error names the first such argument."""
    if version >= Behaviour.RELEASE_0_4 and arguments.get("x-queue-type") == UNDEFINED_QUEUE_TYPE:
        arguments = {key: value for key, value in arguments.items() if key != "x-queue-type"}
    subject = describe_queue(vhost, name)
    target = arguments.get("x-dead-letter-exchange", "")
    if not isinstance(target, str):
        kind = type_name(target)
        raise PreconditionFailed(
            f"invalid type '{kind}' for arg 'x-dead-letter-exchange' in {subject}"
        ).explained(
            "x-dead-letter-exchange",
            _NOT_AN_EXCHANGE,
            lead=f"invalid arg 'x-dead-letter-exchange' for {subject}",
        )
    given = [row for key, row in known_arguments(version).items() if key in arguments]
    if not is_change:  # release 1.0 has taken any value. One that is no name has no effect
        given = [row for row in given if row.name != COLOCATE]
    if version >= Behaviour.RELEASE_0_5 and declares_stream(arguments):
        _refuse_for_type("stream", subject, [row.name for row in given if row.name in REFUSED_BY_STREAMS])
    for row in given:
        error = row.values.check(arguments[row.name], arguments)
        if version < Behaviour.RELEASE_0_4 and row.name == "x-queue-version" and arguments[row.name] == 1:
            error = error or unsupported_version(1)
        if version < Behaviour.RELEASE_0_5 and row.name == "x-queue-type" and arguments[row.name] == "stream":
            error = "\"unsupported queue type 'stream'\""
        if row.name == "x-order-by" and arguments.get("x-max-priority"):
            error = error or '"x-max-priority would reorder the messages of a key"'
        if error is not None:
            is_number = row.values.kind in ("ms", "bytes")
            advice = row.values.advice_on_unit(arguments[row.name]) if is_number else ""
            error = f'"{advice}"' if advice else error
            raise _invalid_argument(
                row.name, subject, error, _plain_cause(row.values, arguments[row.name], error)
            )
    if version >= Behaviour.RELEASE_1_1 and not is_change:
        _refuse_conflicts(subject, arguments, arguments)
    kind = read_settings(arguments).type
    _refuse_for_type(kind, subject, [row.name for row in given if row.is_streams_only and kind != "stream"])
    if kind != "classic" and exclusive:
        raise PreconditionFailed(f"invalid property 'exclusive-owner' for {subject}")
    if kind != "classic" and not durable:
        raise PreconditionFailed(f"invalid property 'non-durable' for {subject}").explained(
            "durable",
            f"a queue of the type {kind} must be durable",
            lead=f"invalid property 'non-durable' for {subject}",
        )


def _invalid_argument(key: str, subject: str, error: str, cause: str = "") -> PreconditionFailed:
    """`cause` is needed unless `error` is in plain words."""
    lead = f"invalid arg '{key}' for {subject}"
    return PreconditionFailed(f"{lead}: {error}").explained(key, cause or error.strip('"'), lead=lead)


def _plain_cause(values: Values, value: object, error: str) -> str:
    """Warren's own errors are quoted sentences. RabbitMQ's are Erlang terms, or name the types of AMQP."""
    if error == "routing_key_but_no_dlx_defined":
        return "it needs x-dead-letter-exchange too"
    if error.startswith('"') and not error.startswith(('"expected integer', '"Invalid value')):
        return error.strip('"')
    if error.startswith('"expected integer') and isinstance(value, str) and value.isdecimal():
        return f"'{value}' is a text: write the number without quotes"
    return f"'{show(value)}' is not valid: expected {values.in_words}"


def _refuse_for_type(kind: str, subject: str, keys: list[str]) -> None:
    if keys:
        advice = (
            ": use a classic or quorum queue" if kind == "stream" and keys[0] in DORMANT_IN_OLD_QUEUES else ""
        )
        raise PreconditionFailed(
            f"invalid arg '{keys[0]}' for {subject} of queue type rabbit_{kind}_queue{advice}"
        ).explained(
            keys[0],
            f"a queue of the type {kind} does not take it{advice}",
            lead=f"invalid arg '{keys[0]}' for {subject}",
        )


def _refuse_conflicts(subject: str, arguments: Arguments, given: Arguments) -> None:
    """Only those in which one of `given` takes part."""
    for loser, winner, advice in find_conflicts(arguments):
        pair = (winner, loser) if loser == "x-max-priority" else (loser, winner)
        if (
            winner
            and not DORMANT_IN_OLD_QUEUES.isdisjoint(pair)
            and (names := [each for each in pair if each in given])
        ):
            raise _invalid_argument(names[0], subject, f'"{advice}"')


def check_limits_have_key(record: QueueRecord, given: Arguments) -> None:
    """Raise 406 if `given` sets a limit for each key, and the queue has no key, not even by a policy.

    `apply` does not check this: the policy can go later, and an export of such a queue must still be imported.
    """
    for loser, winner, advice in find_conflicts(decode_table(record.effective_arguments)):
        has_key = "x-fair-by" in given or "x-order-by" in given  # a wrong one has its own error
        if not (winner or has_key) and given.get(loser) is not None:
            subject = describe_queue(record.vhost, record.name)
            raise _invalid_argument(loser, subject, f'"{advice}"')


def refuse_temporary_stream(
    vhost: str, name: str, arguments: Arguments, *, auto_delete: bool, server_named: bool = False
) -> None:
    """Raise 406 for a new stream that is meant to be temporary."""
    if declares_stream(arguments) and server_named:
        raise PreconditionFailed("Cannot declare a server-named queue for type rabbit_stream_queue")
    if declares_stream(arguments) and auto_delete:
        raise PreconditionFailed(f"invalid property 'auto-delete' for {describe_queue(vhost, name)}")


def merge_online_arguments(record: QueueRecord, updates: Arguments, version: int) -> Arguments:
    """Add a change to the arguments of a running queue. Returns all arguments that differ from the declaration.

    An update of None restores the declared value. Raises 406 for an invalid value, or one that cannot change online.
    """
    subject = describe_queue(record.vhost, record.name)
    for key in updates:
        row = known_arguments(version).get(key)
        if row is None or row.change is Change.REFUSED or (row.is_streams_only and record.type != "stream"):
            raise _invalid_argument(key, subject, "it cannot change while the queue runs")
    merged = {**decode_table(record.online), **updates}
    online = {key: value for key, value in merged.items() if value is not None}
    # A value that an older release has stored unchecked must not block changes of other arguments.
    unchecked = {name for name, row in QUEUE_ARGUMENTS.items() if row.since}
    arguments = {key: value for key, value in record.arguments.items() if key not in unchecked} | online
    check_queue_arguments(
        record.vhost,
        record.name,
        arguments,
        durable=record.durable,
        exclusive=record.exclusive,
        version=max(version, Behaviour.RELEASE_0_5),
        is_change=True,
    )
    if version >= Behaviour.RELEASE_1_1:
        _refuse_conflicts(subject, {**decode_table(record.table_without_dormant), **online}, updates)
    return online


def check_name_prefix(arguments: Arguments) -> None:
    prefix = arguments.get("x-name-prefix", "")
    if not isinstance(prefix, str) or len(prefix.encode("utf-8", "surrogateescape")) > NAME_PREFIX_BYTES_MAX:
        raise PreconditionFailed(f"Queue name prefix '{show(prefix)}' exceeds the 64-byte limit")


def check_alternate(vhost: str, name: str, arguments: Arguments) -> None:
    alternate = arguments.get("alternate-exchange", "")
    if not isinstance(alternate, str):
        kind, subject = type_name(alternate), describe_exchange(vhost, name)
        raise PreconditionFailed(
            f"invalid type '{kind}' for arg 'alternate-exchange' in {subject}"
        ).explained(
            "alternate-exchange", _NOT_AN_EXCHANGE, lead=f"invalid arg 'alternate-exchange' for {subject}"
        )


def locked_error(record: QueueRecord) -> ResourceLocked:
    """The 405 for two cases: the queue belongs to another session, or only one of two declarations is exclusive."""
    subject = describe_queue(record.vhost, record.name)
    return ResourceLocked(
        f"cannot obtain exclusive access to locked {subject}. It could be originally declared on another "
        "connection or the exclusive property value does not match that of the original declaration."
    )


def check_same_queue(
    record: QueueRecord,
    arguments: Arguments,
    *,
    durable: bool,
    auto_delete: bool,
    owner: Owner | None,
    version: int,
) -> None:
    """Raise 405 or 406 if a declaration is not equivalent to the existing queue. `owner`: None unless exclusive."""
    if record.owner != owner:
        raise locked_error(record)
    subject = describe_queue(record.vhost, record.name)
    _check_same(subject, "durable", record.durable, durable and owner is None)
    _check_same(subject, "auto_delete", record.auto_delete, auto_delete)
    is_stream = record.type == "stream"
    if version >= Behaviour.RELEASE_0_5 and is_stream != declares_stream(arguments):
        _check_same(subject, "x-queue-type", record.type, read_settings(arguments).type)
    current = record.arguments
    for row in _COMPARED_IN_STREAMS if is_stream else known_arguments(version).values():
        key = row.name
        if not (key in current or key in arguments) or version >= row.redeclared:
            continue
        if record.declared_in < Behaviour.RELEASE_1_1 <= row.since:
            continue  # its programs could send any value
        if row.since > max(version, record.declared_in):
            continue  # the group does not know it yet
        is_age = key == "x-max-age" and version >= Behaviour.RELEASE_1_1
        if not (is_age and _is_same_age(current.get(key), arguments.get(key))):
            _check_same_argument(subject, key, current, arguments)


def _is_same_age(one: object, other: object) -> bool:
    return isinstance(one, str) and isinstance(other, str) and age_ms(one) == age_ms(other)


def check_same_exchange(record: ExchangeRecord, requested: ExchangeRecord) -> None:
    subject = describe_exchange(record.vhost, record.name)
    _check_same(subject, "type", record.type, requested.type)
    _check_same(subject, "durable", record.durable, requested.durable)
    _check_same(subject, "auto_delete", record.auto_delete, requested.auto_delete)
    _check_same(subject, "internal", record.internal, requested.internal)
    for key in ("alternate-exchange", *ExchangeType.by_name[record.type].fixed_arguments):
        _check_same_argument(subject, key, record.arguments, requested.arguments)


def _check_same(subject: str, key: str, current: bool | str, received: bool | str) -> None:
    if current != received:
        raise _inequivalent(subject, key, f"'{show(received)}'", f"'{show(current)}'")


def _check_same_argument(subject: str, key: str, current: Arguments, received: Arguments) -> None:
    if key not in current and key not in received:
        return
    default = "classic" if key == "x-queue-type" else _ABSENT
    one, other = current.get(key, default), received.get(key, default)
    if one is _ABSENT or other is _ABSENT or not is_same(one, other):
        is_set = key in current and key in received
        raise _inequivalent(
            subject,
            key,
            _describe_argument(received, key, is_set=is_set),
            _describe_argument(current, key, is_set=is_set),
        )


_ABSENT = object()


def _describe_argument(arguments: Arguments, key: str, *, is_set: bool) -> str:
    """An argument in the text of a 406. The text names its type if one of the two declarations lacks the argument."""
    if key not in arguments:
        return "none"
    value = arguments[key]
    return f"'{show(value)}'" if is_set else f"the value '{show(value)}' of type '{type_name(value)}'"


def _inequivalent(subject: str, key: str, received: str, current: str) -> PreconditionFailed:
    return PreconditionFailed(
        f"inequivalent arg '{key}' for {subject}: received {received} but current is {current}"
    )
