"""A node is subscribed to the metadata while somebody routes there, and nobody routes before it is current."""

import pytest

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.protocols.amqp091.wire import methods as m
from node.session.topology.metadata_sync import LINGER_MS, WAIT_MS_MAX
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


def _lagging() -> Loopback:
    """A node that has a client, and so counts as current, but applies no more metadata."""
    broker = Loopback()
    watched(broker)
    broker.submit_elsewhere(0, changes.add_user(0, "old", b"", b""))
    broker.run()
    broker.held[METADATA_GROUP] = None
    return broker


@pytest.mark.parametrize("user", ["new", "old"])
def test_busy_node_learns_of_a_new_user_or_permission_before_it_refuses(user: str) -> None:
    broker = _lagging()
    broker.submit_elsewhere(0, changes.add_user(0, "new", b"", b""))
    broker.submit_elsewhere(0, changes.set_permissions(0, user, "/", "", "", ""))
    client = broker.connect().login(user=user)
    del broker.held[METADATA_GROUP]
    broker.run()
    assert type(client.take_methods()[-1]) is m.ConnectionOpenOk


def test_good_login_waits_for_no_barrier() -> None:
    broker = _lagging()
    assert type(broker.connect().login().take_methods()[-1]) is m.ConnectionOpenOk
    assert broker.barriers_waiting == 0


def test_refusals_share_a_barrier_and_come_without_a_majority() -> None:
    broker = _lagging()
    gone, *clients = (broker.connect().login(user="old") for _ in range(20))
    broker.lose(gone)
    assert broker.barriers_waiting == 1
    assert all(type(client.take_methods()[-1]) is m.ConnectionTune for client in clients)
    broker.tick(WAIT_MS_MAX)
    assert [client.take_methods()[-1].reply_code for client in clients] == [530] * 19
    assert not broker.faults
