"""What RabbitMQ's own clients rely on, beyond the standard."""

from node.protocols.amqp10.wire import performatives as p
from tests.protocols.amqp10.topology.application import Application


def test_settle_mode_second_is_confirmed_where_all_is_sent_settled() -> None:
    link = Application().receiver("q", snd_settle_mode=p.SEND_SETTLED, rcv_settle_mode=p.SETTLE_SECOND)
    assert link.attached is not None
    assert (link.attached.rcv_settle_mode, link.error) == (p.SETTLE_SECOND, None)


def test_forced_close_says_so_in_its_description() -> None:
    app = Application()
    app.broker.frontend.close(app.socket.conn, "enough")
    app.broker.run()
    assert app.requests.error == p.Error("amqp:connection:forced", "Connection forced: enough")
