"""The patterns of topic permissions, with their variables `{username}`, `{vhost}` and `{client_id}`.

A pattern is read once, however many users and client ids it serves.
"""

import re
from functools import lru_cache
from typing import Final

from node.broker.metadata.accounts.permissions import allows, expand_variables
from node.broker.regex.automaton import TABLES_KEPT_MAX
from node.broker.regex.syntax_tree import PatternError
from node.broker.regex.template import VARIABLES, Template

CLIENT_ID: Final = "{client_id}"

_NAMES: Final = ("{username}", "{vhost}")
_NAME = f"[{VARIABLES[0]}{VARIABLES[1]}]"
_NEEDS_TEXT: Final = re.compile(rf"{_NAME}[*+?{{]|\[{_NAME}|\(\?[a-zA-Z]*i.*{_NAME}", re.DOTALL)
"""A name means something else there as text than as a variable: before a quantifier, in a class, or without case."""


def allows_key(
    pattern: str, action: str, routing_key: str, *, user: str, vhost: str, client_id: str | None
) -> bool:
    """Whether the pattern matches the key. Without a client id, as in AMQP, `{client_id}` is ordinary text."""
    has_id = client_id is not None and CLIENT_ID in pattern
    values = (user, vhost, client_id if has_id and client_id and is_literal(client_id, action) else None)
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


def is_literal(client_id: str, action: str) -> bool:
    """Whether the id means only itself in a key. To `read`, the id `*` would subscribe to the topics of all ids."""
    if action != "read" or ("*" not in client_id and "#" not in client_id):
        return True
    return not any(word in ("*", "#") for word in client_id.split("."))


@lru_cache(TABLES_KEPT_MAX)
def _read_template(pattern: str, has_id: bool) -> Template | None:
    """None if the pattern has no variable, or a `Template` cannot match it."""
    if any(variable in pattern for variable in VARIABLES):
        return None
    marked = pattern
    for name, variable in zip((*_NAMES, CLIENT_ID) if has_id else _NAMES, VARIABLES, strict=False):
        marked = marked.replace(name, variable)
    if marked == pattern or _NEEDS_TEXT.search(marked):
        return None
    try:
        return Template(marked)
    except PatternError:
        return None
