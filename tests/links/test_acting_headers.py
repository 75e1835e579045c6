"""Headers that make the broker act, in a message that a shovel publishes again."""

import pytest

from node.links.amqp10.messages import records_of
from node.links.ends import Message as LinkMessage
from node.message.properties import decode_only_headers
from node.message.records import read_record
from node.protocols.amqp091.wire import methods
from node.protocols.amqp10.wire.sections import Message, data_body, encode_message
from node.protocols.amqp10.wire.to_record import to_record
from node.protocols.amqp10.wire.types import Symbol
from tests.links.managed import Site

THERE = "amqp://guest:guest@there"
ENDS = pytest.mark.parametrize("remote", ["", "amqp091", "amqp10"])


def end(side, remote, queue):
    if remote == "amqp10":
        keys = {"uri": THERE, "protocol": remote, "queue": None, "address": f"/queues/{queue}"}
    else:
        keys = {"uri": THERE if remote else "amqp://", "queue": queue}
    return {f"{side}_{key}": value for key, value in keys.items()}


@ENDS
def test_dead_letters_that_are_sent_back_arrive_each_time(remote):
    site = Site()
    broker = site.there if remote else site.here
    broker.queue("failed")
    client = broker.queue("orders", dead_letter_exchange="", dead_letter_routing_key="failed")
    for number in range(3):
        client.publish("orders", b"%d" % number, headers={"x-dedup-id": number})
    site.shovel(**end("src", remote, "failed"), **end("dest", remote, "orders"))
    for _ in range(3):
        for _ in range(3):
            client.send(1, methods.BasicGet(queue="orders"))
        got = client.take()
        assert [each.properties.headers["x-dedup-id"] for each in got] == [0, 1, 2]
        client.send(1, methods.BasicNack(got[-1].method.delivery_tag, multiple=True, requeue=False))
        site.wait(2)


@ENDS
def test_cc_chooses_no_queue_at_the_destination(remote):
    site = Site()
    destination = site.there if remote else site.here
    for name in ("orders", "in", "secret"):
        destination.queue(name)
    site.here.queue("in")
    site.here.queue("orders").publish("orders", b"order", headers={"CC": ["in", "secret"]})
    destination.take("secret")
    site.shovel(**end("dest", remote, "out"))
    (got,) = destination.take("out")
    assert (got.properties.headers["x-original-cc"], "CC" in got.properties.headers) == (
        ["in", "secret"],
        False,
    )
    assert destination.take("secret") == destination.take("in") == []


def test_cc_stays_a_part_of_a_route_that_the_shovel_keeps():
    site = Site()
    for name in ("in", "audit"):
        site.there.queue(name)
    site.here.queue("in").publish("in", b"order", headers={"CC": ["audit"]})
    site.shovel(dest_uri=THERE, dest_queue=None)
    assert site.there.bodies("in") == site.there.bodies("audit") == [b"order"]


def test_the_annotation_x_cc_of_an_original_is_renamed_for_an_address():
    sent = Message(annotations={Symbol("x-cc"): ["secret"]}, body=data_body(b"order"))
    converted = to_record(encode_message(sent))
    header = b"\0\x3c\0\0" + len(converted.body).to_bytes(8) + converted.properties
    assert "CC" in decode_only_headers(header)
    record, _ = read_record(records_of([LinkMessage(b"", b"", header, converted.body, 0)]), 0)
    headers = record.properties.headers
    assert (b"x-cc" in record.header, "CC" in headers, b"x-original-cc" in headers["x-amqp10"]) == (
        False,
        False,
        True,
    )
