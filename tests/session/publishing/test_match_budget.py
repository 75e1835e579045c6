"""A burst whose keys are costly to match takes several turns, and delays only its own connection."""

import random

import pytest

from cluster.cluster_time import TICK_MS
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from node.session.publishing import match_budget
from node.session.publishing.router import QueuesNotReady, TopicPlans
from tests.node.parts import context_of
from tests.session.client import content
from tests.session.loopback import Loopback
from tests.session.ready import publisher

COUNT = 6
SET_UP_COUNT = 1
"""Messages that a new `publisher` has sent."""


def _key(number: int) -> str:
    return ".".join([*"a" * 100, str(number)])


@pytest.fixture
def broker(monkeypatch: pytest.MonkeyPatch) -> Loopback:
    """One message uses up a budget."""
    monkeypatch.setattr(match_budget, "VISITS_PER_TURN_MAX", 100)
    broker, draw = Loopback(), random.Random(1)
    client = publisher(broker)
    for _ in range(10):
        pattern = ".".join([f"#.{draw.choice('a*')}" for _ in range(40)])
        client.call(m.QueueBind(queue="q", exchange="amq.topic", routing_key=pattern), m.QueueBindOk)
    return broker


def test_burst_is_routed_over_several_turns_and_in_order(broker: Loopback) -> None:
    client, other = publisher(broker), publisher(broker)
    client.write(
        b"".join([content(1, _key(each), b"%d" % each, exchange="amq.topic") for each in range(COUNT)])
    )
    assert max([each.delivery_tag for each in client.take_methods()]) == 1 + SET_UP_COUNT
    other.publish(_key(COUNT), b"other", exchange="amq.topic")
    assert [type(each) for each in other.take_methods()] == [m.BasicAck]
    for _ in range(COUNT):
        broker.tick(TICK_MS)
    assert client.take_methods()[-1].delivery_tag == COUNT + SET_UP_COUNT
    for _ in range(COUNT + 1):
        client.send(1, m.BasicGet(queue="q", no_ack=True))
    assert [each.body for each in client.take() if each.body != b"other"] == [
        b"%d" % each for each in range(COUNT)
    ]


def test_topic_waits_for_the_next_turn(broker: Loopback) -> None:
    plans = TopicPlans(context_of(broker).router, "/", is_local=True, conn=1)

    def route(number: int) -> frozenset[int]:
        return plans.plan(_key(number).replace(".", "/"), BasicProperties, 0).uids

    first = route(0)
    with pytest.raises(QueuesNotReady):
        route(1)
    broker.tick(TICK_MS)
    assert route(1) == first != frozenset()
