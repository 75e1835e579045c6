"""Limits of users and vhosts: whoever reaches one is refused, and no one else."""

from node.broker.metadata.records import Scope
from node.protocols.amqp091.wire import methods as m
from tests.session.access.brokers import limit, limited
from tests.session.client import Client


def end_of(client: Client) -> str:
    """How the broker closed the connection; "" if it is open."""
    closed = [method for method in client.take_methods() if isinstance(method, m.ConnectionClose)]
    return f"{closed[0].reply_code} {closed[0].reply_text}" if closed else ""


USER_FULL = "530 NOT_ALLOWED - connection refused for user 'u': user connection limit (1) is reached"


def test_user_has_so_many_connections_and_no_more() -> None:
    """Others are let in. Once a connection has ended, there is room for another one."""
    broker = limited(Scope.USER, "u", max_connections=1)
    first = broker.connect().login(user="u")
    assert [end_of(broker.connect().login(user=user)) for user in ("u", "w")] == [USER_FULL, ""]
    broker.lose(first)
    assert end_of(broker.connect().login(user="u")) == ""


def test_connections_from_before_the_limit_count() -> None:
    """They stay open; the next one is refused."""
    broker = limited(Scope.USER, "u")
    before = broker.connect().login(user="u")
    limit(broker, Scope.USER, "u", max_connections=1)
    assert end_of(before) == ""
    assert end_of(broker.connect().login(user="u")) == USER_FULL
    limit(broker, Scope.USER, "u", max_connections=None)
    assert end_of(broker.connect().login(user="u")) == ""


def test_vhost_has_so_many_connections_and_no_more() -> None:
    """A limit of 0 lets nobody in; a negative one is none."""
    broker = limited(Scope.VHOST, "/", max_connections=0)
    text = "access to vhost '/' refused for user 'u': connection limit (0) is reached"
    assert end_of(broker.connect().login(user="u")) == f"530 NOT_ALLOWED - {text}"
    limit(broker, Scope.VHOST, "/", max_connections=-1)
    assert end_of(broker.connect().login(user="u")) == ""


def test_user_has_so_many_channels_and_no_more() -> None:
    """Over all connections of the user. The connection that asks for one too many is closed."""
    broker = limited(Scope.USER, "u", max_channels=1)
    first, second = broker.connect().login(user="u").open(), broker.connect().login(user="u")
    second.send(1, m.ChannelOpen())
    text = "number of channels opened for user 'u' has reached the maximum allowed user limit of (1)"
    assert end_of(second) == f"530 NOT_ALLOWED - {text}"
    first.call(m.ChannelClose(200, "", 0, 0), m.ChannelCloseOk)
    first.call(m.ChannelOpen(), m.ChannelOpenOk)


def test_vhost_has_so_many_queues_and_no_more() -> None:
    """To declare one of them again is allowed."""
    broker = limited(Scope.VHOST, "/", max_queues=1)
    client = broker.connect().login().open()
    for _ in range(2):
        client.call(m.QueueDeclare(queue="q1"), m.QueueDeclareOk)
    refused = client.call(m.QueueDeclare(queue="q2"), m.ChannelClose)
    text = "cannot declare queue 'q2': queue limit in vhost '/' (1) is reached"
    assert refused.reply_text == f"PRECONDITION_FAILED - {text}"
