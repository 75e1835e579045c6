"""The shovel of a migration's relay hands each message to subscribers, and to no other queue."""

import pytest

from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods
from node.protocols.amqp091.wire.link_methods import SUBSCRIBERS_QUEUE
from tests.links.managed import Site, numbered
from tests.links.streams import crash


@pytest.fixture
def site():
    """The queue `in` of the other broker is bound to amq.topic and amq.match."""
    site = Site()
    client = site.there.queue("in")
    for exchange in ("amq.topic", "amq.match"):
        client.call(methods.QueueBind(0, "in", exchange, "#"), methods.QueueBindOk)
    keys = {"dest_queue": SUBSCRIBERS_QUEUE, "dest_verbatim": True, "dest_predeclared": True}
    site.shovel(src_uri="amqp://there", **keys)
    return site


def bound(site, name, key="a", exchange="amq.topic", arguments=None, **flags):
    client = site.here.client()
    client.call(methods.QueueDeclare(queue=name, **flags), methods.QueueDeclareOk)
    client.call(methods.QueueBind(0, name, exchange, key, arguments=arguments or {}), methods.QueueBindOk)
    return client


def counts(site, *names):
    site.wait(3)
    return [site.here.counts(name)[0] for name in names]


def test_durable_queue_gets_no_copy_whichever_plan_is_cached(site):
    bound(site, "durable", durable=True)
    bound(site, "fleeting", auto_delete=True)
    local = bound(site, "mine", exclusive=True)
    for _ in range(2):
        local.publish("a", b"local", exchange="amq.topic")
        site.there.client().publish("a", *numbered(3), exchange="amq.topic")
        site.wait(3)
    assert counts(site, "durable", "fleeting", "mine") == [2, 8, 8]


def test_each_message_is_routed_by_its_own_headers(site):
    bound(site, "copied", "b", auto_delete=True)
    bound(site, "matched", "", "amq.match", {"x-match": "all", "n": 1}, auto_delete=True)
    client = site.there.client()
    for number in range(3):
        client.publish("a", b"%d" % number, exchange="amq.topic", headers={"CC": ["abc"[number]]})
        client.publish("", b"%d" % number, exchange="amq.match", headers={"n": number})
    site.wait(3)
    assert (site.here.bodies("copied"), site.here.bodies("matched")) == ([b"1"], [b"1"])


def test_no_message_holds_up_the_others(site):
    bound(site, "fleeting", auto_delete=True)
    client = site.there.client()
    for name in ("missing", "inner"):
        client.call(methods.ExchangeDeclare(0, name, "fanout"), methods.ExchangeDeclareOk)
        client.call(methods.QueueBind(0, "in", name), methods.QueueBindOk)
    here = site.here.client()
    here.call(methods.ExchangeDeclare(0, "inner", "fanout", internal=True), methods.ExchangeDeclareOk)
    here.call(methods.QueueBind(0, "fleeting", "inner"), methods.QueueBindOk)
    for exchange, key in (("missing", ""), ("inner", ""), ("amq.topic", "unwanted"), ("amq.topic", "a")):
        client.publish(key, exchange.encode(), exchange=exchange, properties=BasicProperties(user_id="guest"))
    site.wait(3)
    assert site.here.bodies("fleeting") == [b"inner", b"amq.topic"]
    assert (site.row["forwarded"], site.row["last_error"]) == (4, "")


@pytest.mark.parametrize("steps", range(1, 12))
def test_subscriber_gets_no_duplicate_from_a_crash_of_the_link(site, steps):
    bound(site, "fleeting", auto_delete=True)
    client = site.there.client()
    for body in numbered(6):
        client.publish("unwanted", body, exchange="amq.topic")
        client.publish("a", body, exchange="amq.topic")
    for _ in range(steps):
        site.network.step()
    crash(site)
    site.wait(5)
    assert site.here.bodies("fleeting") == numbered(6)
