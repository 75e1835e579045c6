"""Users, virtual hosts and definitions in the management page, in a real Chromium against one node."""

import base64
import json
import urllib.request
from pathlib import Path
from typing import Any

import pytest

from bench.rabbitmq import Missing, installed_version
from integration.differential.brokers import MANAGEMENT_OFFSET, rabbitmq
from integration.harness import ANSWER_S_MAX, Node
from integration.page.browser import needs_browser, run_scenario

pytestmark = [needs_browser, pytest.mark.long]

SHOP = {
    "vhosts/shop": {"description": "Cups and pots"},
    "users/anna": {"password": "cups", "tags": ["monitoring"]},
    "permissions/shop/anna": {"configure": "", "write": "^orders$", "read": "^jobs$"},
    "topic-permissions/shop/anna": {"exchange": "orders", "write": "^order[.]", "read": ""},
    "exchanges/shop/orders": {"type": "topic", "durable": True},
    "queues/shop/jobs": {"durable": True, "arguments": {"x-queue-type": "quorum", "x-max-length": 1000}},
    "policies/shop/brief": {"pattern": "^jobs$", "apply-to": "queues", "definition": {"message-ttl": 60000}},
    "vhost-limits/shop/max-queues": {"value": 50},
}
VHOST_FIELDS = {
    "exchanges": ("name", "type", "durable"),
    "queues": ("name", "durable", "arguments"),
    "bindings": ("source", "destination", "routing_key"),
    "policies": ("name", "pattern", "apply-to", "definition"),
    "parameters": ("component", "name", "value"),
}
CLUSTER_FIELDS = VHOST_FIELDS | {
    "vhosts": ("name",),
    "users": ("name", "tags"),
    "permissions": ("user", "vhost", "configure", "write", "read"),
    "topic_permissions": ("user", "vhost", "exchange", "write", "read"),
}


def test_forms_widen_no_rights_and_replace_nothing(node: Node) -> None:
    run_scenario("access", node)


def test_an_import_does_what_it_shows(node: Node) -> None:
    run_scenario("definitions", node)


def test_rabbitmq_imports_what_the_page_exports(node: Node, tmp_path: Path) -> None:
    """RabbitMQ then exports the same objects, for the file of the cluster and for that of one virtual host."""
    try:
        installed_version()
    except Missing as error:
        pytest.skip(str(error))
    for path, body in SHOP.items():
        node.api("PUT", path, body)
    node.api("POST", "bindings/shop/e/orders/q/jobs", {"routing_key": "order.#"})
    run_scenario("export", node, FOLDER=str(tmp_path))

    with rabbitmq(["rabbitmq_management"]) as (host, port):
        url = f"http://{host}:{port + MANAGEMENT_OFFSET}/api"
        check_import(f"{url}/definitions", tmp_path / "definitions-cluster.json", CLUSTER_FIELDS)
        call("PUT", f"{url}/vhosts/copy", b"{}")
        check_import(f"{url}/definitions/copy", tmp_path / "definitions-vhost-shop.json", VHOST_FIELDS)


def check_import(url: str, file: Path, fields: dict[str, tuple[str, ...]]) -> None:
    call("POST", url, file.read_bytes())
    given, taken = json.loads(file.read_bytes()), call("GET", url)
    for section, keys in fields.items():
        assert given[section], section
        assert rows_of(taken[section], keys) == rows_of(given[section], keys), section


def rows_of(entities: list[dict[str, Any]], keys: tuple[str, ...]) -> list[str]:
    return sorted(json.dumps([each[key] for key in keys], sort_keys=True) for each in entities)


def call(method: str, url: str, body: bytes | None = None) -> Any:
    headers = {
        "Authorization": f"Basic {base64.b64encode(b'guest:guest').decode()}",
        "Content-Type": "application/json",
    }
    with urllib.request.urlopen(
        urllib.request.Request(url, body, headers, method=method), timeout=ANSWER_S_MAX
    ) as answer:
        return json.loads(answer.read() or b"null")
