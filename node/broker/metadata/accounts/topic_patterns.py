"""The patterns of topic permissions, with their variables `{username}`, `{vhost}` and `{client_id}`.

A pattern is read once, however many users and client ids it serves.
"""

import re
from functools import lru_cache
from typing import Final, NamedTuple

from node.broker.metadata.accounts.permissions import (
    allows,
    check_pattern,
    expand_variables,
)
from node.broker.metadata.accounts.topic_levels import (
    escape_inner_dots,
    level_key_of,
    level_pattern,
    may_match_longer,
)
from node.broker.regex.automaton import CACHED_PATTERNS_MAX
from node.broker.regex.parser import parse
from node.broker.regex.syntax_tree import PatternError, Tree
from node.broker.regex.template import VARIABLE_PLACEHOLDERS, Template
from node.broker.topics.filter_lists import LIST_PREFIX, FilterListRule, check_list, is_filter_list
from node.broker.topics.names import routing_key_of

ALLOW_ALL: Final = (".*", "^.*", "^.*$")
CLIENT_ID_VARIABLE: Final = "{client_id}"

_USER_VHOST_VARIABLES: Final = ("{username}", "{vhost}")
_USER_VHOST_MARKER = f"[{VARIABLE_PLACEHOLDERS[0]}{VARIABLE_PLACEHOLDERS[1]}]"
_NEEDS_TEXT_EXPANSION: Final = re.compile(
    rf"{_USER_VHOST_MARKER}[*+?{{]|\[{_USER_VHOST_MARKER}|\(\?[a-zA-Z]*i.*{_USER_VHOST_MARKER}", re.DOTALL
)
"""A name means something else there as text than as a variable: before a quantifier, in a class, or without case."""


class PatternRule(NamedTuple):
    """The `TopicRule` of a stored pattern, for one client."""

    pattern: str
    action: str
    user: str
    vhost: str
    client_id: str | None

    @property
    def allows_all(self) -> bool:
        return self.pattern in ALLOW_ALL

    def allows(self, topic: str) -> bool:
        """The pattern must match the topic both as a routing key and by its levels."""
        pattern, action, user, vhost, client_id = self
        if not allows_key(
            pattern, action, routing_key_of(topic), user=user, vhost=vhost, client_id=client_id
        ):
            return False
        if "." not in f"{topic}{user}{vhost}{client_id}":
            return True
        user, vhost, client_id = (
            escape_inner_dots(user),
            escape_inner_dots(vhost),
            client_id and escape_inner_dots(client_id),
        )
        key = level_key_of(topic)
        return allows_key(level_pattern(pattern), action, key, user=user, vhost=vhost, client_id=client_id)

    def may_allow_longer(self, head: str) -> bool:
        tree, client_id = _level_syntax_tree(self.pattern), self.client_id
        own = (
            escape_inner_dots(client_id)
            if client_id and is_client_id_literal(client_id, self.action)
            else None
        )
        values = (escape_inner_dots(self.user), escape_inner_dots(self.vhost), own)
        return tree is not None and may_match_longer(tree, level_key_of(head), values)


def check_topic_pattern(pattern: str, user: str, vhost: str) -> None:
    """Raise 406 for a pattern or a list of filters that is invalid, too long or too complex."""
    if is_filter_list(pattern):
        check_list(pattern)
    else:
        check_pattern(expand_variables(pattern, user, vhost))


def allows_key(
    pattern: str, action: str, routing_key: str, *, user: str, vhost: str, client_id: str | None
) -> bool:
    """Whether the pattern matches the key. Without a client id, as in AMQP, `{client_id}` is ordinary text."""
    if pattern.startswith(LIST_PREFIX):
        return FilterListRule(pattern, user, vhost, client_id).allows_key(action, routing_key)
    has_id = client_id is not None and CLIENT_ID_VARIABLE in pattern
    values = (
        user,
        vhost,
        client_id if has_id and client_id and is_client_id_literal(client_id, action) else None,
    )
    template = _read_template(pattern, has_id)
    is_allowed = template.matches(routing_key, values) if template is not None else None
    if is_allowed is not None:
        return is_allowed
    expanded = expand_variables(pattern, user, vhost)
    if not has_id:
        return allows(expanded, routing_key)
    # The client chooses its id, so that never becomes part of a pattern's text.
    template = _read_template(expanded, has_id) if expanded != pattern else None
    return template is not None and bool(template.matches(routing_key, values))


def is_client_id_literal(client_id: str, action: str) -> bool:
    """Whether the id means only itself in a key. To `read`, the id `*` would subscribe to the topics of all ids."""
    if action != "read" or ("*" not in client_id and "#" not in client_id):
        return True
    return not any(word in ("*", "#") for word in client_id.split("."))


@lru_cache(CACHED_PATTERNS_MAX)
def _read_template(pattern: str, has_id: bool) -> Template | None:
    """None if the pattern has no variable, or a `Template` cannot match it."""
    if any(variable in pattern for variable in VARIABLE_PLACEHOLDERS):
        return None
    marked = _mark_variables(pattern, has_id=has_id)
    if marked == pattern or _NEEDS_TEXT_EXPANSION.search(marked):
        return None
    try:
        return Template(marked)
    except PatternError:
        return None


@lru_cache(CACHED_PATTERNS_MAX)
def _level_syntax_tree(pattern: str) -> Tree | None:
    """None if the pattern allows no topic."""
    try:
        return parse(_mark_variables(level_pattern(pattern), has_id=True)) if pattern else None
    except PatternError:
        return None


def _mark_variables(pattern: str, *, has_id: bool) -> str:
    for name, variable in zip(
        (*_USER_VHOST_VARIABLES, CLIENT_ID_VARIABLE) if has_id else _USER_VHOST_VARIABLES,
        VARIABLE_PLACEHOLDERS,
        strict=False,
    ):
        pattern = pattern.replace(name, variable)
    return pattern
