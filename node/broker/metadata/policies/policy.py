"""A policy: for which queues and exchanges it is, and which of several counts."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from node.broker.argument_tables import Arguments, decode_table
from node.broker.regex.automaton import decode_automaton
from node.errors import PreconditionFailed

APPLY_TO = {
    "all": ("classic", "quorum", "exchange"),
    "queues": ("classic", "quorum"),
    "classic_queues": ("classic",),
    "quorum_queues": ("quorum",),
    "streams": (),
    "exchanges": ("exchange",),
}
"""RabbitMQ's words, and the things that each means here."""


def check_apply_to(apply_to: str) -> None:
    """Raise 406 for what is none of these words."""
    if apply_to not in APPLY_TO:
        known = ", ".join(APPLY_TO)
        raise PreconditionFailed(
            f"Validation failed\n\napply-to '{apply_to}' unrecognised; there are {known}\n"
        )


@dataclass(slots=True, frozen=True)
class Policy:
    """A policy, or an operator policy.

    Args:
        uid: rises with the order of creation.
        is_operator: it bounds what others have set.
        pattern: as it was written.
        automaton: the same as a table, see node/broker/regex/automaton.py.
        apply_to: a key of `APPLY_TO`.
        priority: of several policies for one queue, the one with the highest counts; then the oldest.
        table: the definition, encoded (values.py).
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

    def applies_to(self, kind: str, name: str) -> bool:
        """Whether it is for this thing. Args: kind: classic, quorum or exchange."""
        return kind in APPLY_TO.get(self.apply_to, ()) and decode_automaton(self.automaton).matches(name)

    @property
    def rank(self) -> tuple[int, int]:
        """Of two policies for one thing, the one with the lower rank counts."""
        return -self.priority, self.uid


def in_order(policies: Iterable[Policy]) -> tuple[Policy, ...]:
    """The one that counts first comes first."""
    return tuple(sorted(policies, key=lambda policy: policy.rank))


def first_for(policies: Iterable[Policy], kind: str, name: str) -> Policy | None:
    """The policy that counts for this thing. Args: policies: in order."""
    return next((policy for policy in policies if policy.applies_to(kind, name)), None)
