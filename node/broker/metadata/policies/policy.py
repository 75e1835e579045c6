"""A policy: which queues and exchanges it matches, and which of several matching policies wins."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import compress, repeat
from operator import attrgetter, contains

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
_RANK = attrgetter("rank")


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

    Attributes:
        required_text: a name without it does not match, so the automaton need not run.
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
    required_text: str = field(init=False, compare=False, repr=False)

    def __post_init__(self) -> None:
        text = decode_automaton(self.automaton).required_text() if self.automaton else ""
        object.__setattr__(self, "required_text", text)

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
        is_candidate = self.required_text in name and kind in APPLY_TO.get(self.apply_to, ())
        return is_candidate and decode_automaton(self.automaton).matches(name)

    @property
    def rank(self) -> tuple[int, int]:
        """Of two matching policies, the one with the lower rank wins."""
        return -self.priority, self.uid


class Ranking:
    """Policies by rank. To search them takes a step of Python only for those whose `required_text` a name has."""

    __slots__ = ("_policies", "_texts")

    def __init__(self, policies: Iterable[Policy] = ()) -> None:
        self._policies = sorted(policies, key=_RANK)
        self._texts = [policy.required_text for policy in self._policies]

    def __len__(self) -> int:
        return len(self._policies)

    def __iter__(self) -> Iterator[Policy]:
        return iter(self._policies)

    def add(self, policy: Policy) -> None:
        at = bisect_right(self._policies, policy.rank, key=_RANK)
        self._policies.insert(at, policy)
        self._texts.insert(at, policy.required_text)

    def remove(self, policy: Policy) -> None:
        at = bisect_left(self._policies, policy.rank, key=_RANK)
        assert self._policies[at] is policy, "no two stored policies have the same rank"
        del self._policies[at], self._texts[at]

    def candidates(self, name: str) -> Iterator[Policy]:
        """By rank, all that match a name, and maybe others."""
        return compress(self._policies, map(contains, repeat(name), self._texts))

    def first_applying(self, kind: str, name: str) -> Policy | None:
        for policy in self.candidates(name):
            if policy.applies_to(kind, name):
                return policy
        return None
