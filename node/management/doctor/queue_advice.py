"""The commands that give queues what the checklist asks for, and leave all other queues as they are."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import chain, count
from typing import Any, Final

from node.broker.argument_tables import encode_table
from node.broker.metadata.audit.facts import is_temporary
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.policies.lookup import PolicyLookup
from node.broker.metadata.records import QueueRecord
from node.command_line import warren_command
from node.errors import AmqpError
from node.management.effects.proposal import proposed_policies
from node.management.effects.remedies import listable, policy_command, policy_for
from node.management.effects.settings import Setting, settings_in_force

DEAD_LETTER_EXCHANGE: Final = "dead-letter-exchange"
DELIVERY_LIMIT: Final = "delivery-limit"
CONSUMER_TIMEOUT: Final = "consumer-timeout"
MAX_AGE: Final = "max-age"
SUGGESTIONS: Final[dict[str, Any]] = {
    DEAD_LETTER_EXCHANGE: "",
    DELIVERY_LIMIT: 20,
    CONSUMER_TIMEOUT: 1_800_000,
    MAX_AGE: "30D",
}
DEAD_LETTER_QUEUE: Final = "dead-letters"
_DEAD_LETTER_BOUND: Final = {"x-max-length-bytes": 1 << 30, "x-overflow": "reject-publish"}
"""Nobody may read that queue. When it is full, further letters wait in their own queues, and raise an alarm."""
_LOSING_KEYS: Final = frozenset(
    {DELIVERY_LIMIT, "message-ttl", "expires", "max-length", "max-length-bytes", "message-deduplication"}
)
"""With one of them, a queue may not keep a dead letter."""


def commands_to_add(
    metadata: MetadataMachine, queues: Sequence[QueueRecord], keys: Sequence[str]
) -> list[str]:
    """For the first of some queues that have the same policy, and lack the same keys. Empty: no command can."""
    commands, values = list[str](), {key: SUGGESTIONS[key] for key in keys}
    with suppress(AmqpError):
        if DEAD_LETTER_EXCHANGE in keys:
            vhost = queues[0].vhost
            target = values["dead-letter-routing-key"] = dead_letter_queue(metadata, vhost)
            if metadata.topology.queue(vhost, target) is None:
                commands += _commands_to_declare(metadata, vhost, target)
        names = [each.name for each in queues[: listable(each.name for each in queues)]]
        # A limit of age deletes at once, and the survey does not know how old the messages are.
        policy = policy_for(queues[0], names, values)
        commands.append(policy_command(policy, is_preview=MAX_AGE in keys))
        if all(commands):
            return commands
    return []


def dead_letter_queue(metadata: MetadataMachine, vhost: str) -> str:
    """The name of a queue that would keep dead letters, or a free one."""
    names = chain([DEAD_LETTER_QUEUE], (f"{DEAD_LETTER_QUEUE}-{number}" for number in count(2)))
    return next(name for name in names if _is_free_or_keeps(metadata.topology.queue(vhost, name)))


def _is_free_or_keeps(record: QueueRecord | None) -> bool:
    """An operator policy would limit any other queue as well."""
    if record is None:
        return True
    if is_temporary(record) or record.settings.is_stream:
        return False
    in_force = settings_in_force(record).in_force
    losing = _LOSING_KEYS & in_force.keys()
    if _refuses(in_force):
        losing -= {"max-length-bytes"}
    return all(in_force[key].source == "operator_policy" for key in losing)


def _refuses(in_force: Mapping[str, Setting]) -> bool:
    """Whether a queue has a size of its own, at which it refuses new messages and keeps the old."""
    size, overflow = in_force.get("max-length-bytes"), in_force.get("overflow")
    if size is None or overflow is None:
        return False
    return size.source != "policy" and overflow.value == "reject-publish"


def _commands_to_declare(metadata: MetadataMachine, vhost: str, name: str) -> list[str]:
    """A policy for other queues must not get hold of the new one, or it would let dead letters expire."""
    lookup = PolicyLookup(proposed_policies(metadata, vhost, {}), "classic", name)
    record = QueueRecord(
        0,
        vhost,
        name,
        0,
        durable=True,
        auto_delete=False,
        table=encode_table(_DEAD_LETTER_BOUND),
        policy_lookup=lookup,
    )
    options = [f"--argument={key}={value}" for key, value in _DEAD_LETTER_BOUND.items()]
    declare = warren_command("queues declare", name, vhost=vhost, options=options)
    if _is_free_or_keeps(record):
        return [declare]
    own = policy_for(record, [name], {CONSUMER_TIMEOUT: SUGGESTIONS[CONSUMER_TIMEOUT]}, inherits=False)
    return [policy_command(own), declare]
