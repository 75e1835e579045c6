"""The values that the schema of the Helm chart accepts."""

import json
from collections.abc import Iterator
from pathlib import Path

from tests.helm.api_server import Json

ANY_TYPE = ["array", "boolean", "number", "object", "string"]
LIMITS = ("minimum", "maximum", "minLength", "minItems", "pattern", "required")


def chart_values(sources: Path) -> set[str]:
    schema = json.loads((sources / "deploy/helm/warren/values.schema.json").read_text())
    return {f"helm {line}" for line in _accepted(schema, schema["definitions"])}


def _accepted(schema: Json, definitions: Json, path: str = "") -> Iterator[str]:
    """One line for each type or choice that a value may have, with its limits. `*` is any other key."""
    if "$ref" in schema:
        schema = definitions[schema["$ref"].rpartition("/")[2]]
    types = schema.get("type", ANY_TYPE)
    choices = schema.get("enum") or ([types] if isinstance(types, str) else types)
    limits = "".join(f" {name}={schema[name]}" for name in LIMITS if name in schema)
    yield from (f"{path or '.'} {choice}{limits}" for choice in choices)
    if types == "object":
        children = schema.get("properties", {}) | schema.get("patternProperties", {})
        if (others := schema.get("additionalProperties", {})) is not False:
            children["*"] = others
        for name, child in children.items():
            yield from _accepted(child, definitions, f"{path}.{name}")
