"""Parses a definitions file, and merges several."""

import json
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path
from typing import Any

from node.config.input_files import DEFINITIONS, STANDARD_INPUT, read_bytes, read_standard_input
from node.config.textfile import TextError, describe_undecodable
from node.limits import JSON_DEPTH_MAX
from node.message.nesting import is_deeper

BEFORE_1_1_FIELD = "warren_declared_before_1_1"
"""True for a queue with dormant arguments, which stay so in an import."""
ONLINE_ARGUMENTS_FIELD = "warren_changed_arguments"
"""The arguments of a queue that were changed while it ran. Clients keep declaring it with `arguments`."""
PAUSED_FIELD = "warren_paused"
"""True for a queue or a link that is paused. An import pauses it if it adds it, or changes the link."""
ORIGINAL_VHOST_FIELD = "original_vhost_name"
"""In the definitions of one virtual host, as RabbitMQ 4 writes them. Release 1.2 and earlier ones leave it out."""

REPEATED_KEYS_FIELD = "warren_repeated_keys"
"""The field that `record_repeated_keys` adds. It travels with the definitions from the CLI to the node."""

BUFFER_TEXT = "it is the buffer of a link of the original, so nothing would empty it"
STAYS_TEXT = "stays as it is"
"""By these words, the command knows what an import has left out on purpose."""

OnRepeatedKey = Callable[[str], None] | None


def read_given_definitions(file: str) -> dict[str, Any]:
    """Of the argument of a command, where `-` is standard input. Raises TextError or OSError."""
    if file == "-":
        return parse_definitions(read_standard_input(DEFINITIONS), STANDARD_INPUT)
    return parse_definitions(read_bytes(Path(file), DEFINITIONS), file)


def parse_definitions(raw: bytes, name: str) -> dict[str, Any]:
    """The definitions in a file. Raises TextError, whose text begins with `name`, if it holds none."""
    too_deep = TextError(f"{name} is nested deeper than {JSON_DEPTH_MAX} levels")
    if not raw or raw.isspace():
        raise TextError(f"{name} is empty")
    repeated: list[str] = []
    try:
        definitions = json.loads(raw, object_pairs_hook=partial(dict_from_pairs, repeated.append))
    except ValueError as error:
        raise TextError(describe_parse_error(error, name)) from None
    except RecursionError:
        raise too_deep from None
    if not isinstance(definitions, dict):
        raise TextError(f"{name} holds no definitions: it is not a JSON object")
    if is_deeper(definitions, JSON_DEPTH_MAX):
        raise too_deep
    record_repeated_keys(definitions, repeated)
    return definitions


def describe_parse_error(error: ValueError, name: str) -> str:
    """Why JSON's reader has refused the bytes of a file."""
    if isinstance(error, UnicodeDecodeError):
        return describe_undecodable(error, name)
    return f"{name} is not JSON: {error}"


def dict_from_pairs(on_repeated: OnRepeatedKey, pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """With `on_repeated`, the first value of a duplicate key wins, as in RabbitMQ. Without it, the last one."""
    result = dict(pairs)
    if on_repeated is None or len(result) == len(pairs):
        return result
    result.clear()
    for key, value in pairs:
        if key in result:
            on_repeated(key)
        else:
            result[key] = value
    return result


def record_repeated_keys(definitions: object, keys: list[str]) -> None:
    """Record the duplicate keys of a file, so that the import can warn of them."""
    if keys and isinstance(definitions, dict):
        definitions[REPEATED_KEYS_FIELD] = list(dict.fromkeys(keys))


def merge(files: Iterable[dict[str, Any]]) -> dict[str, Any]:
    """Concatenate the sections of several files. A section that is not a list is kept, for the import to reject."""
    merged: dict[str, Any] = {}
    for definitions in files:
        for name, section in definitions.items():
            before = merged.get(name)
            if isinstance(before, list) and isinstance(section, list):
                merged[name] = before + section
            elif not before or (section and isinstance(before, list)):
                merged[name] = section
    return merged
