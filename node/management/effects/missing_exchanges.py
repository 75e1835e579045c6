"""Warns of a setting that newly names an exchange which does not exist.

That is allowed, since the exchange may come later. But more often the name is misspelt.
"""

from collections.abc import Iterator
from typing import Final

from node.broker.argument_tables import Arguments
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.policies.definition import ALTERNATE
from node.management.consequences import Consequence, Effect
from node.management.effects.proposal import ProposedChanges

_DEAD_LETTERS: Final = (Effect.STRANDS_DEAD_LETTERS, "dead letters reach no queue")
_UNROUTABLE: Final = (Effect.DROPS_MESSAGES, "unroutable messages reach no queue")
_ARGUMENTS_BY_KIND: Final = {
    "policy": {"dead-letter-exchange": _DEAD_LETTERS, ALTERNATE: _UNROUTABLE},
    "queue": {"x-dead-letter-exchange": _DEAD_LETTERS},
    "exchange": {ALTERNATE: _UNROUTABLE},
}


def missing_in_proposal(metadata: MetadataMachine, proposal: ProposedChanges) -> Iterator[Consequence]:
    """A policy counts also if it applies to nothing yet."""
    if proposal.may_add_routes:
        return
    for queue in proposal.online:
        yield from missing_in_arguments(metadata, "queue", queue.vhost, queue.name, proposal.updates)
    for vhost, policies in proposal.policies.items():
        for policy in filter(None, policies.values()):
            stored = metadata.policies.get(vhost, policy.name, is_operator=policy.is_operator)
            former = stored.definition if stored is not None else {}
            changed = {key: value for key, value in policy.definition.items() if former.get(key) != value}
            yield from missing_in_arguments(metadata, "policy", vhost, policy.name, changed)


def missing_in_arguments(
    metadata: MetadataMachine, kind: str, vhost: str, name: str, arguments: Arguments
) -> Iterator[Consequence]:
    """Of what a policy, a queue or an exchange is given."""
    for key, (effect, result) in _ARGUMENTS_BY_KIND[kind].items():
        target = arguments.get(key)
        if target and isinstance(target, str) and metadata.topology.exchange(vhost, target) is None:
            reason = f"{key}: there is no exchange {target!r}, so {result} until it is declared"
            yield Consequence(kind, vhost, name, effect, reason)
