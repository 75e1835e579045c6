"""Which arguments, policy keys and parameters of RabbitMQ Warren accepts, but does not act on."""

from collections.abc import Iterator

from node.broker.exchanges.exchange_type import ExchangeType
from node.broker.metadata.policies.definition import ALTERNATE, FEDERATION_KEYS
from node.broker.queue_arguments import COLOCATE, QUEUE_ARGUMENTS, STREAM_SETTINGS, argument_of_policy_key
from node.limits import NAME_BYTES_MAX
from node.links.federation.upstreams import policy_errors
from node.management.definitions.section import Entity
from node.management.effects.names import nearest_argument, unsupported_reason
from node.management.effects.settings import SUGGESTIONS_MAX
from node.protocols.stream.session import super_streams


def has_effect(argument: str) -> bool:
    """Whether a queue acts on an argument."""
    row = QUEUE_ARGUMENTS.get(argument)
    return row is not None and bool(row.setting)


def ignored_queue_arguments(arguments: Entity) -> Iterator[str]:
    """A warning for each argument that seems meant for the broker but has no effect. Others are user labels."""
    unknown = [key for key in arguments if key not in QUEUE_ARGUMENTS][:SUGGESTIONS_MAX]
    for key in arguments:
        if has_effect(f"x-{key}"):
            yield f"the argument {key!r} has no effect: write 'x-{key}'"
        elif key in unknown and (meant := nearest_argument(key)):
            yield f"the argument {key!r} has no effect: did you mean {meant!r}?"
        elif key.startswith("x-") and not has_effect(key):
            yield _no_effect_text("argument", key)
        elif has_effect(key) and arguments.get("x-queue-type") == "stream" and key not in STREAM_SETTINGS:
            yield f"the argument {key!r} has no effect on a stream"
        elif key == COLOCATE and QUEUE_ARGUMENTS[key].values.check(arguments[key], arguments):
            yield f"the argument {key!r} has no effect: it must be the name of a group"


def ignored_exchange_arguments(kind: str, arguments: Entity) -> Iterator[str]:
    exchange_type = ExchangeType.by_name.get(kind)
    effective = (
        super_streams.MARKER_ARGUMENT,
        *(exchange_type.fixed_arguments if exchange_type is not None else ()),
    )
    for key in arguments:
        if key.startswith("x-") and key not in effective:
            yield _no_effect_text("argument", key) + (
                f": write {ALTERNATE!r}" if key == f"x-{ALTERNATE}" else ""
            )


def ignored_policy_keys(apply_to: str, definition: Entity) -> Iterator[str]:
    """A warning for each key that has no effect."""
    for error in policy_errors(definition).values():
        yield f"it federates nothing: {error}"
    for key in definition:
        if key not in (ALTERNATE, *FEDERATION_KEYS) and not has_effect(argument_of_policy_key(key)):
            yield _no_effect_text("key", key)
        elif apply_to == "streams" and argument_of_policy_key(key) not in STREAM_SETTINGS:
            yield f"the key {key!r} has no effect on a stream"


def _no_effect_text(kind: str, key: str) -> str:
    line, reason = (
        f"the {kind} {key[:NAME_BYTES_MAX]!r} has no effect",
        unsupported_reason(key.removeprefix("x-")),
    )
    return f"{line}: {reason}" if reason else line
