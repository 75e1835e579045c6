"""Messages of AMQP 1.0 where the broker acts on their records."""

import pytest

from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.sections import Message, Properties, encode_message, value_body
from node.protocols.amqp10.wire.types import Symbol, Timestamp, Ulong
from tests.protocols.amqp10.session.simulated import Site
from tests.protocols.amqp10.topology.application import Application


@pytest.mark.parametrize("other", [1, [1]], ids=["usual", "rare"])
def test_timestamp_in_x_deliver_at_counts_to_the_millisecond(other: object) -> None:
    app = Application()
    sender, receiver = app.sender("q"), app.receiver("q")
    now_ms = app.broker.now_ms()
    due_ms = now_ms - now_ms % 1000 + 1900
    sender.send(Message(annotations={Symbol("x-deliver-at"): Timestamp(due_ms), Symbol("x-other"): other}))
    app.flush()
    app.broker.tick(due_ms - now_ms - 100)
    assert not receiver.deliveries
    app.broker.tick(200)
    assert type(receiver.deliveries[0].message.annotations["x-deliver-at"]) is Timestamp


def test_links_follow_a_queue_move_and_a_delayed_dead_letter_keeps_its_bytes() -> None:
    site = Site(shards=2)
    site.declare(name="dead")
    site.declare({"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
    bare = encode_message(
        Message(properties=Properties(Ulong(1), b"guest", subject="s"), body=value_body([1]))
    )
    delay = encode_message(Message(annotations={Symbol("x-delay"): 2000}))
    sender, first, dead = site.sender(), site.receiver(2), site.receiver(2, "/queues/dead")
    record = site.core.metadata.topology.queue("/", "q")
    assert record is not None
    target = 3 - record.group
    site.core.loops.moves.coordinator.begin(record.uid, source=record.group, target=target)
    site.until(lambda: (site.core.metadata.topology.queue("/", "q") or record).group == target, step_ms=50)
    assert site.outcomes(sender, bare, delay + bare) == ["accepted"] * 2
    site.until(lambda: len(first.deliveries) == 2, step_ms=50)
    first.session.settle(0, 1, p.Rejected())
    site.until(lambda: len(dead.deliveries) == 2, step_ms=50)
    assert all(each.payload.endswith(bare) for each in first.deliveries + dead.deliveries)
