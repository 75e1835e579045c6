"""A policy: which queues and exchanges it matches, and which of several matching policies wins."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from node.broker.argument_tables import Arguments, decode_table
from node.broker.queue_arguments import COLOCATE, REFUSED_BY_STREAMS, argument_of_policy_key
from node.broker.regex.automaton import decode_automaton
from node.errors import PreconditionFailed

APPLY_TO = {
    "all": ("classic", "quorum", "stream", "exchange"),
    "queues": ("classic", "quorum", "stream"),
    "classic_queues": ("classic",),
    "quorum_queues": ("quorum",),
    "streams": ("stream",),
    "exchanges": ("exchange",),
}
"""RabbitMQ's values of `apply-to`, and the kinds of entities that each covers."""


def check_apply_to(apply_to: str) -> None:
    if apply_to not in APPLY_TO:
        choices = ", ".join(APPLY_TO)
        raise PreconditionFailed(
            f"Validation failed\n\napply-to '{apply_to}' unrecognised; there are {choices}\n"
        )


@dataclass(slots=True, frozen=True)
class Policy:
    """A policy, or an operator policy.

    Args:
        uid: rises with the order of creation.
        is_operator: it caps what arguments and policies set.
        pattern: as it was written.
        automaton: the compiled pattern, see node/broker/regex/automaton.py.
        apply_to: a key of `APPLY_TO`.
        priority: the highest wins; among equals the oldest.
        table: the definition, encoded (`argument_tables`).
    """

    uid: int
    is_operator: bool
    vhost: str
    name: str
    pattern: str
    automaton: bytes = field(repr=False)
    apply_to: str
    priority: int
    table: bytes

    @property
    def definition(self) -> Arguments:
        """The settings, by RabbitMQ's keys."""
        return decode_table(self.table)

    @property
    def colocates(self) -> bool:
        return COLOCATE.removeprefix("x-") in self.definition

    @property
    def keys_refused_by_streams(self) -> list[str]:
        return [key for key in self.definition if argument_of_policy_key(key) in REFUSED_BY_STREAMS]

    def applies_to(self, kind: str, name: str) -> bool:
        """Args: kind: classic, quorum, stream or exchange."""
        if kind == "stream" and self.keys_refused_by_streams:
            return False  # as in RabbitMQ: it is meant for other queues, and its limit of bytes would cut a stream
        return self.matches(kind, name)

    def matches(self, kind: str, name: str) -> bool:
        """By its pattern and `apply_to` alone."""
        return kind in APPLY_TO.get(self.apply_to, ()) and decode_automaton(self.automaton).matches(name)

    @property
    def rank(self) -> tuple[int, int]:
        """Of two matching policies, the one with the lower rank wins."""
        return -self.priority, self.uid


def by_rank(policies: Iterable[Policy]) -> tuple[Policy, ...]:
    return tuple(sorted(policies, key=lambda policy: policy.rank))


def first_matching(policies: Iterable[Policy], kind: str, name: str) -> Policy | None:
    """Args: policies: sorted by rank."""
    return next((policy for policy in policies if policy.applies_to(kind, name)), None)
