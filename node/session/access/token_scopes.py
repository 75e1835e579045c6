"""What a token allows (OAuth 2): the permissions of one connection, which no node stores.

The scopes of a token are written as for RabbitMQ: `configure:VHOST/NAME`, `write:VHOST/NAME/KEY`, `tag:TAG`. In a
name or a key, a star stands for any text, and other special characters are URL-encoded. `{vhost}` stands for the
vhost that is used, and `{sub}` for the text of the claim `sub`. Such a text is never a pattern, whatever is in it.
In a key, `{client_id}` stands for the id that a client has named, unless the token has a claim of that name.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Final, NamedTuple
from urllib.parse import quote, unquote_plus

from node.broker.metadata.accounts.permissions import (
    resource_access_error,
    topic_access_error,
    vhost_access_error,
)
from node.broker.metadata.accounts.topic_levels import (
    ANY_DOT,
    INNER_DOT,
    escape_inner_dots,
    forbid_adjacent_inner_dots,
    level_key_of,
)
from node.broker.metadata.accounts.topic_patterns import CLIENT_ID_VARIABLE, is_client_id_literal
from node.broker.topics.names import routing_key_of
from node.errors import AccessRefused, NotAllowed
from node.session.access.remote_grant import RemoteGrant

ACTIONS: Final = ("configure", "write", "read")
_JWT_PATTERN = re.compile(r"e[w-z0-9_-][\w-]*\.[\w-]+\.[\w-]*", re.ASCII)
"""Three parts in base64, and the first one begins as a JSON object does."""
_VARIABLE = re.compile(r"\{([^{}.*]+)\}|[{}]")
_EXPANDED_VALUE_PATTERN: Final = re.compile(r"\{=([^{}]*)\}")
_VHOST_PLACEHOLDER: Final = "{vhost}"
VARIABLE_CHARS_MAX: Final = 255
"""No name is longer, so a longer claim could match nothing."""

Wildcard = tuple[str, ...]
"""The texts between the stars of a pattern. A single one is the whole name."""

CACHED_PATTERNS_MAX: Final = 1024

_VARIABLE_OR_LITERAL: Final = re.compile(r"\{[^{}]*\}|[^{}]+")


class _Piece(NamedTuple):
    """Some characters of a level key, or a variable's. Without a text it is a dot of either kind."""

    text: str
    is_variable: bool = False

    @property
    def source(self) -> str:
        if self.is_variable:
            return forbid_adjacent_inner_dots(re.escape(self.text))
        return re.escape(self.text) or ANY_DOT


def is_token(password: str) -> bool:
    """Whether a password has the form of a signed token. Its signature is not checked."""
    return _JWT_PATTERN.fullmatch(password) is not None


class TokenScope(NamedTuple):
    """One scope. Without a `routing_key` it allows no routing key of a topic exchange.

    `key_template` is the key as it was written, with `{=TEXT}` for each variable but `{client_id}`.
    """

    action: str
    vhost: Wildcard
    name: Wildcard
    routing_key: Wildcard | None
    key_template: str = ""

    def key_for(self, client_id: str | None) -> Wildcard | None:
        """The routing keys that the scope allows to this client."""
        if client_id is None or CLIENT_ID_VARIABLE not in self.key_template:
            return self.routing_key
        if not client_id or not is_client_id_literal(client_id, self.action):
            return None
        parts = _EXPANDED_VALUE_PATTERN.sub(r"\1", self.key_template).split("*")
        return tuple([client_id.join(map(unquote_plus, part.split(CLIENT_ID_VARIABLE))) for part in parts])


class ScopeRule(NamedTuple):
    """The `TopicRule` of a scope, for one client. `key` is what `TokenScope.key_for` gives it."""

    key: Wildcard
    template: str
    client_id: str | None

    @property
    def allows_all(self) -> bool:
        return self.key == ("", "")

    def allows(self, topic: str) -> bool:
        """The scope must match the topic both as a routing key and by its levels."""
        if not matches(self.key, routing_key_of(topic)):
            return False
        is_plain = "." not in f"{topic}{self.client_id}{_EXPANDED_VALUE_PATTERN.findall(self.template)}"
        return is_plain or matches_levels(self.template, self.client_id, level_key_of(topic))

    def may_allow_longer(self, head: str) -> bool:
        return may_match_longer(self.template, self.client_id, level_key_of(head))


@dataclass(slots=True, frozen=True)
class Grant:
    """Everything that a token allows.

    Args:
        allowed: the scopes that are permissions.
        tags: what the user may do beside publishing and consuming.
        ends_s: when the token expires, in seconds since the epoch.
        templates: the permissions with `{vhost}`, as scopes without their prefix.
        subject: the claim `sub`. It distinguishes people even where they have the same user name.
    """

    allowed: tuple[TokenScope, ...]
    tags: tuple[str, ...]
    ends_s: int
    templates: tuple[str, ...] = ()
    subject: str = ""

    @property
    def is_empty(self) -> bool:
        return not (self.allowed or self.templates or self.tags)

    def may_enter(self, vhost: str) -> bool:
        """Whether there is a permission for anything in the vhost."""
        return any(matches(each.vhost, vhost) for each in self._scopes_for_vhost(vhost))

    def check_vhost(self, user: str, vhost: str, now_ms: int) -> NotAllowed | None:
        """530 where connection.open must be refused."""
        expiry = self._expired_suffix(now_ms)
        if self.may_enter(vhost) and not expiry:
            return None
        return NotAllowed(vhost_access_error(vhost, user).text + expiry)

    def check_access(
        self, user: str, vhost: str, action: str, kind: str, name: str, *, now_ms: int
    ) -> AccessRefused | None:
        """403 where the user may not do that; like `Accounts.check_access`."""
        expiry = self._expired_suffix(now_ms)
        if self._matching_scopes(action, vhost, name or "amq.default") and not expiry:
            return None
        return AccessRefused(resource_access_error(kind, name, vhost, user).text + expiry)

    def check_topic(
        self,
        user: str,
        vhost: str,
        action: str,
        exchange: str,
        routing_keys: Iterable[str],
        *,
        now_ms: int,
        client_id: str | None = None,
    ) -> AccessRefused | None:
        """403 where the user may not use one of the routing keys at a topic exchange."""
        expiry = self._expired_suffix(now_ms)
        keys = [each.key_for(client_id) for each in self._matching_scopes(action, vhost, exchange)]
        patterns = [key for key in keys if key is not None]
        for key in routing_keys:
            if expiry or not any(matches(pattern, key) for pattern in patterns):
                return AccessRefused(topic_access_error(key, exchange, vhost, user).text + expiry)
        return None

    def topic_rules(self, vhost: str, action: str, exchange: str, client_id: str | None) -> list[ScopeRule]:
        """Also if the token has expired."""
        keys = [
            (each.key_for(client_id), each.key_template)
            for each in self._matching_scopes(action, vhost, exchange)
        ]
        return [ScopeRule(key, template, client_id) for key, template in keys if key is not None]

    def pattern(self, action: str, vhost: str) -> str:
        """The names for which the action is allowed, written like the pattern of a stored permission."""
        scopes = [each for each in self._scopes_for_vhost(vhost) if each.action == action]
        names = [".*".join(map(re.escape, each.name)) for each in scopes if matches(each.vhost, vhost)]
        return ".*" if ".*" in names else "|".join([f"^{name}$" for name in names])

    def _matching_scopes(self, action: str, vhost: str, name: str) -> list[TokenScope]:
        return [
            each
            for each in self._scopes_for_vhost(vhost)
            if each.action == action and matches(each.vhost, vhost) and matches(each.name, name)
        ]

    def _scopes_for_vhost(self, vhost: str) -> tuple[TokenScope, ...]:
        if not self.templates:
            return self.allowed
        text = "{=" + quote(vhost, safe="", errors="surrogatepass") + "}"
        return (
            *self.allowed,
            *[_read_permission(each.replace(_VHOST_PLACEHOLDER, text)) for each in self.templates],
        )

    def _expired_suffix(self, now_ms: int) -> str:
        """RabbitMQ's suffix for the error text if the token has expired; "" while it is valid."""
        now_s = now_ms // 1000
        if now_s < self.ends_s:
            return ""
        reason = f"Provided JWT token has expired at timestamp {self.ends_s} (validated at {now_s})"
        return f', backend rabbit_auth_backend_oauth2 returned an error: "{reason}"'


class Identity(NamedTuple):
    """Who has logged in.

    Args:
        grant: what the token or a server allows; None: the metadata has the permissions and tags of the user.
        tags: those that the login adds to the stored ones.
    """

    user: str
    grant: Grant | RemoteGrant | None = None
    tags: tuple[str, ...] = ()


class TryLater(str):
    """The reason for a refused login whose credentials were not checked. The client may be right, and should retry."""

    __slots__ = ()


def read_scopes(
    scopes: Iterable[str], prefix: str, ends_s: int, claims: Mapping[str, object] | None = None
) -> Grant:
    """Read the scopes that begin with the prefix. Others are for other services, and malformed ones allow nothing.

    `claims` are those of the token, for the variables in its permissions.
    """
    claims = claims or {}
    permissions: list[str] = []
    tags: list[str] = []
    for scope in dict.fromkeys(scopes):
        if not scope.startswith(prefix):
            continue
        action, _, rest = scope.removeprefix(prefix).partition(":")
        if action == "tag":
            tags.append(rest)
        elif action in ACTIONS:
            rest = _VARIABLE.sub(lambda variable: _expand_claim(variable, claims), rest)
            if rest.count("/") in (1, 2):
                permissions.append(f"{action}:{rest}")
    allowed = tuple(_read_permission(each) for each in permissions if _VHOST_PLACEHOLDER not in each)
    templates = tuple(each for each in permissions if _VHOST_PLACEHOLDER in each)
    return Grant(allowed, tuple(tags), ends_s, templates, str(claims.get("sub", "")))


def _expand_claim(variable: re.Match[str], claims: Mapping[str, object]) -> str:
    """The text of a claim, URL-encoded so that it is no pattern. Without such a text, the braces mean themselves."""
    if variable[0] == _VHOST_PLACEHOLDER or (variable[0] == CLIENT_ID_VARIABLE and variable[1] not in claims):
        return variable[0]
    text = claims.get(variable[1])
    if isinstance(text, str) and 0 < len(text) <= VARIABLE_CHARS_MAX:
        return "{=" + quote(text, safe="") + "}"
    return variable[0].replace("{", "%7B").replace("}", "%7D")


def _read_permission(scope: str) -> TokenScope:
    action, _, rest = scope.partition(":")
    vhost, name, *routing_key = [
        read_wildcard(part) for part in _EXPANDED_VALUE_PATTERN.sub(r"\1", rest).split("/")
    ]
    if not routing_key:
        return TokenScope(action, vhost, name, None)
    return TokenScope(action, vhost, name, routing_key[0], rest.rpartition("/")[2])


def read_wildcard(pattern: str) -> Wildcard:
    """Read a pattern. Stars that follow each other are one."""
    parts = [unquote_plus(part) for part in pattern.split("*")]
    return (parts[0], *[part for part in parts[1:-1] if part], *parts[1:][-1:])


def matches(wildcard: Wildcard, name: str) -> bool:
    """Whether a pattern stands for the whole name."""
    if len(wildcard) == 1:
        return name == wildcard[0]
    first, *inner, last = wildcard
    at, end = len(first), len(name) - len(last)
    if at > end or not name.startswith(first) or not name.endswith(last):
        return False
    for part in inner:
        at = name.find(part, at, end)
        if at < 0:
            return False
        at += len(part)
    return True


def matches_levels(template: str, client_id: str | None, level_key: str) -> bool:
    """Reads the routing key of a token's scope by the levels of a topic.

    The rules are those of stored patterns: `node.broker.metadata.accounts.topic_levels`.

    `template` is a `TokenScope.key_template`.
    """
    return (
        _compile(template, client_id if CLIENT_ID_VARIABLE in template else None).fullmatch(level_key)
        is not None
    )


def may_match_longer(template: str, client_id: str | None, head: str) -> bool:
    """Whether it matches a level key that has more characters after `head`."""
    first, *rest = _parts(template, client_id)
    choices = [choice for piece in first for choice in piece.text or [f".{INNER_DOT}"]]
    is_start = all(character in choice for character, choice in zip(head, choices, strict=False))
    return is_start and (bool(rest) or len(choices) > len(head))


@lru_cache(CACHED_PATTERNS_MAX)
def _compile(template: str, client_id: str | None) -> re.Pattern[str]:
    """Each part has a fixed length, so its first occurrence will do, and nothing backtracks."""
    parts = _parts(template, client_id)
    if len(parts) == 1 and sum([piece.is_variable for piece in parts[0]]) == 1:  # it is for one key
        parts = [[_Piece(piece.text) for piece in parts[0]]]
    first, *rest = ["".join([piece.source for piece in part]) for part in parts]
    inner = "".join([f"(?>.*?{part})" for part in rest[:-1]])
    return re.compile(f"{first}{inner}.*{rest[-1]}" if rest else first, re.DOTALL)


def _parts(template: str, client_id: str | None) -> list[list[_Piece]]:
    """What stands between the stars."""
    parts: list[list[_Piece]] = []
    for part in template.split("*"):
        pieces: list[_Piece] = []
        for written in _VARIABLE_OR_LITERAL.findall(part):
            if written == CLIENT_ID_VARIABLE:
                pieces.append(
                    _Piece(written if client_id is None else escape_inner_dots(client_id), is_variable=True)
                )
            elif written.startswith("{="):
                pieces.append(_Piece(escape_inner_dots(unquote_plus(written[2:-1])), is_variable=True))
            else:
                *words, last = unquote_plus(written).split(".")
                for at, word in enumerate(words, 1):
                    is_open = bool(parts) and not (pieces or word)
                    is_spelled_out = at < len(words) or bool(last)
                    pieces += [_Piece(word)] if word else []
                    pieces.append(_Piece("" if is_open or is_spelled_out else "."))
                pieces += [_Piece(last)] if last else []
        parts.append(pieces)
    return parts
