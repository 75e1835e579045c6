"""A message with a sampled `traceparent` has the same three spans in each protocol, each from one node."""

from collections.abc import Callable

import pytest

from node.session.tracing.notes import TraceNote
from tests.contract.broker import Broker
from tests.contract.driver import Dialect
from tests.node.parts import tracer_of

TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
SPANS = [("delivery", "acked"), ("publish", "confirmed"), ("wait", "delivered")]
FEWER = {
    "toy": [],
    "MQTT-3.1.1-clean": [],
    "MQTT-3.1.1-persistent": [],
    "MQTT-5-clean": [SPANS[1]],
}
"""Dialects without headers, or without a queue."""


@pytest.mark.rotates("dialect", 2)
def test_publish_wait_and_delivery_are_exported_once(start: Callable[..., Broker], dialect: Dialect) -> None:
    broker, notes = start(3), list[TraceNote]()
    for core in broker.cores.values():
        tracer_of(core).subscribe(notes.append, 1)
    subscriber = broker.subscriber(node=3)
    broker.client(node=2).publish(headers={"traceparent": TRACEPARENT})
    subscriber.ack()
    broker.wait(500)
    seen = sorted((note.span.kind, note.event) for note in notes if note.ids.traceparent == TRACEPARENT)
    assert seen == FEWER.get(str(dialect), SPANS)
