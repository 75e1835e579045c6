"""Connections that end together take turns. See tests/contract/test_mass_closes.py for all protocols."""

import pytest

from node.protocols.amqp091.wire import methods as m
from node.protocols.amqp091.wire.methods import method_frame
from node.session.clients import closes
from tests.node.parts import context_of
from tests.session.client import Client
from tests.session.internals import damaged
from tests.session.loopback import Loopback
from tests.session.ready import publisher, ready_count


@pytest.fixture(autouse=True)
def _small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(closes, "TURN_WORK_MAX", 4)


def _consumers(broker: Loopback, count: int) -> list[Client]:
    clients = [publisher(broker) for _ in range(count)]
    for client in clients:
        client.call(m.BasicConsume(queue="q", consumer_tag="tag"), m.BasicConsumeOk)
    return clients


def test_clients_that_close_together_are_released_in_turn_and_all_answered() -> None:
    broker = Loopback()
    other, clients = publisher(broker).open(9), _consumers(broker, 10)
    other.publish("q", *[b"x"] * 10)
    for client in clients:
        broker.frontend.receive(client.conn, method_frame(0, m.ConnectionClose(200, "", 0, 0)))
    assert broker.frontend.consumer_count == 8
    while any(broker.frontend.left_over):
        broker.run()
    assert [client.take_methods()[-1] for client in clients] == [m.ConnectionCloseOk()] * 10
    assert (all(client.is_closed for client in clients), ready_count(other)) == (True, 10)


def test_reset_closes_at_once_each_client_with_messages_under_way() -> None:
    broker = Loopback()
    idle, busy = _consumers(broker, 6), _consumers(broker, 6)
    group = broker.metadata.topology.queue("/", "q").group
    broker.held[group] = None
    for client in busy:
        client.publish("q", b"x")
    broker.frontend.on_group_reset(group)
    has_ended = {session.conn: session.ended for session in broker.frontend.sessions()}
    assert [has_ended[client.conn] for client in (*busy, *idle)] == [True] * 6 + [False] * 6


def test_reset_lets_no_request_that_waits_for_a_signal_go_on_in_the_next_epoch() -> None:
    """The group has taken back the message of this basic.get, and may give it to another client."""
    broker = Loopback()
    client = publisher(broker)
    client.publish("q", b"x")
    group = damaged(broker, client)
    client.send(1, m.BasicGet(queue="q", no_ack=True))
    context_of(broker).closes.work = closes.TURN_WORK_MAX
    broker.frontend.on_group_reset(group)
    del broker.damaged[group]
    broker.frontend.on_records_fetched()
    broker.run()
    assert [type(method) for method in client.take_methods()] == [m.ConnectionClose]
