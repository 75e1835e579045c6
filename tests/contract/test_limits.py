"""The limits of a node, a vhost and a user."""

import pytest

from cluster.replication.envelope import PublishLimit
from node.broker.metadata.records import Scope
from tests.contract.broker import VHOST, WITNESS, Broker
from tests.contract.client import DONE, REFUSED
from tests.contract.driver import Message
from tests.contract.drivers import dialects
from tests.node.parts import host_of

pytestmark = pytest.mark.rotates("dialect", 1)

SCOPES = pytest.mark.parametrize("scope", [Scope.USER, Scope.VHOST], ids=["user", "vhost"])
SIZE_MAX = 10_000


def test_node_has_so_many_connections_and_no_more(start, sees, caplog) -> None:
    broker = start(connections_max=1)
    first, second = broker.client(), broker.attempt()
    assert second.outcome is REFUSED
    sees("`connections_max`", second)
    assert "raise connections_max" in caplog.text
    first.hang_up()
    assert broker.attempt().outcome is DONE


@SCOPES
def test_connections_count_across_nodes_and_protocols(start, sees, scope: Scope) -> None:
    broker = start(3)
    broker.limit(scope, "max-connections", 2)
    other = next(each for each in dialects() if each.protocol != broker.dialect.protocol)
    first, _, third = broker.client(node=2), broker.client(node=3, dialect=other), broker.attempt()
    assert (third.outcome, third.is_open) == (REFUSED, False)
    sees("`max-connections`", third)
    assert broker.attempt(WITNESS).outcome is (DONE if scope is Scope.USER else REFUSED)
    first.hang_up()
    assert broker.attempt().outcome is DONE


@SCOPES
def test_connection_from_before_the_limit_stays_and_counts(broker: Broker, scope: Scope) -> None:
    first = broker.client()
    broker.limit(scope, "max-connections", 1)
    assert (first.publish(), broker.attempt().outcome) == (DONE, REFUSED)
    first.hang_up()
    assert broker.attempt().outcome is DONE


def test_connection_that_ends_during_its_login_does_not_count(broker: Broker) -> None:
    broker.limit(Scope.USER, "max-connections", 1)
    for delay_ms in range(20):
        client = broker.open()
        broker.world.after(delay_ms, client.link.hang_up)
        client.connect(broker.login())
    assert (broker.attempt().outcome, broker.attempt().outcome) == (DONE, REFUSED)


def test_subscription_makes_no_queue_beyond_the_limit(broker: Broker, sees) -> None:
    broker.limit(Scope.VHOST, "max-queues", 0)
    subscriber = broker.client()
    outcome = subscriber.subscribe()
    sees("`max-queues`", subscriber)
    broker.client().publish()
    assert (outcome, subscriber.bodies) in ((REFUSED, []), (DONE, [b"x"]))
    assert list(broker.cores[1].metadata.topology.queues(VHOST)) == []


def test_large_message_is_refused(start, sees) -> None:
    broker = start(message_size_bytes_max=SIZE_MAX)
    subscriber, publisher = broker.subscriber(), broker.client()
    assert publisher.publish(body=bytes(SIZE_MAX - 100)) is DONE
    publisher.publish(body=bytes(SIZE_MAX + 1))
    assert (publisher.outcome, len(subscriber.messages)) == (REFUSED, 1)
    sees("`message_size_bytes_max`", publisher)


def test_large_message_is_refused_before_its_end_and_not_kept(start) -> None:
    broker = start(message_size_bytes_max=SIZE_MAX)
    publisher = broker.client()
    publisher.driver.publish(Message("t", bytes(200 * SIZE_MAX)), is_confirmed=True)
    publisher.link.send(publisher.driver.data_to_send()[: 50 * SIZE_MAX])
    broker.wait()
    assert publisher.outcome is REFUSED
    assert broker.cores[1].frontend.partial_bytes < 20 * SIZE_MAX


@pytest.mark.each_choice
@SCOPES
@pytest.mark.parametrize("is_confirmed", [True, False], ids=["confirmed", "unconfirmed"])
def test_publish_rate_slows_a_publisher_and_loses_nothing(
    broker: Broker, sees, scope: Scope, is_confirmed: bool
) -> None:
    subscriber, publisher = broker.subscriber(), broker.client()
    broker.limit(scope, "max-publish-rate", 20)
    publisher.publish(body=bytes(4_000), count=60, is_confirmed=is_confirmed)
    broker.wait(900)
    assert 30 <= len(subscriber.messages) <= 45  # a burst of one second, and one more second
    sees("`max-publish-rate`", publisher)
    broker.wait(1_500)
    assert (len(subscriber.messages), publisher.outcome) == (60, DONE)


def test_rate_below_one_message_a_second_slows_only_who_exceeds_it(broker: Broker) -> None:
    subscriber, publisher = broker.subscriber(), broker.client()
    broker.limit(Scope.USER, "max-publish-rate", "20/m")
    for _ in range(3):
        publisher.publish(body=b"x")
    assert len(subscriber.messages) == 2  # the second has overdrawn the bucket
    broker.wait(2_500)
    assert len(subscriber.messages) == 2
    broker.wait(1_000)
    assert (len(subscriber.messages), publisher.outcome) == (3, DONE)


@pytest.mark.parametrize("is_confirmed", [True, False], ids=["confirmed", "unconfirmed"])
def test_limit_of_a_copy_slows_a_publisher_until_it_lapses(broker: Broker, is_confirmed: bool) -> None:
    store, publisher, core = broker.add_store(), broker.client(), broker.cores[1]
    queues = core.shards[store.group].stored_queues
    publisher.publish(body=b"first")
    host_of(core).messenger.receive(2, PublishLimit(store.group, store.uid, 20_000))
    publisher.publish(body=bytes(4_000), count=9, is_confirmed=is_confirmed)
    publisher.publish(body=bytes(4_000), count=50, is_confirmed=is_confirmed)
    assert 2 <= queues()[store.uid].books.received <= 10
    broker.wait(2_000)
    assert (queues()[store.uid].books.received, publisher.outcome) == (60, DONE)
