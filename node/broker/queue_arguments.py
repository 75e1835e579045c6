"""The x-* arguments of queues: one table, with a row for each argument.

The metadata machine checks declarations by this table. The queue machine and sessions read from it what the arguments
mean. A check returns the Erlang term that RabbitMQ writes into the text of its 406. Limits, order and texts are those
of RabbitMQ 4.x (rabbit_amqqueue:declare_args). docs/internals/queue-arguments.md says how to add a row.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from enum import Enum, IntEnum, auto
from functools import cache, cached_property, lru_cache
from typing import Any, Literal, NamedTuple

from cluster.replication.version import FLOOR
from node.broker.argument_tables import (
    CACHED_BYTES_MAX,
    CACHED_TABLES_MAX,
    EMPTY,
    Arguments,
    decode_table,
    encode_table,
    type_class,
)
from node.broker.attempts import FAILURES_MASK, RETURNS_MASK
from node.broker.priorities import FIRST_LOW_LANE
from node.broker.version import NEWEST, Behaviour
from node.errors import AmqpError
from node.message.field_types import type_name
from node.units import has_unit, parse_duration_ms, parse_rate

Check = Callable[[Any, Arguments], str | None]
"""Gets a value, and all arguments. Returns what is wrong with the value, or None."""

EXPIRY_MS_MAX = 315_360_000_000
"""The longest time that RabbitMQ takes: ten years."""
PRIORITY_MAX = 255
_STORED_AGE = re.compile("0*([1-9][0-9]{0,19})[0-9]*+([YMDhms])")
_STORED_RATE = re.compile("0*([1-9][0-9]{0,9})/(?:([Dhms])|0*([1-9][0-9]{0,9}[Dhms]))")
"""What every release reads in `apply`. `node.broker.quantities` turns other spellings into these."""
AGE_MS_MAX = 100 * EXPIRY_MS_MAX
"""A longer age counts as this one."""
BY_ROUTING_KEY = "routing-key"
BY_HEADER = "header:"
BY_GROUP_ID = "group-id"
HEADER_NAME_BYTES_MAX = 255
COLOCATE = "x-colocate"
DEDUPLICATION_ARGUMENT = "x-message-deduplication"
UNLIMITED_RETURNS = "x-unlimited-returns"
DISCONNECTED_TIMEOUT = "x-consumer-disconnected-timeout"
GROUP_NAME_SIZE_MAX = 255
RATE_COUNT_MAX = 1_000_000_000
RATE_PERIOD_MS_MAX = 31 * 86_400_000
INITIAL_OFFSET = "x-stream-initial-offset"
INITIAL_OFFSET_MAX = 1 << 60
"""Half of the highest offset that a reader can ask for."""
DEDUP_IDS_MAX = 5_000_000
NEVER_REACHED_BYTES = 1 << 62
"""The limit of a queue that only has to count its bytes."""


# --- checks ------------------------------------------------------------------------------------------


def _check_integer(value: Any, _: Arguments) -> str | None:
    return None if type_class(value) == "int" else f'"expected integer, got {type_name(value)}"'


def _check_not_negative(value: Any, arguments: Arguments) -> str | None:
    return _check_integer(value, arguments) or (f"{{value_negative,{value}}}" if value < 0 else None)


def _check_positive(value: Any, arguments: Arguments) -> str | None:
    return _check_not_negative(value, arguments) or ("{value_zero,0}" if value == 0 else None)


def _check_milliseconds(value: Any, arguments: Arguments) -> str | None:
    return _check_not_negative(value, arguments) or (
        f"{{value_too_large,{value}}}" if value > EXPIRY_MS_MAX else None
    )


def _check_expires(value: Any, arguments: Arguments) -> str | None:
    return _check_milliseconds(value, arguments) or ("{value_zero,0}" if value == 0 else None)


def _check_priority(value: Any, arguments: Arguments) -> str | None:
    too_big = f"{{max_value_exceeded,{value}}}"
    return _check_not_negative(value, arguments) or (too_big if value > PRIORITY_MAX else None)


def _check_dedup_max(value: Any, arguments: Arguments) -> str | None:
    is_valid = _check_positive(value, arguments) is None and value <= DEDUP_IDS_MAX
    return None if is_valid else f'"expected a number of ids from 1 to {DEDUP_IDS_MAX}"'


def _check_initial_offset(value: Any, arguments: Arguments) -> str | None:
    is_valid = _check_not_negative(value, arguments) is None and value <= INITIAL_OFFSET_MAX
    return None if is_valid else f'"expected an offset from 0 to {INITIAL_OFFSET_MAX}"'


def _check_boolean(value: Any, _: Arguments) -> str | None:
    return None if isinstance(value, bool) else f"{{unacceptable_type,{type_name(value)}}}"


def _check_text(value: Any, _: Arguments) -> str | None:
    return None if isinstance(value, str) else f"{{unacceptable_type,{type_name(value)}}}"


def _check_dead_letter_key(value: Any, arguments: Arguments) -> str | None:
    alone = "x-dead-letter-exchange" not in arguments
    return _check_text(value, arguments) or ("routing_key_but_no_dlx_defined" if alone else None)


def _check_queue_version(value: Any, arguments: Arguments) -> str | None:
    return _check_not_negative(value, arguments) or (None if value in (1, 2) else unsupported_version(value))


def unsupported_version(value: int) -> str:
    """What is wrong with a value of x-queue-version."""
    return f"\"unsupported queue version '{value}'\""


def _check_max_age(value: Any, arguments: Arguments) -> str | None:
    return _check_text(value, arguments) or (None if age_ms(value) else "invalid_max_age")


def age_ms(text: str) -> int:
    """The time that a stored age such as `7D` stands for. 0: it is none."""
    match = _STORED_AGE.fullmatch(text)
    return min(parse_duration_ms(match[1] + match[2], is_age=True), AGE_MS_MAX) if match else 0


def _check_retention(value: Any, arguments: Arguments) -> str | None:
    return _check_text(value, arguments) or (None if age_ms(value) else '"expected an age such as 90m or 7d"')


def _check_lenient_boolean(value: Any, _: Arguments) -> str | None:
    return '"expected true or false"' if parse_boolean(value) is None else None


def parse_boolean(value: Any) -> bool | None:
    """RabbitMQ's deduplication plugin takes a value of any type, so its users also send texts and numbers."""
    text = str(int(value)) if isinstance(value, int) else value.lower() if isinstance(value, str) else ""
    return {"true": True, "1": True, "false": False, "0": False}.get(text)


def _check_rate(value: Any, _: Arguments) -> str | None:
    if isinstance(value, str) and rate_interval_ns(value):
        return None
    return '"expected a rate such as 20/s, 600/min, 10/d or 1/2s: up to a billion, in a period of up to 31d"'


def rate_interval_ns(text: str) -> int:
    """The time between two messages at a stored rate such as `600/m` or `100/15m`. 0: it is none."""
    match = _STORED_RATE.fullmatch(text)
    if match is None:
        return 0
    count, period_ms = parse_rate(f"{match[1]}/{match[2] or match[3]}")
    is_in_range = count <= RATE_COUNT_MAX and period_ms <= RATE_PERIOD_MS_MAX
    return -(-period_ms * 1_000_000 // count) if is_in_range else 0


def _check_order_by(value: Any, arguments: Arguments) -> str | None:
    if value == BY_GROUP_ID or not (error := _check_order_by_before_1_0(value, arguments)):
        return None
    return (
        f'"expected {BY_ROUTING_KEY}, {BY_GROUP_ID} or {BY_HEADER}NAME"' if isinstance(value, str) else error
    )


def _check_order_by_before_1_0(value: Any, arguments: Arguments) -> str | None:
    if not isinstance(value, str) or value == BY_ROUTING_KEY:
        return _check_text(value, arguments)
    name = value.removeprefix(BY_HEADER).encode("utf-8", "surrogateescape")
    is_valid = value.startswith(BY_HEADER) and 0 < len(name) <= HEADER_NAME_BYTES_MAX
    return None if is_valid else f'"expected {BY_ROUTING_KEY} or {BY_HEADER}NAME"'


def _check_group_name(value: Any, arguments: Arguments) -> str | None:
    error = f'"expected a name of at most {GROUP_NAME_SIZE_MAX} characters"'
    return _check_text(value, arguments) or (None if len(value) <= GROUP_NAME_SIZE_MAX else error)


def _check_filter_size(value: Any, arguments: Arguments) -> str | None:
    error = '"Invalid value for x-stream-filter-size-bytes"'
    return _check_not_negative(value, arguments) or (None if 16 <= value <= 255 else error)


# --- kinds of values ---------------------------------------------------------------------------------


def _rank_number(value: Any) -> int | None:
    return value if isinstance(value, int) and value >= 0 else None


def _rank_age(value: Any) -> int | None:
    return (age_ms(value) or None) if isinstance(value, str) else None


def _rank_rate(value: Any) -> int | None:
    return (-rate_interval_ns(value) or None) if isinstance(value, str) else None


class Values(NamedTuple):
    """What an argument takes. `kind` chooses its field in the management page, and `text` is for the reference."""

    check: Check
    kind: Literal["count", "bytes", "ms", "age", "rate", "text", "exchange", "choice", "boolean"]
    text: str = ""
    choices: tuple[str, ...] = ()
    rank: Callable[[Any], int | None] = _rank_number  # lower for a stricter limit, and None for no limit

    @property
    def in_words(self) -> str:
        """What is valid, to follow "expected" in an error."""
        if self.choices:
            return f"one of {', '.join(self.choices)}"
        return f"a whole number without separators ({self.text})" if self.kind == "count" else self.text

    def expecting(self, expected: str) -> Values:
        """For Warren's own arguments, whose errors need not be RabbitMQ's terms."""
        return self._replace(check=lambda *given: self.check(*given) and f'"expected {expected}"')

    def advice_on_unit(self, value: Any) -> str:
        """What to write for an invalid value that is a number with a unit. RabbitMQ's terms say nothing of units."""
        is_attempt = has_unit(value) and value.lstrip()[:1].isdigit()
        return _UNIT_ADVICE_BY_KIND.get(self.kind, "") if is_attempt else ""


_UNIT_ADVICE_BY_KIND = {
    "ms": "expected milliseconds, or a duration such as 30s, 10min, 1h30m, 7d or 2mo",
    "bytes": "expected bytes, or a size such as 500MB or 10GiB",
    "age": "expected whole seconds with a unit, such as 30s, 10min, 1h30m or 7d",
}


def _one_of(*allowed: str, otherwise: str) -> Values:
    def check(value: Any, arguments: Arguments) -> str | None:
        error = otherwise.format(value=value)
        return _check_text(value, arguments) or (None if value in allowed else error)

    return Values(check, "choice", choices=allowed)


_LENGTH = Values(_check_not_negative, "count", "messages, from 0")
_POSITIVE = Values(_check_positive, "count", "a number, from 1")
_COUNT = _POSITIVE.expecting("an integer from 1; for no limit, leave it out")
_FAILURES = Values(_check_integer, "count", "failures; negative for no limit")
_PRIORITY = Values(_check_priority, "count", f"0 to {PRIORITY_MAX}")
_DEDUP_IDS = Values(_check_dedup_max, "count", f"ids, 1 to {DEDUP_IDS_MAX:,}")
_OFFSET = Values(_check_initial_offset, "count", "the offset of the first message, up to 2^60")
_QUEUE_VERSION = Values(_check_queue_version, "count", "1 or 2")
_BYTES = Values(_check_not_negative, "bytes", "a size of bodies, from 0")
_FILTER_SIZE = Values(_check_filter_size, "bytes", "16 to 255")
_TIME = Values(_check_milliseconds, "ms", "a duration, 0 to ten years")
_EXPIRY = Values(_check_expires, "ms", "a duration, 1 ms to ten years")
_TIMEOUT = Values(_check_not_negative, "ms", "a duration; 0 for none")
_MAX_AGE = Values(_check_max_age, "age", "an age", rank=_rank_age)
_RETENTION = _MAX_AGE._replace(check=_check_retention)
_AGE = _MAX_AGE.expecting("a time with its unit, such as 30s, 10min, 1h30m or 7d")
_RATE = Values(_check_rate, "rate", "a rate", rank=_rank_rate)
_TEXT = Values(_check_text, "text", "a text")
_EXCHANGE = Values(_check_text, "exchange", 'an exchange, or `""` for the default exchange')
_ROUTING_KEY = Values(_check_dead_letter_key, "text", "a routing key")
_GROUP_NAME = Values(_check_group_name, "text", f"a name of up to {GROUP_NAME_SIZE_MAX} characters")
_ORDER_KEY = Values(_check_order_by, "text", f"`{BY_ROUTING_KEY}`, `{BY_HEADER}NAME`, `{BY_GROUP_ID}`")
_KEY = _ORDER_KEY.expecting(f"{BY_ROUTING_KEY}, {BY_GROUP_ID} or {BY_HEADER}NAME")
_RABBITMQ_BOOLEAN = Values(_check_boolean, "boolean", choices=("true", "false"))
_BOOLEAN = _RABBITMQ_BOOLEAN.expecting("true or false")
_LENIENT_BOOLEAN = _BOOLEAN._replace(check=_check_lenient_boolean)
_TIMEOUT_ACTION = _one_of("cancel", "release", otherwise='"expected cancel or release"')
_UNIQUE_UNTIL = _one_of("acked", "delivered", otherwise='"expected acked or delivered"')
_DEDUP_BY = _one_of("content", "id", otherwise='"expected content or id"')
_DLX_STRATEGY = _one_of("at-most-once", "at-least-once", otherwise="invalid_dlx_strategy")
_OVERFLOW = _one_of("drop-head", "reject-publish", "reject-publish-dlx", otherwise="invalid_overflow")
_QUEUE_MODE = _one_of("default", "lazy", otherwise="\"unsupported queue mode '{value}'\"")
_QUEUE_TYPE = _one_of("classic", "quorum", "stream", otherwise="\"unsupported queue type '{value}'\"")
_LOCATOR = _one_of(
    "client-local", "balanced", "random", "least-leaders", otherwise="invalid_queue_locator_arg"
)
_RETRY_TYPE = _one_of("disabled", "all", "failed", "returned", otherwise="invalid_delayed_retry_type")


# --- the table ---------------------------------------------------------------------------------------


class ByPolicy(IntEnum):
    """Which policies may set an argument. Each answer includes the ones before it."""

    NO = 0
    ORDINARY = 1
    OPERATOR = 2
    LIMIT = 3  # of several values the strictest wins, by `Values.rank`


class Change(Enum):
    """Whether an operator can change an argument of a running queue."""

    LIVE = auto()
    REFUSED = auto()


class InStreams(Enum):
    """What a stream does with an argument."""

    REFUSED = auto()  # and a policy with this key passes streams by
    IGNORED = auto()
    UNCOMPARED = auto()  # it acts, and a redeclaration may differ in it
    COMPARED = auto()  # it acts, and `Redeclared` applies
    ONLY = auto()  # like `COMPARED`, and other queues refuse it
    ONLY_IGNORED = auto()  # like `IGNORED`, and other queues refuse it


class Redeclared(IntEnum):
    """The version from which a redeclaration may differ in an argument. The queue keeps its first value."""

    SAME = 1 << 32  # no version is so high
    ANY = 0
    ANY_SINCE_0_3 = Behaviour.RELEASE_0_3
    ANY_SINCE_0_4 = Behaviour.RELEASE_0_4


class Older(Enum):
    """What an upgrade makes of a value that a queue was declared with while the argument had no effect."""

    ACTS = auto()
    DORMANT = auto()  # only up to release 1.1, because `QueueRecord.declared_in` tells no later ones apart


class QueueArgument(NamedTuple):
    """One argument. No field has a default, so a new row must answer every question."""

    name: str
    values: Values
    setting: str  # the field of `Settings` that it sets. Empty: it is checked and kept, but has no effect
    since: int  # before this version it is stored, but neither checked nor compared, and has no effect
    by_policy: ByPolicy
    change: Change
    in_streams: InStreams
    redeclared: Redeclared
    in_older_queues: Older
    default: str  # in the words of the reference
    hint: str  # what it does, for the management page

    @property
    def is_streams_only(self) -> bool:
        return self.in_streams in (InStreams.ONLY, InStreams.ONLY_IGNORED)


def _no_effect(
    name: str, values: Values, policy: ByPolicy, streams: InStreams, again: Redeclared
) -> QueueArgument:
    return QueueArgument(
        name, values, "", _ALWAYS, policy, Change.REFUSED, streams, again, Older.ACTS, "", ""
    )


_ALWAYS = 0
"""The `since` of RabbitMQ's arguments. An export warns of all others."""
# The order is RabbitMQ's, and new rows go last. If several arguments are wrong, the error names the first one.
_ROWS = (
    QueueArgument("x-expires", _EXPIRY, "expires_ms", _ALWAYS,
        ByPolicy.LIMIT, Change.LIVE, InStreams.REFUSED, Redeclared.SAME, Older.ACTS, default="never",
        hint="Time until an unused queue is deleted, such as 7d."),
    QueueArgument("x-message-ttl", _TIME, "ttl_ms", _ALWAYS,
        ByPolicy.LIMIT, Change.LIVE, InStreams.REFUSED, Redeclared.SAME, Older.ACTS, default="none",
        hint="Time until a message expires, such as 1h30m."),
    QueueArgument("x-dead-letter-exchange", _EXCHANGE, "dead_letter_exchange", _ALWAYS,
        ByPolicy.ORDINARY, Change.LIVE, InStreams.REFUSED, Redeclared.SAME, Older.ACTS, default="none",
        hint="Receives the queue's dead letters. amq.default routes by queue name."),
    QueueArgument("x-dead-letter-routing-key", _ROUTING_KEY, "dead_letter_routing_key", _ALWAYS,
        ByPolicy.ORDINARY, Change.LIVE, InStreams.REFUSED, Redeclared.SAME, Older.ACTS, default="the message's keys",
        hint='Replaces the routing key of dead letters. If left blank, they keep theirs. "" is the empty key.'),
    QueueArgument("x-dead-letter-strategy", _DLX_STRATEGY, "dead_letter_strategy", _ALWAYS,
        ByPolicy.ORDINARY, Change.LIVE, InStreams.REFUSED, Redeclared.SAME, Older.ACTS, default="wait for a target",
        hint="By default, dead letters wait for their target. at-most-once drops them; at-least-once drops none."),
    QueueArgument("x-max-length", _LENGTH, "length_max", _ALWAYS,
        ByPolicy.LIMIT, Change.LIVE, InStreams.REFUSED, Redeclared.SAME, Older.ACTS, default="none",
        hint="Maximum number of ready messages."),
    QueueArgument("x-max-length-bytes", _BYTES, "bytes_max", _ALWAYS,
        ByPolicy.LIMIT, Change.LIVE, InStreams.COMPARED, Redeclared.SAME, Older.ACTS, default="none",
        hint="Maximum size of all ready messages, or of all in a stream, such as 10GiB."),
    _no_effect("x-max-in-memory-length", _LENGTH, ByPolicy.OPERATOR, InStreams.REFUSED, Redeclared.SAME),
    _no_effect("x-max-in-memory-bytes", _BYTES, ByPolicy.OPERATOR, InStreams.REFUSED, Redeclared.SAME),
    QueueArgument("x-max-priority", _PRIORITY, "priority_max", _ALWAYS,
        ByPolicy.NO, Change.REFUSED, InStreams.REFUSED, Redeclared.SAME, Older.ACTS, default="0",
        hint="The highest priority that counts."),
    QueueArgument("x-overflow", _OVERFLOW, "overflow", _ALWAYS,
        ByPolicy.OPERATOR, Change.LIVE, InStreams.REFUSED, Redeclared.SAME, Older.ACTS, default="`drop-head`",
        hint="What a full queue does."),
    _no_effect("x-queue-mode", _QUEUE_MODE, ByPolicy.ORDINARY, InStreams.REFUSED, Redeclared.SAME),
    _no_effect("x-queue-version", _QUEUE_VERSION, ByPolicy.OPERATOR, InStreams.REFUSED, Redeclared.SAME),
    QueueArgument("x-single-active-consumer", _RABBITMQ_BOOLEAN, "single_active", _ALWAYS,
        ByPolicy.NO, Change.REFUSED, InStreams.REFUSED, Redeclared.SAME, Older.ACTS, default="`false`",
        hint="Only one consumer is served at a time."),
    QueueArgument("x-queue-type", _QUEUE_TYPE, "type", _ALWAYS,
        ByPolicy.NO, Change.REFUSED, InStreams.UNCOMPARED, Redeclared.ANY_SINCE_0_3, Older.ACTS, default="`classic`",
        hint="Classic and quorum queues differ mainly in how they treat poison messages."),
    _no_effect("x-quorum-initial-group-size", _POSITIVE, ByPolicy.NO, InStreams.REFUSED, Redeclared.SAME),
    _no_effect("x-quorum-target-group-size", _POSITIVE, ByPolicy.ORDINARY, InStreams.IGNORED, Redeclared.ANY_SINCE_0_4),
    QueueArgument("x-max-age", _MAX_AGE, "max_age", _ALWAYS,
        ByPolicy.ORDINARY, Change.LIVE, InStreams.ONLY, Redeclared.SAME, Older.ACTS, default="none",
        hint="How long a stream keeps a message, such as 12h or 7d."),
    _no_effect("x-stream-max-segment-size-bytes", _BYTES, ByPolicy.ORDINARY, InStreams.ONLY, Redeclared.SAME),
    _no_effect("x-stream-filter-size-bytes", _FILTER_SIZE, ByPolicy.NO, InStreams.ONLY_IGNORED, Redeclared.SAME),
    _no_effect("x-initial-cluster-size", _POSITIVE, ByPolicy.NO, InStreams.ONLY, Redeclared.SAME),
    _no_effect("x-queue-leader-locator", _LOCATOR, ByPolicy.ORDINARY, InStreams.COMPARED, Redeclared.SAME),
    QueueArgument("x-delivery-limit", _FAILURES, "delivery_limit", _ALWAYS,
        ByPolicy.LIMIT, Change.LIVE, InStreams.REFUSED, Redeclared.SAME, Older.ACTS, default="none",
        hint="How often a delivery may fail."),
    QueueArgument("x-consumer-timeout", _TIMEOUT, "consumer_timeout_ms", _ALWAYS,
        ByPolicy.ORDINARY, Change.REFUSED, InStreams.UNCOMPARED, Redeclared.ANY_SINCE_0_4, Older.ACTS, default="none",
        hint="How long a consumer may leave a message unacked, such as 30min."),
    QueueArgument(DISCONNECTED_TIMEOUT, _TIMEOUT, "disconnected_timeout_ms", _ALWAYS,
        ByPolicy.ORDINARY, Change.REFUSED, InStreams.IGNORED, Redeclared.ANY_SINCE_0_4, Older.DORMANT, default="0",
        hint="Time until the unacked messages of a lost node are requeued."),
    QueueArgument("x-delayed-retry-type", _RETRY_TYPE, "retry_type", _ALWAYS,
        ByPolicy.OPERATOR, Change.REFUSED, InStreams.REFUSED, Redeclared.SAME, Older.ACTS, default="`disabled`",
        hint="Which requeued messages are delayed before redelivery."),
    QueueArgument("x-delayed-retry-min", _TIME, "retry_ms", _ALWAYS,
        ByPolicy.OPERATOR, Change.REFUSED, InStreams.REFUSED, Redeclared.SAME, Older.ACTS, default="0",
        hint="Backoff, such as 5s, multiplied by the number of requeues."),
    QueueArgument("x-delayed-retry-max", _TIME, "retry_max_ms", _ALWAYS,
        ByPolicy.OPERATOR, Change.REFUSED, InStreams.REFUSED, Redeclared.SAME, Older.ACTS, default="the minimum",
        hint="Maximum backoff, such as 10min."),
    _no_effect("x-member-placement-tag", _TEXT, ByPolicy.NO, InStreams.IGNORED, Redeclared.ANY_SINCE_0_4),
    QueueArgument("x-order-by", _ORDER_KEY, "order_by", Behaviour.RELEASE_0_5,
        ByPolicy.ORDINARY, Change.LIVE, InStreams.REFUSED, Redeclared.SAME, Older.ACTS, default="none",
        hint="routing-key, group-id or header:NAME. The messages of one key are processed one at a time, in order."),
    QueueArgument("x-retain-acked", _RETENTION, "retain_acked", Behaviour.RELEASE_0_5,
        ByPolicy.OPERATOR, Change.LIVE, InStreams.REFUSED, Redeclared.SAME, Older.ACTS, default="none",
        hint="How long acknowledged messages are kept for a replay, such as 24h. An operator policy only shortens it."),
    QueueArgument("x-retain-acked-bytes", _BYTES, "history_bytes_max", Behaviour.RELEASE_1_0,
        ByPolicy.LIMIT, Change.LIVE, InStreams.REFUSED, Redeclared.SAME, Older.ACTS, default="none",
        hint="Maximum size of the acknowledged messages that are kept."),
    QueueArgument("x-stuck-after", _TIME, "stuck_after_ms", Behaviour.RELEASE_1_1,
        ByPolicy.ORDINARY, Change.LIVE, InStreams.UNCOMPARED, Redeclared.SAME, Older.ACTS,
        default="60,000; 0 for never", hint="Time without progress until a consumer counts as stuck. 0 means never."),
    QueueArgument(COLOCATE, _GROUP_NAME, "colocate", Behaviour.RELEASE_1_1,
        ByPolicy.ORDINARY, Change.LIVE, InStreams.UNCOMPARED, Redeclared.ANY, Older.ACTS, default="none",
        hint="Queues with the same name here stay in one shard, so transactions over them are atomic."),
    QueueArgument("x-delivery-rate", _RATE, "delivery_rate", Behaviour.RELEASE_1_1,
        ByPolicy.LIMIT, Change.LIVE, InStreams.REFUSED, Redeclared.SAME, Older.DORMANT, default="none",
        hint="Most deliveries to all consumers together, such as 20/s or 600/min."),
    QueueArgument("x-max-unacked", _COUNT, "unacked_max", Behaviour.RELEASE_1_1,
        ByPolicy.LIMIT, Change.LIVE, InStreams.REFUSED, Redeclared.SAME, Older.DORMANT, default="none",
        hint="Most unacked messages of all consumers together."),
    QueueArgument("x-fair-by", _KEY, "fair_by", Behaviour.RELEASE_1_1,
        ByPolicy.OPERATOR, Change.LIVE, InStreams.REFUSED, Redeclared.SAME, Older.DORMANT, default="none",
        hint="routing-key, group-id or header:NAME. The key with the fewest unacked messages is served next."),
    QueueArgument("x-key-max-unacked", _COUNT, "key_unacked_max", Behaviour.RELEASE_1_1,
        ByPolicy.LIMIT, Change.LIVE, InStreams.REFUSED, Redeclared.SAME, Older.DORMANT, default="none",
        hint="Most unacked messages for each key. Needs fair-by."),
    QueueArgument("x-key-delivery-rate", _RATE, "key_delivery_rate", Behaviour.RELEASE_1_1,
        ByPolicy.LIMIT, Change.LIVE, InStreams.REFUSED, Redeclared.SAME, Older.DORMANT, default="none",
        hint="Most deliveries for each key, such as 20/s. Needs fair-by or order-by."),
    QueueArgument("x-quorum-priorities", _BOOLEAN, "has_quorum_priorities", Behaviour.RELEASE_1_1,
        ByPolicy.ORDINARY, Change.LIVE, InStreams.REFUSED, Redeclared.SAME, Older.DORMANT, default="`false`",
        hint="Strict priorities from 0 to 31, with 4 as the default."),
    QueueArgument("x-consumer-timeout-action", _TIMEOUT_ACTION, "timeout_action", Behaviour.RELEASE_1_1,
        ByPolicy.ORDINARY, Change.LIVE, InStreams.REFUSED, Redeclared.SAME, Older.DORMANT, default="`cancel`",
        hint="With release, an AMQP 1.0 receiver keeps its link after a timeout."),
    QueueArgument(INITIAL_OFFSET, _OFFSET, "initial_offset", Behaviour.RELEASE_1_1,
        ByPolicy.NO, Change.REFUSED, InStreams.ONLY, Redeclared.SAME, Older.DORMANT, default="0",
        hint="The offset of a stream's first message."),
    QueueArgument("x-dedup-window", _AGE, "dedup_window", Behaviour.RELEASE_1_1,
        ByPolicy.LIMIT, Change.LIVE, InStreams.COMPARED, Redeclared.SAME, Older.DORMANT, default="none",
        hint="How long an x-dedup-id is remembered, such as 10min."),
    QueueArgument("x-dedup-max", _DEDUP_IDS, "dedup_ids_max", Behaviour.RELEASE_1_1,
        ByPolicy.LIMIT, Change.LIVE, InStreams.COMPARED, Redeclared.SAME, Older.DORMANT,
        default="8,192, and the last five minutes; with a window 1,000,000",
        hint="Most x-dedup-id values that are remembered."),
    QueueArgument(DEDUPLICATION_ARGUMENT, _LENIENT_BOOLEAN, "is_unique", Behaviour.RELEASE_1_1,
        ByPolicy.OPERATOR, Change.LIVE, InStreams.REFUSED, Redeclared.ANY, Older.DORMANT, default="`false`",
        hint="Drops a message while another with its x-deduplication-header is in the queue."),
    QueueArgument(UNLIMITED_RETURNS, _BOOLEAN, "has_unlimited_returns", Behaviour.RELEASE_1_1,
        ByPolicy.OPERATOR, Change.LIVE, InStreams.REFUSED, Redeclared.SAME, Older.DORMANT,
        default="`true` with the retry type `returned`",
        hint="A nack does not count towards the delivery limit, as in RabbitMQ 4.3."),
    QueueArgument("x-unique-until", _UNIQUE_UNTIL, "unique_until", Behaviour.RELEASE_1_2,
        ByPolicy.ORDINARY, Change.LIVE, InStreams.REFUSED, Redeclared.SAME, Older.ACTS, default="`delivered`",
        hint="With acked, a request or a retry is dropped while its job runs. Needs message-deduplication."),
    QueueArgument("x-dedup-by", _DEDUP_BY, "dedup_by", Behaviour.RELEASE_1_3,
        ByPolicy.ORDINARY, Change.LIVE, InStreams.COMPARED, Redeclared.SAME, Older.ACTS, default="`content`",
        hint="With id, a message with a known x-dedup-id is dropped even if its content differs."),
)  # fmt: skip
QUEUE_ARGUMENTS = {row.name: row for row in _ROWS}
LIMIT_SORT_KEYS = {row.name: row.values.rank for row in _ROWS if row.by_policy is ByPolicy.LIMIT}
REFUSED_BY_STREAMS = frozenset(row.name for row in _ROWS if row.in_streams is InStreams.REFUSED)
STREAM_SETTINGS = frozenset(
    row.name for row in _ROWS if row.setting and row.in_streams not in (InStreams.REFUSED, InStreams.IGNORED)
)
"""The arguments that have an effect on a stream."""
DORMANT_IN_OLD_QUEUES = frozenset(row.name for row in _ROWS if row.in_older_queues is Older.DORMANT)
"""These can cost messages. So if a queue was declared with them before release 1.1, they stay without effect."""
OLD_QUEUE_VERSION = Behaviour.RELEASE_1_0
"""The last version that declares such a queue."""


@lru_cache(CACHED_TABLES_MAX)
def without_dormant(table: bytes) -> bytes:
    """The encoded arguments that count, of a queue that was declared before release 1.1."""
    arguments = decode_table(table)
    if DORMANT_IN_OLD_QUEUES.isdisjoint(arguments):
        return table
    return encode_table(
        {name: value for name, value in arguments.items() if name not in DORMANT_IN_OLD_QUEUES}
    )


def implies_unlimited_returns(arguments: Mapping[str, Any]) -> bool:
    """RabbitMQ has this retry type only together with that rule. Queues from before release 1.1 have it without."""
    return "x-delayed-retry-type" in arguments and arguments["x-delayed-retry-type"] == "returned"


def argument_of_policy_key(key: str) -> str:
    """The argument that a policy's key stands for. The key of RabbitMQ's deduplication plugin has the `x-` already."""
    return key if key == DEDUPLICATION_ARGUMENT else f"x-{key}"


@cache
def known_arguments(version: int) -> Mapping[str, QueueArgument]:
    """The rows of `QUEUE_ARGUMENTS` that a group knows at `version`."""
    if version >= NEWEST:
        return QUEUE_ARGUMENTS
    known = {name: row for name, row in QUEUE_ARGUMENTS.items() if row.since <= version}
    if version < Behaviour.RELEASE_1_1:
        known[DISCONNECTED_TIMEOUT] = known[DISCONNECTED_TIMEOUT]._replace(setting="")
    if version == Behaviour.RELEASE_0_5:
        known["x-order-by"] = known["x-order-by"]._replace(values=Values(_check_order_by_before_1_0, "text"))
    return known


def version_needed_for(arguments: Mapping[str, Any]) -> Behaviour:
    """The version from which a policy or an online change may have these arguments."""
    since = [QUEUE_ARGUMENTS[name].since for name in arguments if name in QUEUE_ARGUMENTS]
    return Behaviour(max([FLOOR, *since]))


# --- what the arguments mean -------------------------------------------------------------------------


@dataclass(frozen=True)
class Settings:
    """What the arguments of a queue mean for its messages. The row of each field says what it does."""

    type: str = "classic"
    ttl_ms: int = -1  # -1: none
    expires_ms: int = 0  # 0: never
    length_max: int = -1  # -1: no limit
    bytes_max: int = -1  # of ready bodies, -1: no limit
    overflow: str = "drop-head"
    dead_letter_exchange: str | None = None  # None: dead letters are dropped
    dead_letter_routing_key: str | None = None  # None: each keeps its own
    dead_letter_strategy: str = ""  # empty: they wait, and at the bound some are dropped
    priority_max: int = 0  # 0: all messages are equal
    has_quorum_priorities: bool = False  # see priorities.py. Then `priority_max` is 0
    has_low_lanes: bool = True
    """x-max-priority leaves the last lane numbers to those priorities, also after they have ended. Not so with keys,
    where no new message may overtake the backlog."""
    single_active: bool = False
    delivery_limit: int = -1  # a message that fails more often is dead-lettered. Negative: no limit
    retry_type: str = "disabled"
    retry_ms: int = 0  # 0: no wait
    retry_max_ms: int = 0  # if `retry_ms` is longer, that counts
    consumer_timeout_ms: int = 0  # then the consumer is cancelled, and loses its messages. 0: never
    timeout_action: str = "cancel"
    disconnected_timeout_ms: int = 0
    max_age: str = ""  # see `age_ms`
    initial_offset: int = 0
    order_by: str = ""  # `BY_ROUTING_KEY`, `BY_GROUP_ID`, or `BY_HEADER` and a name. Empty: no key
    retain_acked: str = ""  # see `age_ms`
    history_bytes_max: int = -1  # of bodies, -1: no limit
    stuck_after_ms: int = -1  # 0: never, -1: the default
    colocate: str = ""  # a name within the vhost. Empty: none
    delivery_rate: str = ""  # see `rate_interval_ns`. Empty: no limit
    unacked_max: int = 0  # 0: no limit
    fair_by: str = ""  # like `order_by`
    key_unacked_max: int = 0  # like `unacked_max`
    key_delivery_rate: str = ""  # like `delivery_rate`
    dedup_window: str = ""  # see `age_ms`. Empty: time evicts no id
    dedup_ids_max: int = 0  # 0: the default
    dedup_by: str = "content"  # id: the x-dedup-id alone makes a message a duplicate
    is_unique: bool = False
    unique_until: str = "acked"
    """`delivered`: a message gives up its id when a consumer gets it. `read_settings` makes that the default of a
    unique queue from `Behaviour.RELEASE_1_3` on."""
    has_unlimited_returns: bool = False
    """Also, only failures lengthen the wait of a retry, and deliveries report x-acquired-count."""

    @cached_property
    def key_by(self) -> str:
        """Where a message's key is. Empty: the queue has no keys."""
        return self.order_by or self.fair_by

    @cached_property
    def schedule(self) -> tuple[str | int, ...]:
        """The settings for keys and for limits on deliveries."""
        return (*self.key_settings, self.delivery_rate, self.unacked_max)

    @cached_property
    def key_settings(self) -> tuple[str | int, ...]:
        return (self.order_by, self.fair_by, self.key_delivery_rate, self.key_unacked_max)

    @cached_property
    def is_fifo_but_for_fairness(self) -> bool:
        """Whether nothing but fairness keeps it from being `is_plain_fifo`."""
        return replace(self, fair_by="").is_plain_fifo and not (
            self.key_delivery_rate or self.key_unacked_max
        )

    @cached_property
    def is_fair(self) -> bool:
        """Whether its keys take turns."""
        return bool(self.fair_by or self.key_delivery_rate)

    @cached_property
    def limits_deliveries(self) -> bool:
        return bool(self.delivery_rate or self.unacked_max or self.key_delivery_rate or self.key_unacked_max)

    @cached_property
    def has_keys_or_throttles(self) -> bool:
        """Whether keys or limits decide which message goes next, and when."""
        return bool(self.key_by or self.delivery_rate or self.unacked_max)

    @cached_property
    def dedups_by_id(self) -> bool:
        return self.dedup_by == "id"

    @cached_property
    def frees_ids_at_delivery(self) -> bool:
        return self.is_unique and self.unique_until == "delivered"

    @cached_property
    def is_stream(self) -> bool:
        return self.type == "stream"

    @cached_property
    def retention_ms(self) -> int:
        """How long a message stays in the queue's history. 0: for ever in a stream, else not at all."""
        return age_ms(self.max_age or self.retain_acked)

    @cached_property
    def is_timed(self) -> bool:
        """Whether time alone can change the queue, whatever its messages and consumers are."""
        has_rate = bool(self.delivery_rate or self.key_delivery_rate)
        return has_rate or self.ttl_ms >= 0 or self.expires_ms > 0 or self.retention_ms > 0

    @cached_property
    def counts_bytes(self) -> bool:
        """Whether the queue knows the sizes of its messages."""
        return self.bytes_max >= 0 or self.history_bytes_max >= 0 or self.is_stream

    @cached_property
    def skips_admission(self) -> bool:
        """No rule concerns new plain messages."""
        return self.ttl_ms < 0 and not (
            self.is_limited or self.has_keys_or_throttles or self.counts_bytes or self.is_unique
        )

    @cached_property
    def is_limited(self) -> bool:
        """Whether the number of ready messages or bytes has a bound."""
        return self.length_max >= 0 or self.bytes_max >= 0

    @cached_property
    def is_plain_fifo(self) -> bool:
        """Whether new messages and ready ones never affect each other, as by priorities, keys, ids or limits."""
        return not (
            self.priority_max
            or self.has_keys_or_throttles
            or self.is_unique
            or self.length_max >= 0
            or 0 <= self.bytes_max < NEVER_REACHED_BYTES
        )

    @cached_property
    def rejects_publish(self) -> bool:
        """Whether a full queue rejects new messages. If not, it drops the oldest ones."""
        return self.overflow != "drop-head"

    @cached_property
    def can_refuse(self) -> bool:
        """Whether the queue may reject a new message."""
        return self.rejects_publish and self.is_limited

    @cached_property
    def dead_letters_rejected(self) -> bool:
        """Whether rejected messages become dead letters."""
        return self.overflow == "reject-publish-dlx"

    @cached_property
    def dead_letters(self) -> bool:
        """Whether the queue has a dead letter exchange."""
        return self.dead_letter_exchange is not None

    @cached_property
    def dead_letter_route(self) -> tuple[str | None, str | None]:
        return self.dead_letter_exchange, self.dead_letter_routing_key

    @cached_property
    def keeps_dead_letters(self) -> bool:
        """Whether a dead letter that no queue takes waits until one does."""
        return self.dead_letter_strategy != "at-most-once"

    @cached_property
    def keeps_every_dead_letter(self) -> bool:
        """Whether none is dropped at the bound of those that wait."""
        return self.dead_letter_strategy == "at-least-once"

    @cached_property
    def retries_failed(self) -> bool:
        """Whether a failed delivery waits before the message is ready again."""
        return self.retry_ms > 0 and self.retry_type in ("all", "failed")

    @cached_property
    def retries_returned(self) -> bool:
        """Whether a returned message waits before it is ready again, if its delivery did not count as failed."""
        return self.retry_ms > 0 and self.retry_type in ("all", "returned")

    @cached_property
    def attempts_mask(self) -> int:
        """The counts that deliveries report in headers; see `node.broker.attempts`."""
        if self.has_unlimited_returns:
            return FAILURES_MASK | RETURNS_MASK
        return FAILURES_MASK if self.delivery_limit >= 0 or self.type == "quorum" else 0


def declares_stream(arguments: Arguments) -> bool:
    return arguments.get("x-queue-type") == "stream"


def read_settings(arguments: Arguments, version: int = NEWEST) -> Settings:
    """The settings that follow from arguments. `apply` calls this, so it never raises: a wrong value has no effect."""
    is_stream, known = declares_stream(arguments), known_arguments(version)
    settings = Settings(
        **{
            row.setting: arguments[row.name]
            for row in map(known.__getitem__, known.keys() & arguments.keys())
            if row.setting
            and row.values.check(arguments[row.name], arguments) is None
            and (row.name in STREAM_SETTINGS if is_stream else not row.is_streams_only)
        }
    )
    if DEDUPLICATION_ARGUMENT in arguments:
        settings = replace(settings, is_unique=bool(parse_boolean(settings.is_unique)))
    if settings.is_unique and version >= Behaviour.RELEASE_1_3 and arguments.get("x-unique-until") != "acked":
        settings = replace(settings, unique_until="delivered")
    changes = _overridden_settings(settings)
    is_changed = any(getattr(settings, name) != value for name, value in changes.items())
    return replace(settings, **changes) if is_changed else settings


def _overridden_settings(settings: Settings) -> dict[str, Any]:
    """Policies can combine what a declaration cannot. Order wins over fairness, and keys over priorities."""
    changes: dict[str, Any] = {}
    if settings.has_quorum_priorities:
        changes.update(priority_max=0, has_quorum_priorities=not settings.key_by)
    elif settings.priority_max >= FIRST_LOW_LANE:
        changes.update(has_low_lanes=False)
    if not settings.key_by:
        return changes | {"key_unacked_max": 0, "key_delivery_rate": ""}
    if settings.order_by:
        fair_by = settings.fair_by if settings.fair_by == settings.order_by else ""
        changes.update(fair_by=fair_by, key_unacked_max=0)
    return changes | {"priority_max": 0, "has_low_lanes": False}


def settings_of(table: bytes, version: int = NEWEST) -> Settings:
    """The settings that follow from an encoded table of arguments."""
    return (_cached_settings if len(table) <= CACHED_BYTES_MAX else _decoded_settings)(table, version)


def _decoded_settings(table: bytes, version: int) -> Settings:
    try:
        return read_settings(decode_table(table or EMPTY), version)
    except AmqpError, ValueError:
        return Settings()


_cached_settings = lru_cache(CACHED_TABLES_MAX)(_decoded_settings)
