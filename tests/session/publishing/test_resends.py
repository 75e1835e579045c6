"""A queue drops a publish only if it has the id and the content of an earlier one, unless it has x-dedup-by."""

import pytest

from node.broker.queues import commands
from node.broker.queues.fanout.enqueue import QUEUES_MIN
from node.broker.version import NEWEST, Behaviour
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from node.session.publishing import digests
from tests.links.pair import Broker, Network
from tests.node.single_node import SingleNode

ID = {"x-dedup-id": "order-1"}
BY_ID = {"dedup_by": "id"}


@pytest.fixture
def broker():
    return Network().broker("here")


@pytest.fixture
def old_broker(monkeypatch) -> Broker:
    """It has the behaviour of release 1.2, until `start` gives it another."""
    start = SingleNode.start
    with monkeypatch.context() as patch:
        patch.setattr(SingleNode, "start", lambda node, _: start(node, Behaviour.RELEASE_1_2))
        return Network().broker("here")


def send_ids_of_release_1_2(monkeypatch) -> None:
    """Let the commands have the former ids, and no digests."""
    enqueue_with = commands.enqueue_with
    monkeypatch.setattr(digests, "pack_digests", lambda _content, former_id, _bare_id: former_id)
    monkeypatch.setattr(
        commands, "enqueue_with", lambda *each: enqueue_with(*each[:-1], each[-1]._replace(has_digests=False))
    )


def bind(broker, *names, **arguments):
    for name in names:
        broker.queue(name, **arguments).call(m.QueueBind(0, name, "amq.fanout"), m.QueueBindOk)


def publish(client, key="key", body=b"order", headers=None, **properties):
    properties = BasicProperties(headers=ID | (headers or {}), **properties)
    client.publish(key, body, exchange="amq.fanout", properties=properties)


def stored_count(broker, name):
    broker.network.wait(1)
    return broker.counts(name)[0]


@pytest.mark.parametrize(
    "change",
    [
        {"body": b"other"},
        {"key": "other"},
        {"headers": {"attempt": 2}},
        {"headers": {"CC": ["other"]}},
        {"headers": {"x-delay": 1}},
        {"priority": 1},
        {"expiration": "60000"},
        *[
            {name: "other"}
            for name in ("content_type", "content_encoding", "correlation_id", "reply_to", "type", "app_id")
        ],
    ],
    ids=str,
)
def test_different_messages_under_one_id_are_each_stored_once(broker, change):
    bind(broker, "q")
    for each in ({}, change) * 2:
        publish(broker.client(), **each)
    assert stored_count(broker, "q") == 2


def test_what_a_client_sets_for_each_attempt_does_not_count(broker):
    bind(broker, "q")
    publish(broker.client(), headers={"a": 1, "b": {"c": 1, "d": 2}}, content_type="text/plain", type="order")
    headers = {"b": {"d": 2, "c": 1}, "a": 1, "traceparent": "other", "x-dotnet-pub-seq-no": 7}
    publish(
        broker.client(), headers=headers, content_type="text/plain", type="order", message_id="2", timestamp=5
    )
    assert stored_count(broker, "q") == 1


@pytest.mark.parametrize("is_transaction", [False, True], ids=["publishes", "commit"])
@pytest.mark.parametrize("count", [1, QUEUES_MIN], ids=["few queues", "fanout"])
@pytest.mark.parametrize(
    "arguments", [{}, {"queue_type": "stream"}, {"max_length": 2, "overflow": "reject-publish"}], ids=str
)
def test_each_queue_follows_its_own_rule(broker, arguments, count, is_transaction):
    by_content, by_id = [[f"{rule}-{number}" for number in range(count)] for rule in ("content", "id")]
    bind(broker, *by_content, **arguments)
    bind(broker, *by_id, **arguments, **BY_ID)
    client = broker.client()
    if is_transaction:
        client.call(m.TxSelect(), m.TxSelectOk)
    for bodies in ((b"cup", b"pot", b"cup"), (b"pot",)):
        for body in bodies:
            publish(client, body=body)
        if is_transaction:
            client.call(m.TxCommit(), m.TxCommitOk)
    assert [stored_count(broker, name) for name in by_content + by_id] == [2] * count + [1] * count


def test_a_retry_with_its_stamp_is_stored_also_where_the_id_alone_counts(broker):
    bind(broker, "q", **BY_ID)
    headers = {}
    for _ in range(3):
        publish(broker.client(), headers=headers)
        publish(broker.client(), headers=headers)
        (got,) = broker.take("q")
        headers = got.properties.headers


@pytest.mark.parametrize("count", [1, QUEUES_MIN], ids=["one queue", "fanout"])
@pytest.mark.parametrize("arguments", [{}, BY_ID], ids=str)
def test_ids_from_before_the_upgrade_stop_their_resends(old_broker, monkeypatch, arguments, count):
    send_ids_of_release_1_2(monkeypatch)
    broker, names = old_broker, [f"q{number}" for number in range(count)]
    bind(broker, *names, **arguments)
    publish(broker.client())
    delivered = [broker.take(name)[0] for name in names]
    retries = [delivered[0].properties.headers, {"task": "build", "retries": 1}]
    for headers in retries:
        publish(broker.client(), headers=headers)
    monkeypatch.undo()
    broker.start(NEWEST)
    assert broker.core.metadata.version == NEWEST
    for headers in ({}, *retries):
        publish(broker.client(), headers=headers)
    assert [stored_count(broker, name) for name in names] == [2] * count
    for body in (b"cup", b"pot"):
        publish(broker.client(), body=body, headers={"x-dedup-id": "order-2"})
    assert [stored_count(broker, name) for name in names] == [3 if arguments else 4] * count


def test_a_unique_job_survives_its_retry_also_in_a_queue_from_before_the_upgrade(old_broker):
    broker, job = old_broker, {"x-deduplication-header": "monday"}
    broker.queue("old", message_deduplication=True)
    broker.start(NEWEST)
    broker.queue("new", message_deduplication=True)
    for name in ("old", "new"):
        worker = broker.client()
        worker.publish(name, b"build", b"build", headers=job)
        worker.send(1, m.BasicGet(queue=name))
        (got,) = worker.take()
        worker.publish(name, got.body, properties=got.properties)
        worker.send(1, m.BasicAck(got.method.delivery_tag))
        assert broker.bodies(name) == [b"build"]
