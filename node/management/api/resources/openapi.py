"""`/api/openapi.json`, generated from the resources: their paths, docstrings, return types and request models."""

from collections.abc import Mapping
from functools import cache
from types import NoneType, UnionType
from typing import Any, Final, Union, get_args, get_origin, get_type_hints

import node
from node.management.api.parsing.models import INPUTS_BY_HANDLER, Inputs, Model
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import (
    METHODS,
    Created,
    EventStream,
    HealthCheckFailed,
    LargeRows,
    Payload,
    Resource,
)
from node.management.api.resources.monitoring.health import UNIT_DAYS
from node.management.api.responses.byte_stream import ByteStream
from node.management.api.responses.pagination import FORMATS, PAGE_SIZE_MAX, Listing
from node.system.cooperative import map_cooperatively

Operation = dict[str, Any]
Schema = dict[str, Any]

STRING: Final[Schema] = {"type": "string"}
INTEGER: Final[Schema] = {"type": "integer"}
OBJECT: Final[Schema] = {"type": "object"}
OBJECTS: Final[Schema] = {"type": "array", "items": OBJECT}

COLUMNS_PARAMETER: Final = {"columns": STRING}
LIST_PARAMETERS: Final = COLUMNS_PARAMETER | {
    "page": INTEGER | {"minimum": 1, "maximum": 999_999_999},
    "page_size": INTEGER | {"minimum": 1, "maximum": PAGE_SIZE_MAX},
    "name": STRING,
    "use_regex": STRING | {"description": "`true`: the name is a regular expression."},
    "search": STRING | {"description": "Like `name`, but also in a row's other names, such as its user."},
    "sort": STRING,
    "sort_reverse": STRING | {"description": "`true`: descending order."},
    "format": {"enum": list(FORMATS), "description": "Export all rows that match `name`, unpaginated."},
}
PAGE_COUNT_FIELDS: Final = ("page", "page_count", "page_size", "item_count", "filtered_count", "total_count")
PAGE_SCHEMA: Final = OBJECT | {
    "properties": {"items": OBJECTS} | dict.fromkeys(PAGE_COUNT_FIELDS, INTEGER),
    "required": ["items", *PAGE_COUNT_FIELDS],
}
LIST_SCHEMA: Final = {"oneOf": [OBJECTS, {"$ref": "#/components/schemas/Page"}]}
FIELD_ERRORS_SCHEMA: Final = OBJECT | {
    "additionalProperties": STRING,
    "description": "Validation errors, by field of the body.",
}
ERROR_SCHEMA: Final = OBJECT | {
    "properties": {"error": STRING, "reason": STRING, "fields": FIELD_ERRORS_SCHEMA},
    "required": ["error", "reason"],
}
PATH_PARAMETERS: Final[Mapping[str, Schema]] = {
    "kind": {"enum": ["e", "q"]},
    "port": INTEGER | {"minimum": 0, "maximum": 99_999},
    "within": INTEGER | {"minimum": 0, "maximum": 9999},
    "unit": {"enum": list(UNIT_DAYS)},
}
"""Those that are not free-form names."""
API_DESCRIPTION: Final = (
    "Segments are URL-encoded, so `/` is `%2F`. Browsers and some libraries cannot send the segments `.` and `..`. "
    "For such names, encode each segment twice, and add `encoded=twice` to the query: "
    "`/api/queues/%252F/%252E%252E?encoded=twice`."
)
CONDITION_PARAMETERS: Final = [
    {"name": name, "in": "header", "schema": STRING, "description": text}
    for name, text in (
        ("If-Match", "Only if the object has one of these ETags; with `*`, only if it exists."),
        ("If-None-Match", "Only if the object has none of these ETags; with `*`, only if it does not exist."),
    )
]
ETAG_HEADERS: Final = {"ETag": {"schema": STRING, "description": "For the `If-Match` of a later change."}}
UNAUTHORIZED_TEXT: Final = "Authentication failed, or the user is not authorized."
ERRORS: Final = {
    "400": "The request is invalid.",
    "404": "Not found.",
    "409": "The cluster is retired, or the request conflicts with its state.",
    "412": "A condition of the request does not hold, or the virtual host is protected from deletion.",
    "503": "No quorum is reachable.",
}


class OpenApi(Resource, path="openapi.json"):
    """The description of this API."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:  # noqa: ARG002  # the same for every caller
        """Get it as an OpenAPI 3.1 document."""
        await map_cooperatively(_path_item, Resource.registered, at_once=1)
        return describe()


@cache
def describe() -> dict[str, Any]:
    return {
        "openapi": "3.1.0",
        "info": {"title": "Warren", "version": node.__version__, "description": API_DESCRIPTION},
        "servers": [{"url": "/api"}],
        "security": [{"login": []}, {"token": []}],
        "components": {
            "securitySchemes": {
                "login": {"type": "http", "scheme": "basic"},
                "token": {"type": "http", "scheme": "bearer"},
            },
            "schemas": {"Page": PAGE_SCHEMA, "Refusal": ERROR_SCHEMA},
            "responses": {
                "401": {"description": f"{UNAUTHORIZED_TEXT} Without credentials there is no body."},
                **{
                    status: _json_response(text, {"$ref": "#/components/schemas/Refusal"})
                    for status, text in ERRORS.items()
                },
            },
        },
        "paths": {f"/{'/'.join(each.parts)}": _path_item(each) for each in Resource.registered},
    }


@cache
def _path_item(resource: Resource) -> dict[str, Any]:
    names = [part[1:-1] for part in resource.parts if part.startswith("{")]
    item: dict[str, Any] = {
        "summary": _docstring(resource),
        "parameters": [
            {
                "name": name,
                "in": "path",
                "required": True,
                "schema": PATH_PARAMETERS.get(name, STRING | {"minLength": 1}),
            }
            for name in names
        ],
    }
    for method in METHODS:
        if hasattr(resource, method.lower()):
            item[method.lower()] = _operation(resource, method)
    return item


def _operation(resource: Resource, method: str) -> Operation:
    function = getattr(type(resource), method.lower())
    tag = resource.read_tag if method == "GET" else resource.write_tag
    inputs = INPUTS_BY_HANDLER.get(function, Inputs())
    kinds = _return_types(function)
    query = _schema(inputs.query)["properties"] if inputs.query is not None else {}
    query |= {
        f"{prefix}_{end}": INTEGER | {"minimum": 1} for prefix in inputs.ranges for end in ("age", "incr")
    }
    if Listing in kinds:
        query |= LIST_PARAMETERS
    elif dict in kinds and method == "GET":
        query |= COLUMNS_PARAMETER
    operation: Operation = {
        "operationId": f"{method.lower()}{resource.operation}",
        "tags": [resource.parts[0]],
        "description": f"{_docstring(function)}\n\n{_user_tags_text(tag)}",
        "parameters": [{"name": name, "in": "query", "schema": schema} for name, schema in query.items()],
        "responses": _responses(kinds),
    }
    if resource.has_subject and method == "GET":
        operation["responses"]["200"] = operation["responses"]["200"] | {"headers": ETAG_HEADERS}
    elif resource.has_subject:
        operation["parameters"] += CONDITION_PARAMETERS
    if inputs.has_messages:
        content = {"application/octet-stream": {"schema": STRING | {"format": "binary"}}}
        operation["requestBody"] = {"required": True, "content": content}
    if inputs.body is not None:
        schema = _schema(inputs.body)
        is_required = bool(schema["required"]) or not inputs.body.may_be_empty
        schema["type"] = "object" if is_required else ["object", "null"]
        operation["requestBody"] = {
            "required": is_required,
            "content": {"application/json": {"schema": schema}},
        }
    return operation


def _schema(model: type[Model]) -> Schema:
    """The JSON schema of a model, without pydantic's titles. A field that may be None is shown as optional."""
    schema, properties = model.model_json_schema(), {}
    for name, field in schema["properties"].items():
        merged = field.pop("anyOf", [{}])[0] | field
        properties[name] = {
            key: value for key, value in merged.items() if key != "title" and value is not None
        }
    return {"properties": properties, "required": schema.get("required", [])}


def _docstring(described: object) -> str:
    return " ".join((described.__doc__ or "").split())


def _user_tags_text(tag: Tag) -> str:
    return f"For users with one of these tags: {', '.join(sorted(tag.holders))}."


def _return_types(function: Any) -> list[Any]:
    returned = get_type_hints(function)["return"]
    members = get_args(returned) if get_origin(returned) in (Union, UnionType) else (returned,)
    return [get_origin(member) or member for member in members]


def _responses(kinds: list[Any]) -> dict[str, Any]:
    errors = {status: {"$ref": f"#/components/responses/{status}"} for status in ("401", *ERRORS)}
    succeeded = dict(_SUCCESSES[kind] for kind in kinds if kind is not HealthCheckFailed)
    return (
        succeeded
        | errors
        | ({"503": _json_response("The check failed.", OBJECT)} if HealthCheckFailed in kinds else {})
    )


def _json_response(text: str, schema: Schema) -> dict[str, Any]:
    return {"description": text, "content": {"application/json": {"schema": schema}}}


_LIST_CONTENT: Final = {"application/json": {"schema": LIST_SCHEMA}, "text/csv": {"schema": STRING}}
_SUCCESSES: Final[dict[object, tuple[str, Schema]]] = {
    Listing: ("200", {"description": "A list, or a page of it.", "content": _LIST_CONTENT}),
    dict: ("200", _json_response("An object.", OBJECT)),
    **dict.fromkeys((list, LargeRows), ("200", _json_response("A list.", OBJECTS))),
    **dict.fromkeys(
        (Payload, ByteStream), ("200", {"description": "Bytes.", "content": {"application/octet-stream": {}}})
    ),
    EventStream: ("200", {"description": "Server-sent events.", "content": {"text/event-stream": {}}}),
    Created: ("201", {"description": "Created."}),
    NoneType: ("204", {"description": "No content."}),
}
"""The status and the response, by the type that a handler returns."""
