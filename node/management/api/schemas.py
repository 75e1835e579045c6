"""What resources take, as `/api/openapi.json` tells it. What they answer stands in the types of their methods."""

from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple, TypeVar

Schema = dict[str, Any]

TEXT: Final[Schema] = {"type": "string"}
WHOLE: Final[Schema] = {"type": "integer"}
COUNT: Final[Schema] = WHOLE | {"minimum": 0, "maximum": 999_999_999}
FLAG: Final[Schema] = {"enum": [True, False, "true", "false"]}
OBJECT: Final[Schema] = {"type": "object"}
ANYTHING: Final[Schema] = {}
OBJECTS: Final[Schema] = {"type": "array", "items": OBJECT}
TEXTS: Final[Schema] = {"type": "array", "items": TEXT}
TAGS: Final[Schema] = {"oneOf": [TEXTS, TEXT], "description": "A list, or a text with commas between."}


class Taken(NamedTuple):
    """See `takes`. `body` is None if there is none."""

    body: Schema | None = None
    query: Mapping[str, Schema] = {}


_Method = TypeVar("_Method", bound=Callable[..., object])
_known: Final[dict[object, Taken]] = {}


def takes(
    needed: Mapping[str, Schema] | None = None,
    optional: Mapping[str, Schema] | None = None,
    query: Mapping[str, Schema] | None = None,
    *,
    is_body_needed: bool = False,
) -> Callable[[_Method], _Method]:
    """Describe what a method of a resource takes.

    Args:
        needed: what the body must have. Without it, the answer is 400.
        optional: what the body may have.
        query: what may stand after the question mark.
        is_body_needed: the body must be there, even if all in it is optional.
    """

    def note(method: _Method) -> _Method:
        known = {**(needed or {}), **(optional or {})}
        body = {
            "type": "object" if needed or is_body_needed else ["object", "null"],
            "properties": known,
            "required": list(needed or ()),
        }
        _known[method] = Taken(body if known else None, query or {})
        return method

    return note


def taken_by(method: Callable[..., object]) -> Taken:
    """What `takes` has noted of a function."""
    return _known.get(method, Taken())


def one_of(*values: str) -> Schema:
    """One of these texts."""
    return {"enum": list(values)}
