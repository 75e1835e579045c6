"""Clients over TLS: those that people use, and users who log in with a certificate."""

import asyncio
import base64
import json
import socket
import ssl
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote

import aio_pika
import pika
import pytest
from pika.exceptions import ChannelClosedByBroker, ConnectionClosedByBroker, ProbableAuthenticationError

from integration.clients.blocking import Client
from integration.harness import ANSWER_S_MAX, HOST, Node, wait_for
from integration.helpers.tls_cluster import ABOVE, TlsCluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TlsCluster]:
    with TlsCluster(tmp_path_factory.mktemp("tls")) as running:
        yield running


def ask(cluster: TlsCluster, node: Node, method: str, path: str, **body: str) -> Any:
    """Ask for something over HTTP with TLS."""
    login = base64.b64encode(b"guest:guest").decode()
    headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
    url = f"https://{HOST}:{node.http + ABOVE}/api/{path}"
    request = urllib.request.Request(url, json.dumps(body).encode(), headers, method=method)
    with urllib.request.urlopen(request, timeout=ANSWER_S_MAX, context=cluster.context()) as answer:
        return json.loads(answer.read() or "null")


def put(cluster: TlsCluster, node: Node, path: str, **body: str) -> None:
    """Change something."""
    ask(cluster, node, "PUT", path, **body)


def test_messages_go_from_pika_to_aio_pika(cluster: TlsCluster) -> None:
    """Through two nodes, and so through TLS between them; the largest takes many records."""
    bodies = [b"small", bytes(range(256)) * 8_000]
    with Client(cluster.parameters(cluster.nodes[0])) as connection:
        channel = connection.channel()
        channel.queue_declare("orders", durable=True)
        channel.confirm_delivery()
        for body in bodies:
            channel.basic_publish("", "orders", body)

    async def take() -> list[bytes]:
        url = f"amqps://guest:guest@{HOST}:{cluster.nodes[2].amqp + ABOVE}/"
        async with await aio_pika.connect(url, ssl_context=cluster.context()) as connection:
            queue = await (await connection.channel()).get_queue("orders")
            taken = [await queue.get(no_ack=True) for _ in bodies]
            return [message.body for message in taken]

    assert asyncio.run(take()) == bodies


def test_connection_is_seen_and_closed_from_another_node(cluster: TlsCluster) -> None:
    """The client gets 320, as from RabbitMQ."""
    node, other = cluster.nodes[:2]
    client = pika.Connection(cluster.parameters(node))
    (row,) = ask(cluster, other, "GET", "connections")
    assert (row["node"], row["ssl"], row["ssl_protocol"]) == (node.name, True, "TLSv1.3")
    ask(cluster, other, "DELETE", f"connections/{quote(row['name'], safe='')}")
    with pytest.raises(ConnectionClosedByBroker) as closed:
        client.channel()
    assert closed.value.reply_code == 320


def test_certificate_logs_its_user_in(cluster: TlsCluster) -> None:
    """The user needs no password, and has the user's permissions and no more (RFC 4422, appendix A)."""
    node, other = cluster.nodes[:2]
    put(cluster, node, "users/alice", password_hash="", tags="")
    put(cluster, node, "permissions/%2F/alice", configure="^alice-", write=".*", read=".*")
    assert wait_for(lambda: _can_log_in(cluster, other, "alice"), ANSWER_S_MAX)
    with Client(cluster.parameters(other, "alice")) as connection:
        connection.channel().queue_declare("alice-1")
        with pytest.raises(ChannelClosedByBroker, match="refused for user 'alice'"):
            connection.channel().queue_declare("bob-1")


def test_user_under_the_former_spelling_logs_in(cluster: TlsCluster, tmp_path: Path) -> None:
    """Warren 0.3 took the first of several common names, where RabbitMQ joins them."""
    node, ca = cluster.nodes[0], cluster.ca.file
    put(cluster, node, "users/carol", password_hash="", tags="")
    put(cluster, node, "permissions/%2F/carol", configure="", write="", read="")
    script = (
        "openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -subj /CN=carol/CN=staff"
        f" | openssl x509 -req -CA {ca} -CAkey {ca.with_suffix('.key')} -set_serial 1 -out pem"
    )
    subprocess.run(["bash", "-c", script], cwd=tmp_path, check=True, capture_output=True)
    where = cluster.parameters(node, "carol")
    where.ssl_options.context.load_cert_chain(tmp_path / "pem", tmp_path / "key")
    with Client(where) as connection, pytest.raises(ChannelClosedByBroker, match="refused for user 'carol'"):
        connection.channel().queue_declare("q")


def _can_log_in(cluster: TlsCluster, node: Node, user: str) -> bool:
    try:
        Client(cluster.parameters(node, user)).close()
    except ProbableAuthenticationError:
        return False
    return True


def test_certificate_of_nobody_is_refused(cluster: TlsCluster) -> None:
    """A name that no user has, and no certificate at all. The log says which it was."""
    node = cluster.nodes[0]
    with pytest.raises(ProbableAuthenticationError):
        Client(cluster.parameters(node, "mallory"))
    assert "refused user 'mallory' from 127.0.0.1" in node.log()
    assert "there is no such user" in node.log()
    bare = cluster.parameters(node)
    bare.credentials = pika.credentials.ExternalCredentials()
    with pytest.raises(pika.exceptions.AMQPError):
        Client(bare)


def test_client_that_does_not_trust_the_node_is_in_the_log(cluster: TlsCluster) -> None:
    """The client does not trust the node, and says so. The log tells an operator."""
    node = cluster.nodes[0]
    untrusted = ssl.create_default_context()
    with (
        socket.create_connection((HOST, node.amqp + ABOVE)) as client,
        pytest.raises(ssl.SSLCertVerificationError),
    ):
        untrusted.wrap_socket(client, server_hostname=HOST)
    assert wait_for(lambda: "it does not trust the CA of this node's certificate" in node.log(), ANSWER_S_MAX)
