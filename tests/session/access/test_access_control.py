"""Who may do what over AMQP: each operation, with each permission that it needs taken away."""

from dataclasses import replace
from typing import NamedTuple

import pytest

from node.broker.metadata import changes
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from tests.session.client import Client, content
from tests.session.loopback import Loopback


class Need(NamedTuple):
    """A permission: to `configure`, `write` or `read` a queue or an exchange."""

    action: str
    kind: str
    name: str


def need(text: str) -> list[Need]:
    """Needs as `configure queue q, read exchange x`."""
    return [Need(*each.split()) for each in text.split(", ")] if text else []


ACTIONS = ("configure", "write", "read")
DEAD = {"x-dead-letter-exchange": "x"}
OTHER = {"alternate-exchange": "x"}
PUBLISH = content(1, "key", b"", exchange="x")
PUBLISH_TO_QUEUE = content(1, "q", b"")

OPERATIONS: list[tuple[m.Method | bytes, str]] = [
    (m.QueueDeclare(queue="new", durable=True), "configure queue new"),
    (m.QueueDeclare(queue="q", durable=True), "configure queue q"),
    (m.QueueDeclare(queue="new", arguments=DEAD), "configure queue new, read queue new, write exchange x"),
    *[(m.QueueDeclare(queue="q", passive=True), f"{action} queue q") for action in ACTIONS],
    (m.QueueDelete(queue="q"), "configure queue q"),
    (m.QueueDelete(queue="absent"), "configure queue absent"),
    (m.QueueBind(queue="q", exchange="x"), "write queue q, read exchange x"),
    (m.QueueUnbind(queue="q", exchange="x"), "write queue q, read exchange x"),
    (m.QueuePurge(queue="q"), "read queue q"),
    (m.ExchangeDeclare(exchange="new", type="direct"), "configure exchange new"),
    (
        m.ExchangeDeclare(exchange="new", type="direct", arguments=OTHER),
        "configure exchange new, read exchange new, write exchange x",
    ),
    *[(m.ExchangeDeclare(exchange="x", passive=True), f"{action} exchange x") for action in ACTIONS],
    (m.ExchangeDelete(exchange="x"), "configure exchange x"),
    (m.ExchangeBind(destination="y", source="x"), "write exchange y, read exchange x"),
    (m.ExchangeUnbind(destination="y", source="x"), "write exchange y, read exchange x"),
    (m.BasicGet(queue="q"), "read queue q"),
    (m.BasicConsume(queue="q"), "read queue q"),
    (PUBLISH, "write exchange x"),
    (PUBLISH_TO_QUEUE, "write exchange amq.default"),
    (content(1, "key", b"", exchange="absent"), "write exchange absent"),
]


def broker_with(needs: list[Need]) -> Loopback:
    """User u has these permissions and no others."""
    broker = Loopback()
    patterns = ["|".join(f"^{each.name}$" for each in needs if each.action == action) for action in ACTIONS]
    broker.submit_elsewhere(0, changes.add_user(0, "u", b"", b""))
    broker.submit_elsewhere(0, changes.set_permissions(0, "u", "/", *patterns))
    owner = broker.connect().login().open()
    owner.call(m.QueueDeclare(queue="q", durable=True), m.QueueDeclareOk)
    for name in ("x", "y"):
        owner.call(m.ExchangeDeclare(exchange=name, type="direct"), m.ExchangeDeclareOk)
    return broker


def refusal(broker: Loopback, operation: m.Method | bytes) -> str:
    """The reply text with which the channel of u is closed; "" if it stays open."""
    client = broker.connect().login(user="u").open()
    if isinstance(operation, bytes):
        client.write(operation)
    else:
        client.send(1, operation)
    closed = [method for method in client.take_methods() if isinstance(method, m.ChannelClose)]
    return closed[0].reply_text if closed else ""


@pytest.mark.parametrize(("operation", "needs"), OPERATIONS)
def test_operation_needs_its_permissions_and_no_others(operation: m.Method | bytes, needs: str) -> None:
    """Without one of them the error names which one; without all of them, the first."""
    needed = need(needs)
    assert not refusal(broker_with(needed), operation).startswith("ACCESS_REFUSED")
    for missing in needed:
        rest = [each for each in needed if each is not missing]
        expected = f"access to {missing.kind} '{missing.name}' in vhost '/' refused for user 'u'"
        assert refusal(broker_with(rest), operation) == f"ACCESS_REFUSED - {expected}"
    if needed:
        assert f"{needed[0].kind} '{needed[0].name}'" in refusal(broker_with([]), operation)


@pytest.mark.parametrize(
    "passive", [m.QueueDeclare(queue="q", passive=True), m.ExchangeDeclare(exchange="x")]
)
def test_refusal_does_not_tell_whether_it_exists(passive: m.QueueDeclare | m.ExchangeDeclare) -> None:
    broker, passive = broker_with([]), replace(passive, passive=True)
    present = refusal(broker, passive)
    owner = broker.connect().login().open()
    owner.call(m.QueueDelete(queue="q"), m.QueueDeleteOk)
    owner.call(m.ExchangeDelete(exchange="x"), m.ExchangeDeleteOk)
    assert present.startswith("ACCESS_REFUSED")
    assert refusal(broker, passive) == present


def with_topics(write: str, read: str) -> Loopback:
    """User u may do anything but for routing keys of amq.topic."""
    broker = Loopback()
    for command in (
        changes.add_user(0, "u", b"", b""),
        changes.set_permissions(0, "u", "/", ".*", ".*", ".*"),
        changes.set_topic_permission(0, "u", "/", "amq.topic", write, read),
        changes.set_topic_permission(0, "u", "/", "amq.direct", "", ""),
    ):
        broker.submit_elsewhere(0, command)
    broker.connect().login().open().call(m.QueueDeclare(queue="q", durable=True), m.QueueDeclareOk)
    return broker


TOPIC_REFUSED = (
    "ACCESS_REFUSED - access to topic '{}' in exchange 'amq.topic' in vhost '/' refused for user 'u'"
)


@pytest.mark.parametrize(
    ("operation", "refused"),
    [
        (content(1, "u.a", b"", exchange="amq.topic"), ""),
        (content(1, "b.a", b"", exchange="amq.topic"), "b.a"),
        (content(1, "u.a", b"", exchange="amq.topic", headers={"CC": ["u.b", "b.c"]}), "b.c"),
        (content(1, "b.a", b"", exchange="amq.direct"), ""),
        (m.QueueBind(queue="q", exchange="amq.topic", routing_key="r.#"), ""),
        (m.QueueBind(queue="q", exchange="amq.topic", routing_key="#"), "#"),
        (m.QueueUnbind(queue="q", exchange="amq.topic", routing_key="#"), "#"),
        (m.ExchangeBind(destination="amq.fanout", source="amq.topic", routing_key="u.a"), "u.a"),
        (m.QueueBind(queue="q", exchange="amq.direct", routing_key="any"), ""),
    ],
)
def test_topic_permission_bounds_routing_keys(operation: m.Method | bytes, refused: str) -> None:
    """Only of topic exchanges; the name of the user is filled in."""
    expected = TOPIC_REFUSED.format(refused) if refused else ""
    assert refusal(with_topics("^{username}[.]", "^r"), operation) == expected


def test_permission_is_in_force_on_an_open_channel() -> None:
    """What the client did a moment ago is refused after the change, also where its route is known."""
    broker = broker_with(need("write exchange x, read queue q"))
    client = broker.connect().login(user="u").open()
    client.write(PUBLISH * 2)
    assert client.take() == []
    broker.submit_elsewhere(0, changes.set_permissions(0, "u", "/", "", "", "^q$"))
    broker.run()
    client.write(PUBLISH)
    assert "exchange 'x'" in client.take_methods()[0].reply_text


def test_topic_permission_is_in_force_on_an_open_channel() -> None:
    broker = with_topics(".*", ".*")
    client = broker.connect().login(user="u").open()
    client.send(1, m.QueueBind(queue="q", exchange="amq.topic", routing_key="#"))
    message = content(1, "a", b"", exchange="amq.topic")
    client.write(message * 2)
    client.take()
    broker.submit_elsewhere(0, changes.set_topic_permission(0, "u", "/", "amq.topic", "^b", ""))
    broker.run()
    client.write(message)
    assert client.take_methods()[0].reply_text == TOPIC_REFUSED.format("a")


@pytest.mark.parametrize(("tags", "is_refused"), [((), True), (("impersonator",), False)])
def test_user_id_must_be_the_own_name(tags: tuple[str, ...], is_refused: bool) -> None:
    """An impersonator may claim any."""
    broker = broker_with(need("write exchange x"))
    broker.submit_elsewhere(0, changes.add_user(0, "u", b"", b"", tags))
    message = content(1, "key", b"", exchange="x", properties=BasicProperties(user_id="guest"))
    text = "PRECONDITION_FAILED - user_id property set to 'guest' but authenticated user was 'u'"
    assert refusal(broker, message) == (text if is_refused else "")


def end_of(client: Client) -> str:
    """How the broker closed the connection."""
    closed = [method for method in client.take_methods() if isinstance(method, m.ConnectionClose)]
    return f"{closed[0].reply_code} {closed[0].reply_text}" if closed else ""


@pytest.mark.parametrize(
    ("command", "text"),
    [
        (changes.delete_user(0, "u"), "320 CONNECTION_FORCED - user 'u' is deleted"),
        (changes.delete_vhost(0, "/"), "320 CONNECTION_FORCED - vhost '/' is deleted"),
    ],
)
def test_open_connection_ends_with_its_user_and_its_vhost(command: tuple[bytes, ...], text: str) -> None:
    broker = broker_with([])
    client = broker.connect().login(user="u").open()
    broker.submit_elsewhere(0, command)
    broker.run()
    assert end_of(client) == text


def test_vhost_is_refused_by_name() -> None:
    """One that is absent, and one where the user has no permission."""
    broker = broker_with([])
    broker.submit_elsewhere(0, changes.add_vhost(0, "v"))
    broker.run()
    ends = [end_of(broker.connect().login(user="u", vhost=vhost)) for vhost in ("none", "v")]
    assert ends == [
        "530 NOT_ALLOWED - vhost none not found",
        "530 NOT_ALLOWED - access to vhost 'v' refused for user 'u'",
    ]
