"""Confirms for one queue keep the order of their messages."""

from node.protocols.amqp091.wire import methods as m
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
