"""The OpenAPI description is complete, and matches what the API does."""

import re
from pathlib import Path
from typing import Any

import pytest

from node.management.api.resource import METHODS, Resource
from node.management.api.resources.openapi import describe
from tests.management.api.client import ApiDriver
from tests.management.api.paths import fill

PATHS = describe()["paths"]
LONG = 300 * "a"
TYPES = {"array": list, "object": dict}


def new_api() -> ApiDriver:
    api_client = ApiDriver()
    api_client.alone.declare("jobs")
    api_client.add_user("anna", vhost="/")
    return api_client


@pytest.fixture(scope="module")
def api() -> ApiDriver:
    """For requests that only read, or are rejected."""
    return new_api()


def test_each_resource_is_described_with_all_its_methods(api: ApiDriver) -> None:
    described = api("GET", "openapi.json").json["paths"]
    assert {path: {method.upper() for method in item} & set(METHODS) for path, item in described.items()} == {
        f"/{'/'.join(each.parts)}": set(each.allowed) & set(METHODS) for each in Resource.registered
    }


def takes_json(operation: dict[str, Any]) -> bool:
    return "application/json" in operation.get("requestBody", {}).get("content", ())


def schema_of(answer: dict[str, Any]) -> Any:
    return answer["content"]["application/json"]["schema"]


@pytest.mark.parametrize("path", [path for path, item in PATHS.items() if "get" in item])
def test_response_matches_the_description(api: ApiDriver, path: str) -> None:
    """Its status is among those that are named, and its JSON is a list or an object, as it says."""
    answer = api("GET", fill(path))
    described = PATHS[path]["get"]["responses"][str(answer.status)]
    if answer.status == 200 and "application/json" in described["content"]:
        schema = schema_of(described)
        kind = schema.get("type") or schema["oneOf"][0]["type"]
        assert isinstance(answer.json, TYPES[kind])


NEEDS = [
    (method, path)
    for path, item in PATHS.items()
    for method in ("put", "post", "patch")
    if method in item and takes_json(item[method]) and schema_of(item[method]["requestBody"])["required"]
]


@pytest.mark.parametrize(("method", "path"), NEEDS)
def test_body_without_required_keys_is_rejected(api: ApiDriver, method: str, path: str) -> None:
    assert api(method.upper(), fill(path), {}).status == 400


VALUES = {"string": LONG, "boolean": True, "integer": 1 << 70, "object": {LONG: 1 << 70}, "array": [LONG]}


def large(schema: Any) -> Any:
    """A value that fits a description, and is larger than anything that the node can keep."""
    if "enum" in schema:
        return schema["enum"][0]
    if "oneOf" in schema:
        return large(schema["oneOf"][0])
    if "properties" in schema:
        return {name: large(each) for name, each in schema["properties"].items()}
    return schema.get("maximum") or VALUES[schema.get("type", "object")]


OPERATIONS = [(method, path) for path, item in PATHS.items() for method in item if method.upper() in METHODS]


@pytest.mark.parametrize(("method", "path"), OPERATIONS)
def test_oversized_request_gets_no_500(api: ApiDriver, method: str, path: str) -> None:
    """The path names entities that exist, or has a long name or no UTF-8 for each."""
    operation = PATHS[path][method]
    body = large(schema_of(operation["requestBody"])) if takes_json(operation) else None
    paths = [re.sub(r"{\w+}", name, path).removeprefix("/") for name in (LONG, "%FF")]
    if method != "delete":  # deleting a built-in exchange gets 401
        paths.insert(0, fill(path))
    asked = api if method == "get" else new_api()
    for each in dict.fromkeys(paths):
        assert str(asked(method.upper(), each, body).status) in operation["responses"].keys() - {"401"}, each


def test_operation_ids_are_stable_and_unique() -> None:
    """Generated clients name their methods after them. To rename a class, see `operation` of `Resource`."""
    ids = {
        f"{method.upper()} {path}": operation["operationId"]
        for path, item in PATHS.items()
        for method, operation in item.items()
        if method.upper() in METHODS
    }
    recorded = Path(__file__).with_name("operation_ids.txt").read_text().splitlines()
    assert set(recorded) <= {f"{route} {name}" for route, name in ids.items()}
    assert len(set(ids.values())) == len(ids)


TYPED_FIELDS = [
    (method, path, name)
    for path, item in PATHS.items()
    for method in ("put", "post", "patch")
    if takes_json(item.get(method, {}))
    for name, schema in schema_of(item[method]["requestBody"])["properties"].items()
    if schema and name != "all" and not path.startswith("/definitions")
]
"""`all` takes any value, and the importer validates definitions."""


@pytest.mark.parametrize(("method", "path", "name"), TYPED_FIELDS)
def test_each_described_field_is_validated(api: ApiDriver, method: str, path: str, name: str) -> None:
    """A handler parses the same model that it registers with `takes`."""
    schema = schema_of(PATHS[path][method]["requestBody"])
    body = {key: large(schema["properties"][key]) for key in schema["required"]} | {name: 2.5}
    if "tags" in body and name != "tags":
        body["tags"] = []
    answer = api(method.upper(), fill(path), body)
    assert answer.status == 400 and answer.json["reason"].startswith(f"{name} must be ")
