"""The x-* arguments of queues: one table, with a row for each argument.

The metadata machine checks declarations by this table. The queue machine and sessions read from it what the arguments
mean. A check returns the Erlang term that RabbitMQ writes into the text of its 406. Limits, order and texts are those
of RabbitMQ 4.x (rabbit_amqqueue:declare_args).
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import cached_property, lru_cache
from typing import Any, NamedTuple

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

Check = Callable[[Any, Arguments], str | None]
"""Gets a value, and all arguments. Returns what is wrong with the value, or None."""

EXPIRY_MS_MAX = 315_360_000_000
"""The longest time that RabbitMQ takes: ten years."""
PRIORITY_MAX = 255
AGE_UNITS_S = {"Y": 365 * 86_400, "M": 30 * 86_400, "D": 86_400, "h": 3_600, "m": 60, "s": 1}
AGE_MS_MAX = 100 * EXPIRY_MS_MAX
"""A longer age counts as this one."""
BY_ROUTING_KEY = "routing-key"
BY_HEADER = "header:"
BY_GROUP_ID = "group-id"
HEADER_NAME_BYTES_MAX = 255
COLOCATE = "x-colocate"
DEDUPLICATION_ARGUMENT = "x-message-deduplication"
UNIQUE_UNTIL = "x-unique-until"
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


def _one_of(*allowed: str, otherwise: str) -> Check:
    def check(value: Any, arguments: Arguments) -> str | None:
        error = otherwise.format(value=value)
        return _check_text(value, arguments) or (None if value in allowed else error)

    return check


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
    """The time that an age such as `7D` stands for. 0: it is none."""
    count, unit = text[:-1].lstrip("0"), text[-1:]
    if not (count.isascii() and count.isdigit() and unit in AGE_UNITS_S):
        return 0
    return min(int(count[:20]) * AGE_UNITS_S[unit] * 1000, AGE_MS_MAX)


def _check_retention(value: Any, arguments: Arguments) -> str | None:
    return _check_text(value, arguments) or (None if age_ms(value) else '"expected an age such as 90m or 7D"')


def _with_error_text(check: Check, expected: str) -> Check:
    """For Warren's own arguments, whose errors need not be RabbitMQ's terms."""
    return lambda value, arguments: check(value, arguments) and f'"expected {expected}"'


def _check_lenient_boolean(value: Any, _: Arguments) -> str | None:
    return '"expected true or false"' if parse_boolean(value) is None else None


def parse_boolean(value: Any) -> bool | None:
    """RabbitMQ's deduplication plugin takes a value of any type, so its users also send texts and numbers."""
    text = str(int(value)) if isinstance(value, int) else value.lower() if isinstance(value, str) else ""
    return {"true": True, "1": True, "false": False, "0": False}.get(text)


def _check_rate(value: Any, _: Arguments) -> str | None:
    if isinstance(value, str) and rate_interval_ns(value):
        return None
    return (
        '"expected a rate such as 20/s, 600/m, 5000/h, 10/D or 1/2s: '
        'a whole number from 1 to a billion, in a period of up to 31D"'
    )


def rate_interval_ns(text: str) -> int:
    """The time between two messages at a rate such as `600/m` or `100/15m`. 0: it is none."""
    count, _, period = text.partition("/")
    if period.endswith("M"):  # a month in an age, but here more likely meant as a minute
        return 0
    period_ms = age_ms(f"1{period}" if period in ("s", "m", "h", "D") else period)
    if not (count.isascii() and count.isdigit() and 0 < int(count.lstrip("0")[:20] or 0) <= RATE_COUNT_MAX):
        return 0
    return -(-period_ms * 1_000_000 // int(count.lstrip("0"))) if period_ms <= RATE_PERIOD_MS_MAX else 0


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


_COUNT_CHECK = _with_error_text(_check_positive, "an integer from 1; for no limit, leave it out")
_KEY_SOURCE_CHECK = _with_error_text(_check_order_by, f"{BY_ROUTING_KEY}, {BY_GROUP_ID} or {BY_HEADER}NAME")
_DEDUP_WINDOW_CHECK = _with_error_text(_check_retention, "a time with its unit, such as 30s, 10m, 12h or 7D")
_BOOLEAN_CHECK = _with_error_text(_check_boolean, "true or false")
_TIMEOUT_ACTION_CHECK = _one_of("cancel", "release", otherwise='"expected cancel or release"')
_UNIQUE_UNTIL_CHECK = _one_of("acked", "delivered", otherwise='"expected acked or delivered"')
_DLX_STRATEGY_CHECK = _one_of("at-most-once", "at-least-once", otherwise="invalid_dlx_strategy")
_OVERFLOW_CHECK = _one_of("drop-head", "reject-publish", "reject-publish-dlx", otherwise="invalid_overflow")
_QUEUE_MODE_CHECK = _one_of("default", "lazy", otherwise="\"unsupported queue mode '{value}'\"")
_QUEUE_TYPE_CHECK = _one_of("classic", "quorum", "stream", otherwise="\"unsupported queue type '{value}'\"")
_LEADER_LOCATOR_CHECK = _one_of(
    "client-local", "balanced", "random", "least-leaders", otherwise="invalid_queue_locator_arg"
)
_RETRY_TYPE_CHECK = _one_of("disabled", "all", "failed", "returned", otherwise="invalid_delayed_retry_type")


# --- the table ---------------------------------------------------------------------------------------


class QueueArgument(NamedTuple):
    """One argument.

    Args:
        setting: the field of `Settings` that it sets. Empty: the argument is kept and compared, but has no effect.
        by_policy: a policy may set it, too.
        online: it may change while the queue runs.
        streams_only: only streams have it. A queue that is declared with it is refused.
        since: before this version it is an unknown argument: stored, but neither checked nor compared, and without
            effect.
    """

    name: str
    check: Check
    setting: str = ""
    by_policy: bool = False
    online: bool = False
    streams_only: bool = False
    since: int = 0


def _changeable_argument(name: str, check: Check, setting: str, since: int = 0) -> QueueArgument:
    """An argument that a policy may set, and that may change while the queue runs."""
    return QueueArgument(name, check, setting, by_policy=True, online=True, since=since)


# The order is RabbitMQ's. If several arguments are wrong, the error names the first one in this order.
QUEUE_ARGUMENTS: dict[str, QueueArgument] = {
    row.name: row
    for row in (
        _changeable_argument("x-expires", _check_expires, "expires_ms"),
        _changeable_argument("x-message-ttl", _check_milliseconds, "ttl_ms"),
        _changeable_argument("x-dead-letter-exchange", _check_text, "dead_letter_exchange"),
        _changeable_argument("x-dead-letter-routing-key", _check_dead_letter_key, "dead_letter_routing_key"),
        _changeable_argument("x-dead-letter-strategy", _DLX_STRATEGY_CHECK, "dead_letter_strategy"),
        _changeable_argument("x-max-length", _check_not_negative, "length_max"),
        _changeable_argument("x-max-length-bytes", _check_not_negative, "bytes_max"),
        QueueArgument("x-max-in-memory-length", _check_not_negative, by_policy=True),
        QueueArgument("x-max-in-memory-bytes", _check_not_negative, by_policy=True),
        QueueArgument("x-max-priority", _check_priority, "priority_max"),
        _changeable_argument("x-overflow", _OVERFLOW_CHECK, "overflow"),
        QueueArgument("x-queue-mode", _QUEUE_MODE_CHECK, by_policy=True),
        QueueArgument("x-queue-version", _check_queue_version, by_policy=True),
        QueueArgument("x-single-active-consumer", _check_boolean, "single_active"),
        QueueArgument("x-queue-type", _QUEUE_TYPE_CHECK, "type"),
        QueueArgument("x-quorum-initial-group-size", _check_positive),
        QueueArgument("x-quorum-target-group-size", _check_positive, by_policy=True),
        QueueArgument("x-max-age", _check_max_age, "max_age", by_policy=True, online=True, streams_only=True),
        QueueArgument(
            "x-stream-max-segment-size-bytes", _check_not_negative, by_policy=True, streams_only=True
        ),
        QueueArgument("x-stream-filter-size-bytes", _check_filter_size, streams_only=True),
        QueueArgument("x-initial-cluster-size", _check_positive, streams_only=True),
        QueueArgument("x-queue-leader-locator", _LEADER_LOCATOR_CHECK, by_policy=True),
        _changeable_argument("x-delivery-limit", _check_integer, "delivery_limit"),
        QueueArgument("x-consumer-timeout", _check_not_negative, "consumer_timeout_ms", by_policy=True),
        QueueArgument(DISCONNECTED_TIMEOUT, _check_not_negative, "disconnected_timeout_ms", by_policy=True),
        QueueArgument("x-delayed-retry-type", _RETRY_TYPE_CHECK, "retry_type", by_policy=True),
        QueueArgument("x-delayed-retry-min", _check_milliseconds, "retry_ms", by_policy=True),
        QueueArgument("x-delayed-retry-max", _check_milliseconds, "retry_max_ms", by_policy=True),
        QueueArgument("x-member-placement-tag", _check_text),
        _changeable_argument("x-order-by", _check_order_by, "order_by", Behaviour.RELEASE_0_5),
        _changeable_argument("x-retain-acked", _check_retention, "retain_acked", Behaviour.RELEASE_0_5),
        _changeable_argument(
            "x-retain-acked-bytes", _check_not_negative, "history_bytes_max", Behaviour.RELEASE_1_0
        ),
        _changeable_argument("x-stuck-after", _check_milliseconds, "stuck_after_ms", Behaviour.RELEASE_1_1),
        _changeable_argument(COLOCATE, _check_group_name, "colocate", Behaviour.RELEASE_1_1),
        _changeable_argument("x-delivery-rate", _check_rate, "delivery_rate", Behaviour.RELEASE_1_1),
        _changeable_argument("x-max-unacked", _COUNT_CHECK, "unacked_max", Behaviour.RELEASE_1_1),
        _changeable_argument("x-fair-by", _KEY_SOURCE_CHECK, "fair_by", Behaviour.RELEASE_1_1),
        _changeable_argument("x-key-max-unacked", _COUNT_CHECK, "key_unacked_max", Behaviour.RELEASE_1_1),
        _changeable_argument("x-key-delivery-rate", _check_rate, "key_delivery_rate", Behaviour.RELEASE_1_1),
        _changeable_argument(
            "x-quorum-priorities",
            _with_error_text(_check_boolean, "true or false"),
            "has_quorum_priorities",
            Behaviour.RELEASE_1_1,
        ),
        _changeable_argument(
            "x-consumer-timeout-action", _TIMEOUT_ACTION_CHECK, "timeout_action", Behaviour.RELEASE_1_1
        ),
        QueueArgument(
            INITIAL_OFFSET,
            _check_initial_offset,
            "initial_offset",
            streams_only=True,
            since=Behaviour.RELEASE_1_1,
        ),
        _changeable_argument("x-dedup-window", _DEDUP_WINDOW_CHECK, "dedup_window", Behaviour.RELEASE_1_1),
        _changeable_argument("x-dedup-max", _check_dedup_max, "dedup_ids_max", Behaviour.RELEASE_1_1),
        _changeable_argument(
            DEDUPLICATION_ARGUMENT, _check_lenient_boolean, "is_unique", Behaviour.RELEASE_1_1
        ),
        _changeable_argument(
            UNLIMITED_RETURNS, _BOOLEAN_CHECK, "has_unlimited_returns", Behaviour.RELEASE_1_1
        ),
        _changeable_argument(UNIQUE_UNTIL, _UNIQUE_UNTIL_CHECK, "unique_until", Behaviour.RELEASE_1_2),
    )
}
STREAM_SETTINGS = frozenset(
    {"x-queue-type", "x-max-age", "x-max-length-bytes", "x-consumer-timeout", "x-stuck-after", COLOCATE}
    | {"x-dedup-window", "x-dedup-max", INITIAL_OFFSET}
)
"""The arguments that have an effect on a stream."""
REFUSED_BY_STREAMS = frozenset(
    {name for name, row in QUEUE_ARGUMENTS.items() if not row.streams_only}
    - STREAM_SETTINGS
    - {
        "x-queue-leader-locator",
        "x-quorum-target-group-size",
        DISCONNECTED_TIMEOUT,
        "x-member-placement-tag",
    }
)
DORMANT_IN_OLD_QUEUES = frozenset(
    {name for name, row in QUEUE_ARGUMENTS.items() if row.since == Behaviour.RELEASE_1_1}
    - {"x-stuck-after", COLOCATE}
) | {DISCONNECTED_TIMEOUT}
"""These can cost messages. So if a queue was declared with them before release 1.1, they stay without effect."""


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


def known_arguments(version: int) -> dict[str, QueueArgument]:
    """The rows of `QUEUE_ARGUMENTS` that a group knows at `version`."""
    if version >= NEWEST:
        return QUEUE_ARGUMENTS
    known = {name: row for name, row in QUEUE_ARGUMENTS.items() if row.since <= version}
    if version < Behaviour.RELEASE_1_1:
        known[DISCONNECTED_TIMEOUT] = known[DISCONNECTED_TIMEOUT]._replace(setting="")
    if version == Behaviour.RELEASE_0_5:
        known["x-order-by"] = known["x-order-by"]._replace(check=_check_order_by_before_1_0)
    return known


def version_needed_for(arguments: Mapping[str, Any]) -> Behaviour:
    """The version from which a policy or an online change may have these arguments."""
    since = [QUEUE_ARGUMENTS[name].since for name in arguments if name in QUEUE_ARGUMENTS]
    if arguments.get("x-order-by") == BY_GROUP_ID:
        since.append(Behaviour.RELEASE_1_0)
    return Behaviour(max([Behaviour.RELEASE_0_3, *since]))


# --- what the arguments mean -------------------------------------------------------------------------


@dataclass(frozen=True)
class Settings:
    """What the arguments of a queue mean for its messages.

    Args:
        type: classic, quorum or stream. The first two differ only in x-delivery-count and some texts.
        ttl_ms: time to live of each message, -1: none.
        expires_ms: the queue ends when nobody has used it for so long, 0: never.
        length_max: most ready messages, -1: no limit.
        bytes_max: most bytes of ready bodies, -1: no limit.
        overflow: what a full queue does.
        dead_letter_exchange: the exchange that gets the dead letters. None: they are dropped.
        dead_letter_routing_key: the routing key of dead letters. None: each keeps its own.
        dead_letter_strategy: at-least-once: if no queue takes a dead letter, it waits until one does.
        priority_max: the highest priority that counts, 0: all messages are equal.
        has_quorum_priorities: see priorities.py. Then `priority_max` is 0.
        has_low_lanes: x-max-priority leaves the last lane numbers to those priorities, also after they have ended.
            Not so with keys, where no new message may overtake the backlog.
        single_active: only one consumer is served at a time.
        delivery_limit: a message is dead-lettered if its delivery has failed more often than this. Negative: no limit.
        retry_type: which returned messages wait before they are ready again.
        retry_ms: how long they wait, times the number of their returns. 0: not at all.
        retry_max_ms: the longest wait. If `retry_ms` is longer, that counts.
        consumer_timeout_ms: a consumer that holds a message for longer is cancelled, and loses its messages. 0: never.
        timeout_action: release: a receiver of AMQP 1.0 keeps its link after that.
        disconnected_timeout_ms: how long the messages of a lost node's consumers wait before they are ready again.
        max_age: how long a stream keeps a message; see `age_ms`.
        initial_offset: that of a stream's first message.
        order_by: where a message's key is: `BY_ROUTING_KEY`, `BY_GROUP_ID`, or `BY_HEADER` and a name. Empty: none.
        retain_acked: how long a queue keeps an acknowledged message; see `age_ms`.
        history_bytes_max: most bytes of the bodies of such messages, -1: no limit.
        stuck_after_ms: a consumer without progress for so long is reported as stuck. 0: never, -1: the default.
        colocate: the queues of a vhost with the same name here are kept in one shard. Empty: none.
        delivery_rate: for all consumers together; see `rate_interval_ns`. Empty: no limit.
        unacked_max: most messages that all consumers hold together, 0: no limit.
        fair_by: like `order_by`. The next message is of the key that has the fewest unacked.
        key_unacked_max: like `unacked_max`, for each key.
        key_delivery_rate: like `delivery_rate`, for each key.
        dedup_window: how long a deduplication id lasts; see `age_ms`. Empty: time evicts none.
        dedup_ids_max: most deduplication ids, 0: the default.
        is_unique: a message is dropped while another with its x-deduplication-header is in the queue.
        unique_until: delivered: a message gives up that id when a consumer gets it.
        has_unlimited_returns: the rule of RabbitMQ 4.3. A nack is no failure, only failures lengthen the wait of a
            retry, and deliveries report x-acquired-count.
    """

    type: str = "classic"
    ttl_ms: int = -1
    expires_ms: int = 0
    length_max: int = -1
    bytes_max: int = -1
    overflow: str = "drop-head"
    dead_letter_exchange: str | None = None
    dead_letter_routing_key: str | None = None
    dead_letter_strategy: str = "at-most-once"
    priority_max: int = 0
    has_quorum_priorities: bool = False
    has_low_lanes: bool = True
    single_active: bool = False
    delivery_limit: int = -1
    retry_type: str = "disabled"
    retry_ms: int = 0
    retry_max_ms: int = 0
    consumer_timeout_ms: int = 0
    timeout_action: str = "cancel"
    disconnected_timeout_ms: int = 0
    max_age: str = ""
    initial_offset: int = 0
    order_by: str = ""
    retain_acked: str = ""
    history_bytes_max: int = -1
    stuck_after_ms: int = -1
    colocate: str = ""
    delivery_rate: str = ""
    unacked_max: int = 0
    fair_by: str = ""
    key_unacked_max: int = 0
    key_delivery_rate: str = ""
    dedup_window: str = ""
    dedup_ids_max: int = 0
    is_unique: bool = False
    unique_until: str = "acked"
    has_unlimited_returns: bool = False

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
    def holds_unrouted_dead_letters(self) -> bool:
        """Whether a dead letter that no queue takes waits until one does."""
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
    is_stream = declares_stream(arguments)
    settings = Settings(
        **{
            row.setting: arguments[row.name]
            for row in known_arguments(version).values()
            if row.setting
            and row.name in arguments
            and row.check(arguments[row.name], arguments) is None
            and (row.name in STREAM_SETTINGS if is_stream else not row.streams_only)
        }
    )
    if DEDUPLICATION_ARGUMENT in arguments:
        settings = replace(settings, is_unique=bool(parse_boolean(settings.is_unique)))
    return _without_conflicts(settings)


def _without_conflicts(settings: Settings) -> Settings:
    """Policies can combine what a declaration cannot. Order wins over fairness, and keys over priorities."""
    if settings.has_quorum_priorities:
        settings = replace(settings, priority_max=0, has_quorum_priorities=not settings.key_by)
    elif settings.priority_max >= FIRST_LOW_LANE:
        settings = replace(settings, has_low_lanes=False)
    if not settings.key_by:
        return replace(settings, key_unacked_max=0, key_delivery_rate="")
    if settings.order_by:
        fair_by = settings.fair_by if settings.fair_by == settings.order_by else ""
        settings = replace(settings, fair_by=fair_by, key_unacked_max=0)
    return replace(settings, priority_max=0, has_low_lanes=False)


def settings_of(table: bytes, version: int = NEWEST) -> Settings:
    """The settings that follow from an encoded table of arguments."""
    return (_cached_settings if len(table) <= CACHED_BYTES_MAX else _decoded_settings)(table, version)


def _decoded_settings(table: bytes, version: int) -> Settings:
    try:
        return read_settings(decode_table(table or EMPTY), version)
    except (AmqpError, ValueError):
        return Settings()


_cached_settings = lru_cache(CACHED_TABLES_MAX)(_decoded_settings)
