"""Bindings of `amq.rabbitmq.event` over HTTP. tests/session/monitoring/test_events.py has the rules."""

from tests.management.api.client import ApiDriver


def test_error_says_what_to_do() -> None:
    api = ApiDriver()
    api.alone.declare("audit")
    api.add_user("app", "management", vhost="/")
    api.add_user("ops", "monitoring", vhost="/")
    path = "bindings/%2F/e/amq.rabbitmq.event/q/audit"
    refused = api("POST", path, {"routing_key": "#"}, user="app")
    assert refused.status == 401
    assert "the tag monitoring, or set events_need_tag to false" in refused.json["reason"]
    assert api("POST", path, {"routing_key": "#"}, user="ops").status == 201
