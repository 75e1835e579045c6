"""A topic permission that is a list of MQTT filters: `(*MQTT) !home/safe/# home/# phones/{username}/+`.

The first filter that matches a topic decides, and `!` makes it forbid. No regular expression can say the same, since a
routing key does not tell `a.b` from `a/b`. The prefix is invalid as one, so earlier releases allow nothing by a list.
"""

import re
from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Final, NamedTuple
from urllib.parse import quote, unquote

from node.broker.regex.automaton import CACHED_PATTERNS_MAX
from node.broker.topics.filter_trie import FilterTrie
from node.broker.topics.names import has_wildcards, is_valid_filter, matches, topic_of
from node.errors import PreconditionFailed

LIST_PREFIX: Final = "(*MQTT)"
LIST_SIZE_MAX: Final = 65_536
"""Characters of a list."""

_VARIABLE: Final = re.compile(r"\{(username|vhost|client_id)\}")
_NEEDS_ESCAPING: Final = re.compile(r"[\s%{]|^!")


class FilterEntry(NamedTuple):
    """A filter of a list. `parts` are its text and the names of its variables in turn, with text at both ends."""

    is_allowed: bool
    parts: tuple[str, ...]

    def __str__(self) -> str:
        parts = [
            f"{{{part}}}" if at % 2 else _NEEDS_ESCAPING.sub(lambda found: quote(found[0]), part)
            for at, part in enumerate(self.parts)
        ]
        return "!" * (not self.is_allowed) + "".join(parts)


class _Parsed(NamedTuple):
    entries: list[FilterEntry]
    fixed: FilterTrie[int, None]  # the positions of the entries without a variable
    variable: list[int]  # those of the others


def is_filter_list(pattern: str) -> bool:
    return pattern.startswith(LIST_PREFIX)


def format_list(entries: Iterable[FilterEntry]) -> str:
    return " ".join([LIST_PREFIX, *map(str, entries)])


def check_list(pattern: str) -> None:
    """Raise 406 for a list that is too long, or has something else than filters."""
    if len(pattern) > LIST_SIZE_MAX:
        raise PreconditionFailed(f"list of topic filters longer than {LIST_SIZE_MAX} characters")
    for entry in _parse_entries(pattern):
        if not _is_valid(entry):
            raise PreconditionFailed(
                f"{str(entry)[:100]!r} is no topic filter: + and # stand for whole levels, and # comes last"
            )


class FilterListRule:
    """The `TopicRule` of a list, for one client. Without a client id, filters with that variable match nothing.

    A value is never more than a part of one level: with a slash, it can only forbid. For a client whose name or id has
    a wildcard, the list ends at its first variable.
    """

    __slots__ = ("_end", "_parsed", "_variable_values")
    allows_all = False  # `#` leaves out the topics that begin with `$`

    def __init__(self, pattern: str, user: str, vhost: str, client_id: str | None) -> None:
        self._parsed = parsed = _parse(pattern)
        self._variable_values = {"username": user, "vhost": vhost, "client_id": client_id}
        is_cut = parsed.variable and has_wildcards(f"{user}{client_id}")
        self._end = parsed.variable[0] if is_cut else len(parsed.entries)

    def allows(self, topic: str) -> bool:
        entries, fixed, variable = self._parsed
        first = min([self._end, *[at for found in fixed.matching(topic) for at in found]])
        for at in variable:
            if at >= first:
                break
            if (topic_filter := self._substitute_variables(entries[at])) and matches(topic_filter, topic):
                return entries[at].is_allowed
        return first < self._end and entries[first].is_allowed

    def allows_key(self, action: str, routing_key: str) -> bool:
        """Over AMQP. A binding with a wildcard could bring any topic that the list forbids."""
        is_wildcard = action == "read" and not {"*", "#"}.isdisjoint(routing_key.split("."))
        return not is_wildcard and self.allows(topic_of(routing_key))

    def may_allow_longer(self, head: str) -> bool:
        depth = head.count("/")
        start = head.rpartition("/")[0]
        for entry in self._parsed.entries[: self._end]:
            if entry.is_allowed and (topic_filter := self._substitute_variables(entry)):
                levels = topic_filter.split("/")
                is_deep = len(levels) > depth or levels[-1] == "#"
                if is_deep and (not depth or matches("/".join(levels[:depth]), start)):
                    return True
        return False

    def _substitute_variables(self, entry: FilterEntry) -> str:
        """Empty if the entry matches nothing for this client."""
        parts = list(entry.parts)
        for at in range(1, len(parts), 2):
            value = self._variable_values[parts[at]]
            if not value or (entry.is_allowed and ("/" in value or has_wildcards(value))):
                return ""
            parts[at] = value
        text = "".join(parts)
        return "" if entry.is_allowed and text.startswith("$") and not parts[0] else text


@lru_cache(CACHED_PATTERNS_MAX)
def _parse(pattern: str) -> _Parsed:
    """An invalid list allows nothing."""
    entries = list(_parse_entries(pattern))
    parsed = _Parsed(entries if all(map(_is_valid, entries)) else [], FilterTrie(), [])
    for at, entry in enumerate(parsed.entries):
        if len(entry.parts) > 1:
            parsed.variable.append(at)
        else:
            parsed.fixed.add(entry.parts[0], at, None)
    return parsed


def _parse_entries(pattern: str) -> Iterator[FilterEntry]:
    for word in pattern.removeprefix(LIST_PREFIX).split():
        parts = _VARIABLE.split(word.removeprefix("!"))
        yield FilterEntry(not word.startswith("!"), tuple(map(unquote, parts)))


def _is_valid(entry: FilterEntry) -> bool:
    return is_valid_filter("".join(entry.parts))
