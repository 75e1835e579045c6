"""The route of a message to subscribers of topics, asked at one node of a simulated cluster."""

from node.broker.metadata import changes
from tests.management.api.client import ApiDriver
from tests.protocols.mqtt.session.fleet import Fleet


def test_route_names_the_sessions_that_get_the_message(fleet: Fleet, api: ApiDriver) -> None:
    shared, clean = fleet.subscriber("$share/g/home/+", qos=1), fleet.subscriber("home/#", node=2)
    fleet.subscriber("garden/#", node=3)
    fleet.change(changes.bind_exchange(0, "/", "amq.topic", "amq.fanout", "", {}))
    publisher = fleet.amqp()
    for exchange in ("amq.topic", "amq.fanout"):
        route = api("POST", f"exchanges/%2F/{exchange}/route", {"routing_key": "home.lamp"}).json
        assert route["queues"] == route["subscribers"] == ["mqtt-share-g/home/+"]
        assert route["mqtt_nodes"] == ["n2"]
        publisher.amqp.publish(1, exchange, "home.lamp", b"on")
        fleet.finish(publisher)
        fleet.wait()
        assert shared.messages() == clean.messages() == [("home/lamp", b"on")]


def test_live_view_marks_what_no_subscriber_takes(fleet: Fleet, api: ApiDriver) -> None:
    fleet.subscriber("local")
    fleet.subscriber("remote", node=2)
    device = fleet.connect()
    api("POST", "mqtt/tap/%2F", {"id": "a"})
    for topic in ("local", "remote", "none"):
        device.publish(topic)
    messages = api("POST", "mqtt/tap/%2F", {"id": "a"}).json["messages"]
    assert [each["routed"] for each in messages] == [True, True, False]
