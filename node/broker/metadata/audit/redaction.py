"""Makes a value fit for an audit record: JSON, short, and without secrets. In doubt, a part is hidden."""

import json
import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Final

from node.broker.argument_tables import CACHED_BYTES_MAX, CACHED_TABLES_MAX, EMPTY, decode_table
from node.broker.metadata.policies.parameter import JsonText
from node.message.field_types import shown
from node.message.nesting import has_more_values

HIDDEN: Final = "***"
VALUE_SIZE_MAX: Final = 4_000
"""Characters of a value in JSON. Of a longer one, so many are kept as a text."""
VALUES_MAX: Final = 256
"""Of a table or a list with more, nothing is kept. Each takes microseconds of `apply`, and one command may end many."""
DEPTH_MAX: Final = 8

_SECRET_NAME: Final = re.compile(
    r"pass|pwd|secret|token|credential|auth|cookie|hash$|(?<!routing.)(?<!exchange.)key",
    re.IGNORECASE | re.ASCII,
)
_URI: Final = re.compile(
    r"([a-z]{1,9}://)(?:[^/?#@\s]*@)?((?:\[[0-9a-f:.]+\]|[\w.-]*)(?::[0-9]{1,5})?)(/[^?#@\s]*)?(?:\?[^@]*)?",
    re.IGNORECASE | re.ASCII,
)


def redacted_table(table: bytes) -> Any:
    """For encoded arguments. Callers share the result: do not change it."""
    return (
        _redacted_cached(table or EMPTY) if len(table) <= CACHED_BYTES_MAX else redacted(decode_table(table))
    )


@lru_cache(CACHED_TABLES_MAX)
def _redacted_cached(table: bytes) -> Any:
    return redacted(decode_table(table))


def redacted(value: Any, name: str = "") -> Any:
    """`name`: that of the value, which may show that it is a secret."""
    if has_more_values(value, VALUES_MAX):
        return f"more than {VALUES_MAX} values"
    safe = _redacted(value, name, 0)
    if isinstance(safe, dict | list | str) and len(text := json.dumps(safe, sort_keys=True)) > VALUE_SIZE_MAX:
        return f"{text[:VALUE_SIZE_MAX]}..."
    return safe


def _redacted(value: Any, name: str, depth: int) -> Any:
    if depth > DEPTH_MAX or isinstance(value, JsonText) or _SECRET_NAME.search(name):
        return HIDDEN
    if isinstance(value, Mapping):
        return {_redact_uri(key): _redacted(each, key, depth + 1) for key, each in value.items()}
    if isinstance(value, list):
        return [_redacted(each, "", depth + 1) for each in value]
    value = value if isinstance(value, str) else shown(value)
    return _redact_uri(value) if isinstance(value, str) else value


def _redact_uri(text: str) -> str:
    """A URI keeps its host, and its path if that is a vhost. Of a malformed one, any part may be the secret."""
    if "@" not in text and "://" not in text:
        return text
    match = _URI.fullmatch(text)
    if match is None:
        return HIDDEN
    scheme, host, path = match.groups("")
    return scheme + host + (path if scheme.startswith("amqp") else "")
