"""Turns the bytes of a file of definitions into its JSON, and several files into one."""

import json
from collections.abc import Iterable
from typing import Any

from node.config.textfile import TextError, decode
from node.limits import JSON_DEPTH_MAX
from node.message.table_size import is_deeper

REPEATED = "warren_repeated_keys"
"""The member that `note_repeated` adds. It travels with the definitions from the command to the node."""


def parse_definitions(raw: bytes, name: str) -> dict[str, Any]:
    """The definitions in a file.

    Raises:
        TextError: it holds none. The text begins with `name`.
    """
    text = decode(raw, name)
    too_deep = TextError(f"{name} is nested deeper than {JSON_DEPTH_MAX} levels")
    if not text.strip():
        raise TextError(f"{name} is empty")
    repeated: list[str] = []

    def make_object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        made: dict[str, Any] = {}
        for key, value in pairs:
            if key in made:
                repeated.append(key)  # the first one counts, as in RabbitMQ
            else:
                made[key] = value
        return made

    try:
        definitions = json.loads(text, object_pairs_hook=make_object)
    except ValueError as error:
        raise TextError(f"{name} is not JSON: {error}") from None
    except RecursionError:
        raise too_deep from None
    if not isinstance(definitions, dict):
        raise TextError(f"{name} holds no definitions: it is not a JSON object")
    if is_deeper(definitions, JSON_DEPTH_MAX):
        raise too_deep
    note_repeated(definitions, repeated)
    return definitions


def note_repeated(definitions: object, keys: list[str]) -> None:
    """Keep the keys that stood twice in one object of a file, so that the import can name them."""
    if keys and isinstance(definitions, dict):
        definitions[REPEATED] = list(dict.fromkeys(keys))


def merge(files: Iterable[dict[str, Any]]) -> dict[str, Any]:
    """All that the files hold, in their order. A section that is no list stays so, and the import refuses it."""
    merged: dict[str, Any] = {}
    for definitions in files:
        for name, section in definitions.items():
            before = merged.get(name)
            if isinstance(before, list) and isinstance(section, list):
                merged[name] = before + section
            elif not before or (section and isinstance(before, list)):
                merged[name] = section
    return merged
