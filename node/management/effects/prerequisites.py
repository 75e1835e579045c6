"""The settings that do nothing without another one."""

from collections.abc import Iterator
from typing import Final

from node.broker.argument_conflicts import find_conflicts
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.policies.definition import FEDERATION_KEYS
from node.broker.metadata.policies.policy import Policy
from node.broker.queue_arguments import NEVER_REACHED_BYTES, Settings, argument_of_policy_key, read_settings
from node.links.federation.upstreams import UPSTREAM, selected_members
from node.management.consequences import Consequence, Effect
from node.management.effects.proposal import ProposedChanges

_RETRY_TYPE: Final = "x-delayed-retry-type"
_RETRY_MIN: Final = "x-delayed-retry-min"
_RETRY_MAX: Final = "x-delayed-retry-max"


def find_missing_upstreams(metadata: MetadataMachine, proposal: ProposedChanges) -> Iterator[Consequence]:
    """Of the keys that change. Not for an import, which may bring the upstreams with it."""
    for vhost, policies in proposal.policies.items():
        upstreams = [each.name for each in metadata.parameters.in_vhost(vhost) if each.component == UPSTREAM]
        for policy in filter(None, policies.values()):
            stored = metadata.policies.get(vhost, policy.name, is_operator=policy.is_operator)
            former = stored.definition if stored is not None else {}
            key = next(
                (key for key in FEDERATION_KEYS if policy.definition.get(key) not in (None, former.get(key))),
                None,
            )
            if key and not any(
                selected_members(metadata, vhost, policy.definition, name) for name in upstreams
            ):
                text = f"{key} has no effect until there is an upstream that it selects"
                yield Consequence("policy", vhost, policy.name, Effect.NO_EFFECT, text)


def find_incomplete_keys(policy: Policy) -> Iterator[Consequence]:
    """For a policy that matches no queue yet, and so can only be judged by itself."""
    arguments = {argument_of_policy_key(key): value for key, value in policy.definition.items()}
    settings = read_settings(arguments)
    conflicts = {conflict.loser: conflict.advice for conflict in find_conflicts(arguments)}
    kind = "operator policy" if policy.is_operator else "policy"
    for name in arguments:
        if reason := conflicts.get(name) or find_missing_prerequisite(name, settings):
            text = f"{name.removeprefix('x-')} has no effect in a queue that has only this policy: {reason}"
            yield Consequence(kind, policy.vhost, policy.name, Effect.NO_EFFECT, text)


def find_missing_prerequisite(name: str, settings: Settings) -> str:
    """Why this argument does nothing among these settings. Empty: it has all that it needs."""
    match name:
        case "x-dead-letter-routing-key" | "x-dead-letter-strategy" if not settings.dead_letters:
            return "it needs dead-letter-exchange"
        case "x-overflow" if settings.length_max < 0 and not 0 <= settings.bytes_max < NEVER_REACHED_BYTES:
            return "it needs max-length or max-length-bytes"
        case "x-retain-acked-bytes" if not settings.retain_acked:
            return "it needs retain-acked"
        case "x-unique-until" if not settings.is_unique:
            return "it needs message-deduplication"
    return _missing_for_retries(name, settings) if name in (_RETRY_TYPE, _RETRY_MIN, _RETRY_MAX) else ""


def _missing_for_retries(name: str, settings: Settings) -> str:
    if settings.retry_type == "disabled":
        if name == _RETRY_MAX and not settings.retry_ms:
            return "it needs delayed-retry-type and delayed-retry-min"
        return "" if name == _RETRY_TYPE else "it needs delayed-retry-type"
    if name != _RETRY_MIN and not settings.retry_ms:
        reason = "it needs a delayed-retry-min above 0, or no retry waits"
        if name == _RETRY_TYPE and settings.retry_type == "returned" and settings.has_unlimited_returns:
            return f"{reason}; only unlimited-returns is on"
        return reason
    if name == _RETRY_MAX and 0 < settings.retry_max_ms < settings.retry_ms:
        # With unlimited returns the maximum wins, as in RabbitMQ.
        return "" if settings.has_unlimited_returns else "it is below delayed-retry-min, which counts instead"
    return ""
