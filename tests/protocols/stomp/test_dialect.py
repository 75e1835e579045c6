"""Libraries choose their dialect by the header `server`."""

from node import __version__
from tests.contract.broker import PASSWORD, USER, VHOST, Broker
from tests.protocols.stomp.client import Client


def test_server_names_rabbitmq_first_and_warren_behind_it(broker: Broker) -> None:
    (connected,) = Client(broker).say(f"CONNECT login:{USER} passcode:{PASSWORD} host:{VHOST}")
    emulated, product = connected.headers["server"].split()
    assert emulated.startswith("RabbitMQ/")
    assert product == f"Warren/{__version__}"
