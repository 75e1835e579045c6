"""Each listener of rabbitmq.conf becomes an address of its setting."""

import pytest

from node.config.settings import ConfigError
from tests.runtime.rabbitmq_compat.conftest import Container

FILES = "ssl_options.certfile = /c.pem\nssl_options.keyfile = /k.pem\n"
PLUGINS = "rabbitmq_mqtt,rabbitmq_stomp,rabbitmq_stream"
METRICS_TLS = (
    "prometheus.ssl.port = 15691\nprometheus.ssl.certfile = /m.pem\nprometheus.ssl.keyfile = /n.pem\n"
)


@pytest.mark.parametrize("prefix", ["", "mqtt.", "stomp.", "stream."])
@pytest.mark.parametrize(("kind", "ending"), [("tcp", ""), ("ssl", "s")])
def test_each_protocol_has_all_its_listeners(
    container: Container, prefix: str, kind: str, ending: str
) -> None:
    addresses = {"local": "127.0.0.1:7000", "other": "10.0.0.1:7000", "six": "::1:7000", "all": "7001"}
    lines = [f"{prefix}listeners.{kind}.{name} = {address}\n" for name, address in addresses.items()]
    config = container.load("".join(lines) + (FILES if ending else ""), RABBITMQ_ENABLED_PLUGINS=PLUGINS)
    listeners = getattr(config, (prefix.removesuffix(".") or "amqp") + ending)
    assert (str(listeners), config.notes) == ("0.0.0.0:7001,127.0.0.1:7000,10.0.0.1:7000,[::1]:7000", ())


@pytest.mark.parametrize(
    ("conf", "setting", "value"),
    [
        ("listeners.tcp.1 = 0.0.0.0:5672\nlisteners.tcp.2 = :::5672", "amqp", "0.0.0.0:5672"),
        ("listeners.tcp.1 = 127.0.0.1:5672\nlisteners.tcp.2 = [::]:5672", "amqp", "[::]:5672"),
        ("management.listeners.tcp.1 = 10.0.0.1:80", "http", "0.0.0.0:15672,10.0.0.1:80"),
        ("management.tcp.port = 80\nmanagement.listener.port = 81", "http", "0.0.0.0:80,0.0.0.0:81"),
        ("management.tcp.ip = ::1\nmanagement.listener.ip = 10.0.0.1", "http", "[::1]:15672,10.0.0.1:15672"),
        (
            f"{FILES}management.ssl.port = 443\nmanagement.listeners.ssl.1 = 444",
            "https",
            "0.0.0.0:443,0.0.0.0:444",
        ),
        (f"{FILES}management.ssl.port = 443\nmanagement.listeners.tcp.1 = ::1:80", "http", "[::1]:80"),
        ("prometheus.tcp.listener = 10.0.0.1:9419", "metrics", "10.0.0.1:9419"),
        ("prometheus.listeners.tcp.1 = 9419", "metrics", "0.0.0.0:15692,0.0.0.0:9419"),
        (METRICS_TLS, "metrics_tls", "0.0.0.0:15691"),
        (METRICS_TLS, "tls_certificate_file", "/m.pem"),
        (METRICS_TLS, "metrics", "127.0.0.1:15692"),
        (f"{METRICS_TLS}prometheus.tcp.port = 15692", "metrics", "0.0.0.0:15692"),
        (f"{METRICS_TLS}prometheus.ssl.ip = 10.0.0.1", "metrics_tls", "10.0.0.1:15691"),
        (f"{METRICS_TLS}prometheus.ssl.versions.1 = tlsv1.3", "tls_version_min", "1.3"),
    ],
)
def test_key_becomes_address(container: Container, conf: str, setting: str, value: str) -> None:
    config = container.load(conf)
    assert (str(getattr(config, setting)), config.notes) == (value, ())


@pytest.mark.parametrize(("address", "is_open"), [("10.0.0.2:7000", True), ("10.0.0.1:7000", False)])
def test_stomp_stays_off_only_if_one_of_its_addresses_is_taken(
    container: Container, address: str, is_open: bool
) -> None:
    conf = "listeners.tcp.1 = 5672\nlisteners.tcp.2 = 10.0.0.1:7000\nstomp.listeners.tcp.1 = 61613\n"
    config = container.load(f"{conf}stomp.listeners.tcp.2 = {address}", RABBITMQ_ENABLED_PLUGINS=PLUGINS)
    assert (config.stomp is not None, not config.notes) == (is_open, is_open)


def test_none_closes_the_listeners_beside_it(container: Container) -> None:
    config = container.load("listeners.tcp = none\nlisteners.tcp.default = 5673")
    assert str(config.amqp) == "127.0.0.1:5672"
    assert "listeners.tcp.default has no effect" in config.notes[0]


def test_list_in_erlang_terms_replaces_the_listeners_of_the_file(container: Container) -> None:
    container.write("etc/rabbitmq/advanced.config", '[{rabbit, [{tcp_listeners, [7000, {"::1", 7001}]}]}].')
    config = container.load("listeners.tcp = none\nlisteners.tcp.default = 5672")
    assert str(config.amqp) == "0.0.0.0:7000,[::1]:7001"
    assert ["rabbit.tcp_listeners goes first" in note for note in config.notes] == [True, True]


def test_variables_move_the_default_listener_and_bind_all(container: Container) -> None:
    config = container.load(
        "listeners.tcp.default = 5672\nlisteners.tcp.other = 10.0.0.1:7001",
        RABBITMQ_NODE_PORT="7000",
        RABBITMQ_NODE_IP_ADDRESS="127.0.0.1",
    )
    assert str(config.amqp) == "127.0.0.1:7000,127.0.0.1:7001"
    assert [note.split(": ", 1)[1] for note in config.notes] == [
        "listeners.tcp.default has no effect: RABBITMQ_NODE_PORT goes first",
        "listeners.tcp.other keeps only its port: RABBITMQ_NODE_IP_ADDRESS sets the address",
    ]


def test_own_setting_replaces_all_listeners_and_names_each(container: Container) -> None:
    config = container.load("listeners.tcp.a = 7000\nlisteners.tcp.b = 7001", WARREN_AMQP="[::1]:1,[::1]:2")
    assert str(config.amqp) == "[::1]:1,[::1]:2"
    assert "listeners.tcp.a, listeners.tcp.b has no effect" in config.notes[0]


def test_metrics_that_need_a_certificate_stay_closed(container: Container) -> None:
    config = container.load(f"{METRICS_TLS}prometheus.ssl.fail_if_no_peer_cert = true")
    assert (config.metrics_tls, str(config.metrics)) == (None, "127.0.0.1:15692")
    assert "fail_if_no_peer_cert keeps the port for metrics with TLS closed" in config.notes[0]


@pytest.mark.parametrize("address", ["10.0.0.1", "70000", "7000,7001", ""])
def test_wrong_listener_is_named_also_if_it_is_not_the_first(container: Container, address: str) -> None:
    with pytest.raises(ConfigError, match=r"rabbitmq\.conf: listeners\.tcp\.2: "):
        container.load(f"listeners.tcp.1 = 5672\nlisteners.tcp.2 = {address}")


def test_plain_ports_on_loopback_give_way_to_listeners_with_tls(container: Container) -> None:
    lines = (
        "listeners.tcp = none\nlisteners.ssl.1 = 5672\nlisteners.ssl.2 = 5673\nprometheus.ssl.port = 15692"
    )
    config = container.load(FILES + lines)
    assert (str(config.amqp), str(config.metrics)) == ("127.0.0.1:5674", "127.0.0.1:15693")
