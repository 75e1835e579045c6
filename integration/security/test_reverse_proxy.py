"""A node behind a real nginx: with the configuration of docs/operations/reverse-proxy.md, and with a bare one."""

import contextlib
import http.client
import json
import socket
import ssl
from base64 import b64encode
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pika
import pytest

from integration.harness import ANSWER_S_MAX, HOST, Cluster, Node, wait_for
from integration.helpers.nginx import NAME, ONE_NODE, needs_nginx, nginx
from node.net.tls.ca import CertificateAuthority

BARE = "server { listen 80; location / { proxy_pass http://127.0.0.1:15672; } }"
BARE_SINCE_1_29_7 = BARE.replace(
    "proxy_pass", 'proxy_http_version 1.1; proxy_set_header Connection ""; proxy_pass'
)

pytestmark = needs_nginx


@dataclass
class Proxy:
    """A way to the node, as a browser elsewhere has it."""

    port: int
    context: ssl.SSLContext | None

    @property
    def origin(self) -> str:
        return f"{'https' if self.context else 'http'}://{NAME}:{self.port}"

    @contextlib.contextmanager
    def open(
        self, method: str, path: str, user: str = "", body: object = None, **headers: str
    ) -> Iterator[http.client.HTTPResponse]:
        if user:
            headers["Authorization"] = f"Basic {b64encode(f'{user}:{user}'.encode()).decode()}"
        with contextlib.closing(http.client.HTTPConnection(NAME, self.port)) as connection:
            plain = socket.create_connection((HOST, self.port), timeout=ANSWER_S_MAX)
            connection.sock = self.context.wrap_socket(plain, server_hostname=NAME) if self.context else plain
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            with connection.getresponse() as answer:
                yield answer

    def status(self, method: str, path: str, user: str = "", body: object = None, **headers: str) -> int:
        with self.open(method, path, user, body, **headers) as answer:
            return answer.status


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """It still has `guest`: the proxy must be safe without the page's first step."""
    with Cluster(tmp_path_factory.mktemp("node"), nodes=1) as cluster:
        one = cluster["n1"]
        one.api("PUT", "users/anna", {"password": "anna", "tags": "administrator"})
        one.api("PUT", "permissions/%2F/anna", dict.fromkeys(["configure", "write", "read"], ".*"))
        yield one


@contextlib.contextmanager
def proxied(server: str, node: Node, folder: Path) -> Iterator[Proxy]:
    with nginx(server, [node], folder) as port:
        ca_file = CertificateAuthority(folder).file
        yield Proxy(port, ssl.create_default_context(cafile=ca_file) if "ssl" in server else None)


@pytest.fixture(scope="module")
def documented(node: Node, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Proxy]:
    with proxied(ONE_NODE, node, tmp_path_factory.mktemp("documented")) as proxy:
        yield proxy


@pytest.fixture(scope="module")
def bare(node: Node, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Proxy]:
    with proxied(BARE, node, tmp_path_factory.mktemp("bare")) as proxy:
        yield proxy


@pytest.fixture(params=["documented", "bare"])
def proxy(request: pytest.FixtureRequest) -> Proxy:
    found: Proxy = request.getfixturevalue(request.param)
    return found


@pytest.mark.parametrize("headers", [{}, {"Host": "localhost"}, {"X-Forwarded-For": "127.0.0.1"}])
def test_nobody_outside_is_on_the_machine(proxy: Proxy, headers: dict[str, str]) -> None:
    assert proxy.status("GET", "/api/whoami", "guest", **headers) == 401
    assert proxy.status("GET", "/status", **headers) == 401
    assert proxy.status("GET", "/metrics/queues", **headers) in (401, 404)
    assert proxy.status("GET", "/status", "anna", **headers) == 200
    assert proxy.status("GET", "/health/ready", **headers) == 200


def test_page_may_write_and_another_site_may_not(proxy: Proxy) -> None:
    page = {"Origin": proxy.origin, "X-Requested-With": "warren", "Content-Type": "text/plain"}
    site = {"Origin": "http://evil.example", "Content-Type": "text/plain"}
    publish = "/api/exchanges/%2F/amq.default/publish"
    message = {"routing_key": "jobs", "payload": "x", "payload_encoding": "string", "properties": {}}
    assert proxy.status("PUT", "/api/queues/%2F/jobs", "anna", {}, Origin=proxy.origin) in (201, 204)
    assert proxy.status("POST", publish, "anna", message, **page) == 200
    assert proxy.status("POST", publish, "anna", message, **site) == 401


def test_documented_proxy_passes_large_bodies_and_streams(documented: Proxy) -> None:
    """By itself nginx refuses more than 1 MiB, and holds small answers back."""
    message = {
        "routing_key": "none",
        "payload": "x" * (2 << 20),
        "payload_encoding": "string",
        "properties": {},
    }
    assert documented.status("POST", "/api/exchanges/%2F/amq.default/publish", "anna", message) == 200
    with documented.open("GET", "/api/watch?ask=%5B%22whoami%22%5D", "anna") as stream:
        assert any(b"anna" in line for line in stream)


@pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")
def test_only_the_setting_closes_a_node_behind_a_proxy_without_signs(tmp_path: Path) -> None:
    with (
        Cluster(tmp_path / "node", nodes=1) as cluster,
        proxied(BARE_SINCE_1_29_7, cluster["n1"], tmp_path) as proxy,
    ):
        one = cluster["n1"]
        one.api("PUT", "users/anna", {"password": "anna", "tags": "administrator"})
        assert proxy.status("GET", "/api/whoami", "guest") == 200
        assert wait_for(lambda: "a proxy, tunnel or sidecar" in one.log(), ANSWER_S_MAX)
        assert one.status()["alarms"] == [] and "guest: user 'guest' has" in one.command("status").stdout
        one.stop()
        one.file.write_text(f"trust_loopback = false\n{one.file.read_text()}")
        one.start()
        assert wait_for(lambda: proxy.status("GET", "/health/ready") == 200, ANSWER_S_MAX)
        assert [proxy.status("GET", "/api/whoami", "guest"), proxy.status("GET", "/status")] == [401, 401]
        with pytest.raises(pika.exceptions.ProbableAuthenticationError):
            pika.BlockingConnection(pika.ConnectionParameters(HOST, one.amqp))
        assert proxy.status("DELETE", "/api/users/guest", "anna") == 204
        with proxy.open("GET", "/status", "anna") as answer:
            assert json.load(answer)["warnings"] == []
