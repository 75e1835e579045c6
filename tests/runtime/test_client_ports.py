"""The ports for clients."""

from unittest.mock import Mock

import pytest

from node.config.settings import Config
from node.runtime.client_ports import ClientPorts, bind_ports
from node.storage.data_directory import StartupError


def test_protocols_are_loaded_before_the_node_takes_turns() -> None:
    loaded = []
    ClientPorts(Config(mqtt="127.0.0.1:1883"), Mock(), Mock(), lambda _, port: loaded.append(port.setting))
    assert loaded == ["amqp", "mqtt"]


def test_address_of_two_protocols_stops_the_start_and_names_both() -> None:
    with pytest.raises(StartupError, match="amqp and mqtt have the same port, 5672"):
        bind_ports(Config(mqtt="127.0.0.1:1883,0.0.0.0:5672"))
