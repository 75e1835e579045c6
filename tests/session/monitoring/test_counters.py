"""Counters of messages: each way is counted once, for the channel, the queue, the exchange and the vhost."""

from typing import Any

from node.protocols.amqp091.wire import methods as m
from node.session.monitoring.counters import SAMPLE_MS, Traffic
from tests.session.client import Client
from tests.session.loopback import Loopback
from tests.session.ready import ready


def _totals(traffic: Traffic) -> dict[str, int]:
    return {kind: count for kind, (count, _) in traffic.counted(0).items()}


def _uid(broker: Loopback, queue: str = "q") -> int:
    record = broker.metadata.topology.queue("/", queue)
    assert record is not None
    return record.uid


def _confirming(broker: Loopback) -> Client:
    client = ready(broker)
    client.call(m.ConfirmSelect(), m.ConfirmSelectOk)
    return client


def test_publishes_are_counted_for_all_that_they_concern() -> None:
    """The second burst goes by a known plan, the first one does not."""
    broker = Loopback()
    client = _confirming(broker)
    client.publish("q", b"a", b"b")
    client.publish("q", b"c")
    client.publish("q", b"d", exchange="amq.fanout")
    client.publish("q", b"e", exchange="amq.fanout", mandatory=True)
    counters = broker.frontend.counters
    assert _totals(counters.queues[_uid(broker)]) == {"publish": 3}
    assert _totals(counters.exchanges["/", ""]) == {"publish": 3, "publish_out": 3}
    assert _totals(counters.exchanges["/", "amq.fanout"]) == {"publish": 2}
    unroutable = {"drop_unroutable": 1, "return_unroutable": 1}
    published = {"publish": 5, "publish_out": 3, "publish_confirm": 5, "confirm": 5}
    assert _totals(counters.vhosts["/"]) == {**published, **unroutable}
    (row,) = broker.frontend.sessions()[0].rows("channels")
    assert {kind: count for kind, (count, _) in row["traffic"].items()} == {
        "publish": 5,
        "confirm": 5,
        **unroutable,
    }


def test_deliveries_are_counted_by_their_kind() -> None:
    """A message that is returned counts as redelivered when it goes out again; only acks count as acks."""
    broker = Loopback()
    client = ready(broker)
    client.publish("q", b"a", b"b", b"c", b"d")
    client.send(1, m.BasicConsume(queue="q", consumer_tag="t"))
    client.send(1, m.BasicAck(delivery_tag=2, multiple=True), m.BasicNack(delivery_tag=3, requeue=True))
    client.send(1, m.BasicReject(delivery_tag=4, requeue=False))
    traffic = broker.frontend.counters.queues[_uid(broker)]
    assert _totals(traffic) == {"publish": 4, "deliver": 5, "redeliver": 1, "ack": 2}


def test_single_messages_are_counted_and_so_are_their_acks() -> None:
    broker = Loopback()
    client = ready(broker)
    client.publish("q", b"a", b"b")
    client.send(1, m.BasicGet(queue="q"), m.BasicGet(queue="q", no_ack=True), m.BasicGet(queue="q"))
    client.send(1, m.BasicAck(delivery_tag=1))
    counted = {"publish": 2, "get": 1, "get_no_ack": 1, "get_empty": 1, "ack": 1}
    assert _totals(broker.frontend.counters.queues[_uid(broker)]) == counted


def test_rate_is_that_of_the_last_seconds() -> None:
    """It rises with the messages, and falls to nothing when they end."""
    broker = Loopback()
    client = ready(broker)
    rates: list[Any] = []
    for second in range(30):
        if second < 15:
            client.publish("q", *[b"x"] * 100)
        for _ in range(20):
            broker.tick(50)
        counters = broker.frontend.counters
        rates.append(round(counters.vhosts["/"].counted(broker.now_ms())["publish"][1]))
    assert 90 <= rates[14] <= 110
    assert rates[29] == 0


def test_counters_of_deleted_entities_are_dropped() -> None:
    """Queues come and go for years; what the vhost has counted stays."""
    broker = Loopback()
    client = ready(broker)
    client.publish("q", b"a")
    uid = _uid(broker)
    assert uid in broker.frontend.counters.queues
    client.call(m.QueueDelete(queue="q"), m.QueueDeleteOk)
    for _ in range(3):
        broker.tick(SAMPLE_MS)
    counters = broker.frontend.counters
    assert (uid in counters.queues, counters.vhosts["/"].publish) == (False, 1)
