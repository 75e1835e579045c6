"""The notes of an export: what RabbitMQ 4.2 would reject or ignore. The export itself stays complete, for Warren."""

from collections.abc import Iterator
from functools import partial

from node.broker.metadata.accounts.limits import PUBLISH_RATE, STORED_BYTES
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import QueueRecord, Scope
from node.broker.queue_arguments import DEDUPLICATION_ARGUMENT, QUEUE_ARGUMENTS
from node.links.shovel.settings import RABBITMQ_4_3_KEYS, WARREN_ONLY_KEYS
from node.system.cooperative import filter_cooperatively

_WARREN_ONLY_SETTINGS = tuple(name.removeprefix("x-") for name, row in QUEUE_ARGUMENTS.items() if row.since)
_REFUSED_KEY_PREFIXES = (
    *_WARREN_ONLY_SETTINGS,
    "ha-",
    "delayed-retry-",
    "consumer-disconnected-timeout",
    "quorum-target-group-size",
)
"""Prefixes of the policy keys that RabbitMQ 4.2 rejects with any plugins: Warren's own, and those of other releases."""
_WARREN_ONLY_LIMITS = (PUBLISH_RATE, STORED_BYTES)
REFUSED_TEXT = "RabbitMQ 4.2 refuses this file unless you remove"


def refused_by_rabbitmq(metadata: MetadataMachine, vhost: str | None) -> Iterator[str]:
    """One note for each policy, parameter or set of limits that RabbitMQ rejects. Args: vhost: None for all."""
    for name in metadata.vhosts.names() if vhost is None else (vhost,):
        for policy in metadata.policies.in_vhost(name, is_operator=False):
            if keys := [key for key in policy.definition if key.startswith(_REFUSED_KEY_PREFIXES)]:
                yield f"{REFUSED_TEXT} {', '.join(keys)} from the policy {policy.name!r} in the vhost {name!r}"
            if DEDUPLICATION_ARGUMENT in policy.definition:
                yield f"RabbitMQ needs its deduplication plugin for the policy {policy.name!r} in the vhost {name!r}"
        for policy in metadata.policies.in_vhost(name, is_operator=True):
            if keys := [key for key in policy.definition if key.startswith(_REFUSED_KEY_PREFIXES)]:
                yield f"{REFUSED_TEXT} {', '.join(keys)} from the operator policy {policy.name!r} in the vhost {name!r}"
        yield from _parameter_notes(metadata, name)
        yield from _limit_notes(metadata, Scope.VHOST, name)
    for user in metadata.accounts.users() if vhost is None else ():
        yield from _limit_notes(metadata, Scope.USER, user.name)


async def ignored_by_rabbitmq(metadata: MetadataMachine, vhost: str | None) -> list[str]:
    """One note for each of Warren's own arguments that a queue has."""
    notes, names = [], {f"x-{key}" for key in _WARREN_ONLY_SETTINGS}
    having = await filter_cooperatively(
        lambda each: not names.isdisjoint(each.arguments), metadata.topology.queues(vhost)
    )
    for key in _WARREN_ONLY_SETTINGS:
        if queues := await filter_cooperatively(partial(_has_argument, f"x-{key}"), having):
            more = f" and {len(queues) - 1} more" if queues[1:] else ""
            unless = (
                ", except on classic queues with its deduplication plugin"
                if f"x-{key}" == DEDUPLICATION_ARGUMENT
                else ""
            )
            notes.append(
                f"RabbitMQ 4.2 takes x-{key} without effect{unless}: see the queue {queues[0].name!r}{more}"
            )
    return notes


def _has_argument(argument: str, queue: QueueRecord) -> bool:
    return argument in queue.arguments and not queue.exclusive


def _parameter_notes(metadata: MetadataMachine, vhost: str) -> Iterator[str]:
    for each in metadata.parameters.in_vhost(vhost):
        if each.component == "mqtt-bridge":
            yield f"{REFUSED_TEXT} the MQTT bridge {each.name!r} in the vhost {vhost!r}"
        elif each.component == "shovel" and (
            keys := [key for key in WARREN_ONLY_KEYS + RABBITMQ_4_3_KEYS if f'"{key}":' in each.text]
        ):
            yield f"{REFUSED_TEXT} {', '.join(keys)} from the shovel {each.name!r} in the vhost {vhost!r}"


def _limit_notes(metadata: MetadataMachine, scope: Scope, name: str) -> Iterator[str]:
    if keys := [key for key in metadata.limits.of(scope, name) if key in _WARREN_ONLY_LIMITS]:
        yield f"{REFUSED_TEXT} {', '.join(keys)} from the limits of the {scope.value} {name!r}"
