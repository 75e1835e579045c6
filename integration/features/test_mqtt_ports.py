"""Each port for MQTT of a node with two processes, with paho-mqtt: logins, certificates, proxies and origins."""

import queue
import socket
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest
from paho.mqtt.client import Client
from paho.mqtt.enums import CallbackAPIVersion, MQTTProtocolVersion

from integration.features.four_ports import PROXY, Broker, listeners, running
from integration.harness import ANSWER_S_MAX, HOST

SETTINGS = listeners("mqtt")


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    yield from running(tmp_path_factory.mktemp("mqtt-ports"), "mqtt")


class Device(Client):
    """A client whose CONNACK, SUBACKs and payloads are `events`. With `proxied_from`, it comes through a proxy."""

    def __init__(self, name: str, setting: str, proxied_from: str = "") -> None:
        transport = "websockets" if setting.startswith("web") else "tcp"
        super().__init__(
            CallbackAPIVersion.VERSION2, name, protocol=MQTTProtocolVersion.MQTTv5, transport=transport
        )
        self.setting, self.proxied_from = setting, proxied_from
        self.events: queue.Queue[object] = queue.Queue()
        events = self.events
        self.on_connect = lambda _client, _data, _flags, reason, _properties: events.put(str(reason))
        self.on_subscribe = lambda *_: events.put("subscribed")
        self.on_message = lambda _client, _data, message: events.put(message.payload)

    def _create_socket_connection(self) -> socket.socket:
        if not self.proxied_from:
            return socket.create_connection((HOST, self.port))
        relayed = socket.create_connection((HOST, self.port), source_address=(PROXY, 0))
        relayed.sendall(f"PROXY TCP4 {self.proxied_from} {HOST} 4000 {self.port}\r\n".encode())
        return relayed

    def next_event(self) -> object:
        return self.events.get(timeout=ANSWER_S_MAX)

    @contextmanager
    def connected(self, broker: Broker, certified_user: str = "") -> Iterator[object]:
        """Yields the reason of the CONNACK."""
        if self.setting.endswith("s"):
            context = ssl.create_default_context(cafile=broker.ca.file)
            if certified_user:
                context.load_cert_chain(*broker.ca.make(certified_user))
            self.tls_set_context(context)
        self.connect(HOST, broker.port(self.setting))
        self.loop_start()
        try:
            yield self.next_event()
        finally:
            self.disconnect()
            self.loop_stop()


def test_listeners_have_the_names_of_rabbitmq(broker: Broker) -> None:
    listeners = {each["protocol"]: each["port"] for each in broker.node.api("GET", "overview")["listeners"]}
    names = ("mqtt", "mqtt/ssl", "http/web-mqtt", "https/web-mqtt")
    assert [listeners[name] for name in names] == [broker.port(setting) for setting in SETTINGS]


def test_large_message_reaches_clients_of_all_ports_and_both_processes(broker: Broker) -> None:
    """The kernel chooses the process: that 24 clients all get the same one has a chance of 1 in 8 million."""
    devices = [Device(f"all-{setting}-{number}", setting) for setting in SETTINGS for number in range(6)]
    payload = bytes(range(256)) * 1200
    with ExitStack() as stack:
        for device in devices:
            assert stack.enter_context(device.connected(broker)) == "Success"
            device.subscribe("ports/all", qos=1)
            assert device.next_event() == "subscribed"
        devices[-1].publish("ports/all", payload, qos=1)
        assert all(device.next_event() == payload for device in devices)


@pytest.mark.parametrize("setting", ["mqtts", "web_mqtts"])
def test_certificate_names_the_user(broker: Broker, setting: str) -> None:
    with Device(f"certified-{setting}", setting).connected(broker, "mia") as reason:
        assert reason == "Success"
        connection = broker.connection(f"certified-{setting}")
        assert (connection["user"], connection["ssl"]) == ("mia", True)
    with Device("stranger", setting).connected(broker, "nobody") as reason:
        assert reason in ("Bad user name or password", "Not authorized")


@pytest.mark.parametrize("setting", SETTINGS)
def test_proxy_names_the_client_and_guest_stays_local(broker: Broker, setting: str) -> None:
    with Device("anonymous", setting, "192.0.2.7").connected(broker) as reason:
        assert reason in ("Bad user name or password", "Not authorized")
    device = Device(f"proxied-{setting}", setting, "192.0.2.7")
    device.username_pw_set("mia", "tea")
    with device.connected(broker) as reason:
        assert reason == "Success"
        assert broker.connection(f"proxied-{setting}")["peer_host"] == "192.0.2.7"


@pytest.mark.parametrize(
    ("headers", "is_let_in"),
    [
        ({"Origin": "https://app.test"}, True),
        ({"Origin": "http://rebound.test", "Host": "rebound.test"}, False),
    ],
)
def test_only_a_trusted_page_is_guest(broker: Broker, headers: dict[str, str], is_let_in: bool) -> None:
    device = Device("page", "web_mqtt")
    device.ws_set_options("/ws", headers)
    with device.connected(broker) as reason:
        assert (reason == "Success") == is_let_in
