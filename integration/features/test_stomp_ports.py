"""Each port for STOMP of a node with two processes: logins, certificates, proxies and origins. AMQP 1.0, too."""

import socket
import ssl
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack
from urllib.parse import quote

import pytest
from websockets.exceptions import InvalidStatus

from integration.features.four_ports import PROXY, Broker, running
from integration.harness import ANSWER_S_MAX, HOST
from integration.helpers.raw_stomp import RawStomp, stomp_over
from tests.protocols.amqp10.client import Client

NAMES = {
    "stomp": "stomp",
    "stomps": "stomp/ssl",
    "web_stomp": "http/web-stomp",
    "web_stomps": "https/web-stomp",
}


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    yield from running(tmp_path_factory.mktemp("stomp-ports"), "stomp")


def dial(
    broker: Broker, setting: str, *, certified: str = "", proxied_from: str = "", origin: str | None = None
) -> AbstractContextManager[RawStomp]:
    tls = ssl.create_default_context(cafile=broker.ca.file) if setting.endswith("s") else None
    if tls and certified:
        tls.load_cert_chain(*broker.ca.make(certified))
    port = broker.port(setting)
    sock = socket.create_connection((HOST, port), source_address=(PROXY if proxied_from else HOST, 0))
    if proxied_from:
        sock.sendall(f"PROXY TCP4 {proxied_from} {HOST} 4000 {port}\r\n".encode())
    return stomp_over(sock, is_web=setting.startswith("web"), tls=tls, origin=origin)


def connections(broker: Broker, setting: str, *fields: str) -> list[tuple[object, ...]]:
    rows = broker.node.api("GET", "connections")
    return [tuple(map(row.get, fields)) for row in rows if row["port"] == broker.port(setting)]


def test_listeners_have_the_names_of_rabbitmq(broker: Broker) -> None:
    listeners = {each["protocol"]: each["port"] for each in broker.node.api("GET", "overview")["listeners"]}
    assert [listeners[name] for name in NAMES.values()] == [broker.port(setting) for setting in NAMES]
    assert broker.node.api("GET", "health/checks/protocol-listener/stomp,web-stomp,amqp10")["status"] == "ok"


def test_node_names_the_plugins_whose_ports_are_open(broker: Broker) -> None:
    for node in broker.node.api("GET", "nodes"):
        with_ports = [name for name in node["enabled_plugins"] if name.endswith(("stomp", "mqtt"))]
        assert with_ports == ["rabbitmq_stomp", "rabbitmq_web_stomp"]


def test_large_message_reaches_clients_of_all_ports_and_both_processes(broker: Broker) -> None:
    body = bytes(range(1, 256)) * 1200
    with ExitStack() as stack:
        sender, *others = clients = [stack.enter_context(dial(broker, each)) for each in [*NAMES] * 6]
        assert {client.login() for client in clients} == {"CONNECTED"}
        for client in others:
            assert client.request("SUBSCRIBE", "id:1", "destination:/topic/all", "receipt:1") == "RECEIPT"
        assert sender.request("SEND", "destination:/topic/all", "receipt:1", body=body) == "RECEIPT"
        assert all(client.frame().endswith(b"\n\n" + body) for client in others)


@pytest.mark.parametrize("setting", ["stomps", "web_stomps"])
def test_certificate_names_the_user(broker: Broker, setting: str) -> None:
    with dial(broker, setting, certified="mia") as client:
        assert client.login() == "CONNECTED"
        assert ("mia", True) in connections(broker, setting, "user", "ssl")
    with dial(broker, setting, certified="nobody") as client:
        assert client.login() == "ERROR"


@pytest.mark.parametrize("setting", NAMES)
def test_proxy_names_the_client_and_guest_stays_local(broker: Broker, setting: str) -> None:
    with dial(broker, setting, proxied_from="192.0.2.7") as client:
        assert client.login() == "ERROR"
    with dial(broker, setting, proxied_from="192.0.2.7") as client:
        assert client.login("login:mia", "passcode:tea") == "CONNECTED"
        assert ("mia", "192.0.2.7") in connections(broker, setting, "user", "peer_host")


def test_page_of_another_host_must_be_listed(broker: Broker) -> None:
    with dial(broker, "web_stomp", origin="https://app.test") as client:
        assert client.login() == "CONNECTED"
    with pytest.raises(InvalidStatus, match="403"), dial(broker, "web_stomp", origin="https://other.test"):
        pass


def test_amqp_1_0_logs_in_by_certificate_behind_a_proxy(broker: Broker) -> None:
    tls = ssl.create_default_context(cafile=broker.ca.file)
    tls.load_cert_chain(*broker.ca.make("mia"))
    plain = socket.create_connection((HOST, broker.amqps), ANSWER_S_MAX, (PROXY, 0))
    plain.sendall(f"PROXY TCP4 192.0.2.7 {HOST} 4000 {broker.amqps}\r\n".encode())
    client = Client()
    client.log_in("EXTERNAL", b"")
    client.open()
    session = client.begin()
    with tls.wrap_socket(plain, server_hostname=HOST) as sock:
        sock.sendall(client.data_to_send())
        while not session.begun and (data := sock.recv(1 << 16)):
            client.receive_data(data)
        (row,) = [each for each in broker.node.api("GET", "connections") if each["protocol"] == "AMQP 1-0"]
        assert (row["user"], row["peer_host"], row["ssl"]) == ("mia", "192.0.2.7", True)
        assert len(broker.node.api("GET", f"connections/{quote(row['name'])}/sessions")) == 1
