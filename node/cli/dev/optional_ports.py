"""The ports for clients that `warren dev` opens only when a flag asks for them."""

from typing import Final, NamedTuple


class OptionalPort(NamedTuple):
    """`setting` also names its flag and, with an "s" appended, its port with TLS. The URLs lack the port's number."""

    protocol: str
    setting: str
    help: str
    url: str
    tls_url: str
    needs_login: bool = False

    @property
    def tls_setting(self) -> str:
        return f"{self.setting}s"


OPTIONAL_PORTS: Final = (
    OptionalPort(
        "MQTT",
        "mqtt",
        "MQTT port of the first node, such as 1883",
        "mqtt://127.0.0.1:{}",
        "mqtts://localhost:{}",
    ),
    OptionalPort(
        "MQTT",
        "web_mqtt",
        "port of the first node for MQTT over WebSocket, such as 8083",
        "ws://127.0.0.1:{}/ws",
        "wss://localhost:{}/ws",
    ),
    OptionalPort(
        "STOMP",
        "stomp",
        "STOMP port of the first node, such as 61613",
        "stomp://127.0.0.1:{}",
        "stomp+ssl://localhost:{}",
    ),
    OptionalPort(
        "STOMP",
        "web_stomp",
        "port of the first node for STOMP over WebSocket, such as 61623",
        "ws://127.0.0.1:{}/ws",
        "wss://localhost:{}/ws",
    ),
    OptionalPort(
        "stream",
        "stream",
        "port of the first node for RabbitMQ's stream protocol, such as 5552",
        "rabbitmq-stream://127.0.0.1:{}",
        "rabbitmq-stream+tls://localhost:{}",
        needs_login=True,
    ),
)
OPTIONAL_SETTINGS: Final = tuple(name for port in OPTIONAL_PORTS for name in (port.setting, port.tls_setting))
