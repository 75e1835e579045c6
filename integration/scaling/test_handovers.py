"""A client goes to the process that has its first queue, on every route, and notices nothing.

The kernel chooses a client's first process, so each test connects until it has one that must go.
"""

import asyncio
import contextlib
import itertools
import os
import signal
import socket
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pika
import pytest

from bench.clusters import private_bytes
from integration.harness import HOST, READY_S_MAX, Node, wait_for
from integration.nothing_lost import connected
from integration.scaling import queue_drivers
from integration.scaling.all_ports import PROXY, ROUTES, AllPorts, Route, holders, pids_by_name, sockets_of
from integration.scaling.flows import Connection, Scene, until
from integration.soak.flows import HEADERS, Cursor, StreamReader
from node.net.handover import OFFER_S_MAX
from tests.auth.oauth.signer import AUDIENCE, Signer
from tests.contract.driver import Driver, Login, Message
from tests.contract.drivers.mqtt import MqttDriver

TRIES_MAX = 40
"""All of them meet the same one of two processes once in 10^12 times."""
LARGE = bytes(range(256)) * 3500
IDENTITY = ("name", "user", "peer_host", "peer_port", "host", "port", "protocol", "connected_at")
SECURITY = ("ssl", "ssl_protocol", "ssl_cipher", "auth_mechanism")
PLAIN, TLS = Route("stomp", is_tls=False, is_web=False), Route("stomp", is_tls=True, is_web=False)
BOTH = pytest.mark.parametrize("route", [PLAIN, TLS], ids=["plain", "tls"])
SIGNER = Signer()
_numbers = itertools.count()


def route_id(route: Route) -> str:
    return "-".join([route.protocol, *(name[3:] for name in route._fields[1:] if getattr(route, name))])


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AllPorts]:
    directory = tmp_path_factory.mktemp("handovers")
    keys = {"oauth_resource_server_id": AUDIENCE, "oauth_keys_file": str(SIGNER.write(directory / "keys"))}
    with AllPorts(directory, 1, 2, proxy_protocol_from=PROXY, **keys) as running:
        running.wait_settled()
        yield running
        assert "Traceback" not in running.nodes[0].log()


def row_of(node: Node, port: int) -> dict[str, Any] | None:
    return next((row for row in node.api("GET", "connections") if row["peer_port"] == port), None)


def process_of(node: Node, port: int) -> str | None:
    row = row_of(node, port)
    return row and (row.get("process") or row["node"])


def new_queue(node: Node, kind: str = "classic") -> tuple[str, str]:
    """Its name, and the process to which its clients go."""
    queue = f"q{next(_numbers)}"
    node.api("PUT", f"queues/%2F/{queue}", {"durable": True, "arguments": {"x-queue-type": kind}})
    parameters = pika.ConnectionParameters(HOST, node.amqp, client_properties={"connection_name": queue})
    with contextlib.closing(pika.Connection(parameters)) as connection:
        channel = connection.channel()
        channel.basic_qos(prefetch_count=1)
        channel.basic_consume(queue, print)
        return queue, named_row(node, queue).get("process") or node.name


def named_row(node: Node, name: str) -> dict[str, Any]:
    rows = node.api("GET", "connections")
    return next(row for row in rows if row["client_properties"].get("connection_name") == name)


@contextlib.asynccontextmanager
async def stranger(
    cluster: AllPorts, route: Route, new_driver: Callable[[], Driver], home: str
) -> AsyncIterator[Connection]:
    """A client that has logged in at the other process."""
    (node,) = cluster.nodes
    for _ in range(TRIES_MAX):
        async with Scene(cluster, 0).connect(node, route, new_driver(), "stranger") as connection:
            await connection.await_answers()
            if process_of(node, connection.port) != home:
                yield connection
                return
        assert await until(lambda: not row_of(node, connection.port))  # the next may have the same port
    raise AssertionError(f"all clients have met {home}")


async def subscribe(connection: Connection, queue: str) -> None:
    connection.driver.subscribe(queue)
    connection.owed += 1
    await connection.await_answers()


async def echo(connection: Connection, queue: str, body: bytes) -> bytes:
    connection.driver.publish(Message(queue, body, HEADERS), is_confirmed=True)
    connection.owed += 1
    async with asyncio.timeout(READY_S_MAX):
        events = [await connection.next_message(), await connection.next_message()]
    (message,) = filter(None, events)
    return message.body


DRIVERS: dict[str, Callable[[], Driver]] = {
    "amqp091": lambda: queue_drivers.Amqp091(declares=False),
    "amqp10": queue_drivers.Amqp10,
    "stomp": queue_drivers.Stomp,
    "stream": lambda: StreamReader(Cursor()),
}
PROXIED_ROUTES = [Route("amqp091", is_tls, is_web=False, is_proxied=True) for is_tls in (False, True)]


def test_queues_that_are_declared_over_http_spread_over_the_processes(cluster: AllPorts) -> None:
    (node,) = cluster.nodes
    assert {new_queue(node)[1] for _ in range(6)} == {"n1", "n1+2"}


@pytest.mark.parametrize(
    "route", [each for each in ROUTES + PROXIED_ROUTES if each.protocol in DRIVERS], ids=route_id
)
def test_a_client_goes_to_its_queue_and_stays_who_it_is(cluster: AllPorts, route: Route) -> None:
    """Web STOMP stays, because only its own process knows where its messages end."""
    (node,) = cluster.nodes
    queue, home = new_queue(node, "stream" if route.protocol == "stream" else "classic")

    async def run() -> None:
        async with stranger(cluster, route, DRIVERS[route.protocol], home) as connection:
            before = row_of(node, connection.port)
            await subscribe(connection, queue)
            assert await echo(connection, queue, LARGE) == LARGE
            assert (process_of(node, connection.port) == home) != route.is_web
            after = row_of(node, connection.port)
            assert [after.get(key) for key in IDENTITY + SECURITY] == [
                before.get(key) for key in IDENTITY + SECURITY
            ]
            assert after["ssl"] == route.is_tls
        assert await until(lambda: not row_of(node, connection.port))

    asyncio.run(run())


@pytest.mark.parametrize("route", [each for each in ROUTES if each.protocol == "mqtt"], ids=route_id)
def test_a_device_goes_to_its_persistent_session(cluster: AllPorts, route: Route) -> None:
    (node,) = cluster.nodes
    name = route_id(route)

    async def visit() -> str | None:
        async with Scene(cluster, 0).connect(node, route, MqttDriver(5, is_persistent=True), name) as device:
            await subscribe(device, name)
            assert await echo(device, name, LARGE) == LARGE
            device.driver.ack()
            await subscribe(device, name)  # its answer shows that the ack has arrived
            return process_of(node, device.port)

    assert {asyncio.run(visit()) for _ in range(8)} in ({"n1"}, {"n1+2"})


@pytest.mark.parametrize("proof", ["certificate", "token"])
def test_a_client_without_a_password_keeps_its_user_and_its_rights(cluster: AllPorts, proof: str) -> None:
    (node,) = cluster.nodes
    (queue, home), (forbidden, _) = new_queue(node), new_queue(node)
    node.api("PUT", "users/mia", {"password": "tea", "tags": ""})
    node.api("PUT", "permissions/%2F/mia", {"configure": "^$", "write": "^$", "read": f"^{queue}$"})
    credentials = {
        "certificate": pika.credentials.ExternalCredentials(),
        "token": pika.PlainCredentials("", SIGNER.token(f"rabbitmq.read:*/{queue}")),
    }
    tls = pika.SSLOptions(cluster.context("mia" if proof == "certificate" else ""), HOST)
    port = Route("amqp091", is_tls=True, is_web=False).port(node)
    for name in (f"{proof}{number}" for number in range(TRIES_MAX)):
        properties = {"connection_name": name}
        parameters = pika.ConnectionParameters(
            HOST, port, "/", credentials[proof], ssl_options=tls, client_properties=properties
        )
        with contextlib.closing(pika.Connection(parameters)) as connection:
            before = named_row(node, name)
            if process_of(node, before["peer_port"]) != home:
                connection.channel().basic_consume(queue, print)
                assert process_of(node, before["peer_port"]) == home
                assert named_row(node, name)["user"] == before["user"]
                with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="403"):
                    connection.channel().basic_consume(forbidden, print)
                return
    pytest.fail(f"all clients have met {home}")


def ready_count(node: Node, queue: str) -> int:
    with connected(node) as channel:
        return channel.queue_declare(queue, passive=True).method.message_count


@BOTH
@pytest.mark.parametrize("awaits_login", [True, False])
def test_publishers_that_close_at_once_lose_nothing_and_leave_no_socket(
    cluster: AllPorts, route: Route, awaits_login: bool
) -> None:
    """One that has not read the answer to its login closes with a reset."""
    (node,) = cluster.nodes
    queue, _ = new_queue(node)
    clients, pids = 30, pids_by_name(node).values()
    sockets = sum(len(sockets_of(pid)) for pid in pids)
    for _ in range(clients):
        driver, own = queue_drivers.Stomp(), socket.create_connection((HOST, route.port(node)))
        own.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with cluster.trust.wrap_socket(own, server_hostname=HOST) if route.is_tls else own as client:
            driver.connect(Login("guest", "guest", "/", "hasty"))
            if awaits_login:
                client.sendall(driver.data_to_send())
                assert client.recv(1000)
            for _ in range(3):
                driver.publish(Message(queue, bytes(1000)), is_confirmed=True)
            client.sendall(driver.data_to_send())
    wait_for(lambda: ready_count(node, queue) == 3 * clients, READY_S_MAX)
    assert ready_count(node, queue) == 3 * clients
    assert wait_for(lambda: sum(len(sockets_of(pid)) for pid in pids) <= sockets, READY_S_MAX)


@pytest.mark.long
@BOTH
def test_a_client_stays_if_the_other_process_is_frozen(cluster: AllPorts, route: Route) -> None:
    (node,) = cluster.nodes
    queue = next(queue for queue, home in (new_queue(node) for _ in range(TRIES_MAX)) if home == "n1+2")
    frozen = pids_by_name(node)["n1+2"]

    async def run() -> None:
        async with stranger(cluster, route, queue_drivers.Stomp, "n1+2") as connection:
            os.kill(frozen, signal.SIGSTOP)
            try:
                connection.driver.publish(Message(queue, b"once"), is_confirmed=True)
                connection.owed += 1
                await connection.flush()
                await asyncio.sleep(OFFER_S_MAX + 1)
            finally:
                os.kill(frozen, signal.SIGCONT)
            await connection.await_answers()
            assert process_of(node, connection.port) == "n1"

    asyncio.run(run())
    cluster.wait_ready()
    assert ready_count(node, queue) == 1


@pytest.mark.long
def test_a_tunnel_holds_little_for_a_consumer_that_does_not_read_and_ends_with_its_session(
    cluster: AllPorts,
) -> None:
    (node,) = cluster.nodes
    queue, home = new_queue(node)
    (accepting,) = [pid for name, pid in pids_by_name(node).items() if name != home]
    with connected(node) as channel:
        channel.confirm_delivery()
        for _ in range(100):
            channel.basic_publish("", queue, LARGE)
    before_bytes = private_bytes(accepting)

    async def run() -> None:
        async with stranger(cluster, TLS, queue_drivers.Stomp, home) as connection:
            connection.driver.subscribe(queue)
            await connection.flush()
            assert await until(lambda: (row_of(node, connection.port) or {}).get("send_pend"))
            assert process_of(node, connection.port) == home
            node.api("DELETE", f"connections/{quote(row_of(node, connection.port)['name'])}")
            assert private_bytes(accepting) - before_bytes < 20 * len(LARGE)
            assert await until(lambda: connection.port not in holders(node))

    asyncio.run(run())
    assert wait_for(lambda: ready_count(node, queue) == 100, READY_S_MAX)


class _WantsHeartbeats(queue_drivers.Stomp):
    def connect(self, login: Login) -> None:
        headers = {"login": login.user, "passcode": login.password, "host": login.vhost}
        self._send("STOMP", {"accept-version": "1.2", "heart-beat": "0,1000", **headers})


@pytest.mark.long
@pytest.mark.parametrize("cause", ["limit", "alarm"])
def test_a_blocked_publisher_behind_a_tunnel_is_held_back_and_can_leave(tmp_path: Path, cause: str) -> None:
    """The node learns that it has gone when a heartbeat fails."""

    def has_disk_alarm(node: Node) -> bool:
        return any(each["name"] == "disk" for each in node.status()["alarms"])

    async def flood(connection: Connection, queue: str) -> None:
        for _ in range(300):
            connection.driver.publish(Message(queue, LARGE), is_confirmed=True)
            await asyncio.wait_for(connection.flush(), 2)

    async def run(cluster: AllPorts) -> None:
        (node,) = cluster.nodes
        queue, home = new_queue(node)
        async with stranger(cluster, TLS, _WantsHeartbeats, home) as connection:
            await subscribe(connection, queue)
            await echo(connection, queue, LARGE)  # which it does not acknowledge
            if cause == "limit":
                node.api("PUT", "vhost-limits/%2F/max-stored-bytes", {"value": 1000})
            with pytest.raises(TimeoutError):
                await flood(connection, queue)
            assert await until(lambda: has_disk_alarm(node) == (cause == "alarm"))
            assert process_of(node, connection.port) == home
        assert await until(lambda: not row_of(node, connection.port))

    with AllPorts(tmp_path, 1, 2, store_size_bytes_max="600MiB", disk_free_bytes_min="240MiB") as cluster:
        cluster.wait_settled()
        asyncio.run(run(cluster))


@pytest.mark.long
def test_a_node_that_stops_tells_the_clients_behind_its_tunnels(tmp_path: Path) -> None:
    """The process that has the socket has no client of its own to wait for."""

    async def run(cluster: AllPorts) -> None:
        (node,) = cluster.nodes
        queue = next(queue for queue, home in (new_queue(node) for _ in range(TRIES_MAX)) if home == "n1")
        async with stranger(cluster, TLS, queue_drivers.Stomp, "n1") as connection:
            await subscribe(connection, queue)
            stopping = asyncio.create_task(asyncio.to_thread(node.stop))
            with pytest.raises(ConnectionError, match="connection_forced"):
                await connection.next_message()
        assert await stopping == 0

    with AllPorts(tmp_path, 1, 2) as cluster:
        cluster.wait_settled()
        asyncio.run(run(cluster))
