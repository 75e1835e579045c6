"""Clients that log in with a token: it decides what they may do, until it expires, and the next one goes on from
there.
"""

import pytest

from node.broker.metadata import changes
from node.protocols.amqp091.wire import methods as m
from node.session.access.token_scopes import Identity, read_scopes
from tests.session.access.brokers import ENDS_S, NEXT, TOKEN, broker_for, identity, refusal
from tests.session.client import content
from tests.session.loopback import Loopback

PUBLISH = content(1, "q", b"")


@pytest.mark.parametrize(
    ("method", "refused"),
    [
        (m.BasicGet(queue="q"), ""),
        (m.QueueDeclare(queue="anna.1"), ""),
        (m.QueueDeclare(queue="q"), "queue 'q'"),
        (m.QueuePurge(queue="r"), "queue 'r'"),
        (m.QueueBind(queue="anna.1", exchange="amq.topic", routing_key="a.b"), ""),
        (
            m.QueueBind(queue="anna.1", exchange="amq.topic", routing_key="b"),
            "topic 'b' in exchange 'amq.topic'",
        ),
        (m.QueueBind(queue="anna.1", exchange="amq.direct", routing_key="b"), ""),
    ],
)
def test_scopes_decide_what_a_client_may_do(method: m.Method, refused: str) -> None:
    """The user is in no table of the cluster. Errors are the same as for other users."""
    broker = broker_for(
        "read:%2F/q", "configure:*/anna.*", "write:*/anna.*", "read:*/amq.topic/a.*", "read:*/amq.direct"
    )
    client = broker.connect().login(user=TOKEN).open()
    client.send(1, m.QueueDeclare(queue="anna.1"))
    client.take()
    client.send(1, method)
    text = f"403 ACCESS_REFUSED - access to {refused} in vhost '/' refused for user 'anna'"
    assert refusal(client) == (text if refused else "")


def test_vhost_without_a_scope_is_closed() -> None:
    broker = broker_for("read:other/*")
    texts = [refusal(broker.connect().login(user=TOKEN, vhost=vhost)) for vhost in ("/", "none")]
    assert texts == [
        "530 NOT_ALLOWED - access to vhost '/' refused for user 'anna'",
        "530 NOT_ALLOWED - vhost none not found",
    ]


def test_expired_token_stops_a_publisher_whose_route_is_known() -> None:
    """The connection stays, and the next message is refused."""
    broker = broker_for("write:*/*")
    client = broker.connect().login(user=TOKEN).open()
    client.write(PUBLISH * 2)
    client.write(PUBLISH)
    assert client.take() == []
    broker.tick(ENDS_S * 1000)
    client.take()
    client.write(PUBLISH)
    assert "Provided JWT token has expired at timestamp 3600" in refusal(client)
    assert not client.is_closed


def test_next_token_renews_an_expired_one() -> None:
    """With the permissions that the new one has, also where a route is known."""
    broker = broker_for("write:*/*")
    broker.tokens[NEXT] = identity("read:*/*", ends_s=2 * ENDS_S)
    client = broker.connect().login(user=TOKEN).open()
    client.write(PUBLISH)
    broker.tick(ENDS_S * 1000)
    client.take()
    client.call(m.ConnectionUpdateSecret(NEXT.encode(), "expiry"), m.ConnectionUpdateSecretOk, channel=0)
    client.call(m.BasicGet(queue="q"), m.BasicGetOk)
    client.write(PUBLISH)
    assert refusal(client).endswith("access to exchange 'amq.default' in vhost '/' refused for user 'anna'")


@pytest.mark.parametrize(
    ("secret", "answer"),
    [(NEXT, "its token has expired"), (NEXT, identity("read:*/*", user="eve")), ("anna", Identity("anna"))],
)
def test_wrong_secret_ends_the_connection(secret: str, answer: Identity | str) -> None:
    """A token that is refused, or another user's. A password is not even checked."""
    broker = broker_for("read:*/*")
    broker.tokens[secret] = answer
    client = broker.connect().login(user=TOKEN).open()
    client.send(0, m.ConnectionUpdateSecret(secret.encode(), "expiry"))
    assert refusal(client) == "530 NOT_ALLOWED - New secret was refused by one of the backends"


@pytest.mark.parametrize(("claims", "has_pubrec"), [({"sub": "1"}, True), ({"sub": "2"}, False), ({}, False)])
def test_next_token_must_have_the_same_subject(claims: dict[str, str], has_pubrec: bool) -> None:
    """Two people can have one name, for example that of their application."""
    broker = Loopback(takes_tokens=True)
    broker.tokens[TOKEN] = Identity("shop", read_scopes(["read:*/*"], "", ENDS_S, {"sub": "1"}))
    broker.tokens[NEXT] = Identity("shop", read_scopes(["read:*/*"], "", ENDS_S, claims))
    client = broker.connect().login(user=TOKEN).open()
    client.send(0, m.ConnectionUpdateSecret(NEXT.encode(), "expiry"))
    assert (refusal(client) == "") == has_pubrec


def test_secrets_are_checked_one_after_the_other() -> None:
    """Each waits in the node's memory, so a client must not send thousands."""
    broker = broker_for("read:*/*")
    client = broker.connect().login(user=TOKEN).open()
    client.send(0, *[m.ConnectionUpdateSecret(TOKEN.encode(), "") for _ in range(2)])
    assert refusal(client) == "503 COMMAND_INVALID - the secret before this one is not checked yet"


def test_secret_of_a_client_with_a_password_changes_nothing() -> None:
    client = Loopback().connect().login().open()
    client.call(m.ConnectionUpdateSecret(b"any", ""), m.ConnectionUpdateSecretOk, channel=0)
    client.call(m.QueueDeclare(queue="q"), m.QueueDeclareOk)


def test_user_of_the_cluster_with_the_same_name_is_somebody_else() -> None:
    """What happens to this user does not concern the client with the token."""
    broker = broker_for("read:*/*")
    broker.submit_elsewhere(0, changes.add_user(0, "anna", b"", b""))
    client = broker.connect().login(user=TOKEN).open()
    broker.submit_elsewhere(0, changes.delete_user(0, "anna"))
    broker.run()
    client.call(m.BasicGet(queue="q"), m.BasicGetEmpty)


def test_nothing_of_a_token_remains_when_its_client_has_gone() -> None:
    """There may be very many tokens, and each has its own permissions. What was published still counts."""
    broker = broker_for("write:*/*")
    client = broker.connect().login(user=TOKEN).open()
    client.write(PUBLISH)
    broker.lose(client)
    assert broker.frontend._context.router._token_plans == {}
    assert "anna" not in str(broker.frontend._context.router._plans.keys())


@pytest.mark.parametrize(("user", "is_let_in"), [("anna", True), ("guest", False)])
def test_user_in_the_token_decides_the_loopback_restriction(user: str, is_let_in: bool) -> None:
    """The name that the client gives does not count. Many give guest, because their library does."""
    broker = broker_for()
    broker.tokens[TOKEN] = identity("read:*/*", user=user)
    client = broker.connect(loopback=False)
    client.write(b"AMQP\x00\x00\x09\x01")
    client.send(0, m.ConnectionStartOk({}, "PLAIN", f"\0guest\0{TOKEN}".encode(), "en_US"))
    assert any(isinstance(each, m.ConnectionTune) for each in client.take_methods()) is is_let_in
