"""Mosquitto's `acl_file`, and the lists of filters that decide as it does.

Mosquitto asks the user's own `topic` lines first, and then the `pattern` lines, which are for everybody. In each of the
two, `deny` goes first, wherever it stands. Topics before the first `user` are for clients without a name.
"""

import re
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from node.broker.topics.filter_lists import FilterEntry, format_list
from node.broker.topics.names import is_valid_filter
from node.cli.mosquitto.password_file import BLANKS
from node.config.textfile import TextError

_ACCESS: Final = ("read", "write", "readwrite", "deny")
_VARIABLES: Final = {"%u": "username", "%c": "client_id"}
_NEVER_GRANTED: Final = re.compile(r"\$share|\$SYS[^/]")
"""Mosquitto lets nobody publish to such topics, whatever the file says."""
_WILDCARD_CLIENT_GUARD: Final = FilterEntry(False, ("$none/", "client_id", ""))
"""It matches nothing that is allowed, but ends the list for a client whose name or id has a wildcard."""


class Rule(NamedTuple):
    """`parts` are those of an `FilterEntry`."""

    access: str
    parts: tuple[str, ...]


@dataclass(slots=True)
class Acl:
    """`topics` are by user. None is the client without a name."""

    topics: dict[str | None, list[Rule]] = field(default_factory=dict)
    patterns: list[Rule] = field(default_factory=list)

    @property
    def users(self) -> list[str]:
        return [user for user in self.topics if user is not None]

    def filter_list(self, user: str | None, action: str) -> str:
        """What the user may `read` or `write`."""
        own = _entries(self.topics.get(user, []), action)
        patterns = [rule for rule in self.patterns if user is not None or "username" not in rule.parts[1::2]]
        common = _entries(patterns, action)
        first_allowed = next((at for at, entry in enumerate(common) if entry.is_allowed), None)
        if first_allowed is not None and all(len(entry.parts) == 1 for entry in common[: first_allowed + 1]):
            common.insert(0, _WILDCARD_CLIENT_GUARD)  # Mosquitto gives such a client no pattern at all
        entries = list(dict.fromkeys([*own, *common]))
        while entries and not entries[-1].is_allowed:
            entries.pop()
        return format_list(entries)


def _entries(rules: list[Rule], action: str) -> list[FilterEntry]:
    rules = [rule for rule in rules if not _NEVER_GRANTED.match(rule.parts[0])]
    denied = [FilterEntry(False, rule.parts) for rule in rules if rule.access == "deny"]
    allowed = [FilterEntry(True, rule.parts) for rule in rules if action in rule.access]
    return denied + sorted(allowed, key=lambda entry: len(entry.parts) == 1)


def parse_acl(text: str, name: str) -> Acl:
    """Raises TextError for a line that is not understood: without it, the others might grant too much."""
    acl = Acl()
    user: str | None = None
    for number, raw in enumerate(text.split("\n"), 1):
        line = raw.strip(BLANKS)
        if not line or line.startswith("#"):
            continue
        keyword, _, rest = line.partition(" ")
        rest = rest.strip(BLANKS)
        try:
            if keyword == "user" and rest:
                user = rest
                acl.topics.setdefault(user, [])
            elif keyword == "topic" and rest:
                acl.topics.setdefault(user, []).append(_parse_rule(rest, is_pattern=False))
            elif keyword == "pattern" and rest:
                acl.patterns.append(_parse_rule(rest, is_pattern=True))
            else:
                raise ValueError("write user, topic or pattern, then a space and its value")
        except ValueError as error:
            hidden = [f" (the line has U+{ord(each):04X})" for each in line if not each.isprintable()]
            raise TextError(f"{name}, line {number}: {error}{''.join(hidden[:1])}") from None
    return acl


def _parse_rule(text: str, *, is_pattern: bool) -> Rule:
    access, space, topic = text.partition(" ")
    access, topic = (access, topic.strip(BLANKS)) if space else ("readwrite", text)
    if "\t" in access + topic:
        raise ValueError("Mosquitto takes the tab for a part of the topic: write a space")
    if access not in _ACCESS:
        raise ValueError(f"{access[:100]!r} is none of {', '.join(_ACCESS)}")
    if not is_valid_filter(f"/{topic}"):  # `$share/#` is an ordinary filter here
        raise ValueError(f"{topic[:100]!r} is no topic filter; a comment needs a line of its own")
    parts = re.split("(%[uc])", topic) if is_pattern else [topic]
    parts[1::2] = [_VARIABLES[each] for each in parts[1::2]]
    return Rule(access, tuple(parts))
