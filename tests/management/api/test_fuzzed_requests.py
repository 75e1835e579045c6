"""Whatever an administrator sends to any route, the answer is no 500, and all that was stored can still be read."""

import asyncio
import json
import os
import random
from base64 import b64encode
from collections.abc import Iterator
from typing import Any

import pytest
from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer
from yarl import URL

from node.management.http.server import build
from tests.management.api.client import ApiDriver
from tests.management.api.stored_state import assert_export_imports, nested
from tests.sweeps import examples

LOGIN = {"Authorization": f"Basic {b64encode(b'guest:right').decode()}"}
SEEDS = int(os.environ.get("ODD_SEEDS", "1"))
ODD_TEXTS = [
    "", " ", "\0", "\r\n", "\ud800", "\udc80", "\udcc3\udca9", "é" * 200, "x" * 256, "x" * 70_000, "9" * 5000, "-1",
    "²", "(" * 200, "a{99999999999}", "(?i)", "[", "{username}" * 25, "amq.x", ",", "%", "1.2", "1-2-3", "\U0010ffff",
]  # fmt: skip
ODD_VALUES = [
    *ODD_TEXTS, None, True, 0, -1, 255, 256, 1 << 31, 1 << 63, 1 << 64, -(1 << 64), 10**4000, 0.5, 1e308,
    float("nan"), float("inf"), [], {}, [[]], [{}], [None], {"": {}}, {"\ud800": 1}, {"\udc80": 1}, {"k" * 256: 1},
    ["\ud800"], nested(31), nested(33), nested(63), nested(90), nested(400), [0] * 5000, ["t"] * 300,
]  # fmt: skip
ODD_PARTS = [
    "%FF", "%00", "%0A", "%ED%A0%80", "%", "x" * 256, "x" * 3000, "%C3%A9" * 200, "%2E%2E", "", "-1", "9" * 30,
    "log_levels", "cluster_name", "amq.default", "amq.rabbitmq.reply-to", "%C2%B2", "1.1.1.1.1.1.1.1", "arguments.k",
]  # fmt: skip
TABLE_KEYS = [
    "k", "x-match", "x-max-length", "x-message-ttl", "x-dead-letter-exchange", "x-queue-type", "x-name-prefix",
    "x-max-age", "alternate-exchange", "hash-header", "hash-property", "x-delayed-type", "max-length", "ha-params",
    "dead-letter-routing-key", "overflow", "CC", "BCC", "x-delay", "x-deliver-at", "x-dedup-id", "x-death",
]  # fmt: skip
PROPERTIES = [
    "headers",
    "priority",
    "timestamp",
    "expiration",
    "user_id",
    "reply_to",
    "delivery_mode",
    "type",
]
USUAL: dict[str, Any] = {
    "vhost": "v", "queue": "q", "exchange": "e", "destination": "q", "kind": "q", "user": "anna", "to": "r",
    "tags": ["management"], "pattern": ".*", "definition": {"max-length": 5}, "type": "headers", "value": 5,
    "configure": ".*", "write": ".*", "read": ".*", "payload_encoding": "string", "properties": {}, "arguments": {},
    "count": 1, "ackmode": "ack_requeue_true", "encoding": "auto", "users": [], "limit": "max-connections",
    "all": True, "delay_ms": 5,
}  # fmt: skip
"""What lets a request get past its first checks, by the name of the part or member."""
OPEN_ENDED = ("/watch",)
"""Their responses wait for the client to end them."""


def with_one_odd(rng: random.Random, value: Any, name: str = "") -> Any:
    """A copy of a JSON value in which one member, at any depth, is odd."""
    if isinstance(value, list) and value and rng.random() < 0.9:
        at = rng.randrange(len(value))
        return [*value[:at], with_one_odd(rng, value[at]), *value[at + 1 :]]
    if isinstance(value, dict) and rng.random() < 0.9:
        keys = {
            "arguments": TABLE_KEYS,
            "definition": TABLE_KEYS,
            "headers": TABLE_KEYS,
            "properties": PROPERTIES,
        }
        key = rng.choice(keys.get(name) or list(value) or ["k"])
        return {**value, key: with_one_odd(rng, value.get(key, {} if key == "headers" else None), key)}
    return rng.choice(ODD_VALUES)


def requests(rng: random.Random, openapi: Any, definitions: Any) -> Iterator[tuple[str, str, Any]]:
    """Method, path and body: for each operation of the API some requests that are right but for one value."""
    for template, operations in openapi["paths"].items():
        for method in ("get", "put", "post", "patch", "delete"):
            if method not in operations or template in OPEN_ENDED:
                continue
            operation = operations[method]
            schema = (
                operation.get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema")
            )
            names = [part[1:-1] for part in template.split("/") if part.startswith("{")]
            words = [each["name"] for each in operation["parameters"]]
            for _ in range(examples(12) if schema else 2):
                parts = {name: USUAL.get(name, "n") for name in names}
                query, body = "", usual_body(schema, definitions)
                where = rng.choice(
                    ["path"] * bool(names) + ["query"] * bool(words) + ["body"] * 4 * bool(schema) or [""]
                )
                if where == "path":
                    parts[rng.choice(names)] = rng.choice(ODD_PARTS)
                elif where == "query":
                    query = f"?{rng.choice(words)}={rng.choice(ODD_PARTS)}"
                    if method == "get":
                        query += "&use_regex=true&page=1"
                elif where == "body":
                    body = with_one_odd(rng, body)
                    if isinstance(body, dict) and rng.random() < 0.3 and schema.get("properties"):
                        body = {**body, rng.choice(list(schema["properties"])): rng.choice(ODD_VALUES)}
                if method != "delete" or where:
                    yield method.upper(), template.format(**parts) + query, body


def usual_body(schema: Any, definitions: Any) -> Any:
    if schema is None:
        return None
    members = schema.get("properties", {})
    if "bindings" in members:
        return definitions
    return {
        name: USUAL.get(name, "n") for name in members if name in USUAL or name in schema.get("required", ())
    }


def prepared() -> ApiDriver:
    api = ApiDriver()
    api.use_real_status()
    for path, body in (
        ("vhosts/v", {}),
        ("users/anna", {"tags": [], "password_hash": ""}),
        ("permissions/v/anna", {"configure": "", "write": "", "read": ""}),
        ("topic-permissions/v/anna", {"exchange": "t", "write": "", "read": ""}),
        ("queues/v/q", {}),
        ("queues/v/r", {}),
        ("exchanges/v/e", {"type": "headers"}),
        ("policies/v/n", {"pattern": "^r", "definition": {"max-length": 5}}),
        ("parameters/n/v/n", {"value": 1}),
        ("global-parameters/n", {"value": 1}),
    ):
        assert api("PUT", path, body).status == 201
    assert api("POST", "bindings/v/e/e/q/q", {}).status == 201
    api.connect(vhost="v").publish("q", b"one", b"two", headers={"k": b"\xff"})
    return api


async def end_delivery(
    client: TestClient[web.Request, web.Application], url: URL, rng: random.Random
) -> None:
    """Its response stays open until an ack. An odd one comes first, and the usual one if that is refused."""
    usual = {"count": 0}
    for body in (with_one_odd(rng, usual), usual):
        async with client.post(url, data=json.dumps(body).encode(), headers=LOGIN) as answer:
            if answer.status != 400:
                break
    assert answer.status == 204, body


@pytest.mark.parametrize("seed", range(SEEDS))
def test_no_request_gets_a_500(seed: int, caplog: pytest.LogCaptureFixture) -> None:
    api, rng = prepared(), random.Random(seed)
    openapi, definitions = api("GET", "openapi.json").json, api("GET", "definitions").json
    definitions["users"] = [user for user in definitions["users"] if user["name"] != "guest"]
    definitions["permissions"] = [each for each in definitions["permissions"] if each["user"] != "guest"]
    sent = list(requests(rng, openapi, definitions))
    rng.shuffle(sent)
    sent.insert(0, ("POST", "/queues/v/q/deliveries", {"count": 1}))  # while the queue has its messages
    sent.sort(key=lambda request: request[0] == "DELETE")
    lists = [
        ("GET", path, None) for path, known in openapi["paths"].items() if "get" in known and "{" not in path
    ]
    reads = [each for each in lists if each[1] not in OPEN_ENDED] + [
        ("GET", "/../metrics", None),
        ("GET", "/../status", None),
    ]
    first_delete = [request[0] for request in sent].index("DELETE")

    acked_deliveries = []

    async def failures(some: list[tuple[str, str, Any]]) -> list[str]:
        found = []
        async with TestClient[web.Request, web.Application](
            TestServer(build(api.node.status, api.node))
        ) as client:
            for method, path, body in some:
                url = URL(f"/api{path}".replace("/api/..", ""), encoded=True)
                data = None if body is None else json.dumps(body).encode()
                async with client.request(method, url, data=data, headers=LOGIN) as answer:
                    response_body = b""
                    if url.path.endswith("/deliveries") and answer.status == 200:
                        response_body = await answer.content.readline()
                        if delivery := json.loads(response_body).get("id"):
                            await end_delivery(client, url / delivery, rng)
                            acked_deliveries.append(delivery)
                    response_body += await answer.read()
                    if answer.status == 500 or b"INTERNAL_ERROR" in response_body:
                        found.append(f"{method} {path[:200]} {(data or b'')[:300]!r}")
        return found

    assert asyncio.run(failures(sent[:first_delete] + reads)) == []
    assert acked_deliveries
    assert_export_imports(api)
    assert asyncio.run(failures(sent[first_delete:])) == []
    assert [record.getMessage() for record in caplog.records if record.exc_info] == []
