"""Pauses, restarts, moves and lost connections do not use up a source's delivery limit.

A Warren that knows no links stands in for RabbitMQ 4.2, which counts each message that comes back.
"""

import pytest

from node.broker.metadata.records import LinkAction
from node.links.amqp.source import AmqpSource
from node.links.stall import PROBE_BYTES_MAX
from node.protocols.amqp091.wire import methods
from node.session.flow_control.memory_guard import Room
from tests.links.managed import NAMES, Site, numbered

URI = "amqp://guest:guest@there"
PROTOCOLS = {
    "0-9-1": {"src_uri": URI},
    "1.0": {"src_uri": URI, "src_protocol": "amqp10", "src_address": "/queues/in", "src_queue": None},
}
BODIES = numbered(50)
FULL = {"max_length": 1, "overflow": "reject-publish"}
UNROUTABLE = {"dest_queue": None, "dest_exchange": "amq.direct"}


@pytest.fixture
def site(monkeypatch):
    opened = AmqpSource._open

    def open_as_rabbitmq(source):
        source.is_numbered, source.server = False, {"product": "RabbitMQ"}
        yield from opened(source)

    monkeypatch.setattr(AmqpSource, "_open", open_as_rabbitmq)
    return Site()


def pause(site):
    site.control(LinkAction.PAUSE)
    site.control(LinkAction.RESUME)


def restart(site):
    site.control(LinkAction.RESTART)


def move(site):
    site.manager.stop()
    site.wait(1)
    site.start_manager()
    site.wait(2)


def crash(site):
    site.wait(6)
    site.manager.abort()
    site.start_manager()
    site.wait(2)


def reconnect(site):
    site.network.wire_to("there").cut()
    site.wait(11)


def blocked(site, bodies=BODIES, **keys):
    site.there.queue("in", *bodies, queue_type="quorum", delivery_limit=3)
    site.here.queue("out", b"filler", **FULL)
    site.shovel(**{"src_uri": URI} | keys)
    assert site.row["state"] == "blocked"


def deliveries(site):
    return site.there.core.frontend.counters.vhost("/").deliver


def unblock(site):
    site.here.client().call(methods.QueueDelete(queue="out"), methods.QueueDeleteOk)
    site.here.queue("out").send(1, methods.QueueBind(queue="out", exchange="amq.direct", routing_key="in"))
    site.wait(7)
    return site.here.bodies("out")


@pytest.mark.each_choice
@pytest.mark.parametrize("interrupt", [pause, restart, move, crash, reconnect])
@pytest.mark.parametrize("keys", [*PROTOCOLS.values(), UNROUTABLE], ids=[*PROTOCOLS, "unroutable"])
def test_blocked_link_takes_its_messages_only_once(site, keys, interrupt):
    blocked(site, **keys)
    for _ in range(2):
        interrupt(site)
    assert (site.row["state"], site.there.counts("in")[:2], deliveries(site)) == ("blocked", (50, 0), 50)
    assert (unblock(site), site.there.counts("in")[:2]) == (BODIES, (0, 0))
    assert "probe" not in site.metadata.links.progress(NAMES, "shovel s").checkpoint


@pytest.fixture
def late_messages(monkeypatch):
    """Those that were on their way at a cancel. A quorum queue of RabbitMQ would requeue them behind later ones."""
    late, cancelled = [], set()
    send_method, on_messages = AmqpSource.send_method, AmqpSource.on_messages

    def send(source, method, *args):
        if isinstance(method, methods.BasicCancel):
            cancelled.add(source)
        elif isinstance(method, methods.BasicConsume):
            cancelled.discard(source)
        send_method(source, method, *args)

    def receive(source, messages):
        late.extend(each.body for each in messages if source in cancelled)
        on_messages(source, messages)

    monkeypatch.setattr("tests.links.pair.READ_BYTES_MAX", 100)  # so that a prefetch arrives in pieces
    monkeypatch.setattr(AmqpSource, "send_method", send)
    monkeypatch.setattr(AmqpSource, "on_messages", receive)
    return late


def test_prefetch_grows_without_a_cancel_while_messages_are_on_their_way(site, late_messages):
    blocked(site)
    pause(site)
    assert (unblock(site), site.there.counts("in")[:2], late_messages) == (BODIES, (0, 0), [])


def test_link_that_ends_does_not_cancel_while_messages_are_on_their_way(site, late_messages):
    site.there.queue("in", *BODIES, queue_type="quorum")
    site.shovel(src_uri=URI, src_prefetch_count=8, src_delete_after=20)
    assert (site.here.bodies("out"), site.there.bodies("in"), late_messages) == (BODIES[:20], BODIES[20:], [])


def test_consumer_that_gets_nothing_of_a_backlog_is_cancelled_all_the_same(site):
    site.there.queue("in", *BODIES, single_active_consumer=True)
    client = site.there.client()
    client.send(1, methods.BasicQos(prefetch_count=1))
    client.send(1, methods.BasicConsume(queue="in"))
    site.shovel(src_uri=URI)
    assert site.there.counts("in") == (49, 1, 2)
    site.control(LinkAction.PAUSE)
    site.wait(2)
    assert (site.row["state"], site.there.counts("in")) == ("paused", (49, 1, 1))


def test_source_that_grows_gives_nothing_to_a_link_whose_destination_is_full(site):
    blocked(site)
    for _ in range(3):
        site.control(LinkAction.PAUSE)
        site.there.client().publish("in", b"more")
        site.control(LinkAction.RESUME)
    assert (deliveries(site), unblock(site)) == (50, BODIES + [b"more"] * 3)


def test_link_with_a_slow_destination_loses_nothing(site):
    blocked(site, BODIES[:6])
    arrived = []
    for _ in range(6):
        pause(site)
        arrived += site.here.bodies("out")
        site.wait(3)
    assert arrived + site.here.bodies("out") == [b"filler", *BODIES[:6]]


@pytest.mark.parametrize(("keys", "added"), [({}, []), (UNROUTABLE, []), (UNROUTABLE, [b"a", b"b"])])
def test_message_that_is_removed_during_a_pause_is_not_sent(site, keys, added):
    blocked(site, **keys)
    site.control(LinkAction.PAUSE)
    site.there.take("in", 1)
    site.there.client().publish("in", *added)
    site.control(LinkAction.RESUME)
    assert unblock(site) == BODIES[1:] + added


def test_changed_link_takes_only_the_first_message_again(site):
    blocked(site)
    site.shovel(src_uri=URI, dest_publish_properties={"app_id": "new"})
    assert site.there.counts("in")[:2] == (49, 1)


def test_large_message_is_not_saved_and_is_taken_again_alone(site):
    blocked(site, [bytes(PROBE_BYTES_MAX), b"behind"])
    pause(site)
    assert site.there.counts("in")[:2] == (1, 1)
    assert len(site.metadata.links.progress(NAMES, "shovel s").checkpoint) < 100


@pytest.mark.parametrize(
    ("size_bytes", "free_bytes", "is_saved"),
    [(60_000, 1 << 30, True), (60_000, 2 << 20, False), (100, 2 << 20, True)],
)
def test_only_a_small_message_is_saved_without_spare_memory(site, size_bytes, free_bytes, is_saved):
    bodies = [bytes(size_bytes), b"behind"]
    blocked(site, bodies)
    site.here.core.frontend.set_headroom(Room(free_bytes, 1 << 20), [])
    pause(site)
    assert ("probe" in site.metadata.links.progress(NAMES, "shovel s").checkpoint) == is_saved
    assert unblock(site) == bodies


def test_pauses_do_not_count_at_a_warren():
    site = Site()
    blocked(site)
    for _ in range(6):
        pause(site)
    assert unblock(site) == BODIES


# -- auto-delete queues


def auto_delete(site, *, is_durable=True):
    client = site.there.client()
    client.call(
        methods.QueueDeclare(queue="in", durable=is_durable, auto_delete=True), methods.QueueDeclareOk
    )
    client.publish("in", *BODIES)
    return client


@pytest.mark.each_choice
@pytest.mark.parametrize("is_durable", [True, False])
@pytest.mark.parametrize("interrupt", [pause, move, reconnect])
def test_auto_delete_source_lasts_until_its_link_is_deleted(site, interrupt, is_durable):
    client = auto_delete(site, is_durable=is_durable)
    site.here.queue("out", b"filler", **FULL)
    site.shovel(src_uri=URI, src_prefetch_count=20)
    assert site.there.counts("in") == (30, 20, 0)
    interrupt(site)
    assert unblock(site) == BODIES
    client.publish("in", b"later")
    site.wait(0.5)
    assert site.here.bodies("out") == [b"later"]
    site.delete()
    assert site.queues_there() == []


def test_auto_delete_source_with_another_consumer_is_consumed(site):
    client = auto_delete(site)
    client.send(1, methods.BasicQos(prefetch_count=1))
    client.send(1, methods.BasicConsume(queue="in"))
    site.shovel(src_uri=URI)
    assert site.there.counts("in") == (0, 1, 2)


def test_new_shovel_of_amqp10_leaves_an_auto_delete_source_alone(site):
    auto_delete(site)
    site.shovel(**PROTOCOLS["1.0"])
    assert "use the src-protocol amqp091" in site.row["reason"]
    pause(site)
    assert site.there.bodies("in") == BODIES
