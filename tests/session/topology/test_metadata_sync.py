"""A node is subscribed to the metadata while somebody routes there, and nobody routes before it is current."""

import pytest

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.protocols.amqp091.wire import methods as m
from node.session.topology.metadata_sync import LINGER_MS
from tests.session.client import Client
from tests.session.loopback import Loopback
from tests.session.ready import ready, ready_count, watched


def _leave(client: Client) -> None:
    client.send(0, m.ConnectionClose(reply_code=200))
    assert [type(method) for method in client.take_methods()] == [m.ConnectionCloseOk]


def test_node_stays_subscribed_until_the_last_client_has_left_for_long() -> None:
    """And the next one waits until all is applied that was committed before it came."""
    broker = Loopback()
    assert not broker.metadata.serves()
    client = watched(broker)
    for _ in range(30):
        broker.tick(1000)
    assert broker.metadata.serves()
    _leave(client)
    broker.tick(LINGER_MS - 1000)
    broker.held[METADATA_GROUP] = None
    _leave(watched(broker))  # by then nothing is asked of the group
    broker.tick(LINGER_MS - 1000)
    assert broker.metadata.serves()
    broker.tick(2000)
    assert not broker.metadata.serves()
    late = broker.connect().login()
    assert [type(method) for method in late.take_methods()] == [m.ConnectionStart]
    assert broker.metadata.serves()
    del broker.held[METADATA_GROUP]
    broker.run()
    assert [type(method) for method in late.take_methods()] == [m.ConnectionTune, m.ConnectionOpenOk]


def test_dead_letters_are_routed_by_current_metadata() -> None:
    """Also on a node without clients: the queue they die in may be led there."""
    broker = Loopback()
    client = ready(broker)
    source = {"x-message-ttl": 3 * LINGER_MS, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"}
    client.call(m.QueueDeclare(queue="source", durable=True, arguments=source), m.QueueDeclareOk)
    client.publish("source", b"dies")
    _leave(client)
    for _ in range(2):
        broker.tick(LINGER_MS)
    assert not broker.metadata.serves()
    broker.held[METADATA_GROUP] = None
    before = broker.submitted
    for _ in range(2):
        broker.tick(LINGER_MS)
    assert broker.submitted == before + 1, "only the tick in which it died"
    del broker.held[METADATA_GROUP]
    broker.run()
    assert broker.submitted > before + 1
    broker.tick(0)
    assert broker.metadata.serves()
    for _ in range(2):
        broker.tick(LINGER_MS)
    assert not broker.metadata.serves(), "the letter has long arrived"
    assert ready_count(watched(broker)) == 1


def test_user_who_was_added_on_another_node_can_log_in_at_once() -> None:
    """This node does not know the user yet, because nobody used it."""
    broker = Loopback()
    broker.held[METADATA_GROUP] = None
    early = broker.connect().login(user="u")
    broker.submit_elsewhere(0, changes.add_user(0, "u", b"", b""))
    broker.submit_elsewhere(0, changes.set_permissions(0, "u", "/", "", "", ""))
    assert [type(method) for method in early.take_methods()] == [m.ConnectionStart]
    del broker.held[METADATA_GROUP]
    broker.run()
    assert [type(method) for method in early.take_methods()] == [m.ConnectionTune, m.ConnectionOpenOk]


@pytest.mark.parametrize(("user", "answer"), [("guest", m.ConnectionOpenOk), ("ann", m.ConnectionClose)])
def test_login_under_the_lease_waits_for_no_barrier(user: str, answer: type[m.Method]) -> None:
    broker = Loopback()
    watched(broker)
    broker.submit_elsewhere(0, changes.add_user(0, "ann", b"", b""))  # without permissions
    broker.run()
    broker.held[METADATA_GROUP] = None
    assert type(broker.connect().login(user=user).take_methods()[-1]) is answer
    assert broker.barriers_waiting == 0


def test_node_whose_lease_has_lapsed_learns_of_a_new_user_before_it_refuses() -> None:
    broker = Loopback()
    watched(broker)
    broker.held[METADATA_GROUP], broker.lease.is_valid = None, False
    broker.submit_elsewhere(0, changes.add_user(0, "new", b"", b""))
    broker.submit_elsewhere(0, changes.set_permissions(0, "new", "/", "", "", ""))
    client = broker.connect().login(user="new")
    del broker.held[METADATA_GROUP]
    broker.run()
    broker.lease.is_valid = True
    broker.frontend.on_lease()
    broker.run()
    assert type(client.take_methods()[-1]) is m.ConnectionOpenOk
