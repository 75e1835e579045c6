"""Confirms for one queue keep the order of their messages."""

import pytest

from node.protocols.amqp091.wire import methods as m
from node.session.flow_control.consumer_lag import Lag
from node.session.publishing.receipt import Receipt
from tests.session.loopback import Loopback


def test_no_confirm_overtakes_one_that_has_waited_for_the_lease(monkeypatch):
    """A turn has its replies before its news of the lease."""
    broker, confirmed = Loopback(), []
    client = broker.connect().login().open()
    client.send(1, m.QueueDeclare(queue="q", durable=True), m.ConfirmSelect())
    answered, finish, leases = Receipt.answered, Receipt._finish, iter([False, True])

    def answer(receipt, value):
        broker.lease.is_valid = next(leases)
        answered(receipt, value)
        broker.lease.is_valid = True

    monkeypatch.setattr(Receipt, "answered", answer)
    monkeypatch.setattr(Receipt, "_finish", lambda each: confirmed.extend(each.ranges) or finish(each))
    client.publish("q", b"first")
    client.publish("q", b"second")
    broker.frontend.on_lease()
    assert confirmed == [(1, 1), (2, 2)]


@pytest.mark.parametrize("is_leased", [False, True])
def test_no_confirm_overtakes_one_that_waits_for_the_consumers(monkeypatch, is_leased):
    broker, confirmed = Loopback(), []
    client = broker.connect().login().open()
    client.send(1, m.QueueDeclare(queue="q", durable=True), m.ConfirmSelect())
    answered, finish, leases = Receipt.answered, Receipt._finish, iter([True, is_leased])
    lag, dues_ms = Lag(0, 0), iter([1 << 50, 0])

    def answer(receipt, value):
        broker.frontend.lag_control._by_uid[receipt.only] = lag
        broker.lease.is_valid = next(leases)
        answered(receipt, value)
        broker.lease.is_valid = True

    monkeypatch.setattr(Lag, "due_ms", lambda *_: next(dues_ms))
    monkeypatch.setattr(Receipt, "answered", answer)
    monkeypatch.setattr(Receipt, "_finish", lambda each: confirmed.extend(each.ranges) or finish(each))
    client.publish("q", b"first")
    client.publish("q", b"second")
    broker.frontend.on_lease()
    broker.frontend.lag_control.release_all()
    assert confirmed == [(1, 1), (2, 2)]
