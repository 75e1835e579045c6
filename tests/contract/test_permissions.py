"""Each permission, whether the cluster stores it or a token carries it."""

import pytest

from tests.contract.broker import WITNESS, Broker
from tests.contract.client import DONE, REFUSED
from tests.contract.fixtures import ACTIONS, limited

__all__ = ["limited"]

pytestmark = [pytest.mark.rotates("dialect", 2), pytest.mark.each_choice]


def test_publishing_needs_write(oauth_broker: Broker, limited, sees) -> None:
    witness, client = oauth_broker.subscriber(), limited(lacks="write")
    assert client.publish() is REFUSED
    sees("publishing without write", client)
    assert limited(lacks="write").publish(is_confirmed=False) is REFUSED
    assert witness.messages == []
    assert (limited(lacks="configure").publish(), limited(lacks="read").publish()) == (DONE, DONE)


@pytest.mark.parametrize("action", ACTIONS)
def test_subscribing_needs_each_permission(oauth_broker: Broker, limited, sees, action: str) -> None:
    if action == "write":  # it is for the binding
        oauth_broker.require_topics()
    client = limited(lacks=action)
    assert client.subscribe() is REFUSED
    sees("subscribing without configure, write or read", client)
    oauth_broker.client(WITNESS).publish()
    assert client.messages == []


def test_topic_permission_bounds_publishing(oauth_broker: Broker, limited, sees) -> None:
    oauth_broker.require_topics()
    witness, client = oauth_broker.subscriber("#"), limited(topic="own")
    assert (client.publish("own"), client.publish("other")) == (DONE, REFUSED)
    sees("publishing to a forbidden topic", client)
    assert [message.topic for message in witness.messages] == ["own"]


def test_topic_permission_bounds_subscribing(oauth_broker: Broker, limited, sees) -> None:
    oauth_broker.require_topics()
    client, publisher = limited(topic="own"), oauth_broker.client(WITNESS)
    assert client.subscribe("own") is DONE
    publisher.publish("own")
    assert client.subscribe("other") is REFUSED
    sees("subscribing to a forbidden topic", client)
    client.subscribe("#")
    publisher.publish("other")
    assert {message.topic for message in client.messages} == {"own"}


def test_nobody_publishes_in_the_name_of_the_broker(broker: Broker, sees) -> None:
    broker.require_topics()
    witness, client = broker.subscriber("$SYS.broker.news.#"), broker.client()
    assert (client.publish("$SYS.broker.news"), witness.messages) == (REFUSED, [])
    sees("publishing to a forbidden topic", client)
