"""Values that several resources read: texts that must be there, tags, whole numbers, and properties."""

from dataclasses import fields
from typing import Any

from node.limits import TAG_SIZE_MAX, TAGS_MAX
from node.management.api import errors
from node.management.api.request import ApiRequest
from node.message.properties import BasicProperties

NUMBERS = ("delivery_mode", "priority", "timestamp")
"""Properties that are numbers."""


def required_strings(call: ApiRequest, *names: str) -> list[str]:
    """Texts of the body that must be there. Raises 400 if one is missing or is no text."""
    values = call.required(*names)
    if not all(isinstance(value, str) for value in values):
        raise errors.bad_request(f"{', '.join(names)} must be texts")
    return values


def tags_of(value: Any) -> tuple[str, ...]:
    """Tags as a list, or as a text with commas between. Raises 400 for anything else."""
    parts = value.split(",") if isinstance(value, str) else value
    if not isinstance(parts, list) or not all(isinstance(part, str) and "," not in part for part in parts):
        raise errors.bad_request("tags must be a list of texts, or a text with commas between")
    if len(parts) > TAGS_MAX or any(len(part) > TAG_SIZE_MAX for part in parts):
        raise errors.bad_request(f"there may be {TAGS_MAX} tags, each with {TAG_SIZE_MAX} characters")
    check_unicode("tags", "".join(parts))
    return tuple([part.strip() for part in parts if part.strip()])


def check_unicode(name: str, text: str) -> bytes:
    """The bytes of a text. Raises 400 for half of a surrogate pair, which JSON can say and UTF-8 cannot."""
    try:
        return text.encode("utf-8", "surrogateescape")
    except UnicodeEncodeError:
        raise errors.bad_request(f"{name} is not valid Unicode") from None


def non_negative_int(name: str, value: Any) -> int:
    """A number from 0, which may be written as a text. Raises 400 for anything else."""
    if isinstance(value, str) and value.isascii() and value.isdigit() and len(value) < 10:
        value = int(value)
    if not isinstance(value, int) or isinstance(value, bool) or value < 0:
        raise errors.bad_request(f"{name} must be a whole number, and not negative")
    return value


def shown_properties(properties: BasicProperties) -> dict[str, Any]:
    """The properties that a message has, by their names. The headers are not copied: they may be very wide."""
    values = {each.name: getattr(properties, each.name) for each in fields(properties)}
    return {name: value for name, value in values.items() if value is not None}


def properties_of(given: Any) -> BasicProperties:
    """The properties of a message. Unknown ones are ignored. Raises 400 if one has a value of another type."""
    given = given or {}
    if not isinstance(given, dict):
        raise errors.bad_request("properties must be an object")
    known = {each.name: given[each.name] for each in fields(BasicProperties) if each.name in given}
    if known.get("headers") == []:  # PHP and Lua write an empty table so
        known["headers"] = {}
    for name, value in known.items():
        if name in NUMBERS and (not isinstance(value, int) or isinstance(value, bool)):
            raise errors.bad_request(f"[not_int,{name}]")
        if name == "headers" and not isinstance(value, dict):
            raise errors.bad_request("headers must be an object")
        if name not in (*NUMBERS, "headers") and not isinstance(value, str):
            raise errors.bad_request(f"[not_string,{name}]")
    return BasicProperties(**known)
