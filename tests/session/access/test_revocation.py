"""What the contract suite cannot say in the words of every protocol: kinds of consumers, renewals and races."""

from typing import Any

import pytest

from node.broker.metadata import changes
from node.broker.metadata.rows import RowKind
from node.broker.metadata.state.accounts import CHANGES_KEPT
from node.protocols.amqp091.wire import methods as m
from node.session.access import revocation
from node.session.access.readers import TOKEN_RENEWAL_GRACE_MS
from tests.node.parts import context_of
from tests.session.access.brokers import NEXT, TOKEN, broker_for, identity, refusal
from tests.session.client import Client
from tests.session.loopback import Loopback
from tests.session.ready import publisher, ready_count, watched

NOTIFY = ("consumer_cancel_notify",)


def permit(broker: Loopback, read: str) -> None:
    broker.submit_elsewhere(0, changes.set_permissions(0, "u", "/", ".*", ".*", read))


def with_user() -> Loopback:
    broker = Loopback()
    broker.submit_elsewhere(0, changes.add_user(0, "u", b"", b""))
    permit(broker, ".*")
    return broker


def consumer(broker: Loopback, *queues: str, user: str = "u", **fields: Any) -> Client:
    client = broker.connect().login(user=user, capabilities=NOTIFY).open()
    client.call(m.BasicQos(prefetch_count=1), m.BasicQosOk)
    for queue in queues:
        client.call(m.BasicConsume(queue=queue, consumer_tag=queue, **fields), m.BasicConsumeOk)
    return client


def kinds(client: Client) -> list[type]:
    return [type(each) for each in client.take_methods()]


def test_only_the_forbidden_consumer_ends_and_its_client_may_still_ack() -> None:
    broker = with_user()
    sender, client = publisher(broker, queues=("q", "r")), consumer(broker, "q", "r")
    sender.publish("q", b"held", b"waits")
    permit(broker, "^r$")
    broker.run()
    client.send(1, m.BasicAck(1))
    sender.publish("r", b"allowed")
    assert [(each.method.consumer_tag, each.body) for each in client.take()] == [
        ("q", b"held"),
        ("q", None),
        ("r", b"allowed"),
    ]
    broker.lose(client)
    assert ready_count(watched(broker)) == 1


@pytest.mark.parametrize("no_ack", [False, True])
def test_message_of_the_same_turn_stays_in_its_queue(no_ack: bool) -> None:
    """The effects of its shard come before those of the metadata."""
    broker = with_user()
    sender, client = publisher(broker), consumer(broker, "q", no_ack=no_ack)
    group = broker.metadata.topology.queue("/", "q").group
    broker.held[group] = None
    sender.publish("q", b"1")
    broker.metadata.accounts.apply_set_permissions(None, "u", "/", "", "", "")
    broker.held.clear()
    broker.run()
    assert (kinds(client), ready_count(watched(broker))) == ([m.BasicCancel], 1)


@pytest.mark.parametrize("request_", [m.BasicConsume(queue="q"), m.BasicGet(queue="q", no_ack=True)])
def test_request_that_waits_for_its_shard_is_checked_again(request_: m.Method) -> None:
    broker = with_user()
    publisher(broker).publish("q", b"1")
    client = consumer(broker)
    broker.held[broker.metadata.topology.queue("/", "q").group] = None
    client.send(1, request_)
    permit(broker, "")
    broker.run()
    broker.held.clear()
    broker.run()
    assert kinds(client) == [m.ChannelClose]
    passive = m.QueueDeclare(queue="q", passive=True)
    assert watched(broker).call(passive, m.QueueDeclareOk, channel=9) == m.QueueDeclareOk("q", 1, 0)


def test_client_without_cancel_notifications_is_told_by_an_error() -> None:
    broker = with_user()
    publisher(broker)
    client = broker.connect().login(user="u").open()
    client.call(m.BasicConsume(queue="q"), m.BasicConsumeOk)
    permit(broker, "")
    broker.run()
    assert refusal(client) == "403 ACCESS_REFUSED - access to queue 'q' in vhost '/' refused for user 'u'"


def test_stream_reader_ends() -> None:
    broker = with_user()
    sender = publisher(broker)
    stream = m.QueueDeclare(queue="s", durable=True, arguments={"x-queue-type": "stream"})
    sender.call(stream, m.QueueDeclareOk)
    client = consumer(broker, "s")
    sender.publish("s", b"1", b"2")
    permit(broker, "")
    broker.run()
    client.send(1, m.BasicAck(1))
    assert kinds(client) == [m.BasicDeliver, m.BasicCancel]
    assert sender.call(stream, m.QueueDeclareOk).consumer_count == 0


@pytest.mark.parametrize("again", [m.BasicConsume(queue="own"), m.BasicGet(queue="own")])
@pytest.mark.parametrize(
    "withdrawal",
    [
        changes.set_topic_permission(0, "u", "/", "amq.topic", "", "^other$"),
        changes.set_permissions(0, "u", "/", "", "", "^own$"),
    ],
    ids=["topic", "exchange"],
)
def test_exclusive_queue_needs_the_permissions_to_its_bindings(withdrawal: Any, again: m.Method) -> None:
    broker = with_user()
    client = consumer(broker)
    client.call(m.QueueDeclare(queue="own", exclusive=True), m.QueueDeclareOk)
    client.call(m.QueueBind(queue="own", exchange="amq.topic", routing_key="t"), m.QueueBindOk)
    client.call(m.BasicConsume(queue="own", no_ack=True), m.BasicConsumeOk)
    broker.submit_elsewhere(0, withdrawal)
    broker.run()
    publisher(broker).publish("t", b"1", exchange="amq.topic")
    assert kinds(client) == [m.BasicCancel]
    assert client.call(again, m.ChannelClose).reply_code == 403


@pytest.mark.parametrize("how", ["many changes", "snapshot"])
def test_withdrawal_is_found_without_a_record_of_its_change(how: str) -> None:
    broker = with_user()
    publisher(broker)
    client, accounts = consumer(broker, "q"), broker.metadata.accounts
    if how == "snapshot":
        rows = broker.metadata.checkpoint(full=True)
        broker.metadata.restore([row for row in rows if row[0][0] != RowKind.PERMISSION])
    else:
        accounts.apply_set_permissions(None, "u", "/", "", "", "")
        for _ in range(CHANGES_KEPT):
            accounts.apply_set_permissions(None, "guest", "/", ".*", ".*", ".*")
    broker.run()
    assert kinds(client) == [m.BasicCancel]


def test_many_consumers_stop_at_once_and_are_told_in_turns(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(revocation, "CANCELS_PER_TURN_MAX", 2)
    broker = with_user()
    sender, clients = publisher(broker), [consumer(broker, "q") for _ in range(4)]
    permit(broker, "")
    broker.run()
    sender.publish("q", b"1", b"2")
    assert [kinds(client) for client in clients] == [[m.BasicCancel]] * 2 + [[]] * 2
    broker.tick(50)
    assert [kinds(client) for client in clients] == [[]] * 2 + [[m.BasicCancel]] * 2
    assert ready_count(watched(broker)) == 2
    for client in clients:
        broker.lose(client)
    assert context_of(broker).readers.by_user == {}


def test_renewal_with_fewer_scopes_ends_the_consumer() -> None:
    broker = broker_for("read:*/*")
    client = consumer(broker, "q", user=TOKEN)
    broker.tokens[NEXT] = identity("read:*/other")
    client.send(0, m.ConnectionUpdateSecret(NEXT.encode(), ""))
    assert kinds(client) == [m.BasicCancel, m.ConnectionUpdateSecretOk]


def test_consumer_ends_with_the_last_token_after_a_grace() -> None:
    broker = broker_for("read:*/*")
    broker.tokens[TOKEN] = identity("read:*/*", ends_s=broker.now_ms() // 1000 + 2)
    client = consumer(broker, "q", user=TOKEN)
    broker.tick(2_000 + TOKEN_RENEWAL_GRACE_MS // 2)
    broker.tokens[NEXT] = identity("read:*/*", ends_s=broker.now_ms() // 1000 + 10)
    client.call(m.ConnectionUpdateSecret(NEXT.encode(), ""), m.ConnectionUpdateSecretOk, channel=0)
    broker.tick(10_000)
    assert kinds(client) == []
    broker.tick(TOKEN_RENEWAL_GRACE_MS + 100)
    assert refusal(client) == "320 CONNECTION_FORCED - the token has expired"
