"""Permissions that end while a client is connected."""

import pytest

from node.broker.metadata import changes
from node.broker.metadata.records import Scope
from node.session.access.readers import TOKEN_RENEWAL_GRACE_MS
from tests.auth.oauth.signer import Signer
from tests.contract.broker import ALL, ALL_SCOPES, NONE, USER, VHOST, WITNESS, Broker
from tests.contract.client import DONE, REFUSED

pytestmark = pytest.mark.rotates("dialect", 2)

NO_TOPIC = changes.set_topic_permission(0, USER, VHOST, "amq.topic", NONE, ALL)
DELETIONS = pytest.mark.parametrize(
    "deletion", [changes.delete_user(0, USER), changes.delete_vhost(0, VHOST)], ids=["user", "vhost"]
)


@DELETIONS
def test_connection_ends_with_its_user_and_its_vhost(start, sees, deletion) -> None:
    broker = start(3)
    client = broker.subscriber(user=USER, node=2)
    broker.change(deletion)
    assert not client.is_open
    sees("its user or virtual host is deleted", client, is_routine=True)
    assert broker.attempt(node=2).outcome is REFUSED


@DELETIONS
def test_no_login_slips_past_a_deletion(broker: Broker, deletion) -> None:
    """A client begins in each millisecond around it. The limit adds a step to the login."""
    broker.limit(Scope.VHOST, "max-connections", 100)
    clients = [broker.open() for _ in range(30)]
    for delay_ms, client in enumerate(clients):
        client.driver.connect(broker.login())
        broker.world.after(delay_ms, lambda each=client: each.link.send(each.driver.data_to_send()))
    broker.wait(26)
    broker.change(deletion)
    assert not any(client.is_open for client in clients)


@pytest.mark.parametrize(
    "withdrawal",
    [
        changes.set_permissions(0, USER, VHOST, ALL, NONE, ALL),
        changes.clear_permissions(0, USER, VHOST),
        NO_TOPIC,
    ],
    ids=["write", "vhost", "topic"],
)
def test_withdrawn_write_holds_at_once_for_a_known_route(broker: Broker, sees, withdrawal) -> None:
    if withdrawal is NO_TOPIC:
        broker.require_topics()
    witness, client = broker.subscriber(), broker.client()
    assert (client.publish(), client.publish()) == (DONE, DONE)
    broker.change(withdrawal)
    assert (client.publish(), len(witness.messages)) == (REFUSED, 2)
    sees("write is withdrawn", client)


def test_withdrawn_read_holds_for_the_next_subscription(broker: Broker, sees) -> None:
    client = broker.client()
    broker.permit(read=NONE)
    assert client.subscribe("u") is REFUSED
    sees("read is withdrawn", client)


@pytest.mark.parametrize(
    "withdrawal",
    [changes.set_permissions(0, USER, VHOST, ALL, ALL, NONE), changes.clear_permissions(0, USER, VHOST)],
    ids=["read", "vhost"],
)
def test_running_subscription_ends_on_every_node_with_its_permission(start, sees, withdrawal) -> None:
    broker = start(3)
    client, witness = broker.subscriber(user=USER, node=2), broker.subscriber()
    broker.change(withdrawal)
    broker.client(WITNESS).publish()
    assert (client.messages, len(witness.messages)) == ([], 1)
    sees("a running subscription, after read is withdrawn", client)


def test_running_subscription_after_its_topic_is_forbidden(broker: Broker, sees) -> None:
    client = broker.subscriber(user=USER)
    broker.change(changes.set_topic_permission(0, USER, VHOST, "amq.topic", ALL, "^other$"))
    broker.client(WITNESS).publish()
    sees("a running subscription, after its topic is forbidden", client, with_messages=True)


def test_running_subscription_outlasts_changes_that_still_allow_it(broker: Broker) -> None:
    client = broker.subscriber(user=USER)
    broker.permit(configure=NONE, write=NONE)
    broker.change(changes.set_topic_permission(0, USER, VHOST, "amq.topic", NONE, "^t$"))
    broker.client(WITNESS).publish()
    assert (client.seen, client.bodies) == ("nothing", [b"x"])


def test_publisher_needs_no_right_to_read(broker: Broker) -> None:
    client = broker.client()
    assert client.publish() is DONE
    broker.permit(read=NONE)
    assert (client.publish(), client.seen) == (DONE, "nothing")


def test_no_subscription_slips_past_a_withdrawal(broker: Broker) -> None:
    """A client subscribes in each millisecond around it."""
    clients = [broker.client() for _ in range(30)]
    for delay_ms, client in enumerate(clients):
        client.driver.subscribe("t")
        broker.world.after(delay_ms, lambda each=client: each.link.send(each.driver.data_to_send()))
    broker.wait(26)
    broker.permit(read=NONE)
    broker.client(WITNESS).publish()
    assert not any(client.messages for client in clients)


def test_running_subscription_ends_with_its_token(oauth_broker: Broker, signer: Signer, sees) -> None:
    broker = oauth_broker
    client = broker.client("", signer.token(*ALL_SCOPES, exp=broker.world.now_ms // 1000 + 2))
    assert client.subscribe() is DONE
    broker.wait(2_000 + TOKEN_RENEWAL_GRACE_MS)
    broker.client(WITNESS).publish()
    assert (client.messages, client.is_open) == ([], False)
    sees("a running subscription, after its token has expired", client)


def test_expired_token_allows_nothing_more(oauth_broker: Broker, signer: Signer, sees) -> None:
    broker = oauth_broker
    witness = broker.subscriber()
    token = signer.token(*ALL_SCOPES, exp=broker.world.now_ms // 1000 + 2)
    publisher, subscriber = broker.client("", token), broker.client("", token)
    assert publisher.publish() is DONE
    broker.wait(2_000)
    assert subscriber.subscribe() is REFUSED
    sees("its token expires", subscriber)
    assert (publisher.publish(), len(witness.messages)) == (REFUSED, 1)
    assert broker.attempt("", token).outcome is REFUSED


def test_token_is_not_the_stored_user_of_its_name(oauth_broker: Broker, signer: Signer) -> None:
    client = oauth_broker.client("", signer.token(*ALL_SCOPES, sub=USER))
    oauth_broker.change(changes.delete_user(0, USER))
    assert client.publish() is DONE
