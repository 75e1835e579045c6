"""Alarms and quotas stop publishers, lose nothing, and let subscribers go on."""

import pytest

from cluster.replication.envelope import Health
from node.broker.metadata import changes
from node.broker.metadata.records import QueueRecord, Scope
from node.broker.queues import commands
from node.net.sliced_input import SLICE_BYTES
from node.session.flow_control import backpressure, charges
from node.session.flow_control.memory_guard import UNMEASURED_ROOM, Room
from tests.contract.broker import PASSWORD, VHOST, WITNESS, Broker, user_with_permissions
from tests.contract.client import DONE, REFUSED, WAITING
from tests.contract.driver import Message
from tests.contract.situations import RESERVE_BYTES, set_alarm

pytestmark = pytest.mark.rotates("dialect", 1)

SHORTAGES = pytest.mark.parametrize(
    "shortage", [Health.LOW_ON_DISK, Health.LOW_ON_MEMORY], ids=["disk", "memory"]
)


def fill_quota(broker: Broker) -> QueueRecord:
    store = broker.add_store()
    broker.limit(Scope.VHOST, "max-stored-bytes", 1_000)
    assert broker.client().publish(body=bytes(1_000)) is DONE
    broker.wait(1_500)  # a pass of the reconciler makes the queue count its bytes
    return store


@pytest.mark.each_choice
@SHORTAGES
def test_alarm_of_another_node_blocks_publishers_until_it_ends(start, sees, shortage: Health) -> None:
    broker = start(3)
    subscriber, publisher = broker.subscriber(), broker.client()
    publisher.publish(body=b"before")
    set_alarm(broker, shortage, node=2)
    publisher.publish(body=b"read already")
    assert publisher.publish(body=b"blocked") is WAITING
    assert b"blocked" not in subscriber.bodies
    sees("a memory or disk alarm", publisher)
    set_alarm(broker, Health(0), node=2)
    assert (publisher.outcome, subscriber.bodies) == (DONE, [b"before", b"read already", b"blocked"])


def test_alarm_blocks_publishers_that_want_no_confirms(broker: Broker) -> None:
    subscriber, publisher = broker.subscriber(), broker.client()
    publisher.publish(is_confirmed=False)
    set_alarm(broker, Health.LOW_ON_MEMORY)
    for _ in range(3):
        publisher.publish(is_confirmed=False)
    assert len(subscriber.messages) <= 2
    set_alarm(broker, Health(0))
    assert len(subscriber.messages) == 4


@SHORTAGES
def test_subscriber_is_read_during_an_alarm(broker: Broker, shortage: Health) -> None:
    subscriber = broker.subscriber()
    broker.client().publish(count=3)
    set_alarm(broker, shortage)
    subscriber.ack()
    subscriber.hang_up()
    assert (len(subscriber.messages), subscriber.link.unsent_bytes, subscriber.is_open) == (3, 0, False)


def test_client_may_log_in_and_subscribe_during_a_disk_alarm(broker: Broker) -> None:
    set_alarm(broker, Health.LOW_ON_DISK)
    subscriber = broker.subscriber()
    assert (subscriber.subscribe("u"), subscriber.subscribe("v")) == (DONE, DONE)


def test_memory_alarm_lets_no_subscription_make_a_queue(broker: Broker, sees) -> None:
    subscriber = broker.client()
    set_alarm(broker, Health.LOW_ON_MEMORY)
    assert subscriber.subscribe() is not WAITING
    sees("subscribing during a memory alarm", subscriber)
    assert list(broker.cores[1].metadata.topology.queues(VHOST)) == []


def test_memory_alarm_bounds_new_connections(broker: Broker) -> None:
    set_alarm(broker, Health.LOW_ON_MEMORY)
    clients = [broker.attempt() for _ in range(RESERVE_BYTES // charges.CONNECTION.size_bytes + 1)]
    assert clients[-1].outcome is REFUSED
    set_alarm(broker, Health(0))
    assert broker.attempt().outcome is DONE


def test_small_messages_of_new_connections_count_by_their_memory_when_no_room_is_left(
    broker: Broker, monkeypatch
) -> None:
    monkeypatch.setattr(backpressure, "NEWCOMER_BYTES_MAX", 3 * backpressure.MESSAGE_COST_BYTES)
    broker.subscriber()
    set_alarm(broker, Health.LOW_ON_DISK)  # it lets persistent sessions begin
    late = [broker.client() for _ in range(5)]
    set_alarm(broker, Health.LOW_ON_MEMORY)
    assert [each.publish(body=b"m") for each in late] == [DONE] * 3 + [REFUSED] * 2


@pytest.mark.parametrize("cause", ["alarm", "quota"])
def test_publisher_cannot_get_around_a_block_by_connecting_again(
    broker: Broker, sees, monkeypatch, cause: str
) -> None:
    monkeypatch.setattr(backpressure, "NEWCOMER_BYTES_MAX", 25_000)
    subscriber, early = broker.subscriber(), broker.client()
    if cause == "alarm":
        set_alarm(broker, Health.LOW_ON_DISK)
    else:
        fill_quota(broker)
    subscriber.messages.clear()
    late = [broker.client() for _ in range(5)]
    assert [each.publish(body=bytes(10_000)) for each in late] == [DONE] * 3 + [REFUSED] * 2
    assert len(subscriber.messages) == 3
    sees("new connections keep publishing during either", late[-1])
    assert (early.publish(), early.publish(), broker.subscriber().is_open) == (DONE, WAITING, True)
    broker.limit(Scope.VHOST, "max-stored-bytes", None)
    set_alarm(broker, Health(0))
    assert (broker.client().publish(), early.outcome, broker.cores[1].frontend.pending_bytes) == (
        DONE,
        DONE,
        0,
    )


def test_vhost_at_its_quota_blocks_its_own_publishers_until_it_has_room(broker: Broker, sees) -> None:
    broker.change(*user_with_permissions(WITNESS, "/"))
    publisher, neighbour = broker.client(), broker.client(WITNESS, PASSWORD, "/")
    store = fill_quota(broker)
    publisher.publish(body=b"read already")
    assert (publisher.publish(), neighbour.publish(), neighbour.publish()) == (WAITING, DONE, DONE)
    sees("`max-stored-bytes`", publisher)
    if broker.dialect.has_topics:
        broker.change(changes.delete_queue(0, store.uid))
    else:  # a publisher would end with its stream
        broker.cores[1].submit(store.group, commands.purge(0, store.uid))
        broker.change()
    broker.wait(500)
    assert publisher.outcome is DONE


def test_subscriber_that_settles_nothing_gets_only_its_share_when_no_room_is_left(broker: Broker) -> None:
    """And the rest when there is room again. A clean session has no queue, and chunks need no acks."""
    publisher, frontend = broker.client(), broker.cores[1].frontend
    publisher.publish()  # without room, a stream client could declare no publisher
    subscriber = broker.subscriber()
    frontend.set_headroom(Room(0, 64 * charges.ASSIGNED_RUN.size_bytes), [])
    broker.wait()
    publisher.publish(count=90)
    assert len(subscriber.messages) == (
        64 if broker.dialect.has_topics and broker.dialect.variant != "clean" else 90
    )
    frontend.set_headroom(UNMEASURED_ROOM, [])
    broker.wait()
    assert len(subscriber.messages) == 90


@pytest.mark.each_choice
def test_first_slice_holds_a_publisher_before_the_turn_ends(broker: Broker) -> None:
    """So the listener reads no second one."""
    publisher = broker.client()
    publisher.publish()
    set_alarm(broker, Health.LOW_ON_MEMORY)
    for _ in range(50):
        publisher.driver.publish(Message("t", b"x"), is_confirmed=True)
    frontend = broker.cores[1].frontend
    conn = frontend.sessions()[-1].conn
    frontend.receive(conn, publisher.driver.data_to_send()[:SLICE_BYTES])
    assert frontend.is_held(conn)
