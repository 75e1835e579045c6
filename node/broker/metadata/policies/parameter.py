"""Runtime parameters: JSON values that the cluster stores for links and tools. No queue or exchange uses them."""

import json
from hashlib import sha256
from typing import Any, NamedTuple

from node.errors import PreconditionFailed
from node.limits import PARAMETER_DEPTH_MAX
from node.message.nesting import is_deeper

VALUE_SIZE_MAX = 64 * 1024
"""Characters of a value in JSON."""
CLUSTER_NAME = "cluster_name"
"""The global parameter that holds the name, as in RabbitMQ, so definitions include it."""
TRACE_RULE_COMPONENT = "trace_rule"
"""The component of the rules that choose messages to follow. Their vhost is in their value, not in their names, so no
client lists or writes them, and definitions leave them out."""
DELETE_PROTECTION_KEY = "protected_from_deletion"
"""In the metadata of a vhost. Warren keeps it as a global parameter, so that definitions include it."""

ParameterKey = tuple[str, str, str]
"""The vhost, the component and the name of a parameter."""


class JsonText(str):
    """The undecoded JSON of a value that an earlier release has stored, and that nests too deep to decode safely."""

    __slots__ = ()


class Parameter(NamedTuple):
    """A parameter. `vhost` and `component` of a global one are empty. `text` is the value in JSON."""

    uid: int
    vhost: str
    component: str
    name: str
    text: str

    @property
    def value(self) -> Any:
        return _decode_json_value(self.text)


def protection_parameter_name(vhost: object) -> str:
    """The name of the global parameter that protects a vhost."""
    return f"{DELETE_PROTECTION_KEY}:{vhost}"


def trace_rule_parameter_name(vhost: str, name: str) -> str:
    """Both names together may be too long for it."""
    return f"{name[:100]} {sha256(repr((vhost, name)).encode()).hexdigest()[:16]}"


def encode_json_value(value: Any) -> str:
    """The value in JSON. Raises 406 if it is too large, or nests too deep."""
    if isinstance(value, JsonText):
        value = _decode_json_value(value)
    if is_deeper(value, PARAMETER_DEPTH_MAX):
        raise PreconditionFailed(f"invalid value: nested deeper than {PARAMETER_DEPTH_MAX}")
    try:
        text = (
            value
            if isinstance(value, JsonText)
            else json.dumps(value, separators=(",", ":"), allow_nan=False)
        )
    except (ValueError, TypeError) as error:
        raise PreconditionFailed(f"invalid value: {error}") from None
    if len(text) > VALUE_SIZE_MAX:
        raise PreconditionFailed(f"value longer than {VALUE_SIZE_MAX} characters")
    return text


def _decode_json_value(text: str) -> Any:
    try:
        value = json.loads(text)
    except RecursionError, ValueError:
        return JsonText(text)
    return JsonText(text) if is_deeper(value, PARAMETER_DEPTH_MAX) else value
