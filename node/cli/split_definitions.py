"""Splits definitions that are too large for one request into parts, and tells whether their import was complete."""

import json
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from node.cli.output import format_count
from node.management.definitions.files import BUFFER_TEXT, STAYS_TEXT

UNSPLIT_BYTES_MAX: Final = 32 << 20
UNSPLIT_VALUES_MAX: Final = 1_000_000
"""Every node takes a body within these two limits from an administrator."""
PART_BYTES_MAX: Final = 16 << 20
PART_VALUES_MAX: Final = 250_000
"""An import of so many values takes about 100 MB of the node's memory."""
SECTION_ORDER: Final = (
    "vhosts", "users", "permissions", "topic_permissions", "policies",
    "exchanges", "queues", "bindings", "parameters", "global_parameters",
)  # fmt: skip
"""The sections in the order in which a node imports them: each entity comes after those that it needs."""
USER_SECTIONS: Final = SECTION_ORDER[1:4]
"""The sections that can change the password or the tags of whoever imports. No other section needs them."""


def split_definitions(definitions: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """The definitions as they are if one request can hold them, and otherwise their entities in several parts.

    Users and their permissions go together in the last part, because no request may be possible after it.
    """
    sections = {name: definitions.get(name) or [] for name in SECTION_ORDER}
    size_bytes, values = _bytes_and_value_count(definitions)
    fits = size_bytes <= UNSPLIT_BYTES_MAX and values <= UNSPLIT_VALUES_MAX
    if fits or not all(isinstance(entities, list) for entities in sections.values()):
        yield definitions
        return
    # A node takes a binding without exact types for one with them that it has already. So those without go first.
    sections["bindings"] = sorted(
        sections["bindings"], key=lambda each: isinstance(each, dict) and "warren_arguments" in each
    )
    # The node names the sections that it does not know. It need not get the objects in them for that.
    part: dict[str, Any] = {
        name: [None if isinstance(each, dict) else each for each in value]
        if isinstance(value, list)
        else value
        for name, value in definitions.items()
        if name not in SECTION_ORDER
    }
    source: dict[str, Any] = {
        name: definitions[name]
        for name in (
            "product_name",
            "product_version",
            "rabbit_version",
            "rabbitmq_version",
            "original_vhost_name",
        )
        if name in definitions
    }
    part_bytes = part_values = 0
    for name in [name for name in SECTION_ORDER if name not in USER_SECTIONS]:
        for entity in sections[name]:
            size_bytes, values = _bytes_and_value_count(entity)
            if part_values and (
                part_bytes + size_bytes > PART_BYTES_MAX or part_values + values > PART_VALUES_MAX
            ):
                yield part
                part, part_bytes, part_values = dict(source), 0, 0
            part.setdefault(name, []).append(entity)
            part_bytes += size_bytes
            part_values += values
    yield part
    yield {name: sections[name] for name in USER_SECTIONS}


def _bytes_and_value_count(value: Any) -> tuple[int, int]:
    """The bytes of a value in a request, and an upper bound for the number of values in it."""
    text = json.dumps(value)
    return len(text), 1 + text.count(",") + text.count("[") + text.count("{")


def describe_incomplete(left_out: Iterable[Mapping[str, Any]]) -> str:
    """Why an import fails, from what all its requests have left out. Empty: it does not."""
    if refused := sum(map(_is_refused, left_out)):
        return (
            f"the import is incomplete: correct or remove {format_count(refused, 'object')} that it could not take, "
            "and import the file again"
        )
    return ""


def _is_refused(left_out: Mapping[str, Any]) -> bool:
    """False for what an import leaves out on purpose, however good the file is."""
    kind, reason = left_out["kind"], left_out["reason"]
    is_cluster_name = (kind, left_out.get("name")) == ("global parameter", "cluster_name")
    return not (
        kind in ("section", "member") or is_cluster_name or STAYS_TEXT in reason or reason == BUFFER_TEXT
    )
