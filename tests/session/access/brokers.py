"""Brokers that restrict their clients, by limits or by the scopes of a token."""

from node.broker.metadata import changes
from node.broker.metadata.records import Scope
from node.protocols.amqp091.wire import methods as m
from node.session.access.token_scopes import Identity, read_scopes
from tests.session.client import Client
from tests.session.loopback import Loopback

TOKEN = "eyJh.first.c"
NEXT = "eyJh.next.c"
ENDS_S = 3600


def limited(scope: Scope, name: str, **limits: int | None) -> Loopback:
    """A broker with users u and w, and one limit."""
    broker = Loopback()
    for user in ("u", "w"):
        broker.submit_elsewhere(0, changes.add_user(0, user, b"", b""))
        broker.submit_elsewhere(0, changes.set_permissions(0, user, "/", ".*", ".*", ".*"))
    limit(broker, scope, name, **limits)
    return broker


def limit(broker: Loopback, scope: Scope, name: str, **limits: int | None) -> None:
    """Set limits; a name is written with _ for -."""
    given = {key.replace("_", "-"): value for key, value in limits.items()}
    broker.submit_elsewhere(0, changes.set_limits(0, scope, name, given))
    broker.run()


def identity(*scopes: str, user: str = "anna", ends_s: int = ENDS_S) -> Identity:
    return Identity(user, read_scopes(scopes, "", ends_s))


def broker_for(*scopes: str) -> Loopback:
    """There is a queue q, and a token with these scopes."""
    broker = Loopback(takes_tokens=True)
    broker.connect().login().open().call(m.QueueDeclare(queue="q", durable=True), m.QueueDeclareOk)
    broker.tokens[TOKEN] = identity(*scopes)
    return broker


def refusal(client: Client) -> str:
    """What the broker closed the channel or the connection with; "" if it did not."""
    closed = [each for each in client.take_methods() if isinstance(each, m.ChannelClose | m.ConnectionClose)]
    return f"{closed[0].reply_code} {closed[0].reply_text}" if closed else ""
