"""RabbitMQ's stream plugin opens its ports, its keys become settings, and no fault in them stops a node."""

import pytest

from node.config.rabbitmq_plugins import PLUGINS_BUILT_IN, running_plugins
from tests.runtime.rabbitmq_compat.conftest import Container
from tests.runtime.rabbitmq_compat.samples import PLUGINS

TLS = "stream.listeners.ssl.1 = 5551\nssl_options.certfile = /c\nssl_options.keyfile = /k\n"
HOST = "stream_advertised_host"


@pytest.fixture(autouse=True)
def _plugins(container: Container) -> None:
    container.write(PLUGINS, "[rabbitmq_stream].")


@pytest.mark.parametrize("plugin", ["rabbitmq_stream", "rabbitmq_stream_management"])
def test_plugin_opens_the_port(container: Container, plugin: str) -> None:
    container.write(PLUGINS, f"[{plugin}].")
    config = container.load()
    assert (str(config.stream), config.streams, config.notes) == ("0.0.0.0:5552", None, ())
    assert plugin in running_plugins(["streams"]) - PLUGINS_BUILT_IN


def test_keys_count_only_with_the_plugin(container: Container) -> None:
    container.write(PLUGINS, "[].")
    config = container.load("stream.listeners.tcp.1 = 5552")
    assert config.stream is None and config.notes[0].endswith("no effect in Warren: stream.listeners.tcp.1")


@pytest.mark.parametrize(
    ("conf", "setting", "value"),
    [
        ("stream.listeners.tcp.1 = 127.0.0.1:1234", "stream", "127.0.0.1:1234"),
        ("stream.listeners.tcp = none\nstream.listeners.ssl = none", "stream", "None"),
        (TLS, "streams", "0.0.0.0:5551"),
        ("stream.advertised_host = mq\nstream.advertised_tls_host = mq", HOST, "mq"),
        (TLS + "stream.listeners.tcp = none\nstream.advertised_tls_host = mq", HOST, "mq"),
        ("stream.advertised_port = 80", "stream_advertised_port", "80"),
        ("stream.advertised_tls_port = 443", "stream_advertised_tls_port", "443"),
    ],
)
def test_key_becomes_setting(container: Container, conf: str, setting: str, value: str) -> None:
    config = container.load(conf)
    assert (str(getattr(config, setting)), config.notes) == (value, ())


def test_erlang_terms_count_as_keys(container: Container) -> None:
    """RabbitMQ's documentation for Docker gives the advertised host in this way."""
    container.write("etc/rabbitmq/advanced.config", "[{rabbitmq_stream, [{tcp_listeners, [1234]}]}].")
    config = container.load(RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="-rabbitmq_stream advertised_host localhost")
    assert (str(config.stream), config.stream_advertised_host) == ("0.0.0.0:1234", "localhost")
    assert config.notes == ()


@pytest.mark.parametrize("line", ["stream.initial_credits = 5", "stream.advertised_tls_host = other"])
def test_key_without_effect_is_named(container: Container, line: str) -> None:
    (logged,) = container.load(f"stream.advertised_host = mq\n{line}").notes
    assert logged.endswith(f"no effect in Warren: {line.split(maxsplit=1)[0]}")


@pytest.mark.parametrize(
    ("conf", "reason"),
    [
        ("stream.listeners.tcp = 5552", "stream.listeners.tcp: must be none"),
        ("stream.listeners.ssl.1 = 5551", "tls_certificate_file: is missing"),
        ("stream.advertised_port = high", "stream.advertised_port"),
        ("stream.tcp_listen_options.ip = 127.0.0.1", "cannot be followed"),
        (TLS + "ssl_options.crl_check = true", "cannot be followed"),
        ("management.tcp.port = 5552", "port 5552 would be both stream and http"),
        ("stomp.listeners.tcp.1 = 5552", "port 5552 would be both stream and stomp"),
    ],
)
def test_node_starts_without_the_port_when_it_cannot_follow_a_key(
    container: Container, conf: str, reason: str
) -> None:
    container.write(PLUGINS, "[rabbitmq_stream,rabbitmq_stomp].")
    config = container.load(conf)
    assert config.stomp and not config.stream and not config.streams
    assert (
        config.notes[0].startswith("the plugins for the stream protocol stay off")
        and reason in config.notes[0]
    )


def test_fault_in_a_key_of_stomp_leaves_the_port_open(container: Container) -> None:
    container.write(PLUGINS, "[rabbitmq_stream,rabbitmq_stomp].")
    config = container.load("stomp.listeners.tcp = 61613")
    assert config.stream and not config.stomp
