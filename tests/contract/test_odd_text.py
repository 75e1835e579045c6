"""Whatever text a client sends, the log, the HTTP API, the metrics, the events and other clients can bear it."""

import json
import logging
from urllib.parse import quote

import pytest
from prometheus_client.parser import text_string_to_metric_families

from node.broker.events import EVENT_EXCHANGE
from node.broker.metadata import changes
from node.system.logs import formatter_of
from tests.auth.oauth.signer import AUDIENCE, Signer
from tests.contract.broker import (
    ALL_SCOPES,
    NONE,
    PASSWORD,
    USER,
    VHOST,
    WITNESS,
    Broker,
    user_with_permissions,
)
from tests.contract.client import DONE
from tests.contract.drivers import amqp091, main_dialects
from tests.contract.situations import ODD
from tests.management.api.simulated import apis_of

LISTS = (
    "connections",
    "channels",
    "consumers",
    "queues",
    "bindings",
    "overview",
    "definitions",
    "mqtt/sessions/shop",
)
METRICS = ("metrics", "metrics/per-object", "metrics/queues")

pytestmark = [pytest.mark.parametrize("dialect", main_dialects(), ids=str), pytest.mark.rotates("dialect", 1)]


def use_odd_names(broker: Broker) -> None:
    """Each in each place. A protocol may refuse any of them."""
    for odd in ODD:
        broker.attempt(USER, PASSWORD, VHOST, odd).subscribe()
        broker.client().subscribe(odd)
        broker.client().publish(odd)
        broker.attempt(USER, PASSWORD, odd)


def test_log_has_one_printable_line_for_each_record(oauth_broker: Broker, signer: Signer, caplog) -> None:
    broker = oauth_broker
    caplog.set_level(logging.DEBUG, "node")
    broker.permit(configure=NONE, write=NONE, read=NONE)
    use_odd_names(broker)
    for odd in ODD:
        broker.attempt(odd, "ey.ey.no-token")
        broker.attempt("", signer.token(f"{AUDIENCE}.read:{VHOST}/none", sub=odd)).publish()
    assert len(caplog.records) > len(ODD)
    for record in caplog.records:
        assert formatter_of("text", "n1").format(record).isprintable()
        line = formatter_of("json", "n1").format(record)
        assert (line.isprintable(), json.loads(line)["message"]) == (True, record.getMessage())


def test_api_and_metrics_stay_well_formed(oauth_broker: Broker, signer: Signer) -> None:
    broker = oauth_broker
    use_odd_names(broker)
    for odd in ODD:
        broker.attempt(
            "",
            signer.token(*ALL_SCOPES, sub=odd),
        ).subscribe()
    api, listener = apis_of(broker)[1], broker.shells[1].listener
    api.here.socket_stats_of, api.here.name_of = listener.socket_stats, listener.name_of

    def get(path: str) -> str:
        response = broker.loop.run_until_complete(api.request("GET", path))
        assert response.status == 200, (path, response.body)
        return response.body.decode()

    lists = {path: json.loads(get(path)) for path in LISTS}
    assert ODD[-1] in {row["user"] for row in lists["connections"]}
    for row in lists["queues"]:
        name = quote(row["name"], safe="", errors="surrogateescape")
        assert json.loads(get(f"queues/{VHOST}/{name}"))["name"] == row["name"]
    for path in METRICS:
        assert list(text_string_to_metric_families(get(f"../{path}")))


def test_events_of_odd_names_reach_a_subscriber(broker: Broker) -> None:
    broker.change(
        *user_with_permissions(WITNESS, "/"),
        changes.bind_exchange(0, "/", "amq.topic", EVENT_EXCHANGE, "#", {}),
    )
    subscriber = broker.client(WITNESS, PASSWORD, "/", dialect=amqp091.DIALECTS[0])
    assert subscriber.subscribe("connection.created") is DONE
    use_odd_names(broker)
    for odd in ODD:
        broker.change(*user_with_permissions(odd))
        broker.attempt(odd)
    broker.client(WITNESS)
    broker.wait(500)
    assert (subscriber.is_open, subscriber.messages[-1].headers["user"]) == (True, WITNESS)


def test_no_publisher_can_send_what_a_subscriber_cannot_take(broker: Broker, sees) -> None:
    """For publishers of the stream protocol, see tests/protocols/stream/session/test_other_protocols.py."""
    subscriber = broker.subscriber("#")
    if not broker.dialect.has_topics:
        broker.change(changes.bind_queue(0, VHOST, "#", "amq.topic", "#", {}, session=0))
    for dialect in [each for each in main_dialects() if each.has_topics]:
        for odd in ODD:
            for topic, headers in ((odd, {}), ("t", {"name": odd}), ("t", {odd: "value"})):
                got = len(subscriber.messages)
                outcome = broker.client(dialect=dialect).publish(topic, headers=headers)
                assert len(subscriber.messages) - got == (outcome is DONE)
    assert subscriber.ack() is DONE
    sees("odd text in a message", subscriber)
