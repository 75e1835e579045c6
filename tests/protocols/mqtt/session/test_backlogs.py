"""What waits for a persistent session or a shared subscription, unless somebody has set a limit."""

import pytest

from node.broker.metadata.mqtt.changes import FORMER_MESSAGES_MAX
from node.broker.queues.commands import special_ids
from node.message.properties import BasicProperties
from node.protocols.mqtt.session.service import MqttService
from tests.protocols.mqtt.session.fleet import Fleet

filters = pytest.mark.parametrize("topic_filter", ["t", "$share/g/t"])


def leave_session(fleet: Fleet, topic_filter: str) -> None:
    device = fleet.persistent("d")
    device.subscribe((topic_filter, 1))
    device.drop()


def limits(fleet: Fleet) -> set[int]:
    """Of all replicas of all queues; -1: none."""
    return {
        queue.settings.length_max
        for core in fleet.cores.values()
        for record in core.metadata.topology.queues()
        for queue in [core.shards[record.group].stored_queues()[record.uid]]
    }


@filters
def test_long_backlog_takes_no_more_qos_0_and_keeps_all_that_is_acknowledged(
    fleet: Fleet, topic_filter: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(special_ids, "SHORT_QUEUE_MESSAGES_MAX", 3)
    leave_session(fleet, topic_filter)
    publisher, present = fleet.connect(node=2), fleet.subscriber("t", node=3)
    for payload, qos in zip(b"A1234B5C", (1, 0, 0, 0, 0, 1, 0, 1), strict=True):
        publisher.publish("t", bytes([payload]), qos=qos)
    assert limits(fleet) == {-1}
    device = fleet.persistent("d", node=3)
    fleet.wait()
    assert b"".join([payload for _, payload in device.messages()]) == b"A12BC"
    assert len(present.messages()) == 8


def test_limit_that_is_set_counts_for_qos_0_too(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(special_ids, "SHORT_QUEUE_MESSAGES_MAX", 1)
    fleet = Fleet(1, session_messages_max=2)
    leave_session(fleet, "t")
    publisher = fleet.connect()
    for payload in (b"1", b"2", b"3"):
        publisher.publish("t", payload)
    assert fleet.persistent("d").messages() == [("t", b"2"), ("t", b"3")]


@pytest.mark.each_choice
@filters
@pytest.mark.parametrize(("stored", "expected"), [(FORMER_MESSAGES_MAX, -1), (1_000, 1_000)])
def test_default_limit_of_release_1_2_is_lifted(topic_filter: str, stored: int, expected: int) -> None:
    fleet = Fleet()
    fleet.cores[1].service(MqttService).queue_arguments = {"x-max-length": stored}
    leave_session(fleet, topic_filter)
    fleet.connect().publish("t", qos=1)
    fleet.wait(3_000)
    assert limits(fleet) == {expected}
    device = fleet.persistent("d")
    fleet.wait()
    assert device.messages() == [("t", b"x")]


def test_same_limit_stays_if_it_is_set() -> None:
    fleet = Fleet(1, session_messages_max=FORMER_MESSAGES_MAX)
    leave_session(fleet, "t")
    fleet.wait(3_000)
    assert limits(fleet) == {FORMER_MESSAGES_MAX}


@pytest.mark.parametrize("delivery_mode", [None, 1, 2])
def test_message_of_amqp_comes_again_until_it_is_acknowledged(
    fleet: Fleet, delivery_mode: int | None
) -> None:
    device, worker = fleet.persistent("d"), fleet.amqp(2)
    device.subscribe(("t", 2))
    fleet.connect().publish("t", b"reading")
    worker.amqp.publish(1, "amq.topic", "t", b"command", BasicProperties(delivery_mode=delivery_mode))
    fleet.finish(worker)
    assert [(each.payload, each.qos) for each in device.take()] == [(b"reading", 0), (b"command", 1)]
    device.drop()
    assert fleet.persistent("d", node=3).messages() == [("t", b"command")]


def test_subscriber_at_qos_0_gets_what_has_waited_for_it_at_qos_0(fleet: Fleet) -> None:
    device, worker = fleet.persistent("d"), fleet.amqp(2)
    device.subscribe(("t", 0))
    device.drop()
    worker.amqp.publish(1, "amq.topic", "t", b"command", BasicProperties())
    fleet.finish(worker)
    assert [(each.payload, each.qos) for each in fleet.persistent("d").take()] == [(b"command", 0)]


def test_message_of_amqp_passes_to_another_member_of_a_share(fleet: Fleet) -> None:
    first, worker = fleet.subscriber("$share/g/t", 1), fleet.amqp(2)
    worker.amqp.publish(1, "amq.topic", "t", b"command", BasicProperties(delivery_mode=1))
    fleet.finish(worker)
    second = fleet.subscriber("$share/g/t", 1, node=3)
    assert first.messages() == [("t", b"command")]
    first.drop()
    assert second.messages() == [("t", b"command")]
