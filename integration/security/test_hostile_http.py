"""Hostile HTTP, from anonymous clients and from a user with few permissions: AMQP clients notice nothing, memory stays
bounded.
"""

import contextlib
import gzip
import http.client
import select
import socket
from base64 import b64encode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from integration.harness import ANSWER_S_MAX, HOST, Cluster, Node, wait_for
from integration.helpers.bystander import GROWTH_BYTES_MAX, Bystander, undisturbed_bystander
from integration.nothing_lost import connected

PUBLISH = "/api/exchanges/%2F/amq.default/publish"
SIZE_BYTES = 31 << 20
LOG_LINES_MAX = 30


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """A node alone, with the user mia, who may use one queue."""
    with Cluster(tmp_path_factory.mktemp("hostile"), nodes=1) as cluster:
        node = cluster.nodes[0]
        node.api("PUT", "users/mia", {"password": "mia", "tags": "management"})
        node.api("PUT", "permissions/%2F/mia", dict.fromkeys(["configure", "write", "read"], "^mine$"))
        yield node


@pytest.fixture
def bystander(node: Node) -> Iterator[Bystander]:
    """Around each attack: the bystander is served, and the node's memory is bounded."""
    with undisturbed_bystander(node) as bystander:
        yield bystander


def post(node: Node, path: str, body: bytes, user: str, **headers: str) -> int:
    """The status of the answer. Args: user: whose password is the name; "": anonymous."""
    if user:
        headers["Authorization"] = f"Basic {b64encode(f'{user}:{user}'.encode()).decode()}"
    client = http.client.HTTPConnection(HOST, node.http, timeout=ANSWER_S_MAX)
    try:
        client.request("POST", path, body, headers)
        return client.getresponse().status
    finally:
        client.close()


@pytest.mark.parametrize(("user", "status"), [("", 401), ("mia", 415)])
def test_compressed_body_is_never_decompressed(
    node: Node, bystander: Bystander, user: str, status: int
) -> None:
    """Not even to throw it away after the answer. Each of these is a megabyte, and would become a gigabyte."""
    bomb = gzip.compress(bytes(1 << 20)) * 1000
    for _ in range(3):
        assert post(node, PUBLISH, bomb, user, **{"Content-Encoding": "gzip"}) == status


HUGE_BODIES = {
    "lists": (lambda: b'{"a":[' + b"[]," * (SIZE_BYTES // 3) + b"1]}", 413),
    "objects": (lambda: b'{"a":[' + b"{}," * (SIZE_BYTES // 3) + b"1]}", 413),
    "names": (
        lambda: b"{" + b",".join([b'"%x":1' % number for number in range(SIZE_BYTES // 11)]) + b"}",
        413,
    ),
    "deep": (lambda: b'{"a":' * (SIZE_BYTES // 5), 400),
    "number": (lambda: b'{"a":' + b"9" * SIZE_BYTES + b"}", 400),
    "bytes": (lambda: b'{"a":"' + b"9" * (SIZE_BYTES + (2 << 20)) + b'"}', 413),
}


@pytest.mark.parametrize("kind", HUGE_BODIES)
def test_huge_json_holds_up_nobody(node: Node, bystander: Bystander, kind: str) -> None:
    """A user who may do next to nothing can send it, also many times at once."""
    make_body, status = HUGE_BODIES[kind]
    body = make_body()
    with ThreadPoolExecutor() as threads:
        answers = [threads.submit(post, node, PUBLISH, body, "mia") for _ in range(2)]
        assert [answer.result() for answer in answers] == [status] * 2


def test_garbage_does_not_fill_the_log(node: Node, bystander: Bystander) -> None:
    """Anybody can send what is no HTTP. The log reports some of it, and never what was sent."""
    before = len(node.log().splitlines())
    for number in range(100):
        with socket.create_connection((HOST, node.http), ANSWER_S_MAX) as client:
            client.sendall(b"GET / HTTP/1.1\r\nAuthorization : secret%d\r\n\r\n" % number)
            assert client.recv(12) == b"HTTP/1.0 400"
    added = node.log().splitlines()[before:]
    assert 0 < len(added) < LOG_LINES_MAX
    assert "secret" not in "".join(added)


def test_slow_readers_of_long_answers(node: Node, bystander: Bystander) -> None:
    """A user asks for 16 MiB of messages, many times at once, and reads nothing: one answer at a time is made."""
    node.take_peak_bytes()
    before = node.rss_bytes()
    node.api("PUT", "queues/%2F/mine", {"durable": True})
    with connected(node) as channel:
        channel.confirm_delivery()
        for _ in range(4):
            channel.basic_publish("", "mine", bytes(4 << 20))
    wanted = b'{"count": 4, "ackmode": "ack_requeue_true", "encoding": "base64"}'
    login = b64encode(b"mia:mia").decode()
    head = f"POST /api/queues/%2F/mine/get HTTP/1.1\r\nHost: n1\r\nAuthorization: Basic {login}\r\n"
    request = f"{head}Content-Length: {len(wanted)}\r\n\r\n".encode() + wanted
    with contextlib.ExitStack() as stack:
        clients = [
            stack.enter_context(socket.create_connection((HOST, node.http), ANSWER_S_MAX)) for _ in range(20)
        ]
        for client in clients:
            client.sendall(request)

        def answered() -> list[socket.socket]:
            return select.select(clients, [], [], 0)[0]

        assert wait_for(answered, ANSWER_S_MAX)
        assert not wait_for(lambda: len(answered()) > 1, 3)
        # The next one has its turn when the first reader has gone.
        (first,) = answered()
        clients.remove(first)
        first.close()
        assert wait_for(answered, ANSWER_S_MAX)
    assert node.take_peak_bytes() - before < GROWTH_BYTES_MAX
