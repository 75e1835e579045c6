"""Permission patterns: their validation, matching, and the errors for denied access.

A pattern matches anywhere in a name, as in RabbitMQ. Python's `re` can backtrack for hours on a crafted name, so a
pattern with groups or several repetitions is compiled to a DFA (`node/broker/regex/`). The others are left to `re`,
which compiles them faster. Compilation happens on use and never in `apply`: a later release may read a pattern
differently, and replicas must agree.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache
from operator import methodcaller
from typing import Final

from node.broker.regex.automaton import CACHED_PATTERNS_MAX, Automaton, decode_automaton
from node.broker.regex.compiler import PATTERN_SIZE_MAX, compile_pattern
from node.broker.version import Behaviour
from node.errors import AccessRefused, NotAllowed, PreconditionFailed

OLD_PATTERN_SIZE_MAX: Final = 255
"""Characters of a pattern before `Behaviour.RELEASE_0_4`."""

_SYNTAX_NEEDING_DFA: Final = re.compile(r"\(|\\(?![dDwWsS])[0-9A-Za-z]|\{,|\[.*(\[|--|&&|~~|\|\|)", re.DOTALL)
"""Python would be slow with it, or read it in another way than PCRE."""
_LITERAL_PREFIX_PATTERN: Final = re.compile(r"\^((?:[\w :/@-]|\\[-./]|\[\.\]){1,255})(\$|\.\*|)", re.ASCII)
"""A name, or the start of names. Where each of many users has its own pattern, it is mostly such a one."""


def check_pattern(pattern: str) -> None:
    """Raise 406 for a pattern that is invalid, too long or too complex."""
    if not _LITERAL_PREFIX_PATTERN.fullmatch(pattern):
        compile_pattern(pattern)


def check_pattern_sizes(*patterns: str, version: int) -> None:
    """Raise 406 for a pattern that is too long in this version of the behaviour. All replicas agree on this."""
    size_max = PATTERN_SIZE_MAX if version >= Behaviour.RELEASE_0_4 else OLD_PATTERN_SIZE_MAX
    if any(len(pattern) > size_max for pattern in patterns):
        raise PreconditionFailed(f"permission pattern longer than {size_max} characters")


def automaton_of(pattern: str, *, is_caseless: bool = False) -> Automaton:
    """The DFA of a pattern. Raises 406 as `check_pattern` does."""
    table = compile_pattern(pattern, is_caseless=True) if is_caseless else compile_pattern(pattern)
    return decode_automaton(table)


def expand_variables(pattern: str, user: str, vhost: str) -> str:
    """Substitute `{username}` and `{vhost}` in a topic pattern, escaped so that they match literally."""
    return pattern.replace("{username}", re.escape(user)).replace("{vhost}", re.escape(vhost))


def resource_name(kind: str, name: str, vhost: str) -> str:
    return f"{kind} '{name}' in vhost '{vhost}'"


def vhost_access_error(vhost: str, user: str) -> NotAllowed:
    return NotAllowed(f"access to vhost '{vhost}' refused for user '{user}'")


def resource_access_error(kind: str, name: str, vhost: str, user: str) -> AccessRefused:
    resource = resource_name(kind, name or "amq.default", vhost)
    return AccessRefused(f"access to {resource} refused for user '{user}'")


def topic_access_error(routing_key: str, exchange: str, vhost: str, user: str) -> AccessRefused:
    where = f"in exchange '{exchange}' in vhost '{vhost}'"
    return AccessRefused(f"access to topic '{routing_key}' {where} refused for user '{user}'")


def allows(pattern: str, name: str) -> bool:
    """Whether the pattern matches the name. A pattern that does not compile allows nothing."""
    if not pattern:
        return not name  # RabbitMQ takes '' for '^$'
    matches = _matcher(pattern)
    return matches is not None and bool(matches(name))


@lru_cache(CACHED_PATTERNS_MAX)
def _matcher(pattern: str) -> Callable[[str], object] | None:
    if prefix := _LITERAL_PREFIX_PATTERN.fullmatch(pattern):  # needs no compilation
        text = prefix[1].replace("\\", "").replace("[.]", ".")
        return (text, text + "\n").__contains__ if prefix[2] == "$" else methodcaller("startswith", text)
    if not _SYNTAX_NEEDING_DFA.search(pattern) and sum(pattern.count(sign) for sign in "*+?{") <= 1:
        with suppress(re.error):
            return re.compile(pattern, re.ASCII).search
    try:
        return automaton_of(pattern).matches
    except PreconditionFailed:
        return None
