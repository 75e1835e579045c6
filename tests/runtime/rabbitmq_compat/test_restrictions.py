"""A key that keeps somebody out is followed, or stops the start."""

import pytest

from node.config.settings import ConfigError
from tests.runtime.rabbitmq_compat.conftest import Container

FILES = "ssl_options.certfile = /c\nssl_options.keyfile = /k\n"
TLS = f"listeners.ssl.default = 5671\n{FILES}"
VERIFIED = f"{TLS}ssl_options.verify = verify_peer\nssl_options.cacertfile = /ca\n"
HTTPS = f"management.ssl.port = 15671\n{FILES}"
OAUTH = "auth_oauth2.resource_server_id = mq\nauth_oauth2.issuer = https://id.test\n"
MQTT = {"RABBITMQ_ENABLED_PLUGINS": "rabbitmq_web_mqtt"}


def write(container: Container, text: str) -> None:
    """Erlang terms go to advanced.config, beside a TLS port."""
    is_erlang = text.startswith("[")
    container.write("etc/rabbitmq/rabbitmq.conf", TLS if is_erlang else text)
    container.write("etc/rabbitmq/advanced.config", f"{text}." if is_erlang else "")


@pytest.mark.parametrize(
    ("text", "setting", "value"),
    [
        ("management.listener.ip = 127.0.0.1", "http", "127.0.0.1:15672"),
        ("management.listener.ip = ::1\nmanagement.listener.port = 80", "http", "[::1]:80"),
        ("management.tcp.ip = 127.0.0.1\nmanagement.listener.port = 80", "http", "127.0.0.1:80"),
        (
            f"{FILES}management.listener.ssl = true\nmanagement.listener.ip = 10.0.0.1",
            "https",
            "10.0.0.1:15672",
        ),
        (f"{FILES}management.listener.ssl = true", "http", "127.0.0.1:15673"),
        (f"{HTTPS}management.ssl.ip = 10.0.0.1", "https", "10.0.0.1:15671"),
        ('[{rabbitmq_management, [{listener, [{port, 80}, {ip, "127.0.0.1"}]}]}]', "http", "127.0.0.1:80"),
        ("[{rabbitmq_management, [{listener, [{port, 443}, {ssl, true}]}]}]", "http", "127.0.0.1:15672"),
        ("[{rabbitmq_management, [{tcp_config, [{ip, {127,0,0,1}}]}]}]", "http", "127.0.0.1:15672"),
        ('[{rabbitmq_prometheus, [{tcp_config, [{ip, "127.0.0.1"}]}]}]', "metrics", "127.0.0.1:15692"),
        ("prometheus.tcp.listener = none", "metrics", "127.0.0.1:15692"),
        (f"{FILES}prometheus.ssl.port = 15691", "metrics", "127.0.0.1:15692"),
        ("listeners.tcp = none", "amqp", "127.0.0.1:5672"),
        (f"{TLS}ssl_options.versions.1 = tlsv1.3", "tls_version_min", "1.3"),
        (
            f"{TLS}ssl_options.versions.1 = tlsv1.3\nssl_options.versions.2 = tlsv1.2",
            "tls_version_min",
            "1.2",
        ),
        (f"{HTTPS}management.ssl.versions.1 = tlsv1.3", "tls_version_min", "1.3"),
        ("[{rabbit, [{ssl_options, [{versions, ['tlsv1.3']}]}]}]", "tls_version_min", "1.3"),
        (
            f"{TLS}ssl_options.ciphers.1 = AES256-SHA\nssl_options.ciphers.2 = AES128-SHA",
            "tls_ciphers",
            "AES256-SHA:AES128-SHA",
        ),
        ("auth_mechanisms.1 = EXTERNAL", "amqp_password_login", "False"),
        ("auth_mechanisms.1 = EXTERNAL\nloopback_users = none", "loopback_users", "('guest',)"),
        ("[{rabbit, [{auth_mechanisms, ['EXTERNAL']}]}]", "amqp_password_login", "False"),
        ("auth_mechanisms.1 = EXTERNAL\nauth_mechanisms.2 = PLAIN", "amqp_password_login", "True"),
        (f"{VERIFIED}auth_mechanisms.1 = PLAIN", "amqp10_certificate_login", "False"),
        (
            f"{VERIFIED}auth_mechanisms.1 = PLAIN\nauth_mechanisms.2 = EXTERNAL",
            "amqp10_certificate_login",
            "True",
        ),
        (f"{OAUTH}auth_backends.1 = rabbit_auth_backend_oauth2", "stored_user_login", "False"),
        (f"{OAUTH}auth_backends.1 = oauth2\nauth_backends.2 = internal", "stored_user_login", "True"),
        ("[{rabbit, [{auth_backends, [ldap, rabbit_auth_backend_internal]}]}]", "stored_user_login", "True"),
        ("auth_backends.1 = cache\nauth_cache.cached_backend = internal", "stored_user_login", "True"),
        ("http_dispatch.auth_backends.1 = internal", "stored_user_login", "True"),
        ("anonymous_login_user = none", "mqtt_anonymous_user", ""),
        ("ssl_options.crl_check = true\ndefault_permissions.read = .*", "amqps", "None"),
        (f"{TLS}ssl_options.crl_check = false\nssl_options.depth = 2", "amqps", "0.0.0.0:5671"),
    ],
)
def test_it_is_followed(container: Container, text: str, setting: str, value: str) -> None:
    write(container, text)
    assert str(getattr(container.load(**MQTT), setting)) == value


@pytest.mark.parametrize(
    "text",
    [
        "auth_backends.1 = ldap",
        "auth_backends.1 = oauth2",
        "auth_backends.1 = cache\nauth_cache.cached_backend = http",
        "auth_backends.1.authn = ldap\nauth_backends.1.authz = internal",
        "auth_backends.1.authn = internal\nauth_backends.1.authz = http",
        f"{OAUTH}auth_backends.1.authn = oauth2\nauth_backends.1.authz = http",
        "[{rabbit, [{auth_backends, [{rabbit_auth_backend_internal, ldap}]}]}]",
    ],
)
def test_without_a_usable_backend_it_starts_and_lets_nobody_in(container: Container, text: str) -> None:
    write(container, text)
    config = container.load()
    assert (config.auth_backends, config.stored_user_login, config.oauth_resource_server_id) == (
        (),
        False,
        "",
    )
    assert " is skipped: " in config.notes[0]
    assert "nobody can log in" in config.notes[1]


def test_the_variable_for_the_address_of_amqp_is_followed(container: Container) -> None:
    config = container.load(RABBITMQ_NODE_IP_ADDRESS="127.0.0.1", RABBITMQ_NODE_PORT="5673")
    assert str(config.amqp) == "127.0.0.1:5673"


@pytest.mark.parametrize(
    ("text", "key"),
    [
        (f"{TLS}ssl_options.crl_check = true", "ssl_options.crl_check"),
        ("[{rabbit, [{ssl_options, [{crl_check, peer}]}]}]", "rabbit.ssl_options.crl_check"),
        (f"{TLS}ssl_options.verify = verify-peer", "ssl_options.verify"),
        (
            f"{TLS}ssl_options.verify = verify_peer\nssl_options.fail_if_no_peer_cert = yes",
            "fail_if_no_peer_cert",
        ),
        (f"{TLS}ssl_options.versions.1 = TLS1.3", "ssl_options.versions.1"),
        (f"{HTTPS}management.ssl.fail_if_no_peer_cert = true", "management.ssl.fail_if_no_peer_cert"),
        (f"{FILES}web_mqtt.ssl.port = 443\nweb_mqtt.ssl.fail_if_no_peer_cert = true", "fail_if_no_peer_cert"),
        ("management.ssl.ip = 127.0.0.1", "management.ssl.ip"),
        ("http_dispatch.auth_backends.1 = ldap", "http_dispatch"),
        (f"{OAUTH}auth_backends.1 = oauth2\nhttp_dispatch.auth_backends.1 = internal", "http_dispatch"),
        ("management.disable_basic_auth = true", "management.disable_basic_auth"),
        ("prometheus.authentication.enabled = true", "prometheus.authentication.enabled"),
        ("default_permissions.write = ^$", "default_permissions.write"),
        ("default_user_tags.management = true", "default_user_tags.management"),
        ('[{rabbit, [{default_permissions, [<<"">>, <<".*">>, <<".*">>]}]}]', "rabbit.default_permissions"),
        ("listeners.tcp = None", "listeners.tcp"),
        ("mqtt.listeners.tcp = off", "mqtt.listeners.tcp"),
    ],
)
def test_it_stops_the_start_with_one_line(container: Container, text: str, key: str) -> None:
    write(container, text)
    with pytest.raises(ConfigError) as raised:
        container.load(**MQTT)
    assert (
        key in str(raised.value) and "/etc/rabbitmq/" in str(raised.value) and "\n" not in str(raised.value)
    )
