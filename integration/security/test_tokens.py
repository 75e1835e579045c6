"""Logins with tokens, as people use them: pika, the HTTP API, and the commands of the page about them."""

import json
import os
import subprocess
import sys
import time
import urllib.error
import urllib.request
from base64 import urlsafe_b64encode
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pika
import pytest
from pika.exceptions import (
    ChannelClosedByBroker,
    ConnectionClosedByBroker,
    ProbableAccessDeniedError,
    ProbableAuthenticationError,
)

from integration.harness import ANSWER_S_MAX, HOST, Cluster, Node, wait_for
from integration.helpers.bystander import undisturbed_bystander
from integration.helpers.raw_client import HEADER, Raw
from node.net.tls.ca import CertificateAuthority
from node.protocols.amqp091.wire.methods import ConnectionStartOk, method_frame
from tests.auth.oauth.server import Answers
from tests.auth.oauth.signer import AUDIENCE, Signer
from tests.docs.manual import find_block

FLOOD = 600
TUNE = b"\x00\x0a\x00\x1e"
"""The ids of the method that a client gets who is let in."""

# The newer kind of connection has no method for a new token yet.
pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated:DeprecationWarning")


@pytest.fixture(scope="module")
def signer() -> Signer:
    return Signer()


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory, signer: Signer) -> Iterator[Node]:
    directory = tmp_path_factory.mktemp("tokens")
    keys = signer.write(directory / "keys.json")
    settings = {"oauth_resource_server_id": AUDIENCE, "oauth_keys_file": str(keys)}
    with Cluster(directory, 1, settings) as cluster:
        yield cluster.nodes[0]


def connect(node: Node, token: str, vhost: str = "/") -> pika.BlockingConnection:
    """Guest is the name that pika gives if it is told none."""
    login = pika.PlainCredentials("guest", token)
    return pika.BlockingConnection(pika.ConnectionParameters(HOST, node.amqp, vhost, login))


def refusal(connection: pika.BlockingConnection, queue: str) -> str:
    """The error that the client gets if it declares a queue; "" if it may."""
    try:
        connection.channel().queue_declare(queue)
    except ChannelClosedByBroker as closed:
        return str(closed.reply_text)
    return ""


def test_token_is_the_password_and_its_scopes_are_the_permissions(node: Node, signer: Signer) -> None:
    with connect(node, signer.token("rabbitmq.configure:%2F/anna*")) as connection:
        assert refusal(connection, "anna.1") == ""
        expected = "ACCESS_REFUSED - access to queue 'other' in vhost '/' refused for user 'anna'"
        assert refusal(connection, "other") == expected


def test_wrong_token_is_refused_as_a_wrong_password_is(node: Node, signer: Signer) -> None:
    """The log says why, and keeps the token to itself."""
    token = signer.token("rabbitmq.configure:*/*", aud="other")
    with pytest.raises(ProbableAuthenticationError, match="mechanism PLAIN"):
        connect(node, token)
    with pytest.raises(ProbableAccessDeniedError, match="access to vhost '/' refused for user 'anna'"):
        connect(node, signer.token())
    assert "its token is for another service" in node.log()
    assert not any(part in node.log() for part in token.split("."))


def test_connection_goes_on_with_the_next_token(node: Node, signer: Signer) -> None:
    """The first one expires while the client is connected."""
    scope = "rabbitmq.configure:*/*"
    with connect(node, signer.token(scope, exp=int(time.time()) + 5)) as connection:
        text = wait_for(lambda: refusal(connection, "anna.1"), ANSWER_S_MAX)
        assert "Provided JWT token has expired at timestamp" in text
        connection.update_secret(signer.token(scope), "expiry")
        assert refusal(connection, "anna.1") == ""
        with pytest.raises(ConnectionClosedByBroker, match="New secret was refused"):
            connection.update_secret(signer.token(scope, sub="eve"), "expiry")


def test_flood_of_wrong_tokens_troubles_nobody(node: Node, signer: Signer) -> None:
    """Made-up keys, a signature by an unknown key, and headers that are nested deeply. None of them is let in."""
    untrusted = Signer()
    nested = urlsafe_b64encode(b'{"a":' * 1000).decode().rstrip("=")
    tokens = [
        untrusted.token("rabbitmq.read:*/*", headers={"kid": f"made up {at}"}) for at in range(FLOOD // 3)
    ]
    tokens += [untrusted.token("rabbitmq.read:*/*"), f"{nested}.e30.c2ln"] * (FLOOD // 3)
    with undisturbed_bystander(node), ExitStack() as stack:
        clients = [stack.enter_context(Raw(node)) for _ in tokens]
        for client, token in zip(clients, tokens, strict=True):
            login = ConnectionStartOk({}, "PLAIN", f"\0guest\0{token}".encode(), "en_US")
            client.send(HEADER + method_frame(0, login))
        with connect(node, signer.token("rabbitmq.configure:*/*")) as connection:
            assert refusal(connection, "anna.1") == ""
        assert not any(TUNE in client.end() for client in clients)


def ask(node: Node, path: str, token: str, method: str = "GET") -> object:
    """The answer of the HTTP API, or its status if it refuses."""
    headers = {"Authorization": f"Bearer {token}"}
    url = f"http://{HOST}:{node.http}/api/{path}"
    request = urllib.request.Request(url, headers=headers, method=method)
    try:
        with urllib.request.urlopen(request, timeout=ANSWER_S_MAX) as answer:
            return json.loads(answer.read() or "null")
    except urllib.error.HTTPError as error:
        with error:
            return error.code, json.load(error)["reason"]


def test_token_opens_the_http_api(node: Node, signer: Signer) -> None:
    """As far as its tags and its scopes go."""
    token = signer.token("rabbitmq.tag:management", "rabbitmq.configure:%2F/anna*")
    node.api("PUT", "vhosts/closed")
    assert ask(node, "whoami", token) == {"name": "anna", "tags": ["management"]}
    vhosts = ask(node, "vhosts", token)
    assert isinstance(vhosts, list) and [each["name"] for each in vhosts] == ["/"]
    assert ask(node, "queues/%2F/anna.2", token, "PUT") is None
    assert ask(node, "queues/%2F/other", token, "PUT") == (401, "Access refused.")
    # A user of the cluster with the same name is somebody else.
    node.api("PUT", "users/anna", {"password": "a", "tags": ""})
    node.api("PUT", "permissions/%2F/anna", {"configure": ".*", "write": ".*", "read": ".*"})
    assert ask(node, "queues/%2F/anna.2/messages", token) == (401, "Access refused.")
    reader = signer.token("rabbitmq.tag:management", "rabbitmq.read:%2F/anna*")
    found = ask(node, "queues/%2F/anna.2/messages", reader)
    assert isinstance(found, dict) and found["messages"] == []
    assert ask(node, "users", token) == (401, "Not administrator user")
    assert ask(node, "whoami", signer.token()) == (401, "Not management user")
    assert ask(node, "whoami", signer.token("rabbitmq.tag:management", exp=1)) == (401, "Login failed")


def test_keys_come_from_the_address_of_the_server(tmp_path: Path, signer: Signer) -> None:
    """The first login fetches them, and the next one needs no server."""
    ca = CertificateAuthority(tmp_path / "certs")
    with Answers(ca, signer.key_set) as server:
        settings = {
            "oauth_resource_server_id": AUDIENCE,
            "oauth_keys_url": f"https://localhost:{server.server_port}/keys",
            "oauth_ca_file": str(ca.file),
        }
        with Cluster(tmp_path / "cluster", 1, settings) as cluster:
            for _ in range(2):
                with connect(cluster.nodes[0], signer.token("rabbitmq.configure:*/*")) as connection:
                    assert refusal(connection, "anna.1") == ""
                server.status = 500


def run(command: list[str], directory: Path) -> None:
    """Run a command of the page where its files are."""
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    done = subprocess.run(
        command, cwd=directory, env={**os.environ, "PATH": path}, capture_output=True, text=True, timeout=ANSWER_S_MAX
    )  # fmt: skip
    assert done.returncode == 0, f"{command[-1]}{done.stderr}"


def test_page_can_be_followed(tmp_path: Path) -> None:
    """From the key to the client."""
    make_key = find_block("docs/operations/oauth.md", "openssl genrsa")
    settings = find_block("docs/operations/oauth.md", 'oauth_keys_file = "signer.pem"')
    make_token = find_block("docs/operations/oauth.md", "jwt.encode")
    client = find_block("docs/operations/oauth.md", "pika.PlainCredentials")
    run(["bash", "-euo", "pipefail", "-c", make_key], tmp_path)
    cluster = Cluster(tmp_path / "cluster", 1)
    node = cluster.nodes[0]
    with node.file.open("a") as file:
        file.write(settings.replace("signer.pem", str(tmp_path / "signer.pem")))
    with cluster:
        run(["bash", "-euo", "pipefail", "-c", make_token.replace("15672", str(node.http))], tmp_path)
        run([sys.executable, "-c", client.replace("5672", str(node.amqp))], tmp_path)
