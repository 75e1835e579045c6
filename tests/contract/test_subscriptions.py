"""Whatever ends its client, a durable subscription keeps its messages."""

import pytest

from cluster.replication.envelope import Health
from tests.contract.broker import WITNESS, Broker
from tests.contract.client import DONE, REFUSED, Client
from tests.contract.drivers import dialects
from tests.contract.situations import set_alarm

DURABLE = pytest.mark.parametrize(
    "dialect", [each for each in dialects() if each.variant == "durable"], ids=str
)


def same_client(broker: Broker) -> Client:
    client = broker.open()
    assert client.connect(broker.login(name="same")) is DONE
    return client


@DURABLE
def test_subscriber_resumes_during_a_memory_alarm_and_a_refusal_deletes_nothing(broker: Broker, sees) -> None:
    first = same_client(broker)
    assert first.subscribe() is DONE
    first.hang_up()
    assert broker.client(WITNESS).publish() is DONE
    set_alarm(broker, Health.LOW_ON_MEMORY)
    assert same_client(broker).subscribe("other") is REFUSED
    last = same_client(broker)
    assert last.subscribe() is DONE
    broker.wait()
    assert len(last.messages) == 1
    if broker.dialect.protocol == "amqp10":
        sees("it resumes a JMS subscription during a memory alarm", last, with_messages=True)


@DURABLE
def test_second_consumer_is_refused_and_the_first_goes_on(broker: Broker, sees) -> None:
    if broker.dialect.protocol != "amqp10":
        pytest.skip("only JMS has unshared subscriptions")
    first, second = same_client(broker), same_client(broker)
    assert (first.subscribe(), second.subscribe()) == (DONE, REFUSED)
    sees("its unshared JMS subscription is in use", second)
    assert broker.client(WITNESS).publish() is DONE
    assert (len(first.messages), len(second.messages)) == (1, 0)


@DURABLE
def test_subscription_outlives_its_permission(broker: Broker) -> None:
    assert same_client(broker).subscribe() is DONE
    broker.permit(read="")
    assert broker.client(WITNESS).publish() is DONE
    broker.permit()
    last = same_client(broker)
    assert last.subscribe() is DONE
    broker.wait_until(lambda: len(last.messages) == 1)
