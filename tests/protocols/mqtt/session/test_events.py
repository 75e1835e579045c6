"""MQTT clients in `amq.rabbitmq.event`."""

from node.broker.events import EVENT_EXCHANGE
from node.broker.metadata import changes
from tests.management.api.simulated import apis_of
from tests.protocols.mqtt.session.fleet import Fleet


def test_logins_and_connections_are_events() -> None:
    fleet = Fleet(1, anonymous_login=None)
    fleet.change(
        changes.add_user(0, "guest", b"", b"", ("administrator",)),
        changes.set_permissions(0, "guest", "/", ".*", ".*", ".*"),
        changes.declare_queue(
            0,
            "/",
            "audit",
            durable=True,
            exclusive=False,
            auto_delete=False,
            arguments={},
            group=1,
            session=0,
        ),
        *[
            changes.bind_queue(0, "/", "audit", EVENT_EXCHANGE, key, {}, 0)
            for key in ("connection.*", "user.#")
        ],
    )
    fleet.connect("door", version=4, user="guest", password="right").drop()
    fleet.connect("nobody")
    events = apis_of(fleet.cluster)[1]("GET", "queues/%2F/audit/messages").json["messages"]
    assert [each["routing_key"] for each in events] == [
        "user.authentication.success", "connection.created", "connection.closed", "user.authentication.failure",
    ]  # fmt: skip
    created = events[1]["properties"]["headers"]
    assert (created["protocol"], created["user"], created["vhost"]) == ("{'MQTT',{3,1,1}}", "guest", "/")
    assert "door" in str(created["client_properties"])
