"""What unfinished messages reserve of the node's input budget."""

from functools import partial

import pytest

from node.protocols.amqp10.connection.handshake import Amqp10Options
from node.protocols.amqp10.session.session import Amqp10Session
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.sections import Message, data_body, value_body
from node.protocols.amqp10.wire.types import Described, Symbol
from tests.protocols.amqp10.client import data_message
from tests.protocols.amqp10.topology import application
from tests.protocols.amqp10.topology.application import Application
from tests.session.loopback import Loopback

LARGEST = 1_000_000
READ_BYTES = 64 << 10


@pytest.fixture
def broker(monkeypatch: pytest.MonkeyPatch) -> Loopback:
    options = Amqp10Options(message_size_bytes_max=LARGEST)
    monkeypatch.setattr(application, "Amqp10Session", partial(Amqp10Session, options=options))
    return Loopback(budget_bytes_max=4 * LARGEST)


def publish_together(broker: Loopback, count: int, *messages: Message) -> None:
    """So many clients each send the messages, and are read in turns. No time passes, so nobody is closed."""
    apps = [Application(broker) for _ in range(count)]
    links = [app.sender("q") for app in apps]
    for link in links:
        for message in messages:
            link.send(message)
    unsent = {app: app.client.data_to_send() for app in apps}
    while readable := [app for app in apps if unsent[app] and not app.socket.paused]:
        for app in readable:
            app.socket.write(unsent[app][:READ_BYTES])
            unsent[app] = unsent[app][READ_BYTES:]
    assert [list(link.outcomes.values()) for link in links] == [[p.ACCEPTED] * len(messages)] * count
    assert broker.frontend.partial_bytes == 0


@pytest.mark.parametrize(
    "body",
    [data_body(bytes(30_000)) * 30, value_body(Described(Symbol("file"), bytes(900_000)))],
    ids=["streamed", "described"],
)
def test_messages_that_do_not_announce_their_size_all_finish(broker: Loopback, body: list[Described]) -> None:
    publish_together(broker, 8, Message(body=body))


def test_link_that_is_detached_inside_a_message_frees_its_reservation(broker: Loopback) -> None:
    app = Application(broker)
    link = app.sender("q")
    link.start(data_message(bytes(900_000))[:100], more=True)
    app.flush()
    assert broker.frontend.partial_bytes > 900_000
    link.detach()
    app.flush()
    assert broker.frontend.partial_bytes == 0


def test_publishers_that_wait_keep_no_budget_from_each_other(broker: Loopback) -> None:
    publish_together(broker, 40, *(Message(body=data_body(bytes(size))) for size in (400_000, 900_000)))
