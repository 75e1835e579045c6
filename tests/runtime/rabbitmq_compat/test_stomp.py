"""RabbitMQ's plugins for STOMP open ports, their keys become settings, and no fault in them stops a node."""

import pytest

from node.config.settings import ConfigError
from tests.runtime.rabbitmq_compat.conftest import Container
from tests.runtime.rabbitmq_compat.samples import PLUGINS, VERIFY

TLS = "stomp.listeners.ssl.default = 61614\nssl_options.certfile = /c\nssl_options.keyfile = /k\n"
WEB_TLS = "web_stomp.ssl.port = 15673\nweb_stomp.ssl.certfile = /c\nweb_stomp.ssl.keyfile = /k\n"


@pytest.fixture(autouse=True)
def _plugins(container: Container) -> None:
    container.write(PLUGINS, "[rabbitmq_web_stomp].")


@pytest.mark.parametrize(
    ("plugins", "stomp", "web_stomp"),
    [
        ("[rabbitmq_amqp1_0].", "None", "None"),
        ("[rabbitmq_stomp].", "0.0.0.0:61613", "None"),
        ("[rabbitmq_web_stomp].", "0.0.0.0:61613", "0.0.0.0:15674"),
    ],
)
def test_plugins_open_their_ports(container: Container, plugins: str, stomp: str, web_stomp: str) -> None:
    container.write(PLUGINS, plugins)
    config = container.load()
    assert (str(config.stomp), str(config.web_stomp), config.mqtt, config.notes) == (
        stomp,
        web_stomp,
        None,
        (),
    )


@pytest.mark.parametrize(
    ("conf", "setting", "value"),
    [
        ("stomp.listeners.tcp.1 = 127.0.0.1:1234", "stomp", "127.0.0.1:1234"),
        ("stomp.listeners.tcp = none", "stomp", "None"),
        (TLS, "stomps", "0.0.0.0:61614"),
        ("web_stomp.port = 9001\nweb_stomp.ws_path = /stomp", "web_stomp", "0.0.0.0:9001"),
        ("web_stomp.tcp.port = 9002", "web_stomp", "0.0.0.0:9002"),
        ("web_stomp.tcp.listener = none", "web_stomp", "None"),
        (WEB_TLS, "web_stomps", "0.0.0.0:15673"),
        (WEB_TLS + "web_stomp.ssl.versions.1 = tlsv1.3", "tls_version_min", "1.3"),
        (TLS + VERIFY + "stomp.ssl_cert_login = true", "stomp_certificate_login", "True"),
        ("stomp.default_user = mia", "stomp_anonymous_user", "mia"),
        ("stomp.default_pass = tea", "stomp_anonymous_password", "tea"),
        ("stomp.default_vhost = chat\nstomp.default_topic_exchange = amq.topic", "stomp_vhost", "chat"),
        ("web_stomp.allow_origins.1 = https://a.test", "web_stomp_origins", "('https://a.test',)"),
        ("amqp1_0.default_user = none", "anonymous_user", ""),
    ],
)
def test_key_becomes_setting(container: Container, conf: str, setting: str, value: str) -> None:
    config = container.load(conf)
    assert (str(getattr(config, setting)), config.notes) == (value, ())


@pytest.mark.parametrize(("login", "user"), [('[{login, "mia"}, {passcode, "tea"}]', "mia"), ("[]", "")])
def test_erlang_terms_count_as_keys(container: Container, login: str, user: str) -> None:
    container.write(
        "etc/rabbitmq/advanced.config",
        "[{rabbitmq_stomp, [{tcp_listeners, [1234]}, {default_user, " + login + "}]},"
        " {rabbitmq_web_stomp, [{tcp_config, [{port, 9001}, {ip, {127,0,0,1}}]}]}].",
    )
    config = container.load()
    assert (config.stomp_anonymous_user, config.notes) == (user, ())
    assert (str(config.stomp), str(config.web_stomp)) == ("0.0.0.0:1234", "127.0.0.1:9001")


@pytest.mark.parametrize(
    "line",
    [
        "stomp.implicit_connect = true",
        "web_stomp.use_http_auth = true",
        "web_stomp.ssl.versions.1 = tlsv1.3",
        "amqp1_0.default_user = guest",
        "link_max_per_session = 10",
    ],
)
def test_key_without_effect_is_named(container: Container, line: str) -> None:
    (logged,) = container.load(TLS + line).notes
    assert logged.endswith(f"no effect in Warren: {line.split(maxsplit=1)[0]}")


@pytest.mark.parametrize(
    ("conf", "reason"),
    [
        ("stomp.listeners.tcp = 61613", "stomp.listeners.tcp: must be none"),
        ("stomp.listeners.ssl.1 = 61614", "tls_certificate_file: is missing"),
        ("stomp.tcp_listen_options.ip = 127.0.0.1", "cannot be followed"),
        (TLS + "ssl_options.crl_check = true", "cannot be followed"),
        (WEB_TLS + "web_stomp.ssl.fail_if_no_peer_cert = true", "cannot be followed"),
        ("management.tcp.port = 15674", "port 15674 would be both web_stomp and http"),
        ("web_stomp.port = 7672", "port 7672 would be both web_stomp and cluster"),
    ],
)
def test_node_starts_without_stomp_when_it_cannot_follow_a_key(
    container: Container, conf: str, reason: str
) -> None:
    config = container.load(conf)
    assert not any((config.stomp, config.stomps, config.web_stomp, config.web_stomps))
    assert config.notes[0].startswith("the plugins for STOMP stay off") and reason in config.notes[0]


def test_fault_in_another_key_still_stops_the_node(container: Container) -> None:
    with pytest.raises(ConfigError, match="proxy_protocol"):
        container.load("proxy_protocol = perhaps")
