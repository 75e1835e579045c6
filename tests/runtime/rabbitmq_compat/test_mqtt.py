"""RabbitMQ's plugins for MQTT open ports, and their keys become settings."""

import pytest

from node.config.settings import ConfigError
from tests.runtime.rabbitmq_compat.conftest import Container
from tests.runtime.rabbitmq_compat.samples import PLUGINS, VERIFY

TLS = "mqtt.listeners.ssl.default = 8883\nssl_options.certfile = /c\nssl_options.keyfile = /k\n"
WEB_TLS = "web_mqtt.ssl.port = 15676\nweb_mqtt.ssl.certfile = /c\nweb_mqtt.ssl.keyfile = /k\n"


@pytest.mark.parametrize(
    ("plugins", "mqtt", "web_mqtt"),
    [
        ("[rabbitmq_management].", "None", "None"),
        ("[rabbitmq_mqtt].", "0.0.0.0:1883", "None"),
        ("\ufeff[rabbitmq_management,\r\n 'rabbitmq_web_mqtt'].\r\n", "0.0.0.0:1883", "0.0.0.0:15675"),
    ],
)
def test_plugins_open_their_ports(container: Container, plugins: str, mqtt: str, web_mqtt: str) -> None:
    container.write(PLUGINS, plugins)
    config = container.load()
    assert (str(config.mqtt), str(config.web_mqtt), config.notes) == (mqtt, web_mqtt, ())


@pytest.mark.parametrize(
    ("conf", "setting", "value"),
    [
        ("mqtt.listeners.tcp.1 = 127.0.0.1:1884", "mqtt", "127.0.0.1:1884"),
        ("mqtt.listeners.tcp = none", "mqtt", "None"),
        (TLS, "mqtts", "0.0.0.0:8883"),
        ("web_mqtt.tcp.port = 9001\nweb_mqtt.ws_path = /broker", "web_mqtt", "0.0.0.0:9001"),
        ("web_mqtt.tcp.listener = none", "web_mqtt", "None"),
        (WEB_TLS, "web_mqtts", "0.0.0.0:15676"),
        (WEB_TLS, "tls_key_file", "/k"),
        (TLS + VERIFY + "mqtt.ssl_cert_login = true", "mqtt_certificate_login", "True"),
        ("mqtt.allow_anonymous = false\nanonymous_login_user = mia", "mqtt_anonymous_user", ""),
        ("mqtt.allow_anonymous = true\nanonymous_login_user = none", "mqtt_anonymous_user", ""),
        ("anonymous_login_user = mia", "mqtt_anonymous_user", "mia"),
        ("anonymous_login_user = mia", "anonymous_user", ""),
        ("mqtt.prefetch = 10", "mqtt_in_flight_messages_max", "10"),
        ("mqtt.prefetch = 2048", "mqtt_in_flight_messages_max", "2048"),
        ("mqtt.disconnect_on_unauthorized = false", "mqtt_drop_forbidden", "True"),
        ("mqtt.disconnect_on_unauthorized = true", "mqtt_drop_forbidden", "False"),
        ("mqtt.default_pass = tea", "mqtt_anonymous_password", "tea"),
        ("mqtt.vhost = things\nmqtt.exchange = amq.topic", "mqtt_vhost", "things"),
        ("mqtt.subscription_ttl = 1800000", "mqtt_session_expiry_s_max", "1800"),
        ("mqtt.max_session_expiry_interval_seconds = infinity", "mqtt_session_expiry_s_max", "4294967295"),
        ("mqtt.max_packet_size_authenticated = 65536", "mqtt_packet_size_bytes_max", "65536"),
    ],
)
def test_key_becomes_setting(container: Container, conf: str, setting: str, value: str) -> None:
    container.write(PLUGINS, "[rabbitmq_web_mqtt].")
    config = container.load(conf)
    assert (str(getattr(config, setting)), config.notes) == (value, ())


def test_erlang_terms_count_as_keys(container: Container) -> None:
    container.write(PLUGINS, "[rabbitmq_web_mqtt].")
    container.write(
        "etc/rabbitmq/advanced.config",
        '[{rabbitmq_mqtt, [{allow_anonymous, false}, {vhost, <<"v">>}, {tcp_listeners, [1884]}]},'
        " {rabbitmq_web_mqtt, [{tcp_config, [{port, 9001}, {ip, {127,0,0,1}}]}]}].",
    )
    config = container.load()
    assert (config.mqtt_anonymous_user, config.mqtt_vhost, config.notes) == ("", "v", ())
    assert (str(config.mqtt), str(config.web_mqtt)) == ("0.0.0.0:1884", "127.0.0.1:9001")


@pytest.mark.parametrize(
    ("plugins", "conf", "note"),
    [
        ("[].", "mqtt.listeners.tcp.default = 1883", "no effect in Warren: mqtt.listeners.tcp.default"),
        ("[rabbitmq_mqtt].", "web_mqtt.tcp.port = 9001", "no effect in Warren: web_mqtt.tcp.port"),
        ("[rabbitmq_mqtt].", "mqtt.exchange = other", "no effect in Warren: mqtt.exchange"),
        ("[rabbitmq_mqtt].", "mqtt.ssl_cert_login = true", "no effect in Warren: mqtt.ssl_cert_login"),
        ("[rabbitmq_mqtt].", "mqtt.proxy_protocol = true", "list the proxies in proxy_protocol_from"),
        ("[rabbitmq_mqtt].", "proxy_protocol = true", "list the proxies in proxy_protocol_from"),
        ("[rabbitmq_mqtt].", "anonymous_login_pass = encrypted:AB", "set mqtt_anonymous_password_file"),
    ],
)
def test_key_without_effect_is_named(container: Container, plugins: str, conf: str, note: str) -> None:
    container.write(PLUGINS, plugins)
    (logged,) = container.load(conf).notes
    assert logged.endswith(note)


def test_unclear_word_does_not_let_anonymous_clients_in(container: Container) -> None:
    container.write(PLUGINS, "[rabbitmq_mqtt].")
    with pytest.raises(ConfigError, match=r"mqtt\.allow_anonymous: must be true or false"):
        container.load("mqtt.allow_anonymous = no")
