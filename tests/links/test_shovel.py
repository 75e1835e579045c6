"""What the keys of a shovel mean."""

from contextlib import suppress

import pytest

from node.broker.metadata.records import LinkAction
from node.links.shovel.settings import KEYS, parse_shovel
from node.management.definitions.export_notes import refused_by_rabbitmq
from node.protocols.amqp091.wire import methods
from tests.links.managed import LOCAL, NAMES, Site, numbered, value_of

TO_ADDRESS = {"dest_protocol": "amqp10", "dest_queue": None, "dest_address": "q"}


@pytest.mark.parametrize(
    ("keys", "text"),
    [
        ({"src_uri": None}, "src-uri is required"),
        ({"dest_uri": []}, "dest-uri is required"),
        ({"src_uri": "amqp://u:hush@@h"}, "src-uri: expected"),
        ({"amqp://u:hush@h": 1}, "unknown key"),
        ({"dest_qeue": "q"}, "did you mean dest-queue"),
        ({"src_queue": None}, "src-queue or src-exchange is required"),
        ({"dest_exchange": "x"}, "not both"),
        ({"dest_queue": "é" * 128}, "255 bytes"),
        ({"ack_mode": "never"}, "one of on-confirm"),
        ({"prefetch_count": True}, "whole number"),
        ({"src_delete_after_duration": 0}, "whole number from 1"),
        ({"src_consumer_name": 1}, "must be a string"),
        ({"src_delete_after": "5"}, "without quotes"),
        ({"src_queue_args": {"x": 1 << 70}}, "src-queue-args"),
        ({"dest_publish_properties": {"priority": 256}}, "0 to 255"),
        ({"dest_verbatim": True, "dest_queue": None}, "needs dest-queue"),
        ({"src_protocol": "amqp10", "src_address": "q"}, "AMQP 1.0 has no src-queue"),
        ({"src_protocol": "amqp10", "src_queue": None}, "src-address is required"),
        ({"dest_address": "q"}, "needs the dest-protocol amqp10"),
        (TO_ADDRESS | {"dest_address": "/queues/in"}, "return to its source"),
        (
            TO_ADDRESS | {"dest_address": "/queues/in", "src_uri": "amqp://h", "dest_uri": "amqp://h"},
            "return to its",
        ),
        (TO_ADDRESS | {"dest_address": "/a/b"}, "no address of Warren"),
        (TO_ADDRESS | {"dest_uri": "amqp://h?sasl=hush"}, "dest-uri: the option sasl"),
        (TO_ADDRESS | {"dest_uri": "amqp://h?idle_time_out=1s"}, "milliseconds"),
        (TO_ADDRESS | {"dest_properties": {"subject": "s"}}, "remove dest-properties"),
        ({"dest_queue": "in", "dest_uri": "amqp:///%2F"}, "return to its source"),
        ({"dest_queue": None}, "return to its source"),
        (
            {"src_queue": None, "src_exchange": "x", "dest_queue": None, "dest_exchange": "x"},
            "return to its source",
        ),
    ],
)
def test_a_mistake_is_named_without_the_password(keys, text):
    with pytest.raises(ValueError, match=text) as raised:
        parse_shovel("/", value_of(**keys))
    assert "hush" not in str(raised.value)


def test_any_json_is_read_or_refused():
    for key in KEYS:
        for value in (
            True,
            -1,
            1e308,
            10**400,
            "",
            "\ud800",
            [],
            [[]],
            [1],
            {},
            {"\ud800": {}},
            {"type": []},
        ):
            with suppress(ValueError):
                parse_shovel("/", LOCAL | {key: value})


def test_headers_and_properties():
    site = Site()
    site.here.queue("in").publish("in", b"0", headers={"own": 1, "x-shovelled": [{"shovel-name": "earlier"}]})
    site.shovel(
        dest_uri="amqp://guest:guest@there",
        add_forward_headers=True,
        dest_add_timestamp_header=True,
        dest_publish_properties={"delivery_mode": 2, "app_id": "mover"},
        dest_queue_args={"x-max-length": 7},
    )
    (got,) = site.there.take("out")
    headers = got.properties.headers
    assert (got.properties.delivery_mode, got.properties.app_id, headers["own"]) == (2, "mover", 1)
    assert 0 <= site.here.now_ms // 1000 - headers["x-shovelled-timestamp"] <= 2
    hop = {"shovelled-by": "here", "shovel-type": "dynamic", "shovel-name": "s", "shovel-vhost": "/"}
    assert headers["x-shovelled"] == [hop | value_of(dest_uri="amqp://there"), {"shovel-name": "earlier"}]
    assert site.there.core.metadata.topology.queue("/", "out").arguments == {"x-max-length": 7}


def test_messages_keep_their_address_and_wait_for_a_binding():
    site = Site()
    site.shovel(
        src_queue=None,
        src_exchange="amq.topic",
        src_exchange_key="a.*",
        dest_uri="amqp://there",
        dest_queue=None,
    )
    site.here.client().publish("a.b", *numbered(3), exchange="amq.topic")
    site.wait(1)
    assert (site.row["state"], site.row["lag"]) == ("blocked", 3)
    site.there.queue("q").call(methods.QueueBind(0, "q", "amq.topic", "a.b"), methods.QueueBindOk)
    site.wait(6)
    assert site.there.bodies("q") == numbered(3)


def test_a_predeclared_queue_is_not_declared():
    site = Site()
    site.shovel(src_uri="amqp://there", src_predeclared=True)
    assert (site.row["state"], site.queues_there()) == ("failed", [])


@pytest.mark.parametrize(("after", "count"), [(0, 0), (7, 7), ("queue-length", 20)])
def test_it_deletes_itself_after_its_count(after, count):
    site = Site()
    site.here.queue("in", *numbered(20))
    site.here.queue("out")
    site.shovel(src_delete_after=after, src_prefetch_count=5)
    assert (site.metadata.parameters.get(*NAMES), site.network.wires) == (None, [])
    assert (site.here.bodies("out"), site.here.bodies("in")) == (numbered(count), numbered(20)[count:])


@pytest.mark.parametrize(("given_s", "lifetime_s"), [(1, 60), pytest.param(90, 90, marks=pytest.mark.long)])
def test_it_deletes_itself_after_its_duration(given_s, lifetime_s):
    site = Site()
    site.here.queue("in", *numbered(5))
    site.here.queue("out", max_length=3, overflow="reject-publish")
    site.shovel(src_delete_after_duration=given_s)
    site.wait(lifetime_s - 5)
    assert site.row["state"] == "blocked"
    site.wait(10)
    assert (site.metadata.parameters.get(*NAMES), site.network.wires) == (None, [])
    assert site.here.bodies("out") + site.here.bodies("in") == numbered(5)


def test_its_consumer_takes_the_given_name():
    site = Site()
    site.here.queue("in")
    site.shovel(src_consumer_name="mover")
    sessions = site.here.core.frontend.sessions()
    assert [row["consumer_tag"] for each in sessions for row in each.rows("consumers")] == ["mover"]


def test_a_limited_source_is_not_taken_for_empty():
    site = Site()
    site.here.queue("in", *numbered(3), delivery_rate="1/8s")
    site.here.queue("out")
    site.shovel(src_delete_after="queue-length")
    site.wait(10)
    assert site.row["remaining"] == 1
    site.wait(10)
    assert (site.metadata.parameters.get(*NAMES), site.here.bodies("out")) == (None, numbered(3))


def test_the_count_lasts_through_a_pause():
    site = Site()
    client = site.here.queue("in", *numbered(5))
    site.here.queue("out", max_length=3, overflow="reject-publish")
    site.shovel(src_delete_after="queue-length")
    site.control(LinkAction.PAUSE)
    assert (site.row["state"], site.row["remaining"]) == ("paused", 2)
    client.publish("in", b"late")
    moved = site.here.bodies("out")
    site.control(LinkAction.RESUME)
    assert (moved + site.here.bodies("out"), site.here.bodies("in")) == (numbered(5), [b"late"])


@pytest.mark.parametrize(("keys", "arrived"), [({}, [b"1"]), ({"dest_mandatory": False}, [b"1", b"3", b"5"])])
def test_message_without_a_route_is_dropped_only_on_request(keys, arrived):
    site = Site()
    client = site.here.queue("in")
    site.here.queue("out")
    client.send(1, methods.QueueBind(queue="in", exchange="amq.fanout"))
    client.send(1, methods.QueueBind(queue="out", exchange="amq.direct", routing_key="odd"))
    for number in range(1, 6):
        client.publish("odd" if number % 2 else "even", b"%d" % number, exchange="amq.fanout")
    site.shovel(dest_queue=None, dest_exchange="amq.direct", **keys)
    assert (site.here.bodies("out"), site.row["state"]) == (arrived, "running" if keys else "blocked")


def test_export_names_the_keys_that_rabbitmq_does_not_know():
    site = Site()
    site.shovel(dest_verbatim=False, dest_mandatory=False)
    (note,) = refused_by_rabbitmq(site.metadata, None)
    assert "dest-verbatim, dest-mandatory from the shovel" in note
