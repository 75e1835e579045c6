"""A migration declares a relay only where all of Warren's nodes can take its messages."""

from types import SimpleNamespace
from typing import Any

from node.cli.migrate.decisions import Queue, QueueName, Survey
from node.cli.migrate.relay import Relays
from node.cli.migrate.report import Report
from tests.management.api.client import ApiDriver

BINDING = {"source": "prices", "destination": "mine", "destination_type": "queue", "routing_key": ""}


def has_relay_for(overview: dict[str, Any]) -> bool:
    """Whether a subscriber of the old broker gets a relay, if this is the overview of the new one."""
    answers = {
        "overview": overview,
        "bindings": [BINDING],
        "exchanges": [{"name": "prices", "type": "fanout"}],
    }
    declared = []
    api = SimpleNamespace(
        get=lambda what, *_: answers[what],
        put=lambda *path, body: declared.append(path),
        post=lambda *_, body: None,
    )
    broker: Any = SimpleNamespace(api=api, is_warren=False, vhosts=lambda: ["/"])
    survey = Survey({QueueName("/", "mine"): Queue({}, "", is_subscriber=True)}, {})
    Relays(Report(), "old", old=broker, new=broker).update(survey)
    return bool(declared)


def test_tenant_gets_a_relay() -> None:
    api = ApiDriver()
    api.use_real_status()
    api.add_user("mia", "management")
    assert has_relay_for(api("GET", "overview", user="mia").json)


def test_node_of_release_1_2_gets_no_relay() -> None:
    assert not has_relay_for({"product_name": "Warren", "product_version": "1.2.0"})
