"""What all types of exchanges have in common."""

import pytest

from node.broker.exchanges.exchange_type import ExchangeType
from tests.broker.metadata.driver import MetadataDriver, exchange


def test_each_type_of_rabbitmq_is_there() -> None:
    """Those of AMQP, and of the plugins that people use."""
    of_amqp = {"direct", "fanout", "topic", "headers"}
    of_plugins = {
        *("x-consistent-hash", "x-modulus-hash", "x-random", "x-local-random"),
        "x-delayed-message",
    }
    assert ExchangeType.by_name.keys() >= of_amqp | of_plugins


def test_exchange_is_refused_when_its_type_is_unknown() -> None:
    """406 with RabbitMQ's text."""
    assert MetadataDriver().error(exchange("x", "nope")) == "406 unknown exchange type 'nope'"


def test_type_is_refused_when_its_name_is_taken() -> None:
    """As soon as its module loads."""
    with pytest.raises(TypeError, match="exchange type fanout belongs to Fanout"):
        type("Second", (ExchangeType,), {}, name="fanout")
