"""A message with a sampled `traceparent` has spans for its publish, and for each subscription that gets it."""

import pytest

from node.broker.queues import observer
from node.broker.queues.streams import merging
from node.protocols.amqp10.wire.sections import Message, data_body, encode_message
from node.session.tracing.notes import TraceNote
from tests.contract.broker import Broker
from tests.node.parts import consumers_of, tracer_of
from tests.protocols.stream import frames as f
from tests.protocols.stream.session.peer import OK, Peer, message


def traced(number: int) -> bytes:
    parent = f"00-{number:032x}-{16 * 'b'}-01"
    return encode_message(Message(application_properties={"traceparent": parent}, body=data_body(b"x")))


def exported(broker: Broker, node: int = 1) -> list[TraceNote]:
    notes: list[TraceNote] = []
    tracer_of(broker.cores[node]).subscribe(notes.append, 1)
    return notes


def spans(notes: list[TraceNote]) -> list[tuple[int, str, str]]:
    return [(int(each.ids.trace_id, 16), each.span.kind, each.event) for each in notes if each.span]


@pytest.mark.parametrize("nodes", [1, 4])
def test_each_subscription_has_a_wait_and_a_delivery(start, nodes: int) -> None:
    broker = start(nodes)
    broker.wait_until(broker.is_placed)
    node = next(iter(broker.gateways(1)), 1)
    peer, notes = Peer(broker, node=node), exported(broker, node)
    assert [peer.code(f.create, "s"), peer.code(f.declare_publisher, 0, "s", "ann")] == [OK, OK]
    peer.publish(1)
    peer.send(f.publish(0, [(1, traced(1)), (2, message(2)), (3, traced(3))]))
    assert spans(notes) == [(1, "publish", "confirmed"), (3, "publish", "confirmed")]
    notes[:] = []
    for number in range(2):
        assert peer.code(f.subscribe, number, "s") is OK
    assert spans(notes) == 2 * [(3, "wait", "delivered"), (3, "delivery", "acked")]  # 1 was a duplicate
    assert [each.details["consumer"] for each in notes[::2]] == ["stream.subid-0", "stream.subid-1"]
    assert len({each.span.id for each in notes}) == 4
    assert not consumers_of(broker.cores[node]).notes.by_holder


@pytest.mark.parametrize("key", ["traceparent", "x-opt-traceparent"])
def test_an_annotation_gives_spans_too(peer: Peer, key: str) -> None:
    """RabbitMQ's Java clients put the trace context there."""
    notes, annotations = exported(peer.broker), {key: f"00-{7:032x}-{16 * 'b'}-01"}
    peer.fill()
    peer.send(f.publish(0, [(1, encode_message(Message(annotations=annotations, body=data_body(b"x"))))]))
    assert len(peer.stored()) == 1
    assert spans(notes) == [(7, "publish", "confirmed"), (7, "wait", "delivered"), (7, "delivery", "acked")]


def test_newest_messages_are_followed_through_a_merge(peer: Peer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(merging, "WINDOW_WEIGHT", 4_000)
    monkeypatch.setattr(merging, "COMMANDS_MIN", 2)
    monkeypatch.setattr(observer, "TRACED_MESSAGES_MAX", 2)
    notes, core = exported(peer.broker), peer.broker.cores[1]
    peer.fill()
    for number in range(1, 4):
        peer.send(f.publish(0, [(number, traced(number))]))
    stream = core.shards[1].stream(core.metadata.topology.queue("shop", "s").uid)
    places = [extent.run[:2] for extent in stream.history.extents(0)]
    for number in range(4, 40):
        peer.publish(number)
    assert not {*places} & {extent.run[:2] for extent in stream.history.extents(0)}
    assert len(peer.stored()) == 39
    assert [number for number, kind, _ in spans(notes) if kind == "delivery"] == [2, 3]
