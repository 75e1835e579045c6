"""The stats of connections, channels and consumers."""

import json
from typing import Any

import pytest

from node.message.field_types import Decimal
from node.protocols.amqp091.wire import methods as m
from node.session.clients.client import RowKind
from tests.session.client import Client
from tests.session.loopback import Loopback
from tests.session.ready import ready


def _rows(broker: Loopback, client: Client, kind: Any) -> list[Any]:
    (session,) = [each for each in broker.frontend.sessions() if each.conn == client.conn]
    return list(session.rows(kind))


def test_connection_reports_the_client_properties() -> None:
    """Whatever a field table may hold becomes JSON. A property without a value is left out."""
    broker = Loopback()
    client = broker.connect()
    strange = {
        "d": Decimal(1, 25), "nan": float("nan"), "bytes": b"\xff", "list": [{"none": None}], "none": None,
    }  # fmt: skip
    client.write(b"AMQP\x00\x00\x09\x01")
    client.send(
        0, m.ConnectionStartOk({"connection_name": "me", **strange}, "PLAIN", b"\0guest\0guest", "en_US")
    )
    client.send(0, m.ConnectionTuneOk(2047, 131072, 60), m.ConnectionOpen("/"))
    client.open()
    (row,) = _rows(broker, client, "connections")
    wanted = {"user": "guest", "vhost": "/", "state": "running", "channels": 1, "timeout": 60,
              "auth_mechanism": "PLAIN", "user_provided_name": "me"}  # fmt: skip
    assert {name: row[name] for name in wanted} == wanted
    expected = {
        "connection_name": "me",
        "d": 2.5,
        "nan": "nan",
        "bytes": "Not UTF-8, base64 is: /w==",
        "list": [{"none": None}],
    }
    assert json.loads(json.dumps(row["client_properties"])) == expected


def test_channel_reports_what_it_waits_for() -> None:
    broker = Loopback()
    client = ready(broker)
    client.call(m.ConfirmSelect(), m.ConfirmSelectOk)
    client.call(m.BasicQos(prefetch_count=5), m.BasicQosOk)
    client.publish("q", b"a", b"b", b"c")
    client.send(1, m.BasicConsume(queue="q", consumer_tag="t", arguments={"x-priority": 3}))
    record = broker.metadata.topology.queue("/", "q")
    assert record is not None
    broker.held[record.group] = None
    client.publish("q", b"d", b"e")
    (row,) = _rows(broker, client, "channels")
    wanted = {"number": 1, "consumer_count": 1, "prefetch_count": 5, "messages_unacknowledged": 3,
              "messages_unconfirmed": 2, "confirm": True, "transactional": False}  # fmt: skip
    assert {name: row[name] for name in wanted} == wanted
    (row,) = _rows(broker, client, "consumers")
    wanted = {"consumer_tag": "t", "ack_required": True, "exclusive": False, "prefetch_count": 5,
              "arguments": {"x-priority": 3}, "queue": {"name": "q", "vhost": "/"}}  # fmt: skip
    assert {name: row[name] for name in wanted} == wanted


def test_consumer_reports_since_when_it_holds_its_oldest_message() -> None:
    """Also while others are acknowledged, and apart from what another consumer of the channel holds."""
    broker = Loopback()
    client = ready(broker)
    client.call(m.QueueDeclare(queue="p"), m.QueueDeclareOk)
    client.send(1, m.BasicConsume(queue="q", consumer_tag="t"), m.BasicConsume(queue="p", consumer_tag="u"))
    sent_ms = []
    for queue in ("q", "p", "q"):
        sent_ms.append(broker.now_ms())
        client.publish(queue, b"a")
        broker.tick(5000)
    held = {row["consumer_tag"]: row for row in _rows(broker, client, "consumers")}
    assert [held[tag]["held_since_ms"] for tag in ("t", "u")] == sent_ms[:2]
    assert [held[tag]["messages_unacknowledged"] for tag in ("t", "u")] == [2, 1]
    client.send(1, m.BasicAck(delivery_tag=1))
    assert _rows(broker, client, "consumers")[0]["held_since_ms"] == sent_ms[2]
    assert _rows(broker, client, "channels")[0]["held_since_ms"] == sent_ms[1]
    client.send(1, m.BasicAck(delivery_tag=0, multiple=True))
    assert "held_since_ms" not in _rows(broker, client, "consumers")[0]


def test_transaction_reports_what_is_not_committed() -> None:
    broker = Loopback()
    client = ready(broker)
    client.publish("q", b"a")
    client.call(m.TxSelect(), m.TxSelectOk)
    client.send(1, m.BasicGet(queue="q"))
    client.send(1, m.BasicAck(delivery_tag=1))
    client.publish("q", b"b", b"c")
    (row,) = _rows(broker, client, "channels")
    assert (row["messages_uncommitted"], row["acks_uncommitted"], row["transactional"]) == (2, 1, True)


@pytest.mark.parametrize(("kind", "names"), [("channels", [1, 2]), ("consumers", ["a", "c"])])
def test_rows_are_made_while_channels_and_consumers_come_and_go(kind: RowKind, names: list[object]) -> None:
    """Clients have their turn between any two rows."""
    broker = Loopback()
    client = ready(broker)
    client.call(m.ChannelOpen(), m.ChannelOpenOk, channel=2)
    for channel, tag in ((1, "a"), (1, "b"), (2, "c")):
        client.send(channel, m.BasicConsume(queue="q", consumer_tag=tag))
    rows = iter(broker.frontend.sessions()[0].rows(kind))
    found = [next(rows)]
    client.send(1, m.BasicCancel(consumer_tag="b"))
    client.call(m.ChannelOpen(), m.ChannelOpenOk, channel=3)
    found += rows
    assert [row["number" if kind == "channels" else "consumer_tag"] for row in found] == names
