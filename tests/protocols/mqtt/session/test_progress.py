"""Persistent sessions and shared subscriptions are consumers with a state, and their messages are timed."""

import pytest

from node.session.monitoring import stats
from node.session.monitoring.latencies import AT_CONSUMER, IN_QUEUE, SUM_INDEX
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Fleet


@pytest.mark.parametrize(("topic_filter", "qos"), [("t", 0), ("t", 1), ("t", 2), ("$share/g/t", 1)])
def test_subscriber_is_stuck_until_it_acks(
    topic_filter: str, qos: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stats, "STUCK_MS", 1_000)
    fleet = Fleet(1)
    device = fleet.persistent("meter") if topic_filter == "t" else fleet.connect("meter")
    device.subscribe((topic_filter, qos))
    fleet.connect().publish("t", qos=2)
    fleet.wait(1_100)
    frontend = fleet.cores[1].frontend

    def progress() -> tuple[str, str, bool]:
        (row,) = [row["progress"] for each in frontend.sessions() for row in each.rows("consumers")]
        return row["client_name"], row["state"], row["oldest_unacked_ms"] is not None

    (message,) = device.take()
    if qos:
        assert progress() == ("meter", "stuck", True)
        device.send(wire.ack("PUBACK" if qos == 1 else "PUBREC", message.packet_id))
    assert progress() == ("meter", "slow" if qos else "healthy", False)
    (latencies,) = frontend.counters.queue_latencies.values()
    assert [sum(latencies.numbers[at : at + SUM_INDEX]) for at in (IN_QUEUE, AT_CONSUMER)] == [1, qos > 0]
