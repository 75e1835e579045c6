"""Bindings of `amq.rabbitmq.event` over HTTP. tests/session/test_events.py has the rules."""

from tests.management.api.client import Asking


def test_refusal_says_what_to_do() -> None:
    ask = Asking()
    ask.alone.declare("audit")
    ask.add_user("app", "management", vhost="/")
    ask.add_user("ops", "monitoring", vhost="/")
    path = "bindings/%2F/e/amq.rabbitmq.event/q/audit"
    refused = ask("POST", path, {"routing_key": "#"}, user="app")
    assert refused.status == 401
    assert "the tag monitoring, or set events_need_tag to false" in refused.json["reason"]
    assert ask("POST", path, {"routing_key": "#"}, user="ops").status == 201
