"""Consuming: deliveries, acknowledgements, windows, slow sockets and the end of consumers."""

from collections.abc import Sequence
from typing import Any

import pytest

from node.broker.effects import Cancelled, Deliver, Rewound
from node.broker.metadata import changes
from node.config.settings import Config
from node.protocols.amqp091.wire import methods as m
from node.runtime.protocols.amqp091 import amqp_session_factory
from node.session.channels.channel import SPARE_HOLDERS_MIN
from tests.session.client import Client
from tests.session.loopback import Loopback
from tests.session.ready import ready, ready_count, watched


def _tags_and_bodies(client: Client) -> list[tuple[int, bytes | None, bool]]:
    return [(item.method.delivery_tag, item.body, item.method.redelivered) for item in client.take()]


def test_consumer_gets_what_is_there_and_what_comes_in_order() -> None:
    client = ready(Loopback())
    client.publish("q", b"1", b"2")
    client.send(1, m.BasicConsume(queue="q", consumer_tag="t"))
    client.publish("q", b"3")
    ok, *deliveries = client.take()
    assert m.BasicConsumeOk("t") == ok.method
    assert [item.body for item in deliveries] == [b"1", b"2", b"3"]
    assert m.BasicDeliver("t", 3, redelivered=False, exchange="", routing_key="q") == deliveries[-1].method


def test_prefetch_bounds_what_is_unacknowledged() -> None:
    client = ready(Loopback())
    client.call(m.BasicQos(prefetch_count=2), m.BasicQosOk)
    client.call(m.BasicConsume(queue="q"), m.BasicConsumeOk)
    client.publish("q", *[b"%d" % number for number in range(5)])
    assert _tags_and_bodies(client) == [(1, b"0", False), (2, b"1", False)]
    client.send(1, m.BasicAck(1))
    assert _tags_and_bodies(client) == [(3, b"2", False)]
    client.send(1, m.BasicAck(3, multiple=True))
    assert _tags_and_bodies(client) == [(4, b"3", False), (5, b"4", False)]


def test_two_consumers_share_a_run_and_read_their_own_records() -> None:
    broker = Loopback()
    one, two = ready(broker), ready(broker)
    for client in (one, two):
        client.call(m.BasicConsume(queue="q"), m.BasicConsumeOk)
    one.publish("q", *[b"%d" % number for number in range(10)])
    bodies = [[item.body for item in client.take()] for client in (one, two)]
    assert sorted(b"%d" % number for number in range(10)) == sorted(bodies[0] + bodies[1])  # type: ignore[type-var]
    assert all(bodies)


def test_requeued_messages_come_again_marked_redelivered_and_rejected_ones_do_not() -> None:
    client = ready(Loopback())
    client.publish("q", b"1", b"2")
    client.call(m.BasicQos(prefetch_count=1), m.BasicQosOk)
    client.send(1, m.BasicConsume(queue="q"))
    client.take()
    client.send(1, m.BasicReject(1, requeue=True))
    assert _tags_and_bodies(client) == [(2, b"1", True)]
    client.send(1, m.BasicReject(2, requeue=False))
    assert _tags_and_bodies(client) == [(3, b"2", False)]


def test_recover_returns_everything_unacknowledged() -> None:
    client = ready(Loopback())
    client.publish("q", b"1")
    client.send(1, m.BasicGet(queue="q"))
    client.take()
    client.call(m.BasicRecover(requeue=True), m.BasicRecoverOk)
    client.send(1, m.BasicGet(queue="q"))
    assert _tags_and_bodies(client) == [(2, b"1", True)]


def test_no_ack_deliveries_are_settled_when_written() -> None:
    broker = Loopback()
    client = ready(broker)
    client.call(m.BasicConsume(queue="q", no_ack=True), m.BasicConsumeOk)
    client.publish("q", *[b"x"] * 5000)
    assert len(client.take()) == 5000
    assert dict(broker.machines[broker.place("/", "q")].live()) == {}


def test_slow_socket_keeps_slices_and_writes_them_later() -> None:
    broker = Loopback()
    client = ready(broker)
    client.call(m.BasicConsume(queue="q"), m.BasicConsumeOk)
    broker.writable(client, is_writable=False)
    client.publish("q", b"1", b"2")
    assert client.take() == []
    broker.writable(client, is_writable=True)
    assert _tags_and_bodies(client) == [(1, b"1", False), (2, b"2", False)]


def test_client_that_sends_requests_and_does_not_read_is_not_read() -> None:
    broker = Loopback(connection_bytes_max=10_000)
    client = ready(broker)
    for _ in range(4):
        client.publish("q", b"x" * 4000)
    broker.writable(client, is_writable=False)
    for _ in range(3):
        client.send(1, m.BasicGet(queue="q"))
    assert client.is_paused()
    broker.writable(client, is_writable=True)
    assert not client.is_paused()
    assert broker.frontend.pending_bytes == 0


def test_output_of_a_turn_is_bounded_and_the_rest_follows() -> None:
    broker = Loopback(output_bytes_max=2000)
    client = ready(broker)
    for number in range(10):
        client.publish("q", b"%d" % number * 1000)
    client.send(1, m.BasicConsume(queue="q"))
    assert len(client.take()) == 11
    assert not any(broker.frontend.left_over)


def test_cancel_returns_what_was_assigned_and_not_written() -> None:
    broker = Loopback()
    client = ready(broker)
    client.call(m.BasicConsume(queue="q", consumer_tag="t"), m.BasicConsumeOk)
    broker.writable(client, is_writable=False)
    client.publish("q", b"1", b"2")
    client.call(m.BasicCancel("t"), m.BasicCancelOk)
    broker.writable(client, is_writable=True)
    assert client.take() == []
    assert ready_count(watched(broker)) == 2


def test_cancel_of_unknown_tag_is_answered() -> None:
    client = ready(Loopback())
    assert m.BasicCancelOk("none") == client.call(m.BasicCancel("none"), m.BasicCancelOk)


def test_acks_after_cancel_still_count() -> None:
    broker = Loopback()
    client = ready(broker)
    client.call(m.BasicConsume(queue="q", consumer_tag="t"), m.BasicConsumeOk)
    client.publish("q", b"1")
    client.take()
    client.call(m.BasicCancel("t"), m.BasicCancelOk)
    client.send(1, m.BasicAck(1))
    broker.tick(50)
    assert dict(broker.machines[broker.place("/", "q")].live()) == {}


def test_cancelled_consumers_are_forgotten_while_others_hold_messages() -> None:
    """One ack is in the transaction, one waits behind the cancels, and one comes later."""
    broker = Loopback()
    client = ready(broker)
    consume, cancel = m.BasicConsume(queue="q", consumer_tag="t"), m.BasicCancel("t")
    for _ in range(3):
        client.publish("q", b"1")
        client.send(1, consume)
        assert [item.body for item in client.take()] == [None, b"1"]
        client.call(cancel, m.BasicCancelOk)
    client.call(m.TxSelect(), m.TxSelectOk)
    client.send(1, m.BasicAck(1), *[consume, cancel] * 200, m.BasicAck(2))
    assert len(client.take()) == 400
    (session,) = broker.frontend.sessions()
    (channel,) = session.channels.values()
    assert len(channel.holders) < 100
    client.send(1, m.BasicAck(3), m.TxCommit())
    broker.tick(50)
    assert dict(broker.machines[broker.place("/", "q")].live()) == {}


def test_acks_sent_while_a_cancel_waits_still_count() -> None:
    broker = Loopback()
    client = ready(broker)
    client.call(m.BasicConsume(queue="q", consumer_tag="t"), m.BasicConsumeOk)
    client.publish("q", b"1")
    client.take()
    client.send(1, m.BasicCancel("t"), m.BasicAck(1))
    broker.tick(50)
    assert dict(broker.machines[broker.place("/", "q")].live()) == {}


def test_ack_of_an_ended_consumer_counts_behind_a_get_in_the_same_read() -> None:
    """The last get brings the channel's holders over the threshold of their eviction."""
    broker = Loopback()
    client = ready(broker)
    client.call(m.BasicConsume(queue="q", consumer_tag="t"), m.BasicConsumeOk)
    client.publish("q", b"1")
    client.take()
    client.call(m.BasicCancel("t"), m.BasicCancelOk)
    for number in range(SPARE_HOLDERS_MIN - 1):
        client.call(m.QueueDeclare(queue=f"other{number}", durable=True), m.QueueDeclareOk)
        client.call(m.BasicGet(queue=f"other{number}"), m.BasicGetEmpty)
    client.send(1, m.BasicGet(queue="q"), m.BasicAck(1))
    broker.tick(50)
    assert dict(broker.machines[broker.place("/", "q")].live()) == {}


def test_closed_channel_returns_its_messages() -> None:
    broker = Loopback()
    client = ready(broker)
    client.publish("q", b"1", b"2", b"3")
    client.send(1, m.BasicConsume(queue="q"))
    client.send(1, m.BasicAck(1))
    client.send(1, m.ChannelClose())
    assert ready_count(watched(broker)) == 2


def test_lost_connection_returns_its_messages_and_consumers() -> None:
    broker = Loopback()
    client = ready(broker)
    client.publish("q", b"1", b"2")
    client.send(1, m.BasicConsume(queue="q"))
    broker.lose(client)
    watcher = watched(broker)
    found = watcher.call(m.QueueDeclare(queue="q", passive=True), m.QueueDeclareOk, channel=9)
    assert m.QueueDeclareOk("q", 2, 0) == found


def test_duplicate_tag_closes_the_connection_with_530() -> None:
    client = ready(Loopback())
    client.call(m.BasicConsume(queue="q", consumer_tag="t"), m.BasicConsumeOk)
    close = client.call(m.BasicConsume(queue="q", consumer_tag="t"), m.ConnectionClose)
    assert (close.reply_code, close.reply_text) == (530, "NOT_ALLOWED - attempt to reuse consumer tag 't'")
    client.send(0, m.ConnectionCloseOk())
    assert client.is_closed


@pytest.mark.parametrize(
    ("argument", "value", "reason"),
    [
        ("x-priority", "high", '"expected integer, got longstr"'),
        ("x-priority", True, '"expected integer, got bool"'),
        ("x-consumer-timeout", "long", '"expected integer, got longstr"'),
        ("x-consumer-timeout", -1, "{value_negative,-1}"),
    ],
)
def test_wrong_argument_of_a_consumer_closes_the_channel(argument: str, value: Any, reason: str) -> None:
    client = ready(Loopback())
    client.send(1, m.BasicConsume(queue="q", arguments={argument: value}))
    (close,) = client.take_methods()
    text = f"PRECONDITION_FAILED - invalid arg '{argument}' for queue 'q' in vhost '/': {reason}"
    assert (close.reply_code, close.reply_text) == (406, text)


def test_missing_queue_counts_before_a_wrong_argument() -> None:
    """As in RabbitMQ, which checks the arguments once it has the queue."""
    client = ready(Loopback())
    client.send(1, m.BasicConsume(queue="none", arguments={"x-priority": "high"}))
    assert [method.reply_code for method in client.take_methods()] == [404]


def test_no_local_is_accepted_and_ignored() -> None:
    """As in RabbitMQ."""
    client = ready(Loopback())
    consume = m.BasicConsume(
        queue="q", no_local=True, arguments={"x-priority": -5, "x-consumer-timeout": 1000}
    )
    client.call(consume, m.BasicConsumeOk)
    client.publish("q", b"mine")
    assert [item.body for item in client.take()] == [b"mine"]


def test_exclusive_consumer_keeps_others_away() -> None:
    broker = Loopback()
    one, two = ready(broker), ready(broker)
    one.call(m.BasicConsume(queue="q", exclusive=True), m.BasicConsumeOk)
    close = two.call(m.BasicConsume(queue="q"), m.ChannelClose)
    assert close.reply_text == "ACCESS_REFUSED - queue 'q' in vhost '/' in exclusive use"
    assert (close.failed_class_id, close.failed_method_id) == (60, 20)


def test_server_makes_a_consumer_tag() -> None:
    client = ready(Loopback())
    tags = [client.call(m.BasicConsume(queue="q"), m.BasicConsumeOk).consumer_tag for _ in range(2)]
    assert all(tag.startswith("amq.ctag-") and len(tag) == 31 for tag in tags)
    assert tags[0] != tags[1]


def test_deleted_queue_cancels_consumers_that_can_be_told() -> None:
    broker = Loopback()
    capable, incapable = ready(broker, "consumer_cancel_notify"), ready(broker)
    for client in (capable, incapable):
        client.call(m.BasicConsume(queue="q", consumer_tag="t"), m.BasicConsumeOk)
    watched(broker).call(m.QueueDelete(queue="q"), m.QueueDeleteOk, channel=9)
    assert [m.BasicCancel("t", no_wait=True)] == capable.take_methods()
    assert incapable.take() == []


def test_delete_ok_precedes_the_cancel_of_own_consumers() -> None:
    """As on RabbitMQ: a client that leaves when its consumer is cancelled has had its answer."""
    client = ready(Loopback(), "consumer_cancel_notify")
    client.call(m.BasicConsume(queue="q", consumer_tag="t"), m.BasicConsumeOk)
    client.take()
    client.send(1, m.QueueDelete(queue="q"))
    assert client.take_methods() == [m.QueueDeleteOk(0), m.BasicCancel("t", no_wait=True)]


def test_queue_with_single_active_consumer_refuses_an_exclusive_one() -> None:
    client = ready(Loopback())
    single = {"x-single-active-consumer": True}
    client.call(m.QueueDeclare(queue="s", arguments=single), m.QueueDeclareOk)
    close = client.call(m.BasicConsume(queue="s", exclusive=True), m.ChannelClose)
    assert close.reply_text == "ACCESS_REFUSED - queue 's' in vhost '/' in exclusive use"


def test_get_reports_the_remaining_count_or_empty() -> None:
    client = ready(Loopback())
    client.publish("q", b"1", b"2")
    client.send(1, m.BasicGet(queue="q"))
    (got,) = client.take()
    assert (m.BasicGetOk(1, False, "", "q", 1), b"1") == (got.method, got.body)
    client.send(1, m.BasicGet(queue="q", no_ack=True))
    client.take()
    client.call(m.BasicGet(queue="q"), m.BasicGetEmpty)


def test_messages_of_basic_get_are_settled_by_their_tag() -> None:
    broker = Loopback()
    client = ready(broker)
    client.publish("q", b"1", b"2")
    client.send(1, m.BasicGet(queue="q"))
    client.send(1, m.BasicGet(queue="q"))
    client.send(1, m.BasicAck(2, multiple=True))
    broker.tick(50)
    assert dict(broker.machines[broker.place("/", "q")].live()) == {}


def test_qos_with_a_size_is_not_implemented() -> None:
    close = ready(Loopback()).call(m.BasicQos(prefetch_size=5), m.ConnectionClose)
    assert (close.reply_code, close.reply_text) == (540, "NOT_IMPLEMENTED - prefetch_size!=0 (5)")


def test_recover_without_requeue_is_not_implemented() -> None:
    close = ready(Loopback()).call(m.BasicRecover(requeue=False), m.ConnectionClose)
    assert close.reply_text == "NOT_IMPLEMENTED - requeue=false"


def test_reset_group_closes_the_connections_with_state_there() -> None:
    broker = Loopback()
    client, idle = ready(broker), watched(broker)
    client.call(m.BasicConsume(queue="q"), m.BasicConsumeOk)
    broker.frontend.on_group_reset(broker.place("/", "q"))
    broker.run()
    (close,) = client.take_methods()
    assert close.reply_code == 320
    assert idle.take() == []


def test_reset_group_gives_up_publishes_that_wait_for_it() -> None:
    broker = Loopback(connection_bytes_max=1000)
    client = ready(broker)
    group = broker.place("/", "q")
    broker.held[group] = None
    client.publish("q", b"x" * 600)
    broker.frontend.on_group_reset(group)
    broker.run()
    assert [close.reply_code for close in client.take_methods()] == [320]
    assert broker.frontend.pending_bytes == 0


def test_queue_of_another_node_is_found_after_a_barrier() -> None:
    """A queue declared elsewhere a moment ago is not missing."""
    broker = Loopback()
    client = watched(broker)
    broker.submit_elsewhere(
        0,
        changes.declare_queue(
            7, "/", "far", durable=True, exclusive=False, auto_delete=False, arguments={}, group=1, session=3
        ),
    )
    client.call(m.BasicConsume(queue="far"), m.BasicConsumeOk, channel=9)


def test_vhost_that_is_deleted_takes_its_connections_with_it() -> None:
    broker = Loopback()
    for command in (
        changes.add_vhost(0, "v"),
        changes.set_permissions(0, "guest", "v", ".*", ".*", ".*"),
    ):
        broker.submit_elsewhere(0, command)
    broker.run()
    client = broker.connect().login(vhost="v").open()
    broker.submit_elsewhere(0, changes.delete_vhost(0, "v"))
    broker.run()
    (close,) = client.take_methods()
    assert close.reply_text == "CONNECTION_FORCED - vhost 'v' is deleted"


def test_unknown_consumer_effects_are_dropped() -> None:
    """A delivery may cross with the end of its consumer. It must reach no other one."""
    broker = Loopback()
    client = ready(broker)
    effects: list[tuple[int, object]] = []
    dispatch = broker._dispatch_effects

    def record(group: int, made: Sequence[object]) -> None:
        effects.extend([(group, effect) for effect in made])
        dispatch(group, made)

    broker._dispatch_effects = record
    client.call(m.BasicConsume(queue="q", consumer_tag="old"), m.BasicConsumeOk)
    client.publish("q", b"1")
    assert _tags_and_bodies(client) == [(1, b"1", False)]
    ((group, delivery),) = [each for each in effects if isinstance(each[1], Deliver)]
    client.call(m.ChannelClose(), m.ChannelCloseOk)
    client.open()
    client.send(1, m.BasicConsume(queue="q", consumer_tag="new"))
    assert [item.body for item in client.take()][1:] == [b"1"]

    broker.frontend.on_effects(group, [delivery, Cancelled(delivery.consumer), Rewound(delivery.consumer)])
    broker.run()
    assert (client.take(), broker.faults) == ([], [])
    client.publish("q", b"2")
    assert _tags_and_bodies(client) == [(2, b"2", False)]


def test_an_ack_is_urgent_once_half_of_the_window_is_taken() -> None:
    """Nobody waits for an ack while the group has credit left for its consumer; then deliveries would stop and go."""
    broker = Loopback()
    client = ready(broker)
    client.call(m.BasicQos(prefetch_count=4), m.BasicQosOk)
    client.call(m.BasicConsume(queue="q"), m.BasicConsumeOk)
    client.publish("q", b"1")
    before = broker.submitted
    client.send(1, m.BasicAck(1))
    assert broker.submitted == before
    client.publish("q", b"2", b"3")
    before = broker.submitted
    client.send(1, m.BasicAck(2))
    assert broker.submitted > before


def test_every_ack_of_a_consumer_that_takes_one_message_a_time_is_urgent() -> None:
    broker = Loopback()
    client = ready(broker)
    client.call(m.BasicQos(prefetch_count=1), m.BasicQosOk)
    client.call(m.BasicConsume(queue="q"), m.BasicConsumeOk)
    client.publish("q", b"1", b"2")
    for tag in (1, 2):
        before = broker.submitted
        client.send(1, m.BasicAck(tag))
        assert broker.submitted > before


@pytest.mark.parametrize(
    ("settings", "qos", "no_ack", "count"),
    [
        ({}, None, False, 9),
        ({"default_prefetch": 2}, None, False, 4),
        ({"default_prefetch": 2}, None, True, 9),
        ({"default_prefetch": 2}, 3, False, 6),
        ({"default_prefetch": 2}, 0, False, 9),
        ({"default_prefetch": 2, "default_prefetch_global": True}, None, False, 2),
        ({"default_prefetch": 2, "default_prefetch_global": True}, 3, False, 6),
    ],
)
def test_default_prefetch_holds_for_two_consumers_until_basic_qos(
    settings: dict[str, Any], qos: int | None, no_ack: bool, count: int
) -> None:
    client = Loopback().connect(sessions=amqp_session_factory(Config(**settings))).login().open()
    client.call(m.QueueDeclare(queue="q", durable=True), m.QueueDeclareOk)
    if qos is not None:
        client.call(m.BasicQos(prefetch_count=qos), m.BasicQosOk)
    for _ in range(2):
        client.call(m.BasicConsume(queue="q", no_ack=no_ack), m.BasicConsumeOk)
    client.publish("q", *[b"x"] * 9)
    assert len(client.take()) == count
