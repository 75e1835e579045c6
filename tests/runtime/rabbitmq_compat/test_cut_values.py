"""A value that does not count as it is written gets one line in the log, which says what counts instead."""

import pytest

from tests.runtime.rabbitmq_compat.conftest import Container

PLUGINS = "rabbitmq_mqtt,rabbitmq_web_mqtt,rabbitmq_web_stomp,rabbitmq_auth_backend_http"
TLS = "listeners.ssl.default = 5671\nssl_options.certfile = /c\nssl_options.keyfile = /k\n"
BOTH_VERSIONS = "ssl_options.versions.1 = tlsv1.2\nssl_options.versions.2 = tlsv1.3\n"
REQUIRED = (
    "ssl_options.verify = verify_peer\nssl_options.cacertfile = /a\nssl_options.fail_if_no_peer_cert = true\n"
)
HTTP = (
    "auth_backends.1.authn = http\nauth_backends.1.authz = internal\nauth_http.user_path = http://id/user\n"
)


@pytest.mark.parametrize(
    ("conf", "setting", "value", "note"),
    [
        ("max_message_size = 536870912", "message_size_bytes_max", 128 << 20, "size is lowered to 134217728"),
        ("max_message_size = infinity", "message_size_bytes_max", 128 << 20, "size is lowered to 134217728"),
        ("frame_max = 1GiB", "frame_size_bytes_max", 128 << 20, "frame_max is lowered"),
        ("channel_max = 100000", "channels_max", 65535, "channel_max is lowered to 65535"),
        ("default_consumer_prefetch = 100000", "default_prefetch", 65535, "prefetch is lowered to 65535"),
        (f"consumer_timeout = {10**19}", "consumer_timeout_ms", 3_153_600_000_000, "timeout is lowered"),
        ("consumer_timeout = 1 hour", "consumer_timeout_ms", 0, "consumer_timeout is not enforced"),
        ("mqtt.prefetch = 0", "mqtt_in_flight_messages_max", 2048, "mqtt.prefetch is lowered to 2048"),
        ("mqtt.max_packet_size_authenticated = 100", "mqtt_packet_size_bytes_max", 1024, "raised to 1024"),
        ("mqtt.subscription_ttl = 1500", "mqtt_session_expiry_s_max", 2, "ttl is rounded up to 2 s"),
        (
            "mqtt.subscription_ttl = 1000\nmqtt.max_session_expiry_interval_seconds = 5",
            "mqtt_session_expiry_s_max",
            5,
            "mqtt.subscription_ttl has no effect",
        ),
        (
            f"mqtt.retained_message_store.max_messages = {1 << 31}",
            "mqtt_retained_messages_max",
            (1 << 31) - 1,
            "max_messages is lowered",
        ),
        (f"{HTTP}auth_http.request_timeout = infinity", "auth_timeout_ms", 60_000, "lowered to 60000"),
        (
            "management.load_definitions = /a\nload_definitions = /b",
            "definitions",
            "/b",
            "management.load_definitions has no effect",
        ),
        ("listeners.tcp.1 = local:/run/s:0\nlisteners.tcp.2 = 1", "amqp", "0.0.0.0:1", "no Unix sockets"),
        ("log.console.level = none", "log_level", "error", "log.console.level counts as error"),
        ("listeners.tcp = none", "amqp", "127.0.0.1:5672", "listeners.tcp: port 5672 stays open"),
        ("prometheus.tcp.listener = none", "metrics", "127.0.0.1:15692", "listener: port 15692 stays open"),
        ("web_stomp.port = 1\nweb_stomp.tcp.port = 2", "web_stomp", "0.0.0.0:2", "in Warren: web_stomp.port"),
        (
            "auth_mechanisms.1 = EXTERNAL\nloopback_users = none",
            "loopback_users",
            ("guest",),
            "loopback_users does not let guest in",
        ),
        (
            f"{TLS}ssl_options.versions.1 = tlsv1.3\nssl_options.versions.2 = tlsv1.1",
            "tls_version_min",
            "1.2",
            "versions.2 has no effect",
        ),
        (
            f"{TLS}{BOTH_VERSIONS}management.ssl.versions.1 = tlsv1.3",
            "tls_version_min",
            "1.3",
            "ssl_options.versions.1 has no effect: by management.ssl.versions.1",
        ),
        (
            f"{TLS}ssl_options.ciphers.1 = A\nssl_options.ciphers.2 = B\nmanagement.ssl.ciphers.1 = B",
            "tls_ciphers",
            "B",
            "ssl_options.ciphers.1 has no effect",
        ),
        (
            f"{TLS}prometheus.ssl.port = 15691\nprometheus.ssl.certfile = /other",
            "tls_certificate_file",
            "/c",
            "prometheus.ssl.certfile has no effect: all ports use that of ssl_options.certfile",
        ),
        (
            f"{TLS}{REQUIRED}web_mqtt.ssl.port = 443\nweb_mqtt.ssl.fail_if_no_peer_cert = false",
            "tls_client_certificate",
            "required",
            "web_mqtt.ssl.fail_if_no_peer_cert has no effect",
        ),
    ],
)
def test_it_is_logged(container: Container, conf: str, setting: str, value: object, note: str) -> None:
    config = container.load(conf, RABBITMQ_ENABLED_PLUGINS=PLUGINS)
    assert str(getattr(config, setting)) == str(value)
    (logged,) = config.notes
    assert note in logged


@pytest.mark.parametrize(
    "conf",
    [
        "connection_max = infinity\nframe_max = 0\nchannel_max = 0",
        "management.load_definitions = /a\nload_definitions = /a",
        "mqtt.subscription_ttl = undefined",
    ],
)
def test_value_that_counts_is_not_logged(container: Container, conf: str) -> None:
    assert container.load(conf, RABBITMQ_ENABLED_PLUGINS=PLUGINS).notes == ()


@pytest.mark.parametrize(("term", "timeout_ms"), [("undefined", 0), ("false", 0), ("7_200_000", 7_200_000)])
def test_advanced_config_sets_or_ends_the_consumer_timeout(
    container: Container, term: str, timeout_ms: int
) -> None:
    container.write("etc/rabbitmq/advanced.config", f"[{{rabbit, [{{consumer_timeout, {term}}}]}}].")
    config = container.load("consumer_timeout = 1000")
    assert (config.consumer_timeout_ms, config.notes) == (timeout_ms, ())
