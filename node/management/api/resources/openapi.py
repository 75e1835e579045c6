"""`/api/openapi.json`: a description of all resources for programs, in the words of OpenAPI.

It is made of the resources themselves: of their paths, the types of their methods, their docstrings and what they say
that they take. So a new resource is in it as soon as it is there.
"""

from collections.abc import Iterator, Mapping
from functools import cache
from types import NoneType, UnionType
from typing import Any, Final, Union, get_args, get_origin, get_type_hints

import node
from node.management.api.parsing.models import INPUTS, Inputs, Model
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import METHODS, Created, EventStream, Failed, LargeRows, Payload, Resource
from node.management.api.resources.monitoring.health import UNIT_DAYS
from node.management.api.responses.pagination import FORMATS, PAGE_SIZE_MAX, Listing
from node.system.cooperative import map_cooperatively

Operation = dict[str, Any]
Schema = dict[str, Any]

TEXT: Final[Schema] = {"type": "string"}
WHOLE: Final[Schema] = {"type": "integer"}
OBJECT: Final[Schema] = {"type": "object"}
OBJECTS: Final[Schema] = {"type": "array", "items": OBJECT}

COLUMNS: Final = {"columns": TEXT}
OF_LISTS: Final = COLUMNS | {
    "page": WHOLE | {"minimum": 1, "maximum": 999_999_999},
    "page_size": WHOLE | {"minimum": 1, "maximum": PAGE_SIZE_MAX},
    "name": TEXT,
    "use_regex": TEXT | {"description": "`true`: the name is a regular expression."},
    "sort": TEXT,
    "sort_reverse": TEXT | {"description": "`true`: the last one comes first."},
    "format": {
        "enum": list(FORMATS),
        "description": "For a file: all rows whose name matches, without pages.",
    },
}
"""What every list takes."""
COUNTS: Final = ("page", "page_count", "page_size", "item_count", "filtered_count", "total_count")
PAGE: Final = OBJECT | {
    "properties": {"items": OBJECTS} | dict.fromkeys(COUNTS, WHOLE),
    "required": ["items", *COUNTS],
}
LIST: Final = {"oneOf": [OBJECTS, {"$ref": "#/components/schemas/Page"}]}
FIELDS: Final = OBJECT | {
    "additionalProperties": TEXT,
    "description": "What is wrong with single parts of the body.",
}
REFUSAL: Final = OBJECT | {
    "properties": {"error": TEXT, "reason": TEXT, "fields": FIELDS},
    "required": ["error", "reason"],
}
PARTS: Final[Mapping[str, Schema]] = {
    "kind": {"enum": ["e", "q"]},
    "port": WHOLE | {"minimum": 0, "maximum": 99_999},
    "within": WHOLE | {"minimum": 0, "maximum": 9999},
    "unit": {"enum": list(UNIT_DAYS)},
}
"""Parts of a path that are not just any name."""
ABOUT: Final = (
    "Each part of a path is encoded, so `/` is `%2F`. Browsers and some libraries cannot send the parts `.` and `..`. "
    "For things with such names, encode each part twice, and add `encoded=twice` to the query: "
    "`/api/queues/%252F/%252E%252E?encoded=twice`."
)
NOT_ALLOWED: Final = "The login is wrong, or this user may not do that."
REFUSALS: Final = {
    "400": "The request makes no sense.",
    "404": "There is no such thing.",
    "412": "The virtual host is protected from deletion.",
    "503": "No majority of the nodes answers.",
}


class OpenApi(Resource, path="openapi.json"):
    """This description."""

    async def get(self, call: ApiRequest) -> dict[str, Any]:  # noqa: ARG002  # the same for everybody
        """A document of OpenAPI 3.1."""
        await map_cooperatively(_path, Resource.registered, at_once=1)
        return describe()


@cache
def describe() -> dict[str, Any]:
    """All resources."""
    return {
        "openapi": "3.1.0",
        "info": {"title": "Warren", "version": node.__version__, "description": ABOUT},
        "servers": [{"url": "/api"}],
        "security": [{"login": []}, {"token": []}],
        "components": {
            "securitySchemes": {
                "login": {"type": "http", "scheme": "basic"},
                "token": {"type": "http", "scheme": "bearer"},
            },
            "schemas": {"Page": PAGE, "Refusal": REFUSAL},
            "responses": {
                "401": {"description": f"{NOT_ALLOWED} Without a login, there is no body."},
                **{
                    status: _json(text, {"$ref": "#/components/schemas/Refusal"})
                    for status, text in REFUSALS.items()
                },
            },
        },
        "paths": {f"/{'/'.join(each.parts)}": _path(each) for each in Resource.registered},
    }


@cache
def _path(resource: Resource) -> dict[str, Any]:
    names = [part[1:-1] for part in resource.parts if part.startswith("{")]
    told: dict[str, Any] = {
        "summary": _text(resource),
        "parameters": [
            {"name": name, "in": "path", "required": True, "schema": PARTS.get(name, TEXT | {"minLength": 1})}
            for name in names
        ],
    }
    for method in METHODS:
        if hasattr(resource, method.lower()):
            told[method.lower()] = _operation(resource, method)
    return told


def _operation(resource: Resource, method: str) -> Operation:
    function = getattr(type(resource), method.lower())
    tag = resource.sees if method == "GET" else resource.changes
    inputs = INPUTS.get(function, Inputs())
    kinds = _kinds(function)
    query = _schema(inputs.query)["properties"] if inputs.query is not None else {}
    query |= {
        f"{prefix}_{end}": WHOLE | {"minimum": 1} for prefix in inputs.ranges for end in ("age", "incr")
    }
    if Listing in kinds:
        query |= OF_LISTS
    elif dict in kinds and method == "GET":
        query |= COLUMNS
    told: Operation = {
        "operationId": f"{method.lower()}{resource.operation}",
        "tags": [resource.parts[0]],
        "description": f"{_text(function)}\n\n{_who(tag)}",
        "parameters": [{"name": name, "in": "query", "schema": schema} for name, schema in query.items()],
        "responses": dict(_answers(kinds)) | _refused(kinds),
    }
    if resource.is_deprecated:
        told["deprecated"] = True
    if inputs.body is not None:
        schema = _schema(inputs.body)
        is_required = bool(schema["required"]) or not inputs.body.may_be_empty
        schema["type"] = "object" if is_required else ["object", "null"]
        told["requestBody"] = {"required": is_required, "content": {"application/json": {"schema": schema}}}
    return told


def _schema(model: type[Model]) -> Schema:
    """The JSON schema of a model, without pydantic's titles. A field that may be None is shown as optional."""
    schema, properties = model.model_json_schema(), {}
    for name, field in schema["properties"].items():
        merged = field.pop("anyOf", [{}])[0] | field
        properties[name] = {
            key: value for key, value in merged.items() if key != "title" and value is not None
        }
    return {"properties": properties, "required": schema.get("required", [])}


def _text(described: object) -> str:
    """A docstring in one line."""
    return " ".join((described.__doc__ or "").split())


def _who(tag: Tag) -> str:
    return f"For users with one of these tags: {', '.join(sorted(tag.holders))}."


def _kinds(function: Any) -> list[Any]:
    """The types of what a method returns."""
    returned = get_type_hints(function)["return"]
    members = get_args(returned) if get_origin(returned) in (Union, UnionType) else (returned,)
    return [get_origin(member) or member for member in members]


def _answers(kinds: list[Any]) -> Iterator[tuple[str, Any]]:
    for kind in kinds:
        if kind is Listing:
            answer = _json("A list, or a page of it.", LIST)
            yield "200", answer | {"content": answer["content"] | {"text/csv": {"schema": TEXT}}}
        elif kind is dict:
            yield "200", _json("An object.", OBJECT)
        elif kind in (list, LargeRows):
            yield "200", _json("A list.", OBJECTS)
        elif kind is Payload:
            yield "200", {"description": "Bytes.", "content": {"application/octet-stream": {}}}
        elif kind is EventStream:
            yield (
                "200",
                {
                    "description": "Events for as long as a connection lasts.",
                    "content": {"text/event-stream": {}},
                },
            )
        elif kind is Created:
            yield "201", {"description": "It is new."}
        elif kind is NoneType:
            yield "204", {"description": "It is done."}


def _refused(kinds: list[Any]) -> dict[str, Any]:
    refusals: dict[str, Any] = {
        status: {"$ref": f"#/components/responses/{status}"} for status in ("401", *REFUSALS)
    }
    if Failed in kinds:
        refusals["503"] = _json("It is not well.", OBJECT)
    return refusals


def _json(text: str, schema: Schema) -> dict[str, Any]:
    return {"description": text, "content": {"application/json": {"schema": schema}}}
