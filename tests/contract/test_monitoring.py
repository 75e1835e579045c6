"""The metrics and the HTTP API know the clients of each protocol."""

from collections import Counter
from urllib.parse import quote

import pytest
from prometheus_client.parser import text_string_to_metric_families

from node.session.monitoring import stats
from tests.contract.broker import VHOST, Broker
from tests.contract.driver import Dialect
from tests.contract.fixtures import Get, get

__all__ = ["get"]

LABELS = {"amqp10": "amqp10", "stomp": "STOMP 1.", "stream": "stream"}
"""How the label `protocol` begins, if it is not amqp091."""


def test_messages_count_once_under_their_protocol_and_in_their_vhost(get: Get, dialect: Dialect) -> None:
    assert get(f"vhosts/{VHOST}").json["message_stats"]["publish"] == 2
    counts: Counter[str] = Counter()
    for family in text_string_to_metric_families(get("../metrics").body.decode()):
        for sample in family.samples:
            if sample.name.startswith("rabbitmq_global_") and sample.value:
                assert sample.labels["protocol"].startswith(LABELS.get(dialect.protocol, "amqp091")), sample
                counts[family.name.removeprefix("rabbitmq_global_")] += int(sample.value)
    kinds = ("received", "confirmed", "delivered", "acknowledged")
    assert [counts[f"messages_{kind}"] for kind in kinds] == [2, 2, 2, 2 * dialect.has_topics]
    if dialect.protocol in LABELS:
        assert (counts["consumers"], counts["publishers"], counts["messages_routed"]) == (1, 1, 2)


def test_only_amqp_1_0_has_sessions(get: Get, dialect: Dialect) -> None:
    (connection,) = get("connections").json
    answer = get(f"connections/{quote(connection['name'], safe='')}/sessions")
    assert get("connections/nobody/sessions").status == 404
    if dialect.protocol != "amqp10":
        assert (answer.status, answer.json["reason"]) == (400, "connection does not use AMQP 1.0")
        return
    links = [link for session in answer.json for link in session["outgoing_links"] if link["queue_name"]]
    assert [(link["queue_name"], link["delivery_count"]) for link in links] == [
        (get("consumers").json[0]["queue"]["name"], 2)
    ]


@pytest.mark.rotates("dialect", 2)
def test_consumer_that_acks_nothing_is_stuck_and_its_messages_are_timed(
    broker: Broker, get: Get, dialect: Dialect, monkeypatch: pytest.MonkeyPatch
) -> None:
    if dialect.protocol == "mqtt" and dialect.variant == "clean":
        assert get("consumers").json == [], "a clean session has no queue"
        return
    if not dialect.has_topics:
        assert [each["ack_required"] for each in get("consumers").json] == [False]
        return
    monkeypatch.setattr(stats, "STUCK_MS", 1_000)
    broker.client().publish()
    broker.wait(1_100)
    (stuck,) = get("consumers?only=stuck").json
    assert (stuck["state_reason"], stuck["messages_unacknowledged"]) == ("no_acks", 1)
    assert 1_100 <= stuck["oldest_unacked_ms"] < 1_500
    overview = get("overview").json
    assert [overview[name]["count"] for name in ("stuck_consumers", "time_in_queue", "time_at_consumer")] == [
        1,
        3,
        2,
    ]
