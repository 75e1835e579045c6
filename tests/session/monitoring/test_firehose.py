"""`amq.rabbitmq.trace`. The expected keys and headers are those of RabbitMQ."""

from typing import Any

import pytest

from node.broker.events import OMITTED_HEADERS_KEY, TRACE_EXCHANGE
from node.broker.metadata import changes
from node.broker.metadata.machine import MetadataMachine
from node.message.field_types import TABLE_DEPTH_MAX, Table
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from node.session.monitoring import firehose
from node.session.topology import direct_reply
from tests.node.parts import context_of, pressure_of
from tests.session.client import Received, content
from tests.session.loopback import SHARDS
from tests.session.monitoring.listeners import Traced, refusal


def headers_of(copy: Received) -> dict[str, Any]:
    return dict(copy.properties.headers or {})


def test_publish_and_deliveries_are_copied_with_rabbitmqs_headers() -> None:
    traced = Traced()
    traced.user.call(m.QueueBind(queue="q", exchange="amq.direct", routing_key="more"), m.QueueBindOk)
    properties = BasicProperties(
        message_id="m1", delivery_mode=2, headers={"CC": ["more"], "BCC": ["hidden"]}
    )
    traced.user.publish("key", b"body", exchange="amq.direct", properties=properties)
    traced.user.send(1, m.BasicGet(queue="q"))
    traced.user.send(1, m.BasicNack(delivery_tag=1, requeue=True))
    traced.user.send(1, m.BasicConsume(queue="q"))
    copies = traced.copies()
    assert [(each.method.exchange, each.method.routing_key, each.body) for each in copies] == [
        (TRACE_EXCHANGE, key, b"body") for key in ("publish.amq.direct", "deliver.q", "deliver.q")
    ]
    common = {
        "exchange_name": "amq.direct",
        "routing_keys": ["key", "more"],
        "properties": {"message_id": "m1", "delivery_mode": 2, "headers": {"CC": ["more"]}},
        "node": traced.broker.node_name,
        "vhost": "/",
        "connection": "127.0.0.1:4000 -> [::1]:5672",
        "channel": 1,
        "user": "guest",
    }
    assert copies[0].properties == BasicProperties(headers=common | {"routed_queues": ["q"]})
    assert headers_of(copies[1]) == common | {"redelivered": 0}
    assert headers_of(copies[2])["redelivered"] == 1


def test_each_message_of_a_cached_or_unroutable_run_is_copied_while_it_is_on() -> None:
    traced = Traced()
    for is_on in (False, True, False):
        traced.change(changes.set_tracing(0, "/", is_on=is_on))
        for key in ("q", "q", "nowhere"):
            traced.user.publish(key, b"1", b"2")
    copies = [(each.body, headers_of(each)["routed_queues"]) for each in traced.copies()]
    assert copies == [(body, queues) for queues in (["q"], ["q"], []) for body in (b"1", b"2")]
    context_of(traced.broker).router.flush_counts()
    assert context_of(traced.broker).counters.exchanges["/", ""].publish == 18


def test_direct_reply_is_copied_both_ways() -> None:
    traced = Traced()
    traced.user.call(m.BasicConsume(queue=direct_reply.QUEUE, no_ack=True), m.BasicConsumeOk)
    traced.user.publish("q", b"ask", properties=BasicProperties(reply_to=direct_reply.QUEUE))
    (request,) = traced.copies()
    traced.client().publish(headers_of(request)["properties"]["reply_to"], b"answer")
    assert traced.keys() == ["publish.", f"deliver.{direct_reply.QUEUE}"]
    assert [each.body for each in traced.user.take()] == [b"answer"]


def test_copy_is_not_copied_as_a_dead_letter_or_when_it_is_published_again() -> None:
    traced = Traced()
    traced.declare(
        "short", {"x-max-length": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"}
    )
    traced.user.call(m.QueueBind(queue="short", exchange=TRACE_EXCHANGE, routing_key="#"), m.QueueBindOk)
    traced.user.call(m.BasicConsume(queue="q", no_ack=True), m.BasicConsumeOk)
    traced.user.publish("nowhere", b"")
    assert traced.keys() == ["publish."]
    (dead,) = traced.user.take()
    traced.user.publish("q", b"", properties=dead.properties)
    assert (traced.keys(), len(traced.user.take())) == ([], 1)


def nested(depth: int) -> Table:
    return {"a": nested(depth - 1)} if depth > 1 else {}


@pytest.mark.parametrize(
    "headers", [nested(TABLE_DEPTH_MAX), {"large": "x" * 130_000}], ids=["deep", "large"]
)
def test_headers_that_fit_into_no_copy_are_omitted(headers: Table) -> None:
    traced = Traced()
    traced.user.publish("q", b"", properties=BasicProperties(headers=headers, timestamp=(1 << 64) - 1))
    (copy,) = map(headers_of, traced.copies())
    assert (copy[OMITTED_HEADERS_KEY], copy["routed_queues"]) == (["properties.headers"], ["q"])
    assert copy["properties"] == {"timestamp": (1 << 63) - 1}


def test_key_of_a_long_name_is_cut() -> None:
    traced, name = Traced("deliver.#"), "ä" * 127
    traced.declare(name)
    traced.user.call(m.BasicConsume(queue=name, no_ack=True), m.BasicConsumeOk)
    traced.user.publish(name, b"")
    assert traced.keys() == [f"deliver.{name[:123]}"]


def test_burst_is_copied_over_several_ticks_and_its_excess_is_counted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(firehose, "BACKLOG_BYTES_MAX", 600 * firehose.COPY_OVERHEAD_BYTES)
    traced = Traced("publish.")
    traced.user.publish("key", *[b""] * 1000, exchange="amq.direct")  # not bound, so they take no room
    traced.user.publish("q", *[b"%d" % number for number in range(1000)])
    first = traced.copies(ticks=1)
    bodies = [each.body for each in first + traced.copies()]
    (dropped,) = traced.broker.dropped_events
    assert 0 < len(first) <= firehose.COPIES_PER_TICK_MAX < len(bodies) < 600
    assert bodies == [b"%d" % number for number in range(1000 - dropped)]


def test_publisher_is_confirmed_while_the_queue_of_the_copies_stores_nothing() -> None:
    traced = Traced()
    traced.user.call(m.QueueDeclare(queue="own", exclusive=True), m.QueueDeclareOk)
    traced.user.call(m.ConfirmSelect(), m.ConfirmSelectOk)
    traced.broker.held = dict.fromkeys(range(1, SHARDS + 1))
    traced.user.publish("own", b"")
    assert traced.copies() == []
    assert [type(each) for each in traced.user.take_methods()] == [m.BasicAck]


def test_copies_that_a_full_queue_refuses_are_counted() -> None:
    traced = Traced()
    traced.declare("full", {"x-max-length": 1, "x-overflow": "reject-publish"})
    traced.user.call(m.QueueBind(queue="full", exchange=TRACE_EXCHANGE, routing_key="#"), m.QueueBindOk)
    traced.user.publish("q", b"", b"", b"")
    assert (len(traced.copies()), traced.broker.dropped_events) == (3, [2])


def test_clients_cannot_forge_copies_and_need_a_tag_to_read_them() -> None:
    traced = Traced()
    traced.change(
        changes.add_user(0, "ann", b"", b""), changes.set_permissions(0, "ann", "/", ".*", ".*", ".*")
    )
    publisher, binder, reader = traced.client(), traced.client(), traced.client("ann")
    publisher.write(content(1, "publish.", b"", exchange=TRACE_EXCHANGE))
    binder.send(1, m.ExchangeBind(destination=TRACE_EXCHANGE, source="amq.topic"))
    reader.send(1, m.QueueBind(queue="q", exchange=TRACE_EXCHANGE, routing_key="#"))
    assert [refusal(each) for each in (publisher, binder, reader)] == [403] * 3
    assert traced.keys() == []


def test_switch_is_restored_and_ends_with_its_vhost() -> None:
    traced = Traced()
    for name in "ab":
        traced.change(changes.add_vhost(0, name), changes.set_tracing(0, name, is_on=True))
    traced.change(changes.delete_vhost(0, "b"), changes.add_vhost(0, "b"))
    restored = MetadataMachine(1)
    view = restored.vhosts.traced
    restored.restore([(key, value) for key, value in traced.broker.metadata.checkpoint(full=True) if value])
    assert [name for name in restored.vhosts.names() if name in view] == ["/", "a"]
    assert restored.topology.is_trace_key_bound("/", "publish.")


def test_no_copies_are_stored_in_a_virtual_host_that_is_at_its_quota() -> None:
    traced = Traced("deliver.#")
    traced.user.publish("q", b"first")
    traced.user.publish("q", b"second")
    frontend = traced.broker.frontend
    pressure_of(frontend).set_full_vhosts({"/": 1})
    traced.user.send(1, m.BasicGet(queue="q"))
    assert (traced.copies(), context_of(frontend).firehose.sender.dropped) == ([], 1)
    pressure_of(frontend).set_full_vhosts({})
    traced.user.send(1, m.BasicGet(queue="q"))
    assert [each.body for each in traced.copies()] == [b"second"]
