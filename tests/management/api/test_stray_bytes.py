"""Short strings that are not UTF-8: those that RabbitMQ passes on keep their bytes, and JSON stays valid Unicode."""

import pytest

from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import ApiDriver

LATIN_1 = b"k\xf6ln".decode(errors="surrogateescape")
SHOWN = "Not UTF-8, base64 is: a/Zsbg=="


@pytest.fixture
def api() -> ApiDriver:
    api = ApiDriver()
    api.alone.declare("dead")
    dead_letters = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
    api("PUT", "queues/%2F/jobs", {"arguments": dead_letters})
    api("POST", "bindings/%2F/e/amq.topic/q/jobs", {"routing_key": "*"})
    return api


def test_routing_key_outlasts_death_and_redrive(api: ApiDriver) -> None:
    client = api.connect()
    client.publish(LATIN_1, b"m", exchange="amq.topic")
    assert api("GET", "queues/%2F/jobs/messages").json["messages"][0]["routing_key"] == SHOWN
    get = {"count": 1, "ackmode": "reject_requeue_false", "encoding": "auto"}
    assert api("POST", "queues/%2F/jobs/get", get).json[0]["routing_key"] == SHOWN
    api.alone.wait(3)
    assert api("POST", "queues/%2F/dead/messages/redrive", {"all": True}).json["redriven"] == 1
    api.alone.wait(3)
    assert client.call(m.BasicGet(queue="jobs"), m.BasicGetOk).routing_key == LATIN_1


def test_unroutable_message_returns_with_its_key(api: ApiDriver) -> None:
    client = api.connect()
    client.publish(LATIN_1, b"m", mandatory=True)
    assert client.take_methods()[0].routing_key == LATIN_1


def test_name_in_the_arguments_of_a_consumer(api: ApiDriver) -> None:
    api.connect().call(m.BasicConsume(queue="jobs", arguments={LATIN_1: 1}), m.BasicConsumeOk)
    assert api("GET", "consumers").json[0]["arguments"] == {SHOWN: 1}


@pytest.mark.parametrize(
    "method",
    [
        m.QueueDeclare(queue="new", arguments={LATIN_1: 1}),
        m.ExchangeDeclare(exchange="new", type="direct", arguments={"table": {LATIN_1: 1}}),
        m.QueueBind(queue="jobs", exchange="amq.match", arguments={LATIN_1: 1}),
        m.QueueUnbind(queue="jobs", exchange="amq.match", arguments={LATIN_1: 1}),
    ],
)
def test_name_in_stored_arguments_closes_only_the_channel(api: ApiDriver, method: m.Method) -> None:
    assert api.connect().call(method, m.ChannelClose).reply_code == 406
