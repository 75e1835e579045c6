"""541: an internal error. The client is notified, its connection ends, and the log gets what leads to the cause."""

import pytest

from node.protocols.amqp091.wire import methods as m
from node.session.interfaces import Fault
from tests.node.parts import context_of
from tests.session.loopback import Loopback
from tests.session.ready import ready


def _logged_text(fault: Fault) -> str:
    return "\n".join([str(fault.error), *fault.error.__notes__])


def test_missing_message_is_reported_once_to_the_client_and_to_the_log() -> None:
    """Though two consumers wait for messages that are not there."""
    broker = Loopback()
    client = ready(broker)
    client.send(1, m.BasicConsume(queue="q"), m.BasicConsume(queue="q"))
    broker.writable(client, is_writable=False)
    client.publish("q", b"a")
    client.publish("q", b"b")
    client.take()
    broker.entries.clear()
    broker.writable(client, is_writable=True)
    (close,) = client.take_methods()
    assert isinstance(close, m.ConnectionClose) and close.reply_code == 541
    (fault,) = broker.faults
    assert isinstance(fault.error.__cause__, KeyError)
    for fact in ("entry 4 of group", "127.0.0.1", "user 'guest'", "vhost '/'", "channel 1", "Slice("):
        assert fact in _logged_text(fault)


@pytest.mark.plants_faults
def test_unexpected_exception_ends_only_the_connection_that_it_concerns(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    broker = Loopback()
    client, other = ready(broker), ready(broker)
    with monkeypatch.context() as patch:
        patch.setattr("node.session.channels.consume.set_shared_prefetch", lambda *_: 1 / 0)
        client.send(1, m.BasicQos(prefetch_count=1))
    close = client.take_methods()[-1]
    assert isinstance(close, m.ConnectionClose)
    assert (close.reply_code, close.reply_text) == (541, "INTERNAL_ERROR - unexpected ZeroDivisionError")
    (fault,) = broker.faults
    assert fault.place.startswith("ZeroDivisionError in ")
    assert "user 'guest'" in _logged_text(fault)
    assert context_of(broker).faults.counts["connection"] == 1
    other.call(m.BasicGet(queue="q"), m.BasicGetEmpty)
