"""Reads RabbitMQ's upstreams, upstream sets and policy keys, and finds the upstreams that a policy selects."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from typing import Any, Final

from node.broker.argument_tables import Arguments
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.policies.definition import FEDERATION_KEYS
from node.broker.metadata.policies.parameter import Parameter
from node.broker.queue_arguments import EXPIRY_MS_MAX
from node.broker.regex.automaton import decode_automaton
from node.broker.regex.compiler import compile_pattern
from node.errors import PreconditionFailed
from node.links.uri import Uri, parse_uri
from node.links.values import ACK_MODES, Values
from node.message.field_types import Long, Table

UPSTREAM, UPSTREAM_SET, UPSTREAM_PATTERN = FEDERATION_KEYS
"""The first two are also the components of parameters."""
ALL_UPSTREAMS: Final = "all"
HOPS_MAX: Final = 32_767
"""A copied binding counts them in 16 bits."""
CACHED_SETS_MAX: Final = 64

_OPTIONS: Final = (
    "ack-mode", "bind-nowait", "channel-use-mode", "consumer-tag", "exchange", "expires", "ha-policy", "max-hops",
    "message-ttl", "prefetch-count", "queue", "queue-type", "reconnect-delay", "resource-cleanup-mode", "trust-user-id",
)  # fmt: skip

SetMember = Mapping[str, Any]
"""Of a set: the name under `upstream`, and options that replace those of that upstream."""


@dataclass(slots=True, frozen=True)
class Upstream:
    """The settings of the links to one broker. An empty name stands for its default.

    Args:
        sources: alternatives, each with its vhost.
        destination: the upstream's own vhost in this cluster.
        buffer_arguments: of the queue in which the upstream collects the messages of an exchange.
        given: as written, for a set to override.
    """

    sources: tuple[Uri, ...]
    destination: Uri
    exchange: str
    queue: str
    consumer_tag: str
    prefetch: int
    reconnect_ms: int
    hops_max: int
    buffer_arguments: Table
    trusts_user_id: bool
    cleans_up: bool
    given: Mapping[str, Any] = field(repr=False, compare=False)

    @property
    def uris(self) -> tuple[Uri, ...]:
        return (*self.sources, self.destination)

    @property
    def shown_uri(self) -> str:
        """The first one without credentials and options, but otherwise as written: tools compare it with theirs."""
        given = self.given["uri"]
        scheme, _, rest = (given if isinstance(given, str) else given[0]).strip().partition("://")
        return f"{scheme}://{rest.rpartition('@')[2].partition('?')[0]}"

    def with_options(self, member: SetMember) -> Upstream:
        options = {key: value for key, value in member.items() if key != "upstream"}
        return parse_upstream(self.destination.vhost or "", {**self.given, **options}) if options else self


def parse_upstream(vhost: str, value: Any) -> Upstream:
    values = _values(value, "uri", "the value")
    values.choice("ack-mode", ACK_MODES)
    values.choice("channel-use-mode", ("multiple", "single"))
    values.flag("bind-nowait")
    return Upstream(
        sources=tuple([replace(uri, vhost=uri.vhost or vhost) for uri in values.uris("uri")]),
        destination=replace(parse_uri("amqp://"), vhost=vhost),
        exchange=values.name("exchange") or "",
        queue=values.name("queue") or "",
        consumer_tag=values.name("consumer-tag") or "",
        prefetch=values.number("prefetch-count", 1_000),
        reconnect_ms=values.reconnect_ms(),
        hops_max=values.number("max-hops", 1, most=HOPS_MAX) or 1,
        buffer_arguments=_buffer_arguments(values),
        trusts_user_id=values.flag("trust-user-id"),
        cleans_up=values.choice("resource-cleanup-mode", ("default", "never")) == "default",
        given=values.given,
    )


def parse_set(vhost: str, value: Any) -> list[SetMember]:
    if not isinstance(value, list):
        raise ValueError('the value must be a list, such as [{"upstream": "name"}]')  # noqa: TRY004 - bad input
    members: list[SetMember] = [_values(each, "upstream", "a member").given for each in value]
    for member in members:
        if not isinstance(member.get("upstream"), str):
            raise ValueError("each member needs the name of an upstream, under the key upstream")  # noqa: TRY004
        parse_upstream(vhost, {"uri": "amqp://"}).with_options(member)
    return members


def _values(value: Any, required: str, title: str) -> Values:
    """Clients in Go send an empty string for what is not set."""
    values = Values(value, (required, *_OPTIONS), title)
    values.given = {key: each for key, each in values.given.items() if each != ""}
    return values


def _buffer_arguments(values: Values) -> Table:
    arguments: Table = {"x-queue-type": values.choice("queue-type", ("classic", "quorum"))}
    if expires_ms := values.number("expires", 0, most=EXPIRY_MS_MAX):
        arguments["x-expires"] = Long(expires_ms)
    if "message-ttl" in values.given:
        arguments["x-message-ttl"] = Long(values.number("message-ttl", 0, most=EXPIRY_MS_MAX))
    return arguments


def policy_errors(definition: Arguments) -> dict[str, str]:
    """What is wrong with a policy's keys for federation, by key. Earlier releases have stored them unchecked."""
    keys = [key for key in FEDERATION_KEYS if key in definition]
    errors = {key: f"{key} cannot be combined with {keys[0]}: keep one" for key in keys[1:]}
    errors |= {key: f"{key} must be a string" for key in keys if not isinstance(definition[key], str)}
    if not errors and UPSTREAM_PATTERN in keys and (error := _pattern_error(definition[UPSTREAM_PATTERN])):
        errors[UPSTREAM_PATTERN] = f"{UPSTREAM_PATTERN}: {error}"
    return errors


@lru_cache(CACHED_SETS_MAX)
def _pattern_error(pattern: str) -> str:
    try:
        compile_pattern(pattern)
    except PreconditionFailed as error:
        return error.text
    return ""


def selected_members(
    metadata: MetadataMachine, vhost: str, definition: Arguments, name: str
) -> list[SetMember]:
    """How a policy selects the upstream `name`. A set can do so several times, and an invalid policy does not."""
    if policy_errors(definition):
        return []
    set_name, pattern = definition.get(UPSTREAM_SET), definition.get(UPSTREAM_PATTERN)
    if set_name not in (None, ALL_UPSTREAMS):
        stored = metadata.parameters.get(vhost, UPSTREAM_SET, str(set_name))
        return [each for each in _members(stored) if each["upstream"] == name] if stored else []
    is_match = pattern is not None and decode_automaton(compile_pattern(pattern)).matches(name)
    return (
        [{"upstream": name}]
        if is_match or set_name == ALL_UPSTREAMS or definition.get(UPSTREAM) == name
        else []
    )


@lru_cache(CACHED_SETS_MAX)
def _members(stored: Parameter) -> list[SetMember]:
    try:
        return parse_set(stored.vhost, stored.value)
    except ValueError:
        return []
